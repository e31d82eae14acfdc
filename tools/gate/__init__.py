"""Checks splitbrain: it must find every planted bug, and report nothing in correct systems."""
