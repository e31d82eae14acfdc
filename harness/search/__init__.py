"""Searches for bugs by many runs. `shrinking` then makes a failing one smaller.

hunt       runs until its time is over, and keeps what fails
planner    chooses the runs of a hunt on real nodes
sweep      tries one fault at each point of a passing test
claims     writes up a failure for the maintainers of the system
"""
