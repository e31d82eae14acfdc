"""Coverage of many runs: the behaviours that they showed, and the goals that none reached."""
