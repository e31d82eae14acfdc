"""The phases of a run, and the state that they share. `lifecycle` calls them in order."""
