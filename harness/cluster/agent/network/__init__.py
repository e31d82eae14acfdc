"""The sockets and packets of this node."""
