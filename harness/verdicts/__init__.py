"""From evidence to a verdict: runs the checkers, and then applies the table in `rules`."""
