"""Spreads work over cores and Dask workers: plain `calls`, checks, and runs on many `clusters`."""
