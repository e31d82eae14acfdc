"""What hunts have learned about a system, and which situations they have tested.

The store keeps this for the next hunt. A *survey* finds out how a system is organised, such as
whether it has a fixed leader, and its result is a `Design`.
"""

import hashlib
from collections import Counter
from collections.abc import Iterable, Sequence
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
from splitbrain.engine.store.run_directory import RunDirectory, family_of
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.design import VOTING_SURVEYS, Design, find_majority_design
from splitbrain.search.planner.earlier_tables import parse_situation_label
from splitbrain.search.planner.situations import Outage, Situation
from splitbrain.util.untrusted_files import read_json_file

_TIMES_KEPT = 25
"""How many measured times are kept: enough for a median, and few enough to follow a change."""


class Experience(msgspec.Struct, kw_only=True):
    """The measurements and counts of all hunts of one system.

    Situations and faults are counted only if they took hold, in a run with a verdict.
    """

    covered: list[tuple[Situation, int]] = []
    """How often each situation has happened."""
    situations: dict[str, int] = {}
    """The same counts in the format of release 0.4.0, by the label of the situation.
    `__post_init__` moves those that it can parse to `covered`."""
    surveys: dict[str, list[Design]] = {}
    """The results of the latest surveys, by role. A system without roles uses the key ""."""
    kinds: dict[str, int] = {}
    """How many faults of each kind have taken hold."""
    outages: list[Outage] = []
    """The kinds of fault that have come alone on each role."""
    effects: dict[str, frozenset[Effect]] = {}
    """The effects of each kind of fault in the last hunt that used it. They may differ from its
    current effects if the user has edited the nemesis since."""
    turns: dict[str, tuple[int, int]] = {}
    """By workload, how many runs were started with a light load and how many with a heavy one. A
    heavy load sends at the cluster's full rate."""
    failovers: int = 0
    """How many failovers were seen."""
    no_failovers: int = 0
    """How often a scenario waited for a failover that did not come."""
    failovers_s: list[float] = []
    """How long the latest failovers took."""
    restarts_s: list[float] = []
    """How long the latest restarts of a node's daemons took."""
    observed: Observed = Observed()
    """What was seen on the nodes, such as the data directories."""
    snapshot_periods: list[int] = []
    """For each file operation that suggests a snapshot, the writes of clients between two calls."""
    recordings: int = 0
    """How often the default test was recorded for a sweep."""
    swept: dict[str, list[str]] = {}
    """For each workload with its nodes and options, the crash images that are judged, by name."""

    def __post_init__(self) -> None:
        counts = self.count_by_situation()
        for label in [*self.situations]:
            if (situation := parse_situation_label(label)) is not None:
                counts[situation] += self.situations.pop(label)
        self.covered = [*counts.items()]

    @property
    def has_tested_faults(self) -> bool:
        return bool(self.kinds)

    def has_taken_hold(self, kind_name: str) -> bool:
        return bool(self.kinds.get(kind_name))

    def count_by_situation(self) -> Counter[Situation]:
        return Counter(dict(self.covered))

    def get_surveys(self, role: str | None) -> Sequence[Design]:
        return self.surveys.get(role or "", [])

    def decide_design(self, role: str | None) -> Design:
        """Return the design for which the latest surveys of a role vote."""
        return find_majority_design(self.get_surveys(role))

    def add_survey(self, role: str | None, design: Design) -> None:
        self.surveys[role or ""] = [*self.get_surveys(role), design][-VOTING_SURVEYS:]

    def cover(self, situations: Iterable[Situation]) -> None:
        self.covered = [*(self.count_by_situation() + Counter(situations)).items()]

    def add(self, result: TrialResult, came_about: Iterable[Situation]) -> None:
        """Add the measurements of a run. came_about: the situations that occurred in it."""
        self.cover(came_about)
        played = result.played  # what the run measured while it played its scenarios
        self.observed = self.observed.merged(result.observed)
        self.failovers_s = [*self.failovers_s, *played.failovers_s][-_TIMES_KEPT:]
        self.restarts_s = [*self.restarts_s, *played.restarts_s][-_TIMES_KEPT:]
        self.no_failovers += played.no_failovers
        if result.status is not Status.UNKNOWN:
            self.kinds = dict(Counter(self.kinds) + Counter(result.faults))
            # A failover is not timed if other faults may have prolonged it.
            self.failovers += len(played.failovers_s) + played.untimed_failovers

    @classmethod
    def read(cls, file: Path) -> Experience:
        """Read a stored experience, or return an empty one if the file is missing or damaged.

        That is not an error, because a hunt can learn everything again.
        """
        with suppress(UsageError, OSError, msgspec.ValidationError):
            return msgspec.convert(read_json_file(file), cls)
        return cls()

    def write(self, file: Path) -> None:
        with suppress(StoreError):  # the hunt's summary reports a store that cannot be written
            RunDirectory(file.parent).write_json(file.name, msgspec.to_builtins(self))


def locate_experience_file(store: Path, plan: Plan) -> Path:
    """Return the file for a system with these programs and options, on this cluster."""
    tested = canonical([plan.system, plan.cluster, plan.release, plan.home, {**plan.options}])
    digest = hashlib.blake2b(tested.encode(), digest_size=4).hexdigest()
    # The file is in the folder of the store that holds the hunts of this system.
    return family_of(store, replace(plan, workload="hunt")) / f"situations-{digest}.json"
