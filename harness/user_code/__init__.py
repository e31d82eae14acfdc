"""Runs users' code: checks it when it is loaded, limits its time, and locates its errors."""
