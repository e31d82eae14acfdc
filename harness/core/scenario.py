"""Scenarios: faults that begin and end by what the system does, not at fixed times.

Durations are given for hardware of normal speed, and a run multiplies them by the pace of its
cluster. A run also stores the faults of its scenarios as a schedule, with the times at which they
actually began and ended.

A scenario is a list of steps, such as: kill the leader, wait for a failover, heal. Its situation is
the name of the state that these steps are meant to reach, by which hunts count their coverage.

That example has these steps, in which "a" is the id by which later steps name the fault:

    Inject("a", kind="kill", target="leader")
    AwaitFault("a")                              # the leader is dead
    AwaitFailover("a", within_s=10, usual_s=2)   # the other nodes serve again
    Heal("a")                                    # the old leader is restarted

The classes here are only data. To *play* a scenario is to take its steps during the load, which
`controller/faults/scenario_player.py` does. It reports its measurements to the hunt in `Played`.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Literal

import msgspec
from msgspec import structs

from splitbrain.core.facts import read_record
from splitbrain.core.fault import At, Fault, Seconds, rename_reference
from splitbrain.core.value import Value

PLAYED_SCENARIOS_FACT = "scenarios"
"""The name of the fact that holds `Played`."""


class Inject(msgspec.Struct, frozen=True, tag="inject"):
    """Begin to inject a fault. It lasts until `Heal`, or the end of its scenario."""

    id: str
    kind: str
    target: Any = None
    params: Mapping[str, Any] = {}

    def fault(self, at_s: float = 0.0) -> Fault:
        fields = msgspec.structs.asdict(self)
        return Fault(**fields, start=At(round(at_s, 3)))


class AwaitFault(msgspec.Struct, frozen=True, tag="await-fault"):
    """Wait until a fault has taken hold. If it does not in time, the scenario ends."""

    fault: str
    within_s: Seconds = 10.0


class AwaitFailover(msgspec.Struct, frozen=True, tag="await-failover"):
    """Wait until the system serves without the leader that a fault has hit."""

    fault: str
    within_s: Seconds
    # A system may keep serving because it has not yet noticed the loss of its leader. The step then
    # waits for a small multiple of this time before it concludes that no failover comes.
    usual_s: Seconds
    """How long a failover takes. A system that just serves on gets a little longer to notice."""
    is_silenced: bool = False
    """Whether the leader cannot take part, so that service after an outage proves a failover."""
    is_timed: bool = True
    """Whether the outage counts as a failover time. It should not if other faults prolong it."""


class AwaitQuorum(msgspec.Struct, frozen=True, tag="await-quorum"):
    """Wait until the healthy nodes serve, or the recovery bound has passed.

    The scenario ends if the system's `tolerates` does not cover the active faults.
    """


class AwaitWrites(msgspec.Struct, frozen=True, tag="await-writes"):
    """Wait until `count` more writes have succeeded, for at most `within_s`."""

    count: int
    within_s: Seconds
    stall_s: Seconds | None = None
    """If set, the scenario ends once no write has succeeded for so long."""


class AwaitOldData(msgspec.Struct, frozen=True, tag="await-old-data"):
    """Wait until the keys that an upgrade must keep are written, and read since its last step."""

    within_s: Seconds


class ProbeOutage(msgspec.Struct, frozen=True, tag="probe-outage"):
    """Record how the system serves without the node that a fault holds down."""

    fault: str
    within_s: Seconds


class Service(StrEnum):
    """What clients get while a node is down."""

    GOES_ON = "goes-on"
    FAILS_OVER = "fails-over"
    """Writes stop, and then everything works again."""
    STOPS = "stops"
    """No write succeeds."""
    PARTIAL = "partial"
    """Some writes succeed, but requests to other nodes keep failing."""
    UNCLEAR = "unclear"
    """Some requests to other nodes fail for a while."""


class AwaitRecovery(msgspec.Struct, frozen=True, tag="await-recovery"):
    """Wait until each kind of operation works again, or a daemon has exited.

    If neither happens within the recovery bound, the run gets no further faults.
    """


class AwaitRejoin(msgspec.Struct, frozen=True, tag="await-rejoin"):
    """Wait until the nodes of a healed fault take writes again, if they ever did."""

    fault: str
    within_s: Seconds


# A further fault, such as a kill, could get a stuck node working again and so hide the bug. That is
# why no more faults are injected if this step fails.
class CheckService(msgspec.Struct, frozen=True, tag="check-service"):
    """Heal the scenario's faults, and wait until every node serves every kind of operation.

    If one does not within the recovery bound, the run gets no further faults, which might cure it,
    and ends with `no-recovery`. Under a fault that lasts "throughout", it is like `AwaitRecovery`.
    """


class CompareReplicas(msgspec.Struct, frozen=True, tag="compare-replicas"):
    """Hold the clients, heal the scenario's faults, and compare the replicas once they caught up.

    `diverged-replicas` or `stuck-replica` ends the load. Nothing is compared without
    `read_replica`, under a fault that lasts "throughout", or if the clients take locks.
    As the last step, it is also taken if the scenario ends early.
    """


class Sleep(msgspec.Struct, frozen=True, tag="sleep"):
    """Let time pass."""

    s: Seconds


class Heal(msgspec.Struct, frozen=True, tag="heal"):
    """Heal a fault, and wait up to `within_s` until its daemons are ready."""

    fault: str
    within_s: Seconds = 0.0


Step = (
    Inject
    | AwaitFault
    | AwaitFailover
    | AwaitQuorum
    | AwaitWrites
    | AwaitOldData
    | AwaitRecovery
    | AwaitRejoin
    | CheckService
    | CompareReplicas
    | ProbeOutage
    | Sleep
    | Heal
)
STEPS_NAMING_A_FAULT = (AwaitFault, AwaitFailover, AwaitRejoin, ProbeOutage, Heal)
"""The steps that name the fault of an earlier `Inject`."""


class Scenario(msgspec.Struct, frozen=True):
    """The steps that bring one situation about. The next begins when the system serves again."""

    situation: str
    steps: tuple[Step, ...]
    # "in-turn" scenarios are played one after another during the load. The faults of a "throughout"
    # scenario stay active meanwhile. A "last" one is played at the time limit of the load.
    when: Literal["in-turn", "throughout", "last"] = "in-turn"
    """The faults of "throughout" stay for the whole load; "last" comes when its time is over."""
    needs_failover: bool = False
    """Whether the situation comes about only if its first `AwaitFailover` sees one."""
    is_required: bool = False
    """Whether later scenarios depend on it. If one of its faults is missed, they are left out, and
    the run is unknown. Its time does not count towards the time limit of the others."""

    @property
    def injects(self) -> list[Inject]:
        return [step for step in self.steps if isinstance(step, Inject)]

    def with_suffix(self, suffix: str) -> Scenario:
        """Return a copy of the scenario with a suffix on the id of each fault.

        References to these ids change too: in the steps that wait for a fault or heal it, and in
        targets such as {"same": ID}.
        """

        def add_suffix(step: Step) -> Step:
            if isinstance(step, STEPS_NAMING_A_FAULT):
                return structs.replace(step, fault=step.fault + suffix)
            if not isinstance(step, Inject):
                return step
            target = rename_reference(step.target, lambda fault: fault + suffix)
            return structs.replace(step, id=step.id + suffix, target=target)

        return structs.replace(self, steps=tuple(map(add_suffix, self.steps)))


class Played(msgspec.Struct, kw_only=True):
    """What came of the scenarios of a run."""

    took_hold: dict[int, bool] = {}
    """For each scenario that began, by its index, whether its situation came about."""
    took_s: dict[int, float] = {}
    """How long each scenario took, by its index."""
    failovers_s: list[float] = []
    """For each failover, how long no write succeeded."""
    untimed_failovers: int = 0
    """The number of failovers that were not timed, since other faults may have prolonged them."""
    no_failovers: int = 0
    """How often the system did not serve without its leader."""
    service_without: dict[str, Service] = {}
    """What `ProbeOutage` has measured, by the node that was down."""
    restarts_s: list[float] = []
    """How long each measured restart of a node's daemons took."""
    writes: int = 0
    """How many writes succeeded."""
    left_out: dict[str, str] = {}
    """The kinds that cannot work on the cluster, each with the reason."""

    def to_value(self) -> Value:
        value: Value = msgspec.to_builtins(self, str_keys=True)
        return value

    @classmethod
    def of(cls, facts: Mapping[str, Value]) -> Played:
        return read_record(facts, PLAYED_SCENARIOS_FACT, cls, default={})
