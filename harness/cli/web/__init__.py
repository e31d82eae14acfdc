"""The store in a browser: a live table of all runs, their pages, and comparisons of two."""
