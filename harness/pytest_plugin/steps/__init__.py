"""`splitbrain.start`: the objects with which a test drives its run, step by step."""
