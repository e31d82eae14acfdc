"""Draws random schedules from the faults that the nemeses offer."""
