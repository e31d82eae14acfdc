"""Writes the steps that bring a situation about."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.effects import Effect
from splitbrain.core.errors import ContractError
from splitbrain.core.fault import Aims, in_role
from splitbrain.core.observed import FileOperation
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitRecovery,
    AwaitWrites,
    Heal,
    Inject,
    Scenario,
    Sleep,
    Step,
)
from splitbrain.core.value import Value
from splitbrain.hunt.fault_kinds import (
    ADMIN,
    ALL,
    CLOCK,
    CORRUPTION,
    CRASH,
    DISK,
    FOLLOWER,
    LEADER,
    MEMBERS,
    PACKETS,
    PARTITION,
    PAUSE,
    REQUESTS,
    SINGLE,
    FaultKind,
    plainest,
)
from splitbrain.hunt.loads import RunLoad
from splitbrain.hunt.situations import (
    CATCHING_UP,
    ELECTED,
    ELECTION,
    FAR_BEHIND,
    LAGGING,
    SERVING,
    SILENCING,
    STARTING,
    Situation,
)

INJECT_S, TRAP_S = 3.0, 2.5
"""How long a fault may take to take hold, beyond a failover, and a trap to spring."""
RARE_S = 8.0
"""A file operation that comes less often is hardly worth waiting for."""
SNAPSHOT_WRITES = 1000
"""A heavy load waits for so many if no snapshot is known to come sooner."""
FAR_WRITES, FAR_S = (6000, 6000, 11_000), 45.0
"""A follower that is far behind has missed so many writes, or those of so long a time. Logs are
commonly kept for 1,000 to 10,000 entries."""
_LONGEST_TRAP_S = 15.0
_DAMAGES = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Times:
    """How long things take in the system, on plain hardware."""

    failover_s: float
    failover_limit_s: float
    """After this time none is expected any more."""
    restart_s: float
    writes_hz: float = 1.0
    """As expected in this run."""
    observed_writes: int = 0
    """During so many writes file operations have been counted."""

    def every(self, operation: FileOperation) -> float:
        """Return the expected number of writes from one such operation on a node to the next."""
        return 0.0 if operation.at_start else self.observed_writes / max(1, operation.count)

    def every_s(self, operation: FileOperation) -> float:
        return self.every(operation) / self.writes_hz


@dataclass(slots=True)
class ScenarioWriter:
    """Writes one scenario. kinds: those of its role. numbers: for the ids of the run's faults."""

    kinds: Sequence[FaultKind]
    operations: Sequence[FileOperation]
    times: Times
    load: RunLoad
    rng: Keyed
    numbers: Iterator[int]
    _steps: list[Step] = field(default_factory=list)
    _silenced: set[str] = field(default_factory=set)
    _draws: int = 0

    def write(self, situation: Situation, kind: FaultKind) -> Scenario:
        """Return the scenario in which a kind has the situation's effect."""
        if kind.effect == CORRUPTION and situation.who == FOLLOWER:
            self._damage(kind)
        elif situation.beside is not None:
            self._beside(kind, situation, plainest(self.kinds, situation.beside)[0])
        else:
            by_state = {
                SERVING: self._serving,
                ELECTED: self._elected,
                LAGGING: self._lagging,
                CATCHING_UP: self._catching_up,
                FAR_BEHIND: self._far_behind,
                STARTING: self._starting,
                ELECTION: self._election,
            }
            by_state[situation.state](kind, situation.who)
        return Scenario(situation.name, (*self._steps,), needs_failover=situation.state == ELECTED)

    def last(self, situation: Situation, kind: FaultKind, target: Value) -> Scenario:
        self._inject(kind, situation.who, target)
        return Scenario(situation.name, (*self._steps,), "last")

    def crash_point(
        self, situation: Situation, kind: FaultKind, operation: FileOperation, misses: int
    ) -> Scenario:
        """Return a crash at a file operation. One that does not come by itself is provoked."""
        rng, is_single = self._rng(), situation.who == SINGLE
        every_s = self.times.every_s(operation)
        wait_s = TRAP_S + min(RARE_S, 2 * every_s) + self.times.restart_s * operation.at_start
        params = operation.params(after=not rng.integer(3), wait_s=_LONGEST_TRAP_S)
        params["hold_ms"] = round(rng.log_uniform(10, 200, 1))
        can_provoke = len(kind.context.nodes) >= 3 and plainest(self.kinds, *SILENCING)
        states = (SERVING, CATCHING_UP, ELECTION)[every_s > 2 * RARE_S :]
        state = states[misses % len(states)] if can_provoke else SERVING
        for admin in plainest(self.kinds, ADMIN) if every_s > TRAP_S else ():
            self._begin(admin, in_role(kind.role, "all"), {"every_s": 0.3})
        if state == SERVING:
            who = SINGLE if is_single else rng.choice((LEADER, FOLLOWER, FOLLOWER, ALL, ALL), 2)
            trap = self._begin(kind, in_role(kind.role, kind.target(who)), params)
        elif state == CATCHING_UP:
            away = self._lag()
            trap = self._begin(kind, {"same": away}, {**params, "at_start": False})
            self._steps.append(Heal(away))
            wait_s = TRAP_S + self.times.restart_s
        else:
            others = in_role(kind.role, {"others": self._silence(LEADER)})
            trap = self._begin(kind, others, {**params, "at_start": False})
            wait_s = min(2 * self.times.failover_s, self.times.failover_limit_s)
        self._steps.append(AwaitFault(trap, wait_s))
        return Scenario(situation.name, (*self._steps,))

    def _serving(self, kind: FaultKind, who: str) -> None:
        self._let_work(kind, who, fault := self._inject(kind, who))
        # What a disk fault has done to the files shows only when they are read again.
        for crash in plainest(self.kinds, CRASH) if kind.effect == DISK else ():
            self._steps.append(Heal(fault, 2 * self.times.restart_s))
            self._steps.append(AwaitWrites(20, 2 * self.times.failover_s))
            self._steps.append(AwaitRecovery())  # the crash would cure an outage, and hide it
            self._inject(crash, crash.victims[0], {"same": fault})

    def _beside(self, kind: FaultKind, situation: Situation, other: FaultKind) -> None:
        """A node that was paused or down comes back while it still has the other fault."""
        # A node whose disk refuses writes may exit, and leave nothing to hit.
        who, slows = situation.who, other.effect == DISK and kind.effect == CRASH
        first = self._inject(other, who, params=other.mild(self._rng()) if slows else None)
        if situation.meets_snapshots:
            self._await_snapshot()
        if other.effect != PARTITION:
            self._sleep(0.05, 1.0)
        second = self._inject(kind, who, {"same": first})
        if kind.effect == CLOCK:
            self._let_work(other, who, first)
            return
        self._let_work(kind, who, second)
        self._steps.append(Heal(second, self.times.restart_s))
        self._sleep(0.3, 0.8)

    def _elected(self, kind: FaultKind, who: str) -> None:
        """The old leader returns, with whatever it could not commit, as the new one fails."""
        old = self._silence(LEADER)
        self._await_failover(old)
        new = self._inject(kind, who)
        self._steps.append(Heal(old))
        self._let_work(kind, who, new)

    def _lagging(self, kind: FaultKind, who: str) -> None:
        """The next majority needs a node that has missed writes."""
        away = self._lag(needs_snapshot=not self._rng().integer(3))
        fault = self._inject(kind, who)
        self._steps.append(Heal(away))
        self._let_work(kind, who, fault)

    def _catching_up(self, kind: FaultKind, who: str) -> None:
        away = self._lag()
        is_grave = kind.effect not in (DISK, PACKETS)
        if is_grave:
            self._steps.append(Heal(away, 2 * self.times.restart_s))
            self._sleep(0.1, 2.0)
        fault = self._inject(kind, who, {"same": away})
        if not is_grave:
            self._steps.append(Heal(away, 2 * self.times.restart_s))
        self._let_work(kind, who, fault)

    def _far_behind(self, kind: FaultKind, who: str) -> None:
        """The follower returns when the others no longer have the log that it lacks."""
        away = self._inject(kind, who, params={} if isinstance(kind.nemesis, Aims) else None)
        self._steps.append(AwaitWrites(self._rng().choice(FAR_WRITES), FAR_S))
        self._steps.append(Heal(away, 2 * self.times.restart_s))
        if kind.effect == CRASH:  # it must start from what it has received
            self._sleep(0.7, 2.0)
            self._steps.append(AwaitRecovery())
            self._inject(kind, who, {"same": away})
        else:  # after so long a time, its peers and clients are slow to connect again
            self._sleep(4.0, 7.0)

    def _starting(self, kind: FaultKind, who: str) -> None:
        crash = plainest(self.kinds, CRASH)[0]
        first = self._inject(crash, who if who in crash.victims else crash.victims[0])
        self._steps.append(Heal(first))
        self._sleep(self.times.restart_s / 20, self.times.restart_s)
        self._inject(kind, who, {"same": first})

    def _election(self, kind: FaultKind, who: str) -> None:
        """The followers must elect a leader from what they have stored."""
        leader = self._silence(LEADER)
        self._sleep(0.02, self.times.failover_s)
        size = None if ALL in kind.victims else 1
        followers = self._inject(kind, who, in_role(kind.role, {"others": leader, "size": size}))
        self._steps.append(Heal(followers, 2 * self.times.restart_s))
        self._steps.append(AwaitWrites(1, self.times.failover_limit_s))
        self._sleep(0.2, 0.6)

    def _damage(self, kind: FaultKind) -> None:
        """Damage a follower, at rest if it can be stopped. It shows once that node leads."""
        self._sleep(3.0, 10.0)
        stops = [one for one in self.kinds if one.effect == CRASH]
        first = self._inject(stops[0] if stops else kind, FOLLOWER)
        for _ in range(_DAMAGES):
            self._inject(kind, FOLLOWER, {"same": first})

    def _lag(self, *, needs_snapshot: bool = True) -> str:
        away = self._silence(FOLLOWER)
        self._sleep(0.3, 1.0 if needs_snapshot and self._await_snapshot() else 3.0)
        return away

    def _await_snapshot(self) -> bool:
        """Add a wait for the next snapshot, if one is likely soon; return whether it was added."""
        times, rng = self.times, self._rng()
        periods = [
            times.every(one)
            for one in self.operations
            if one.call != "write" and 0 < times.every_s(one) <= RARE_S
        ] or [SNAPSHOT_WRITES] * self.load.is_heavy
        if periods:
            writes = rng.choice(periods) * rng.uniform(1, 1.3, 1)
            self._steps.append(AwaitWrites(round(writes), 1.5 * RARE_S))
        return bool(periods)

    def _silence(self, who: str) -> str:
        """Take a node out altogether. A paused follower would still have all messages."""
        effects = SILENCING if who == LEADER else (CRASH, PARTITION)
        kind = self._rng().choice(plainest(self.kinds, *effects) or plainest(self.kinds, PAUSE))
        params: Mapping[str, Value] | None = {} if isinstance(kind.nemesis, Aims) else None
        return self._inject(kind, who if who in kind.victims else kind.victims[0], params=params)

    def _let_work(self, kind: FaultKind, who: str, fault: str) -> None:
        """Keep a fault for as long as the system needs to react to it."""
        deposes = kind.effect in (*SILENCING, PACKETS, MEMBERS) or Effect.UNKNOWN in kind.effects
        if kind.ends_by_itself:
            return
        if who == LEADER and deposes:
            self._await_failover(fault)
            self._sleep(0.3, 1.0)  # the old leader is asked for what the new one has written
        elif kind.effect in (REQUESTS, ADMIN):
            self._sleep(1.0, 4.0)
        elif kind.effect == CRASH and fault in self._silenced:
            self._sleep(0.02, 0.5)
        else:
            self._sleep(0.4, max(1.0, 1.5 * self.times.failover_s) if deposes else 1.5)

    def _await_failover(self, fault: str) -> None:
        times, is_silenced = self.times, fault in self._silenced
        limit_s = (
            times.failover_limit_s
            if is_silenced
            else min(times.failover_limit_s, 2 * times.failover_s)
        )
        self._steps.append(AwaitFailover(fault, limit_s, times.failover_s, is_silenced))

    def _inject(
        self,
        kind: FaultKind,
        who: str,
        target: Value = None,
        params: Mapping[str, Value] | None = None,
    ) -> str:
        """Inject a fault, wait for it, and return its id. Raises: ContractError without one."""
        drawn = kind.aimed(who, self._rng()) or kind.aimed(who, Keyed.of(0))
        if drawn is None:
            raise ContractError(
                f"the nemesis {kind.name!r} drew no fault", advice="take more nodes"
            )
        params = drawn.params if params is None else params
        fault = self._begin(kind, target or drawn.target, params)
        self._steps.append(AwaitFault(fault, INJECT_S + self.times.failover_s))
        if not params and (kind.effect == PARTITION or Effect.HOLDS_DOWN in kind.effects):
            self._silenced.add(fault)
        return fault

    def _begin(self, kind: FaultKind, target: Value, params: Mapping[str, Value]) -> str:
        fault = f"{kind.name}-{next(self.numbers)}"
        self._steps.append(Inject(fault, kind.name, target, params))
        return fault

    def _sleep(self, least_s: float, most_s: float) -> None:
        self._steps.append(Sleep(round(self._rng().log_uniform(least_s, most_s), 3)))

    def _rng(self) -> Keyed:
        self._draws += 1
        return self.rng.child(self._draws)
