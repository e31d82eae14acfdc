"""Checks a history file or a stored run; start reading at `check.py`.

Most modules work out what a file of another program means, and which checker fits it.
"""
