"""Stops and inspects the threads of daemons."""
