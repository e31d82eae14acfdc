"""Clues to the cause of an anomaly: unusual log lines, and what faults did to files.

Clues are only observations, and no verdict depends on them. To learn which faults a finding really
needs, the run must be repeated without them.

Unusual lines are found by comparing the logs of a failing run with those of passing runs. Lines are
compared by their form, which ignores numbers: "elected in term 3" and "elected in term 7" have the
same form.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

import msgspec

UNION_LIMIT = 100_000
"""Above this many forms, `LogForms.union` keeps only the commonest, half as many as the limit.
Otherwise logs that quote random text would add new forms with every run."""


class Clue(msgspec.Struct, frozen=True, kw_only=True):
    """A line of a log, or a sentence about a file. Its text is the system's, and needs escaping."""

    time_ns: int | None
    """Counted from the start of the load; None if it is not known."""
    latest_ns: int | None = None
    """If given, it happened between `time_ns` and this time."""
    nodes: tuple[str, ...]
    """The node that the text comes from, followed by the nodes with a similar text."""
    text: str
    remark: str = ""
    """An addition to the text, such as "12 times"."""


class Clues(msgspec.Struct, frozen=True, kw_only=True):
    """The few best clues about one anomaly, each list in order of time."""

    files: tuple[Clue, ...] = ()
    logs: tuple[Clue, ...] = ()
    passing_runs: int = 0
    """The number of passing runs that the logs were compared with. 0 means that they were compared
    with this run's own logs from before the fault."""
    has_old_data: bool = False
    """Whether a user's workload may have met the data of earlier runs."""


class LogForms(msgspec.Struct, frozen=True, kw_only=True):
    """Which forms of log lines some runs have. A form is a hash of a line without its numbers."""

    runs: int = 0
    restarts: int = 0
    """The number of runs in which a daemon was restarted."""
    at_start: frozenset[int] = frozenset()
    """The forms that were logged before the load began."""
    later: Mapping[int, int] = {}
    """The forms that were logged later, each with the number of runs that have it."""

    @classmethod
    def union(cls, parts: Iterable[LogForms]) -> LogForms:
        """Combine the forms of several groups of runs."""
        runs = 0
        restarts = 0
        at_start = set[int]()
        later = Counter[int]()
        for part in parts:
            runs += part.runs
            restarts += part.restarts
            at_start |= part.at_start
            later.update(part.later)

        kept = dict(later.most_common(UNION_LIMIT // 2)) if len(later) > UNION_LIMIT else {**later}
        return cls(runs=runs, restarts=restarts, at_start=frozenset(at_start), later=kept)


class OtherRuns(msgspec.Struct, frozen=True, kw_only=True):
    """The logs of the runs with which a failing run is compared."""

    passing: LogForms = LogForms()
    failing: LogForms = LogForms()
    """The logs of the runs that have the same finding."""


class Window(msgspec.Struct, frozen=True):
    """Where the cause of an anomaly is expected."""

    from_ns: float
    """The beginning of the earliest suspected fault."""
    until_ns: float
    """When the anomaly was complete."""
    nodes: Collection[str] = ()
