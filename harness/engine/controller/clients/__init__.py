"""Performs the operations of a generator: in threads, in processes or in virtual time."""
