"""An application of Django with one table."""
