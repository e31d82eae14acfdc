"""Takes the steps of a test that drives its run: as the test asks for them, or from a plan."""
