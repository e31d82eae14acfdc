"""A nemesis and a checker that test how soon a system fails over."""
