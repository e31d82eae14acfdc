"""Hosts that outlive a run: for the next one, or to be looked at."""
