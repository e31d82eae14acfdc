"""Works out what a history file of another program means, and which checker fits it."""
