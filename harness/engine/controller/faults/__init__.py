"""Decides when each fault is injected and healed, and calls its nemesis."""
