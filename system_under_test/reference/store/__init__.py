"""The reference store on the controller, and its planted bugs."""
