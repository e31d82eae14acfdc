"""The reference Raft on the controller, and its planted bugs."""
