"""Connects `search/sweep` to pytest: its options, the swept test, and the runs of that test."""
