"""What checkers and reports both derive from the evidence of a run."""
