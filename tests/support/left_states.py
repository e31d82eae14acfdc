"""Finds the state directories of embedded runs that a test has left behind.

All workers of a session share one parent folder, so a new directory in it may be another test's.
A directory of this process counts at once. That of another process counts only if the process has
ended and the directory stays, since a killed controller's watcher needs a moment to remove it.
"""

import os
from pathlib import Path

from splitbrain.cluster.agent.tool import wait_until
from splitbrain.cluster.embedded.state import parent

WATCHER_LIMIT_S = 90.0


def list_states() -> set[str]:
    """Return the names of the state directories of all processes."""
    return {path.name for path in parent().glob("*")}


def list_own_states() -> set[str]:
    """Return those of the clusters that this process has made."""
    return {name for name in list_states() if _read_owner(name) == str(os.getpid())}


def find_left_states(before: set[str], limit_s: float = WATCHER_LIMIT_S) -> list[str]:
    """Return the directories that have come since `before`, and that nobody removes."""
    new = list_states() - before
    orphans = {name for name in new if not Path("/proc", _read_owner(name)).exists()}
    wait_until(lambda: orphans.isdisjoint(list_states()), limit_s)
    return sorted(orphans & list_states() | new & list_own_states())


def _read_owner(name: str) -> str:
    return name.removeprefix(".new-").partition("-")[0]
