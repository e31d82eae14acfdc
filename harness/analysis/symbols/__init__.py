"""Reads where the system's own functions and source lines are in a program's file."""
