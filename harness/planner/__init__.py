"""Chooses the runs of a hunt on real nodes, from what its earlier runs have shown.

`planner` decides on each run, `scenario_chooser` on its situations, and `scenario_writer` on their
steps. `knowledge` and `experience` hold what was learned, in this hunt and in earlier ones.
"""
