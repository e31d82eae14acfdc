"""Reports about failures, for the maintainers of a database."""
