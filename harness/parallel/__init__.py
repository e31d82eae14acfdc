"""Spreads work over cores and Dask workers: plain `calls`, and runs on several `clusters`."""
