"""They need no index, so Django applies and records each in one transaction."""
