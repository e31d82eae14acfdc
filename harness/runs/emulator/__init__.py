"""Runs inside an emulated machine, which repeat exactly."""
