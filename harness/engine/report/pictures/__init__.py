"""Pictures of anomalies as grids of text, which the terminal and the page both draw."""
