"""Builds the manual into a site with Sphinx: `make docs`.

The pages must stay readable on a git host, so they are plain Markdown without directives. What
Sphinx needs in addition, the menu and the requests for API entries, is added as it reads them.
"""
