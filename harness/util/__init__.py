"""Tools that know nothing of runs, nodes or faults."""
