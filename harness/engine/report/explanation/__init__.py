"""What happened in a run and around an anomaly, for the terminal and the page alike."""
