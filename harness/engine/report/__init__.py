"""Reports for people: in the terminal, as HTML, SVG and files for CI."""
