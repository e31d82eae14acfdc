"""Performs runs on several clusters at once, on this machine or on those of a Dask cluster."""
