"""Failures that the harness must find: planted bugs, and known findings in real databases.

A planted bug is a defect that an option switches on in a reference system. A known finding is a
defect of a real database, or one that a user has accepted. Each entry says how to reproduce the
failure, and how to recognise it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from splitbrain.core.effects import Effect
from splitbrain.core.fault import Schedule
from splitbrain.core.findings import Trigger
from splitbrain.core.value import Value

_DEFECTS = frozenset({"bugs", "reads", "timestamps"})
"""The options that contain the defect: `bugs` names planted ones, `reads` and `timestamps` make a
system depend on clocks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CatalogEntry:
    """The common fields of both catalogues; fields without a description are as in `Plan`."""

    name: str
    system: str
    workload: str
    options: Mapping[str, Value] = field(default_factory=dict)
    parameters: Mapping[str, Value] = field(default_factory=dict)
    concurrency: int = 10
    rate_hz: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PlantedBug(CatalogEntry):
    """One entry of the bug catalogue.

    Its `options` switch the bug on. They may also disable safeguards that would mask the bug, and
    configure individual nodes.
    """

    promise: str
    """The guarantee that the bug breaks, in a sentence."""
    checker: str
    """The checker that must find it."""
    anomaly: str
    """The anomaly that the checker must report."""
    origin: str
    """The defect in the code, with a reference if it is described in the literature."""
    schedule: Schedule
    node_count: int = 5
    time_limit_s: float = 15.0
    operation_timeout_s: float = 2.0

    @property
    def defect(self) -> Mapping[str, Value]:
        """The options that are the bug itself, without those that only help its schedule."""
        return {name: value for name, value in self.options.items() if name in _DEFECTS}


@dataclass(frozen=True, slots=True)
class Cause:
    """A precondition of a finding: faults with any of `effects`, on `nodes` nodes at a time."""

    effects: tuple[Effect, ...]
    nodes: int = 1
    """In a smaller cluster, faults on all nodes are enough."""
    option: str = ""
    """The name of a system option, such as the number of replicas. If a run sets this option, its
    value is used instead of `nodes`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownFinding(CatalogEntry):
    """One entry of the catalogue of findings."""

    summary: str
    """What happens, in a sentence."""
    source: str
    """A link to the report."""
    nature: Literal["documented", "defect"] | None = None
    """Whether the system's documentation allows it, or it is a defect; None if no source says."""
    checker: str | None = None
    """The checker that must find it; None for a control, which must be valid."""
    anomalies: tuple[str, ...] = ()
    """The names under which `checker` may report this finding."""
    consequences: tuple[str, ...] = ()
    """Anomalies that the same defect can cause in any workload. Each is written as "checker:
    anomaly", or as just "anomaly" to match every checker."""
    caused_by: tuple[Cause, ...] = ()
    """The causes that must all precede an anomaly. Default: the effects of the entry's own
    faults."""
    triggers: tuple[Trigger, ...] = ()
    """For an accepted finding: it explains only anomalies with one of these triggers."""
    signatures: tuple[str, ...] | None = None
    """For an accepted finding: it explains only crashes with one of these signatures."""
    stops_node: bool = False
    """Whether the only harm is that the affected nodes, which log the text `logged`, cannot start.
    The finding then explains an anomaly of the whole cluster only if at least half of the nodes are
    affected, since a majority would go on without them."""
    helping_options: tuple[str, ...] = ()
    """The names of options that only make the failure likely; a hunt's run need not have them."""
    logged: str | None = None
    """A text that a daemon logs when the cause occurs; without it a failure counts as new."""
    introduced_in: str | None = None
    """The first release with the defect; in earlier ones a hunt reports such a failure as new. It
    begins with a name, as in "PostgreSQL 18.4", if the system reports several versions. For a
    control, it is the first release that has its options."""
    repaired_in: tuple[str, ...] = ()
    """The first release without the defect in each series, oldest first, as ("3.4.25", "3.5.8").
    From these on, and in all later series, a hunt reports such a failure as new."""
    can_fetch_fix: bool = True
    """Whether `--release` accepts the releases in `repaired_in`."""
    is_certain: bool = True
    """Whether the tested version certainly has the defect. If not, a run of this entry may either
    show the anomaly or be valid."""
    nemeses: tuple[str, ...] = ()
    schedule: Schedule | None = None
    cluster_options: Mapping[str, Value] = field(default_factory=dict)
    node_count: int = 3
    time_limit_s: float = 20.0
    interval_s: float | None = None
