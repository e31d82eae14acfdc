"""What hunts have learned about a system and have covered. The store keeps it for the next one."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.observed import Observed
from splitbrain.core.run import Plan
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Status
from splitbrain.hunt.trial import TrialResult
from splitbrain.store.reading import read_json_file
from splitbrain.store.run_directory import RunDirectory, family_of

_RECENT = 25


class Experience(msgspec.Struct, kw_only=True):
    """Counts have only what took hold, in runs with a verdict."""

    situations: dict[str, int] = {}
    kinds: dict[str, int] = {}
    effects: dict[str, frozenset[Effect]] = {}
    """What each kind did in the last hunt that had it; its nemesis may have been edited since."""
    turns: dict[str, tuple[int, int]] = {}
    """The light and the heavy runs that were started of each workload."""
    failovers: int = 0
    no_failovers: int = 0
    failovers_s: list[float] = []
    restarts_s: list[float] = []
    observed: Observed = Observed()
    writes: int = 0
    """Of clients, times the nodes: the measure for how rare a file operation is. Runs that were too
    short to replace any file do not count."""

    def add(self, result: TrialResult) -> None:
        played = result.played
        self.observed = self.observed.merged(result.observed)
        self.failovers_s = [*self.failovers_s, *played.failovers_s][-_RECENT:]
        self.restarts_s = [*self.restarts_s, *played.restarts_s][-_RECENT:]
        if any(one.call != "write" and not one.at_start for one in result.observed.file_operations):
            self.writes += played.writes * result.plan.node_count
        self.no_failovers += played.no_failovers
        if result.status is not Status.UNKNOWN:
            held = (result.plan.scenarios[at] for at, has in played.took_hold.items() if has)
            self.situations = _added(self.situations, (one.situation for one in held))
            self.kinds = _added(self.kinds, Counter(result.faults).elements())
            self.failovers += len(played.failovers_s)

    @classmethod
    def read(cls, file: Path) -> Experience:
        """Return what a file has; nothing if it is missing or damaged, since it only saves time."""
        with suppress(UsageError, OSError, msgspec.ValidationError):
            return msgspec.convert(read_json_file(file), cls)
        return cls()

    def write(self, file: Path) -> None:
        with suppress(StoreError):  # the summary of the hunt reports it
            RunDirectory(file.parent).write_json(file.name, msgspec.to_builtins(self))


def file_of(store: Path, plan: Plan) -> Path:
    """Return the file for a system with these programs and options, on this cluster."""
    tested = canonical([plan.system, plan.cluster, plan.release, plan.home, {**plan.options}])
    digest = hashlib.blake2b(tested.encode(), digest_size=4).hexdigest()
    return family_of(store, replace(plan, workload="hunt")) / f"situations-{digest}.json"


def _added(counts: dict[str, int], names: Iterable[str]) -> dict[str, int]:
    return dict(Counter(counts) + Counter(names))
