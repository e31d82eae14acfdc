"""A run as one self-contained HTML page, without server or network."""

PAGE = "report.html"
"""The name of the page in a run's directory."""
