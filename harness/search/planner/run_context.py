"""What is already decided about a run when its scenarios are chosen."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.fault_kinds import CORRUPTION, FaultKind
from splitbrain.search.planner.profiles import Profile
from splitbrain.search.planner.situations import Situation
from splitbrain.search.planner.times import Times
from splitbrain.search.planner.weights import Weights


@dataclass(frozen=True, slots=True, kw_only=True)
class RunContext:
    """The inputs for choosing the scenarios of one run."""

    kinds: Sequence[FaultKind]
    """The kinds of fault that the run may use."""
    times: Times
    """How long the system takes to fail over, restart and recover."""
    profile: Profile
    """What the run's clients do, such as only writing, and which faults go with that."""
    weights: Weights
    """How the hunt divides its time among situations and sorts of runs."""
    rng: Keyed
    """The seeded source of random choices."""
    may_end_with_power_cut: bool
    """False in a workload's first run, where the lost data would hide other failures."""
    load_s: float = 0.0
    """The length of the load."""
    has_peers: bool = True
    """Whether the system usually has several nodes, even if this run has one."""
    knows_files: bool = True
    """Whether an earlier run has traced the daemons to find their data directories."""
    survey_kind: FaultKind | None = None
    """The kind that takes each node down in turn, if this run is to find out whether one leads."""
    tolerant_roles: Collection[str | None] = ()
    """The roles that promise to serve without one of their nodes. None stands for a system without
    roles."""
    user_scenarios: Mapping[Situation, Scenario] = field(default_factory=dict)
    """The scenarios that the user has written."""

    @property
    def damages_files(self) -> bool:
        return any(kind.effect == CORRUPTION for kind in self.kinds)
