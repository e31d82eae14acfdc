"""From evidence to a verdict: runs the checkers, then applies the table in `core/rules.py`."""
