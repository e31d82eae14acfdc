"""The reports in the terminal, and their layout."""
