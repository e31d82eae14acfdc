"""Many runs: the engine in `search`, and its two uses, `hunt` and `campaign` (`--test-count`)."""
