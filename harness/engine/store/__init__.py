"""The store: a directory for each run, with its journal, and functions to read them."""
