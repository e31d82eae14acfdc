"""Diagrams of the messages around an anomaly."""
