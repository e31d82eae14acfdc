"""Watches the nodes during a run, and collects their logs, traces and data."""
