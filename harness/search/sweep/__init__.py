"""Sweeps a passing test: tries one fault at each of its points, such as its messages.

In pytest's process:

    sweeper.py     the whole sweep: records the test, performs the trials, and stores the result
    kind.py        what a kind of point must offer; `messages.py` and `files.py` are two
    selection.py   which trials the user has asked for
    tries.py       runs the test, within the budget; `lanes.py` says how many side by side
    processes.py   gives each cluster of the test a process
    clusters.py    keeps both for the next try; `reuse.py` and `leftovers.py` say for which
    repeats.py     how often a trial is tried, and what its tries add up to
    windows.py     joins failed trials to findings; `omissions.py` those that were not checked
    earlier_sweeps.py  which trials come first, and which findings are new

In the process of one cluster:

    server.py      forks, and takes jobs
    job.py         the job and its answer; `pytest_plugin/sweeping` follows the test in between
    judge.py       gives the try its outcome, from what was seen
    giving_up.py   tells the error that a fault has caused from all others; `daemon_endings.py`
                   does so for daemons

For the kind "files"; the first four need no pytest:

    crash_images.py    what a crash leaves of one node's files
    crash_moments.py   when all nodes can crash at once, and the history until then
    file_points.py     the points of a recorded run, and its distinct images
    image_plans.py     the steps and the plans of runs that start on images
    image_probes.py    takes those steps on the test's cluster, which `screeners.py` keeps
    causes.py          which suspected images share one trial
    file_reruns.py     real faults at a point
"""
