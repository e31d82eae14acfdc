"""One run from its plan to its stored result. Start reading at `execute.execute`."""
