"""Results for other programs: JSON, files for CI, plots and traces."""
