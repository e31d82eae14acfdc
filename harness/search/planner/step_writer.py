"""Adds single steps to a scenario: the part that all writers of scenarios share.

Nothing here acts on a cluster: a run plays the steps later. For example, calling `inject_and_wait`,
`sleep` and `heal_and_wait` collects the steps `Inject`, `AwaitFault`, `Sleep` and `Heal`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.core.effects import Effect
from splitbrain.core.errors import ContractError
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import (
    AwaitFault,
    Heal,
    Inject,
    Sleep,
    Step,
)
from splitbrain.core.value import Value
from splitbrain.search.planner.fault_kinds import (
    PARTITION,
    THREAD_PAUSE,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.search.planner.situations import Situation
from splitbrain.search.planner.times import Times

INJECT_S = 3.0
"""How long a fault may take to take hold on a busy machine, once there is a leader to hit."""
FIRST_PAUSE_S = 10.0
"""How long a thread pause may take to take hold. The program may have to be read first, and a
thread may have to reach rare code."""


class SleepRange(NamedTuple):
    """The shortest and the longest time of a random sleep."""

    least_s: float
    most_s: float


INSTANT = SleepRange(0.02, 0.5)
"""A time below most timeouts, so that the other nodes have not reacted yet."""
SOME_REQUESTS = SleepRange(0.3, 1.0)
"""The time in which each node gets some requests."""
MANY_REQUESTS = SleepRange(1.0, 4.0)
"""The time that a fault needs if it hits only a few of the requests."""


@dataclass(slots=True, kw_only=True)
class StepWriter:
    """Collects the steps of one scenario.

    The scenario brings the system into the state that `situation` names, and hits it there with a
    fault of `kind`.
    """

    situation: Situation
    kind: FaultKind
    """A nemesis, such as `kill`. If the system has roles, it is limited to the nodes of one."""
    all_kinds: Sequence[FaultKind]
    """All kinds of fault that the run may use. They serve to bring about the required state."""
    times: Times
    """How long the system is expected to need for a failover and for a restart."""
    is_heavy: bool
    """Whether clients send at the cluster's full rate."""
    rng: Keyed
    fault_numbers: Iterator[int]
    """For the ids of faults, which are unique in the run."""
    earlier_tries: int = 0
    """How often the situation has been tried."""
    has_peers: bool = True
    """Whether the system usually has several nodes."""
    steps: list[Step] = field(default_factory=list)
    silencing_faults: set[str] = field(default_factory=set)
    """The ids of the faults that take their nodes out of the system altogether."""
    _draws: int = 0

    def inject_and_wait(
        self,
        kind: FaultKind,
        who: str,
        target: Value = None,
        params: Mapping[str, Value] | None = None,
    ) -> str:
        """Add steps that inject a fault and wait until it takes hold. Return the fault's id.

        `who` says which nodes to aim at, such as the leader. The nemesis draws the exact target and
        the parameters, unless they are given.

        Raises: ContractError if the nemesis draws no fault.
        """
        # A random draw may yield no fault that hits `who`. The seed 0 is the fallback, because the
        # planner has used that seed to learn at which nodes the kind can be aimed.
        drawn = kind.draw_fault_for(who, self.next_rng()) or kind.draw_fault_for(who, Keyed.of(0))
        if drawn is None:
            raise ContractError(
                f"the nemesis {kind.name!r} drew no fault", advice="take more nodes"
            )

        params = drawn.params if params is None else params
        fault = self.begin_fault(kind, target or drawn.target, params)

        # The fault may have to wait for a new leader before it can be injected.
        timeout_s = self.get_injection_timeout_s(kind) + self.times.failover_s
        self.steps.append(AwaitFault(fault, timeout_s))

        has_default_parameters = params.keys() <= {"silent"}  # a silent kill is a kill all the same
        if has_default_parameters and _silences_by_default(kind):
            self.silencing_faults.add(fault)
        return fault

    def get_injection_timeout_s(self, kind: FaultKind) -> float:
        return FIRST_PAUSE_S if kind.effect == THREAD_PAUSE else INJECT_S

    def begin_fault(self, kind: FaultKind, target: Value, params: Mapping[str, Value]) -> str:
        """Add a step that injects a fault, without waiting for it. Return the fault's id."""
        fault = f"{kind.name}-{next(self.fault_numbers)}"
        self.steps.append(Inject(fault, kind.name, target, params))
        return fault

    def heal_and_wait(self, fault: str) -> None:
        self.steps.append(Heal(fault, 2 * self.times.restart_s))

    def sleep(self, least_s: float, most_s: float) -> None:
        self.steps.append(Sleep(round(self.next_rng().log_uniform(least_s, most_s), 3)))

    def select_simplest_kinds(self, *effects: str) -> list[FaultKind]:
        """Return for each effect a kind of the run that can be aimed and takes hold at once.

        An effect for which the run has no such kind is left out.
        """
        return select_simplest_kinds(filter_by_role(self.all_kinds, self.kind.role), *effects)

    def has_chance(self, chances: int, *, out_of: int) -> bool:
        """Return True with the probability `chances / out_of`."""
        return self.next_rng().integer(out_of) >= out_of - chances

    def next_rng(self) -> Keyed:
        """Return a new source of random numbers. Each depends on the number of earlier calls."""
        self._draws += 1
        return self.rng.child(self._draws)


def _silences_by_default(kind: FaultKind) -> bool:
    """Return whether a kind cuts its nodes off, or keeps their daemons down or paused."""
    # `effect` is the label of the kind's most severe effect, whereas `effects` has all of them.
    return kind.effect == PARTITION or Effect.HOLDS_DOWN in kind.effects


def get_outage_parameters(kind: FaultKind) -> Mapping[str, Value] | None:
    """Return the `params` for `inject_and_wait` that take a node out altogether.

    A nemesis may define the optional method `aimed`, which draws parameters for a target that a
    hunt has chosen. For such a nemesis the result is {}: its defaults replace that draw. For any
    other it is None, which keeps the drawn parameters.
    """
    return {} if implemented(kind.nemesis.aimed) else None
