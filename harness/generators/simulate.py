"""A simulator that tests generators without a cluster or threads, in virtual time.

Equal arguments give equal histories. A function decides the outcome and the latency of each
operation; `perfect`, `quick`, `all_unknown` and `mixed` are predefined.
"""

import heapq
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import count
from typing import NamedTuple

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.randomness import Keyed

LATENCY_NS = 10
OPERATION_LIMIT = 10_000

Answer = Callable[[Invocation, Keyed], tuple[Reply, int]]
"""A function that returns the reply to an invocation, and its latency in nanoseconds.

Each invocation comes with a random generator (`Keyed`) of its own.
"""


class Ending(StrEnum):
    """Why a simulation ended.

    EXHAUSTED: the generator was exhausted.
    LIMIT: the limit of time or operations was reached.
    STUCK: every worker waits for an event, and none will come.
    """

    EXHAUSTED = "exhausted"
    LIMIT = "limit"
    STUCK = "stuck"


@dataclass(frozen=True, slots=True, kw_only=True)
class Simulated:
    """The result of a simulation: the operations in the order of invocation, and why it ended."""

    operations: tuple[Operation, ...]
    ending: Ending
    time_ns: int


class _Timer(NamedTuple):
    """The time at which a worker's operation starts or completes."""

    time_ns: int
    tie_breaker: int
    worker: int


@dataclass(slots=True)
class _Simulation:
    """The state of one simulation.

    A free worker asks the generator for a step. With an invocation it is in `scheduled` until its
    start time, then in `in_flight` until it completes, and then free again. A worker that was told
    to wait is in `waiting`. That is cleared whenever an operation is handed out, begins or
    completes, since the generator may then answer differently. Time jumps from one such moment to
    the next.

    `generator` becomes None once it is exhausted or a limit is reached.
    """

    generator: Generator | None
    workers: int
    answer: Answer
    rng: Keyed
    limit_ns: int | None
    operation_limit: int
    time_ns: int = 0
    processes: list[int] = field(default_factory=list)
    scheduled: dict[int, Invocation] = field(default_factory=dict)
    """For each worker with an invocation that has not begun, that invocation."""
    in_flight: dict[int, tuple[Operation, Reply]] = field(default_factory=dict)
    """For each worker with an operation that has not completed, it and its reply."""
    waiting: dict[int, int | None] = field(default_factory=dict)
    """For each waiting worker, when it asks the generator again; None means at the next event."""
    queue: list[_Timer] = field(default_factory=list)
    """A heap of the coming starts and completions."""
    operations: dict[int, Operation] = field(default_factory=dict)
    event_indexes: Iterator[int] = field(default_factory=count)
    tie_breakers: Iterator[int] = field(default_factory=count)
    ending: Ending = Ending.EXHAUSTED

    def perform(self) -> Simulated:
        self.processes = list(range(self.workers))
        while True:
            for worker in range(self.workers):
                if self._is_free(worker):
                    self._step(worker)

            next_ns = self._find_next_time_ns()
            if next_ns is None:
                break
            if self.limit_ns is not None and next_ns >= self.limit_ns:
                self._stop()
            else:
                self.time_ns = max(self.time_ns, next_ns)
                self._advance()

        if self.generator is not None:
            self.ending = Ending.STUCK
        operations = tuple(self.operations[index] for index in sorted(self.operations))
        return Simulated(operations=operations, ending=self.ending, time_ns=self.time_ns)

    def _is_free(self, worker: int) -> bool:
        return not (worker in self.in_flight or worker in self.scheduled or worker in self.waiting)

    def _find_next_time_ns(self) -> int | None:
        """Return when an operation next starts or completes, or a wait ends; None if never."""
        times_ns = [self.queue[0].time_ns] if self.queue else []
        if self.generator is not None:
            times_ns += [until for until in self.waiting.values() if until is not None]
        return min(times_ns, default=None)

    def _step(self, worker: int) -> None:
        if self.generator is None:
            return
        step, self.generator = self.generator.step(self._context(worker))
        if step is None:
            self.generator = None
        elif isinstance(step, Invocation):
            self.scheduled[worker] = step
            self.waiting.clear()
            self._set_timer(max(step.at_ns, self.time_ns), worker)
        else:
            self.waiting[worker] = step.until_ns

    def _advance(self) -> None:
        """Wake the workers, and start or complete the operations, whose time has come."""
        for worker, until in [*self.waiting.items()]:
            if until is not None and until <= self.time_ns:
                del self.waiting[worker]
        while self.queue and self.queue[0].time_ns <= self.time_ns:
            worker = heapq.heappop(self.queue).worker
            if worker in self.scheduled:
                self._invoke(worker)
            else:
                self._complete(worker)

    def _invoke(self, worker: int) -> None:
        if len(self.operations) >= self.operation_limit:
            self._stop()
            return
        invocation = self.scheduled.pop(worker)
        process = self.processes[worker]
        operation = Operation(
            process=process,
            session=process,
            f=invocation.f,
            key=invocation.key,
            argument=invocation.argument,
            outcome=Outcome.INFO,  # until `_complete` applies the reply
            invoke_index=next(self.event_indexes),
            start_ns=self.time_ns,
        )
        self.operations[operation.invoke_index] = operation
        reply, latency_ns = self.answer(invocation, self.rng.child(len(self.operations)))
        self.in_flight[worker] = operation, reply
        self._set_timer(self.time_ns + max(0, latency_ns), worker)
        self.waiting.clear()

    def _complete(self, worker: int) -> None:
        operation, reply = self.in_flight.pop(worker)
        operation = replace(operation, complete_index=next(self.event_indexes), end_ns=self.time_ns)
        operation = _apply_reply(operation, reply)
        self.operations[operation.invoke_index] = operation
        if operation.outcome is Outcome.INFO:
            # The operation may still be running, so the worker continues as a new process. Adding
            # the number of workers gives a number that no other worker uses.
            self.processes[worker] += self.workers
        if self.generator is not None:
            names = ("process", "f", "key", "argument", "outcome", "result", "applied")
            event = Event(worker, *(getattr(operation, name) for name in names))
            self.generator = self.generator.update(self._context(worker), event)
        self.waiting.clear()

    def _stop(self) -> None:
        """Start no more operations, but let those in flight complete, however late."""
        self.generator = None
        self.ending = Ending.LIMIT
        # Remove the time limit, so that `perform` can advance to the remaining completions.
        self.limit_ns = None
        self.scheduled.clear()
        self.queue = [timer for timer in self.queue if timer.worker in self.in_flight]
        heapq.heapify(self.queue)

    def _context(self, worker: int) -> Context:
        other_busy_workers = len((self.in_flight.keys() | self.scheduled.keys()) - {worker})
        return Context(
            self.time_ns, worker, self.processes[worker], self.workers, other_busy_workers
        )

    def _set_timer(self, moment: int, worker: int) -> None:
        heapq.heappush(self.queue, _Timer(moment, next(self.tie_breakers), worker))


def simulate(
    generator: Generator,
    *,
    workers: int = 3,
    seed: int = 0,
    answer: Answer | None = None,
    limit_s: float | None = None,
    operation_limit: int = OPERATION_LIMIT,
) -> Simulated:
    """Run a generator against simulated clients, in virtual time that starts at 0.

    answer: decides the outcome of operations, `perfect` by default.
    """
    return _Simulation(
        generator=generator,
        workers=workers,
        answer=answer or perfect,
        rng=Keyed.of(seed, "simulate"),
        limit_ns=None if limit_s is None else int(limit_s * 1e9),
        operation_limit=operation_limit,
    ).perform()


def perfect(invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:  # noqa: ARG001
    """Complete every operation successfully in `LATENCY_NS`, and return its argument."""
    return Ok(invocation.argument), LATENCY_NS


def quick(invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:  # noqa: ARG001
    """Complete every operation successfully at once."""
    return Ok(invocation.argument), 0


def all_unknown(invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:  # noqa: ARG001
    """Leave the outcome of every operation unknown, after `LATENCY_NS`."""
    return Info("simulated"), LATENCY_NS


def mixed(invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:
    """Return success, failure or unknown with equal chance, after up to twice `LATENCY_NS`."""
    replies: tuple[Reply, ...] = (Ok(invocation.argument), Fail("simulated"), Info("simulated"))
    # The final arguments, 1 and 2, are keys that make the two draws independent.
    return rng.choice(replies, 1), rng.integer(2 * LATENCY_NS + 1, 2)


def _apply_reply(operation: Operation, reply: Reply) -> Operation:
    if isinstance(reply, Ok):
        return replace(
            operation,
            outcome=Outcome.OK,
            result=reply.value,
            version=reply.version,
            applied=reply.applied,
        )
    outcome = Outcome.FAIL if isinstance(reply, Fail) else Outcome.INFO
    return replace(operation, outcome=outcome, error=reply.error)
