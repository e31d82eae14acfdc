"""Turns options into a plan, and a plan into objects, before any host is started."""
