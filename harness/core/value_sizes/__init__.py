"""Values of all sizes: clients store texts, while workloads and checkers see numbers."""
