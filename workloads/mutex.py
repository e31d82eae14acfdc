"""Locks: a client holds a lock for a while, during which no other client may acquire it."""

from collections.abc import Sequence
from typing import Literal

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import LOCKS, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators.base import Step
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import Count, KeyedWorkload, KeyParameters, key_by_key
from splitbrain.workloads.stalled_holder import WithStalledHolder

WORKER_RATE_HZ = 20.0
"""Default operations per second and worker. Most are not applied, since the lock is taken."""

UNKNOWN_LIMIT = 5
"""The workload moves on to a new lock after this many operations of unknown outcome, because the
old lock may then be held without any client knowing it."""


class OneLock(msgspec.Struct, frozen=True):
    """Each process tries to acquire the lock, holds it for a while, and releases it."""

    rng: Keyed
    held_ns: int
    """How long a process holds the lock, on average."""
    holders: frozenset[int] = frozenset()
    """Processes whose `acquire` succeeded."""
    number: int = 0
    """The number of releases so far, which labels the next random draw."""

    def step(self, context: Context) -> Step:
        if context.process not in self.holders:
            return Invocation("acquire"), self

        release_at_ns = context.time_ns + self.rng.integer(2 * self.held_ns + 1, self.number)
        next_state = msgspec.structs.replace(self, number=self.number + 1)
        return Invocation("release", at_ns=release_at_ns), next_state

    def update(self, context: Context, event: Event) -> Generator:
        holders = self.holders
        if event.outcome is Outcome.OK and event.f == "acquire" and event.applied:
            holders |= {event.process}
        elif event.outcome in (Outcome.OK, Outcome.INFO) and event.f == "release":
            holders -= {event.process}
        if holders == self.holders:
            return self
        return msgspec.structs.replace(self, holders=holders)


class MutexParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the mutex workload."""

    held_ms: Count = 200
    """How long a lock is held, on average."""
    stall_ms: Count = 0
    """The holder of one extra lock stalls until another client gets it, but at most so long. This
    tests leases. Hunts use 20000; with 0, no holder stalls."""
    # A lease is the time after which a lock expires. A fencing token is a number that grows with
    # each acquisition, by which others can recognise and reject a holder whose lease has expired.
    level: Literal["fenced", "exclusive", "lease"] | None = None
    """When a lock may have two holders: never (exclusive), after its lease if it has fencing tokens
    (fenced), or always after its lease (lease). Default: what the system promises, or fenced."""


class Mutexes(KeyedWorkload[MutexParameters]):
    """Locks that several processes try to acquire at the same time."""

    name = "mutex"
    vocabulary = LOCKS
    parameters = MutexParameters
    checker = "splitbrain.checkers.data_types.mutex:Mutex"
    drawable_parameters = {
        "ops_per_key": (1000,),
        "concurrent_keys": (1, 5),
        "held_ms": (20, 2000),
    }
    hunt_parameters = {"stall_ms": 20_000}
    level_parameter = "level"
    facts = {}

    def level(self, load: Load) -> str | None:
        """Return the requested level, or by default "fenced"."""
        return super().level(load) or "fenced"

    def operations(self, load: Load, parameters: MutexParameters, rng: Keyed) -> Generator:
        held_ns = parameters.held_ms * 1_000_000
        locks = key_by_key(
            load,
            rng,
            "lock",
            parameters.keys,
            lambda lock_rng, _: OneLock(lock_rng, held_ns),
            unknown_limit=UNKNOWN_LIMIT,
            worker_rate_hz=WORKER_RATE_HZ,
            # Never go back to an old lock: its last holder may have left without releasing it.
            may_return=False,
        )

        stall_ns = parameters.stall_ms * 1_000_000
        return WithStalledHolder(locks, stall_ns) if stall_ns else locks

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Acquire a lock that was not used before, so no process can still hold it."""
        return final_reads(load, [Invocation("acquire", "lock/last")])

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Use a new lock, since the last holder of an old one may never release it."""
        return [Invocation(f, f"lock/{number}") for f in ("acquire", "release")]
