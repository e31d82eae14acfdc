"""Schedules workers: each takes its next step from the generator when that is due.

This module never sleeps: it asks a clock, real or simulated, to call it back. Subclasses send the
operations to clients, and call `_complete` when one has ended. All scheduling decisions are made
here, so real and simulated runs decide alike in the same situation.

A *phase* is the run of one generator. In each *turn*, a worker asks the generator for its next
step, which is an operation, `Pending` (nothing to do yet) or None (the end). The worker *holds* an
operation from then until it completes, and may first have to wait for its time. After `Pending` it
waits for an *event*, that is, for another operation to be taken or to complete, or for a *fixed*
moment, before which no event can give it an operation.

When the generator ends, workers still send the operations that they hold. When the phase is *cut*,
by its time limit or a stop, they drop them instead.

So each worker goes round this cycle:

    _take_turn   ends its wait
    _take_step   asks the generator; then it leaves the phase, waits for another turn, or goes on
    _invoke      writes the operation to the journal
    _perform     hands it to the client (in a subclass)
    _complete    writes the outcome to the journal, and tells the generator

A scheduled turn cannot be cancelled. Instead it carries the worker's `turn` number, and is ignored
if that number has grown meanwhile.

Generators count time from the start of the phase, and so does each variable named `now`.
"""

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, cast

from splitbrain.core.client import ABSENT_ERROR_PREFIX, Directions
from splitbrain.core.errors import (
    ERRORS_AND_EXITS,
    ContractError,
    HarnessError,
    PluginError,
    UsageError,
)
from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.journal import LATE_REPLY, Complete, FaultEvent, Invoke, Note, Observe, encode
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value, canonical, require_value
from splitbrain.core.value_sizes.sizes import Sizes, ValueSettings
from splitbrain.core.value_sizes.translation import Translation
from splitbrain.engine.controller.clients.completion import make_unknown_record, one_line
from splitbrain.engine.controller.clients.key_tracker import KeyTracker, make_hashable
from splitbrain.engine.store.journal_file import Journal
from splitbrain.generators.base import DONE
from splitbrain.user_code.client_exceptions import ClientExceptions
from splitbrain.user_code.tracebacks import definition_location, located_error

FIRST_PAUSE_S = 0.001
"""A worker's pause after a failure. It doubles with each further one, up to `LONGEST_PAUSE_S`."""
LONGEST_PAUSE_S = 0.064
OPEN_PAUSE_S = 0.05
"""The shortest pause after a client could not be opened."""
PROLONG_POLL_NS = 100_000_000
"""How often `EventInterpreter.should_prolong` is asked whether to prolong a phase that has
reached its time limit."""
PAUSE_POLL_NS = 50_000_000
"""How often a worker checks whether a pause of the load is over."""

_SCALARS: Final = (type(None), bool, int, str)
_get_thread_id: Final = threading.get_ident
_OUTCOMES: Final = {outcome.value: outcome for outcome in Outcome}


@dataclass(slots=True)
class Request:
    """An operation that comes from a test, and not from the generator."""

    operation: Invocation
    directions: Directions = Directions.NONE
    invoke_index: int | None = None
    completion: Complete | None = None


@dataclass(frozen=True, slots=True)
class LastUse:
    """The last operation that a test has sent with a client."""

    request: Request
    events: Sequence[FaultEvent]
    """The growing list of the events of faults, in the phase in which it was sent."""
    event_count: int
    """How many of them there were then."""


class Worker:
    """The state of one client thread: its current process and operation, and what it waits for.

    During a phase, a worker of the load is in one of four states:

        state      operation  invoke_index  is_waiting  goes on at
        idle       None       None          False       its next turn, perhaps after a pause
        waiting    None       None          True        an event, or its alarm
        holding    set        None          False       a turn at the operation's time
        in flight  set        set           False       the operation's completion

    operation: taken from the generator and not completed yet.
    invoke_index: index of its Invoke in the journal; None before that is written.
    deadline_ns: when its operation is given up.
    failures: number of consecutive operations that were not OK.
    invoked_ns: when its operation was invoked.
    last_ok_latency_s: how long its last operation took in real time; 0 if that was not OK.
    cannot_open: the last attempt to open a client failed.
    key: the key of its last operation.
    sizes: the sizes of the texts in its last operation.
    turn: number of the current wait; callbacks scheduled for an earlier one are stale.
    is_waiting: the generator has answered `Pending`, and the worker has not had a turn since.
    awaits_fixed_moment: that wait is for a fixed moment, and not for an event.
    alarm_ns: when it takes its next step at the latest, by the clock.
    request: the test's operation that it performs, if it is reserved for a test (see `Steering`).
    """

    __slots__ = (
        "alarm_ns",
        "awaits_fixed_moment",
        "cannot_open",
        "deadline_ns",
        "failures",
        "has_left_phase",
        "invoke_index",
        "invoked_ns",
        "is_waiting",
        "key",
        "last_ok_latency_s",
        "node",
        "number",
        "operation",
        "process",
        "request",
        "sizes",
        "turn",
    )

    def __init__(self, number: int, node: str) -> None:
        self.number = number
        self.process = number
        self.node = node
        self.operation: Invocation | None = None
        self.request: Request | None = None
        self.invoke_index: int | None = None
        self.key: Value = None
        self.sizes: list[int] | None = None
        self.deadline_ns = 0
        self.invoked_ns = 0
        self.failures = 0
        self.turn = 0
        self.last_ok_latency_s = 0.0
        self.cannot_open = False
        self.is_waiting = False
        self.awaits_fixed_moment = False
        self.alarm_ns: int | None = None
        self.has_left_phase = True

    @property
    def directions(self) -> int:
        """The `Directions` for its current operation."""
        return 0 if self.request is None else self.request.directions

    @property
    def pause_s(self) -> float:
        """Pause after a failure, which grows with the number of consecutive failures."""
        pause_s: float = min(FIRST_PAUSE_S * 2 ** min(self.failures - 1, 16), LONGEST_PAUSE_S)
        return max(pause_s, OPEN_PAUSE_S) if self.cannot_open else pause_s


@dataclass(slots=True)
class UnfinishedPhase:
    """What it takes to continue the generator of a phase that has ended."""

    generator: Generator = DONE
    """The generator as it was before its last step."""
    began_ns: int = 0
    events: list[tuple[Context, Event]] = field(default_factory=list)
    """The outcomes that came after the end."""
    unsent: dict[int, Invocation] = field(default_factory=dict)
    """By worker, the operations that the generator has returned, and that were never sent."""


@dataclass(slots=True)
class Steering:
    """How a test steers the workers. The thread that takes its steps sets these fields."""

    load_workers: int
    """How many workers step the generator; the others are reserved for the test."""
    is_paused: bool = False
    """While it is set, the generator's operations wait, also those of a new phase."""
    takes_requests: bool = False
    """Whether the reserved workers take part in the next phase. That phase then goes on after its
    generator has ended, so that the test can still send operations."""
    on_completion: tuple[Callable[[Worker, Invocation, Complete], None], ...] = ()
    """Each is called when one of the generator's operations has ended."""
    on_reply: Callable[[], None] = lambda: None
    """Is called when one of the test's own operations has ended."""
    last_uses: dict[int, LastUse] = field(default_factory=dict)
    """By the number of the worker. Like the connections, they outlast a test's `finish()`."""


class EventInterpreter(ABC):
    """All workers of a run, and the generator that they step.

    Worker w talks to nodes[w mod n]. It starts as process w; after an operation with an unknown
    outcome it continues as a process with a new number, the old one plus the concurrency.

    The last workers may be reserved for a test's own operations. They get those through `send`, and
    generators know nothing of them.

    now: returns the time.
    stopped_ns: returns how far `now` is behind the journal's clock, after waits for a debugger.
        The default, `int`, returns 0.
    after: calls a function after a delay in nanoseconds. Calls that are due at the same time are
        made in the order in which they were scheduled.
    limit_s: total time limit of an operation.
    fixed_ns: delay after which workers that wait for a fixed moment learn of an event. It cannot
        bring their operation forward, but it may have ended the generator.
    values: how the workload's numbers are translated into the values that clients send; None if
        clients get the numbers unchanged.
    """

    def __init__(
        self,
        *,
        now: Callable[[], int],
        after: Callable[..., None],
        journal: Journal,
        nodes: Sequence[str],
        concurrency: int,
        limit_s: float,
        fixed_ns: int,
        values: ValueSettings | None = None,
        stopped_ns: Callable[[], int] = int,
    ) -> None:
        if concurrency < 1 or not nodes:
            raise UsageError(
                f"{concurrency} workers at {len(nodes)} nodes can do nothing: one is the least"
            )
        self._now = now
        self._stopped_ns = stopped_ns
        self._after = after
        self._journal = journal
        self._concurrency = concurrency
        self._limit_ns = int(limit_s * 1e9)
        self._fixed_wake_delay_ns = fixed_ns
        self._sizes = None if values is None else Sizes(values)
        self._translation = None if values is None else Translation(values)
        self._workers = [
            Worker(number, nodes[number % len(nodes)]) for number in range(concurrency)
        ]
        self.placement: Value = {"concurrency": concurrency, "nodes": [*nodes]}
        """Says which node each worker talks to. The run stores it as `CLIENTS_FACT`."""

        self._counts = {"ok": 0, "fail": 0, "info": 0}
        self._keys = KeyTracker()
        self.exceptions = ClientExceptions()
        self.meanings = BUILT_IN_MEANINGS

        # The current phase and its generator.
        self.unfinished = UnfinishedPhase()
        """What the last phase has left."""
        self._generator: Generator | None = None
        """The generator in its current state; None once it has ended or the phase is cut."""
        self._generator_call: tuple[int, Context] | None = None
        """The id of the thread that is in a call of the generator, and the context of that call;
        None between calls. A watchdog reads it to find a user's generator that hangs."""
        self._is_call_abandoned = False
        """Whether the run has given up on a thread that hangs in the generator. That thread no
        longer owns the journal's lock, so it must not continue if the call ever returns."""
        self._is_cut = True
        self._began_ns = 0
        self._phase_number = 0
        self._held_operations = 0
        self._workers_in_phase = 0
        self._closed = False

        # The workers that wait.
        self._waiting_workers = 0
        """The number of workers to which the generator has answered `Pending`."""
        self._event_waiters = 0
        """How many of those workers wait for an event. The others wait for a fixed moment."""
        self._is_event_wake_scheduled = False
        self._is_fixed_wake_scheduled = False

        # How the operations of this phase have gone.
        self.has_lost_key = False
        """Whether every node has said in this phase that a written key does not exist."""

        # How other parts of the run prolong, pause and steer the load.
        self.should_prolong: Callable[[], bool] | None = None
        """Returns whether to prolong a phase beyond its time limit. It is called at that limit, and
        then every `PROLONG_POLL_NS` until it returns False."""
        self.is_paused_for_check = False
        """Pauses the load for a comparison of replicas: while it is set, no operation begins. Any
        thread may set it, and a new phase clears it."""
        self.operations_to_admit = 0
        """The number of operations that may still begin although `is_paused_for_check` is set."""
        self.steering = Steering(load_workers=concurrency)

    @abstractmethod
    def _perform(self, worker: Worker, frame: bytes) -> None:
        """Send a worker's operation, which is already journaled. frame: its Invoke record."""

    def count_outcomes(self) -> Mapping[str, int]:
        """Return the number of completed operations so far, by outcome."""
        return dict(self._counts)

    def value_bytes(self) -> int:
        """Return how many bytes of large values have been sent so far."""
        return 0 if self._sizes is None else self._sizes.spent_bytes

    def list_used_keys(self, *, in_arguments: bool = False) -> tuple[Value, ...]:
        """Return the keys of all operations so far, in the order of their first use.

        in_arguments: also those that transactions and the like may have written.
        """
        with self._journal.lock:
            keys = self._keys.used
            if in_arguments:
                keys = keys | self._keys.in_arguments
            return tuple(keys.values())

    @contextmanager
    def collecting_written_keys(self) -> Iterator[Sequence[Value]]:
        """Collect the keys that may be written meanwhile; None stands for data without keys."""
        self._keys.noted_writes = []
        try:
            yield self._keys.noted_writes
        finally:
            self._keys.noted_writes = None

    def renew_clients(self) -> None:
        """Let all workers continue with new clients. Call it between phases.

        A client with `keep_connection` stays, and only gets a new process number.
        """
        with self._journal.lock:
            for worker in self._workers:
                self._retire(worker)

    def renew_client(self, worker: Worker) -> None:
        """Let an idle reserved worker continue with a new client."""
        with self._journal.lock:
            self._retire(worker)

    def _retire(self, worker: Worker) -> None:
        """Let a worker continue as a new process, with a new client."""
        worker.process += self._concurrency

    # A test's own operations.

    def reserve(self, count: int) -> None:
        """Reserve the last `count` workers for a test. Call it before the first phase."""
        self.steering.load_workers = self._concurrency - count

    def reserved_workers(self, node: str) -> Sequence[Worker]:
        return [
            worker for worker in self._workers[self.steering.load_workers :] if worker.node == node
        ]

    @property
    def is_in_phase(self) -> bool:
        """Whether operations can begin now."""
        return not self._is_cut and self._workers_in_phase > 0

    def send(
        self, worker: Worker, operation: Invocation, directions: Directions = Directions.NONE
    ) -> Request:
        """Begin an operation with an idle reserved worker, unless the phase has just ended."""
        request = Request(operation, directions)
        with self._journal.lock:
            if self._is_cut:
                return request
            worker.request = request
            worker.operation = operation
            worker.turn += 1  # ignore any turn that was scheduled to end a pause after a failure
            frame = self._invoke(worker, operation, self._now() - self._began_ns)
            request.invoke_index = worker.invoke_index
            self._perform(worker, frame)
            self._wake_phase_thread()
        return request

    def recheck_time_limit(self) -> None:  # noqa: B027 - virtual time keeps its regular steps
        """Ask `should_prolong` now, in a phase that is past its time limit. Any thread may call."""

    def journal_foreign(self, record: Invoke | Complete | Observe) -> int:
        """Journal a part of an operation that the test performs itself; return its index."""
        with self._journal.lock:
            if isinstance(record, Invoke) and record.key is not None:
                self._keys.used.setdefault(make_hashable(record.key), record.key)
            if isinstance(record, Invoke) and self.meanings[record.f].keys != "key":
                write = Invocation(record.f, record.key, record.argument)
                self._keys.note_write(write, self.meanings, is_certain=False)
            return self._journal.append(record)

    def switch_journal(self, journal: Journal) -> Journal:
        """Write to another journal from the next phase on, and return the one so far."""
        former = self._journal
        journal.lock = former.lock  # it also guards the state of the workers
        self._journal = journal
        return former

    def _wake_phase_thread(self) -> None:  # noqa: B027 - not needed in virtual time
        """Tell the thread that runs the phase that another thread has begun an operation."""

    def load_in_flight(self) -> frozenset[int]:
        """Return the generator's operations that have not ended, by their index in the journal."""
        with self._journal.lock:
            indexes = [
                worker.invoke_index for worker in self._workers[: self.steering.load_workers]
            ]
        return frozenset(index for index in indexes if index is not None)

    # The phase.

    def _begin_phase(self, generator: Generator, limit_s: float | None) -> None:
        """Start a phase, which ends after `limit_s` at the latest."""
        self._phase_number += 1
        self._keys.absent_at = {}
        self.has_lost_key = False
        self._generator = generator
        self._is_cut = False
        self.is_paused_for_check = False
        self._began_ns = self._now()
        self.unfinished = UnfinishedPhase(began_ns=self._began_ns)

        self._workers_in_phase = (
            self._concurrency if self.steering.takes_requests else self.steering.load_workers
        )
        for worker in self._workers[: self._workers_in_phase]:
            worker.has_left_phase = False
            self._schedule_turn(worker, 0)
        if limit_s is not None:
            self._after(int(limit_s * 1e9), self._on_time_limit, self._phase_number)

    def _on_time_limit(self, phase: int) -> None:
        """Cut the phase unless `should_prolong` objects. Ignore the timer of an earlier phase."""
        if phase != self._phase_number:
            return
        serves_test = self.steering.takes_requests and not self._is_cut
        has_work = self._generator is not None or serves_test
        if has_work and self.should_prolong is not None and self.should_prolong():
            self._after(PROLONG_POLL_NS, self._on_time_limit, phase)
        else:
            self._end_phase(cut=True)

    def _end_phase(self, *, cut: bool) -> None:
        """Stop asking the generator, and wake the workers that can leave the phase now.

        cut: also drop the operations that workers hold for a later time.
        """
        if self._generator is not None:
            self.unfinished.generator = self._generator
        self._generator = None
        self._is_cut = self._is_cut or cut
        for worker in self._workers:
            can_take_turn = worker.invoke_index is None and not worker.has_left_phase
            will_still_send = worker.operation is not None and not cut
            if can_take_turn and not will_still_send:
                self._schedule_turn(worker, 0)

    def _leave_phase(self, worker: Worker) -> None:
        worker.has_left_phase = True
        self._workers_in_phase -= 1

    # Operations.

    def _step_generator(self, worker: Worker, now: int) -> Invocation | Pending | None:
        """Return the worker's next step from the generator; None when the phase has ended."""
        generator = self._generator
        if generator is None:
            return None
        context = Context(
            now, worker.number, worker.process, self.steering.load_workers, self._held_operations
        )

        # A user's generator may return anything, so the shape of its answer is checked.
        answer = self._call_generator(generator, context)
        step: Invocation | Pending | None
        try:
            step, next_generator = answer
        except TypeError, ValueError:
            next_generator = None
        if not hasattr(next_generator, "step"):
            raise _make_return_error(generator.step, answer, "a step and the next generator")
        self._generator = next_generator

        if type(step) is Invocation:
            worker.operation = step
            self._held_operations += 1
            if self._waiting_workers:
                self._notify_waiters()
            return step

        if step is None:
            # Keep the generator as it was before this step. If only a time limit around it has
            # ended it, the final phase can remove that limit and continue.
            self._generator = generator
            self._end_phase(cut=False)
        elif not isinstance(cast("object", step), Pending):
            message = f"the generator gave {step!r}, which is neither Invocation, Pending nor None"
            raise PluginError(f"{message} ({definition_location(generator.step)})")
        return step

    def _call_generator(
        self, generator: Generator, context: Context, event: Event | None = None
    ) -> Any:  # noqa: ANN401
        """Call the generator's `update` if an event is given, and otherwise its `step`.

        The call is recorded in `_generator_call`, so that the watchdog can notice if it hangs.
        """
        self._generator_call = _get_thread_id(), context
        try:
            return generator.step(context) if event is None else generator.update(context, event)
        except HarnessError:
            raise
        except ERRORS_AND_EXITS as error:
            raise _make_generator_error(generator, error) from error
        finally:
            if self._is_call_abandoned:
                # The call hung, and the run has taken the journal's lock from this thread. It must
                # not touch any state now, so it blocks for ever.
                threading.Event().wait()
            self._generator_call = None

    def _invoke(self, worker: Worker, operation: Invocation, now: int) -> bytes:
        """Journal the start of an operation, and return the record's bytes."""
        f = operation.f
        key = operation.key
        argument = operation.argument
        if type(key) not in _SCALARS or type(argument) not in _SCALARS:
            key, argument = _require_json(operation)
            operation = Invocation(f, key, argument)
            worker.operation = operation

        process = worker.process
        time_ns = now + self._began_ns
        if self._sizes is not None:
            worker.sizes = self._sizes.of(f, key, argument)
        record = Invoke(
            process=process,
            session=process,
            f=f,
            time_ns=time_ns + self._stopped_ns(),
            node=worker.node,
            key=key,
            argument=argument,
            sizes=worker.sizes,
        )
        try:
            frame = encode(record)
        except (ValueError, TypeError) as error:
            raise _make_json_error(operation, error) from error

        worker.invoke_index = self._journal.append_frame(frame, Invoke)
        worker.invoked_ns = time_ns
        worker.deadline_ns = time_ns + self._limit_ns
        # A shortcut: if the worker's last operation had this very key, it is already noted.
        if key is not worker.key:
            worker.key = key
            if key is not None:
                self._keys.used.setdefault(make_hashable(key), key)
        return frame

    def _complete(self, worker: Worker, record: Complete, frame: bytes) -> None:
        """Journal the end of a worker's operation. frame: the record's bytes."""
        operation = worker.operation
        assert operation is not None
        self._journal.append_frame(frame, Complete)
        worker.operation = None
        worker.invoke_index = None
        outcome = record.outcome
        self._counts[outcome] += 1
        invoking_process = worker.process
        if outcome != "fail" and self.meanings[operation.f].writes:
            self._keys.note_write(operation, self.meanings, is_certain=outcome == "ok")

        if outcome == "ok":
            worker.failures = 0
        else:
            worker.failures += 1
            if (record.error or "").startswith(ABSENT_ERROR_PREFIX):
                self._note_absent_key(canonical(operation.key), worker.node)
            if outcome == "info":
                worker.process += self._concurrency

        if worker.request is None:
            self._update_generator(worker, invoking_process, operation, record)
        else:
            worker.request.completion = record
            worker.request = None
            self.steering.on_reply()

    def _note_absent_key(self, key: str, node: str) -> None:
        """Note that a node does not have a key. A written key that no node has counts as lost."""
        self._keys.note_absent(key, node)
        load_workers = self._workers[: self.steering.load_workers]
        if self._keys.is_lost(key, (worker.node for worker in load_workers)):
            self.has_lost_key = True

    def _update_generator(
        self, worker: Worker, process: int, operation: Invocation, record: Complete
    ) -> None:
        """Tell the generator how one of its operations has ended."""
        self._held_operations -= 1
        for on_completion in self.steering.on_completion:
            on_completion(worker, operation, record)

        event = Event(
            worker.number,
            process,
            operation.f,
            operation.key,
            operation.argument,
            _OUTCOMES[record.outcome],
            record.result,
            record.applied,
        )
        now = self._now() - self._began_ns
        context = Context(
            now, worker.number, worker.process, self.steering.load_workers, self._held_operations
        )

        if (generator := self._generator) is None:
            self.unfinished.events.append((context, event))
        else:
            next_generator = self._call_generator(generator, context, event)
            if next_generator is not generator and not hasattr(next_generator, "step"):
                raise _make_return_error(generator.update, next_generator, "the next generator")
            self._generator = next_generator
        if self._waiting_workers:
            self._notify_waiters()

    def _end_unknown(self, worker: Worker, why: str) -> None:
        """Journal that a worker's operation was given up: its outcome is unknown."""
        assert worker.invoke_index is not None
        record = make_unknown_record(worker.invoke_index, why, self._now() + self._stopped_ns())
        self._complete(worker, record, encode(record))

    def _set_aside_unsent(self, worker: Worker) -> None:
        """Set aside the unsent operation of a worker, for a phase that continues this one."""
        if worker.operation is not None:
            self.unfinished.unsent[worker.number] = worker.operation
            worker.operation = None
            self._held_operations -= 1

    def _note_late(self, worker: Worker, record: Complete) -> None:
        """Journal a reply that came after its operation had been given up."""
        data = {
            "invoke": record.invoke,
            "outcome": record.outcome,
            "result": record.result,
            "error": record.error,
        }
        note = Note(
            text=LATE_REPLY, time_ns=record.time_ns, level="warning", node=worker.node, data=data
        )
        self._journal.append(note)

    # Turns.

    def _schedule_next_turn(self, worker: Worker) -> None:
        self._schedule_turn(worker, int(worker.pause_s * 1e9) if worker.failures else 0)

    def _notify_waiters(self) -> None:
        """Notify waiting workers of an event; those that wait for a fixed moment, a little later.

        At a bounded rate most workers wait for a fixed moment, and waking them all after each event
        costs more than the events.
        """
        if self._event_waiters and not self._is_event_wake_scheduled:
            self._is_event_wake_scheduled = True
            self._after(0, self._wake_event_waiters)
        if self._waiting_workers > self._event_waiters and not self._is_fixed_wake_scheduled:
            self._is_fixed_wake_scheduled = True
            self._after(self._fixed_wake_delay_ns, self._wake_fixed_waiters)

    def _wake_event_waiters(self) -> None:
        self._is_event_wake_scheduled = False
        self._wake_waiting(fixed=False)

    def _wake_fixed_waiters(self) -> None:
        self._is_fixed_wake_scheduled = False
        self._wake_waiting(fixed=True)

    def _wake_waiting(self, *, fixed: bool) -> None:
        for worker in self._workers:
            if worker.is_waiting and worker.awaits_fixed_moment is fixed:
                self._take_turn(worker, worker.turn)

    def _schedule_turn(self, worker: Worker, delay_ns: int) -> None:
        worker.turn += 1
        self._after(delay_ns, self._take_turn, worker, worker.turn)

    def _take_turn(self, worker: Worker, turn: int) -> None:
        """Let a worker take a step, unless it has had another turn since this one was scheduled."""
        if turn != worker.turn or worker.has_left_phase or self._closed:
            return
        if worker.is_waiting:
            worker.is_waiting = False
            self._waiting_workers -= 1
            if not worker.awaits_fixed_moment:
                self._event_waiters -= 1
        worker.turn += 1
        self._take_step(worker)

    def _take_step(self, worker: Worker) -> None:
        """Let a worker that is not waiting take its next step."""
        if self._is_cut:
            self._set_aside_unsent(worker)
            self._leave_phase(worker)
            return

        is_reserved = worker.number >= self.steering.load_workers
        if is_reserved:
            return  # it gets its operations through `send`

        must_await_check = self.is_paused_for_check and self.operations_to_admit <= 0
        if self.steering.is_paused or must_await_check:
            self._schedule_turn(worker, PAUSE_POLL_NS)
            return

        now = self._now() - self._began_ns
        if worker.operation is None:
            step = self._step_generator(worker, now)
            if step is None:
                self._leave_phase(worker)
                return
            if isinstance(step, Pending):
                self._begin_wait(worker, step, now)
                return

        operation = worker.operation
        assert operation is not None
        if operation.at_ns > now:
            self._schedule_turn(worker, operation.at_ns - now)
            return
        if self.is_paused_for_check:
            self.operations_to_admit -= 1
        self._perform(worker, self._invoke(worker, operation, now))

    def _begin_wait(self, worker: Worker, pending: Pending, now: int) -> None:
        worker.is_waiting = True
        worker.awaits_fixed_moment = pending.is_fixed
        self._waiting_workers += 1
        if not worker.awaits_fixed_moment:
            self._event_waiters += 1
        if pending.until_ns is not None:
            self._set_alarm(worker, max(1, pending.until_ns - now))

    def _set_alarm(self, worker: Worker, delay_ns: int) -> None:
        """Wake a waiting worker after a delay at the latest.

        If an earlier alarm is set, no second one is added. The worker then wakes too early and asks
        the generator again, which is cheaper than keeping many timers.
        """
        at_ns = self._now() + delay_ns
        if worker.alarm_ns is None or at_ns < worker.alarm_ns:
            worker.alarm_ns = at_ns
            self._after(delay_ns, self._on_alarm, worker, at_ns)

    def _on_alarm(self, worker: Worker, at_ns: int) -> None:
        if worker.alarm_ns == at_ns:
            worker.alarm_ns = None
            if worker.is_waiting:
                self._take_turn(worker, worker.turn)


def _require_json(operation: Invocation) -> tuple[Value, Value]:
    try:
        return require_value(operation.key), require_value(operation.argument)
    except ValueError as error:
        raise _make_json_error(operation, error) from error


def _make_json_error(operation: Invocation, error: Exception) -> ContractError:
    return ContractError(
        f"the generator gave an operation {operation.f!r} that is not JSON: {error}"
    )


def _make_return_error(method: object, result: object, expected: str) -> PluginError:
    name = getattr(method, "__qualname__", "the generator")
    location = definition_location(method)
    return PluginError(f"{name} returned {result!r:.80}, but must return {expected} ({location})")


def _make_generator_error(generator: Generator, error: BaseException) -> PluginError:
    return PluginError(
        f"the generator {type(generator).__name__} failed: {one_line(located_error(error))}"
    )
