"""The interpreters for real time: they run generators, and give up operations that hang.

All steps of the generator and all records of operations are made under the journal's lock. So
an Invoke is written before its client may send, and a completion is written before anyone can act
on it.

The base class `EventInterpreter` decides what each worker does next. This module adds the clock and
the threads. The thread that calls `run` fires the timers and watches for overdue operations. To
*give up* an operation is to record its outcome as unknown, while its client may still be busy. An
*alarm* wakes a worker at the time for which the generator has told it to wait. To *cut* a phase is
to end it without sending the operations that workers hold for a later time.

In a *step*, a worker gets its next operation from the generator, or is told to wait. A *turn* is a
step that was scheduled for later. A *frame* is a record that is already encoded for the journal.

An operation passes through these methods, of which the base class has the first and the last:

1. `_take_step` gets it from the generator.
2. `_perform` adds it to `_in_flight`, and hands it to its client's thread.
3. That thread calls `on_completion`. If it takes too long, `_give_up_overdue` ends the operation.
4. `_complete` records the reply, or `_end_unknown` the lack of one.

`DEBUG_CLOCK` is the monotonic clock, except that it stands still while a debugger waits.
"""

import heapq
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import HarnessError
from splitbrain.core.generator import Generator
from splitbrain.core.journal import Complete, Note, Observe
from splitbrain.core.value_sizes.sizes import ValueSettings
from splitbrain.engine.controller.clients.cancellations import Cancellations
from splitbrain.engine.controller.clients.client_thread import Alarm, ClientThreads
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter, Worker
from splitbrain.engine.controller.clients.wake_up import WakeUp
from splitbrain.engine.store.journal_file import Journal
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.watchdog import Step

ABANDONED_LIMIT = 1000
"""A run fails when more threads than this are stuck in clients."""
GRACE_S = 1.0
"""How long a client may exceed its timeout before its operation is given up."""
STOP_GRACE_S = 1.0
"""How long the operations in flight may still take after the run was stopped."""
WATCH_S = 0.05
"""How often to check for a stop and for overdue operations."""
LONGEST_THREAD_ALARM_S = 60.0
"""The limit on one wait of a client's thread for an alarm. A generator may ask for a delay that
exceeds the largest timeout that Python's locks accept."""
FIXED_WAKE_DELAY_S = 5 * WATCH_S
"""After how long a worker that waits for a fixed moment learns that other operations have begun or
ended. At a low rate nearly all workers wait like that, and waking them at once would be costly."""


class Timers:
    """Callbacks scheduled for later, called by one thread that checks what is due."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Callable[..., None], tuple[object, ...]]] = []
        """The time, sequence number, callback and arguments of each timer."""
        self._sequence_number = 0
        self._next_check_ns = 0
        """When the thread will wake by itself; 0 while it is awake or has already been woken."""
        self.wake_up = WakeUp()
        """Set when something is due before the thread checks again."""

    def after(self, delay_ns: int, callback: Callable[..., None], *arguments: object) -> None:
        at_ns = DEBUG_CLOCK.now_ns() + delay_ns
        self._sequence_number += 1
        heapq.heappush(self._heap, (at_ns, self._sequence_number, callback, arguments))
        if at_ns < self._next_check_ns:
            self._next_check_ns = 0
            self.wake_up.set()

    def run_due(self, max_pause_s: float) -> float:
        """Call what is due by now; return the seconds until the next is, up to `max_pause_s`."""
        self._next_check_ns = 0
        now = DEBUG_CLOCK.now_ns()
        while self._heap and self._heap[0][0] <= now:
            _, _, callback, arguments = heapq.heappop(self._heap)
            callback(*arguments)

        now = DEBUG_CLOCK.now_ns()
        self._next_check_ns = now + int(max_pause_s * 1e9)
        if self._heap:
            self._next_check_ns = min(self._next_check_ns, self._heap[0][0])
        return max(0.0, (self._next_check_ns - now) / 1e9)


class RealTimeInterpreter(EventInterpreter):
    """Runs the phases of a workload one after the other, with the same workers and clients.

    Each process has its own client, connected to its worker's node. A session lasts as long as its
    process and has the same number. A new client gets a new session, since it has none of the old
    client's context. Otherwise a system that numbers the requests of each session could mistake the
    new client's requests for duplicates.

    If a client cannot be opened, its operation is a FAIL, since nothing was sent. After several
    consecutive operations that are not OK, a worker pauses for up to `LONGEST_PAUSE_S`, so that a
    dead node does not get ten thousand requests a second. An operation that exceeds its time limit
    ends as INFO, and its thread is abandoned.
    """

    def __init__(
        self,
        *,
        journal: Journal,
        nodes: Sequence[str],
        concurrency: int,
        limit_s: float,
        values: ValueSettings | None = None,
    ) -> None:
        self._timers = Timers()
        super().__init__(
            now=DEBUG_CLOCK.now_ns,
            stopped_ns=DEBUG_CLOCK.stopped_ns,
            after=self._timers.after,
            journal=journal,
            nodes=nodes,
            concurrency=concurrency,
            limit_s=limit_s,
            fixed_ns=int(FIXED_WAKE_DELAY_S * 1e9),
            values=values,
        )
        self._lock = journal.lock
        self._in_flight: dict[int, Worker] = {}
        """The worker of each operation in flight, by the index of its Invoke record."""
        self._given_up: dict[int, Worker] = {}
        """The same for the operations that were given up, whose replies may still come."""
        self._failure: BaseException | None = None
        self.cancellations = Cancellations()
        self.worker_timeouts_s: Mapping[int, float] = {}
        """By worker, the timeouts that replace the usual one until the next phase ends."""
        self.abandoned_threads = 0
        """Number of threads that were abandoned in clients that did not return."""

    @abstractmethod
    def _receive(self, timeout_s: float) -> None:
        """Receive what clients have done, or wait for it."""

    def run(
        self,
        generator: Generator,
        *,
        limit_s: float | None = None,
        stopped: Callable[[], bool] = lambda: False,
    ) -> None:
        """Perform a phase until the generator is exhausted, time is up, or the run is stopped.

        Operations in flight at the end are awaited, up to their own limit, or for about
        `STOP_GRACE_S` after a stop. Invocations scheduled for later are dropped. The calling thread
        starts all threads and processes of clients, so they share its network namespace.

        Raises: StoreError when the journal cannot be written, ContractError when the generator
        breaks its contract, HarnessError when too many threads are stuck in clients.
        """
        self._raise_if_failed()

        def is_over() -> bool:
            self._raise_if_failed()
            return stopped()

        try:
            with self._lock:
                self._begin_phase(generator, limit_s)
            self._run_workers(is_over)
            self._raise_if_failed()
        except BaseException as error:
            if isinstance(error, Exception):
                self._failure = error  # a KeyboardInterrupt ends only this phase
            self._end_early()
            raise

    def get_generator_call(self) -> Step | None:
        """Return the call of the generator that is in progress, if any.

        A watchdog thread polls this to detect a user's generator that hangs. `Step` is the
        watchdog's type for what a thread is doing now, and not the step of a worker.
        """
        call = self._generator_call
        if call is None:
            return None
        thread, context = call
        return Step(context, thread=thread)

    def abandon_generator(self) -> None:
        """End the phase if a thread is stuck in the generator, and free the lock that it holds.

        Without that lock no fault could be healed. Operations in flight are still recorded.
        """
        if self._generator_call is None:
            return

        # If the call ever returns, this flag keeps its thread from going on without the lock.
        self._is_call_abandoned = True
        self._generator = None
        self._is_cut = True
        self._workers_in_phase = 0
        self._generator_call = None
        # The stuck thread has acquired the lock, so this one releases it on its behalf.
        self._lock.release()

    def _end_phase(self, *, cut: bool) -> None:
        self.worker_timeouts_s = {}
        super()._end_phase(cut=cut)

    def recheck_time_limit(self) -> None:
        with self._lock:
            self._timers.after(0, self._on_time_limit, self._phase_number)

    def _wake_phase_thread(self) -> None:
        self._timers.wake_up.set()

    def _choose_timeout_s(self, index: int, worker: Worker) -> float:
        """Return the timeout of an operation, or 0 for the usual one.

        The fault `cancel` gives some operations a short timeout, which takes precedence.
        """
        worker_timeout_s = self.worker_timeouts_s.get(worker.number, 0.0)
        return self.cancellations.timeout_s(index, worker) or worker_timeout_s

    def _is_overdue(self, worker: Worker, now: int) -> bool:
        """Return whether an operation is past the usual limit, and past its worker's own one."""
        if now <= worker.deadline_ns:
            return False
        own_timeout_s = self.worker_timeouts_s.get(worker.number)
        return own_timeout_s is None or now > worker.invoked_ns + (own_timeout_s + GRACE_S) * 1e9

    def _raise_if_failed(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _run_workers(self, stopped: Callable[[], bool]) -> None:
        """Fire the timers and receive replies, until the last worker has left the phase.

        Every `WATCH_S`, this also gives up overdue operations, and checks for a stop. A stop ends
        the phase at once, and `STOP_GRACE_S` later all remaining operations are given up.
        """
        give_up_all_ns: int | None = None
        next_watch_ns = 0
        while True:
            DEBUG_CLOCK.wait_for_debugger()
            with self._lock:
                pause_s = self._timers.run_due(WATCH_S)
            if self._workers_in_phase <= 0:
                return
            self._receive(pause_s)

            now = DEBUG_CLOCK.now_ns()
            if now < next_watch_ns:
                continue
            next_watch_ns = now + int(WATCH_S * 1e9)
            if give_up_all_ns is None and stopped():
                give_up_all_ns = now + int(STOP_GRACE_S * 1e9)
                with self._lock:
                    self._end_phase(cut=True)
            is_grace_over = give_up_all_ns is not None and now >= give_up_all_ns
            self._give_up_overdue(now, is_stopping=is_grace_over)

    def _end_early(self) -> None:
        """After a failure, record operations that end within a moment, and give up the rest."""
        with suppress(HarnessError):
            with self._lock:
                self._end_phase(cut=True)
                for worker in self._workers:
                    if worker.invoke_index is not None:  # including one that was never sent
                        self._in_flight.setdefault(worker.invoke_index, worker)
            self._run_workers(lambda: True)

    # What clients have done; the caller holds the lock.

    def _handle_open(self, index: int, is_open: bool) -> None:
        """Note whether a client could be opened. The time limit of its operation begins anew."""
        worker = self._in_flight.get(index)
        if worker is not None:
            worker.cannot_open = not is_open
            worker.deadline_ns = DEBUG_CLOCK.now_ns() + self._limit_ns

    def _handle_completion(self, record: Complete, frame: bytes) -> None:
        worker = self._in_flight.pop(record.invoke, None)
        if worker is None:
            self._note_late(self._given_up.pop(record.invoke), record)
            return

        # The record has real time. Subtract the time spent in debuggers to get `DEBUG_CLOCK` time.
        took_s = (record.time_ns - self._stopped_ns() - worker.invoked_ns) / 1e9
        worker.last_ok_latency_s = took_s if record.outcome == "ok" else 0.0
        self.cancellations.on_completion(record, took_s)
        self._complete(worker, record, frame)
        # After a failure the worker may have to pause, so its next step goes through a timer.
        if worker.failures:
            self._schedule_next_turn(worker)
        else:
            self._take_step(worker)

    def _give_up(self, operations: Mapping[int, Worker], reason: str) -> None:
        for index, worker in operations.items():
            del self._in_flight[index]
            worker.last_ok_latency_s = 0.0
            self._end_unknown(worker, reason)
            self._schedule_next_turn(worker)

    def _give_up_overdue(self, now: int, *, is_stopping: bool) -> None:
        """End the operations that are past their time limit, or all if the run is stopping."""
        limit_s = self._limit_ns / 1e9
        reason = "the run was stopped" if is_stopping else f"no reply within {limit_s:g} s"
        with self._lock:
            overdue = {
                index: worker
                for index, worker in self._in_flight.items()
                if is_stopping or self._is_overdue(worker, now)
            }
            self._given_up |= overdue
            self.abandoned_threads += len(overdue)
            self._give_up(overdue, reason)

        if self.abandoned_threads > ABANDONED_LIMIT:
            message = f"{self.abandoned_threads} threads are stuck in clients that never return"
            raise HarnessError(message, advice="give the client timeouts of its own")


class Interpreter(RealTimeInterpreter):
    """Runs the phases of a workload with a thread of this process for each client.

    The thread that completes an operation also takes the next one from the generator. If the
    generator tells it to wait, a timer would cost a second switch between threads. So the client's
    thread keeps the alarm itself:

    1. `on_completion` notes the worker in `_reporting_worker`, and lets it take its next step.
    2. `_set_alarm` sees that worker, and fills `_thread_alarm` instead of starting a timer.
    3. `on_completion` returns that alarm. The thread waits, and then calls `_on_thread_alarm`.
    """

    def __init__(
        self,
        *,
        journal: Journal,
        client_factory: ClientFactory,
        nodes: Sequence[str],
        concurrency: int,
        operation_timeout_s: float = 5.0,
        grace_s: float = GRACE_S,
        values: ValueSettings | None = None,
    ) -> None:
        limit_s = operation_timeout_s + grace_s
        super().__init__(
            journal=journal, nodes=nodes, concurrency=concurrency, limit_s=limit_s, values=values
        )
        self._clients = ClientThreads(
            client_factory, concurrency, operation_timeout_s, self, self._translation
        )
        self._reporting_worker: Worker | None = None
        """The worker whose thread is reporting a success just now, and so can take an alarm."""
        self._thread_alarm: Alarm | None = None
        """The alarm that `_set_alarm` has set aside for the thread of `_reporting_worker`."""

    def close(self) -> None:
        """Close all clients, and write nothing from now on."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
            self._end_phase(cut=True)
        self._clients.close({worker.process for worker in self._workers})

    def _perform(self, worker: Worker, frame: bytes) -> None:
        operation = worker.operation
        index = worker.invoke_index
        assert operation is not None
        assert index is not None
        self._in_flight[index] = worker
        timeout_override_s = self._choose_timeout_s(index, worker)
        task = (
            index,
            operation.f,
            operation.key,
            operation.argument,
            worker.sizes,
            worker.deadline_ns,
            timeout_override_s,
            worker.directions,
        )
        self._clients.enqueue(worker.process, worker.node, task)

    def _receive(self, timeout_s: float) -> None:
        self._clients.start_new_threads()
        self._timers.wake_up.wait(timeout_s)

    def _set_alarm(self, worker: Worker, delay_ns: int) -> None:
        if worker is self._reporting_worker:
            self._thread_alarm = (
                min(delay_ns / 1e9, LONGEST_THREAD_ALARM_S),
                partial(self._on_thread_alarm, worker),
            )
        else:
            super()._set_alarm(worker, delay_ns)

    # Called by client threads.

    def on_open(self, index: int, is_open: bool) -> None:
        with self._lock:
            self._handle_open(index, is_open)

    def on_completion(self, record: Complete, frame: bytes) -> Alarm | None:
        alarm = None
        try:
            with self._lock:
                if not self._closed:
                    alarm = self._complete_and_take_alarm(record, frame)
        except BaseException as error:  # noqa: BLE001 - `run` raises it
            self._failure = self._failure or error
        if not self._workers_in_phase:
            self._timers.wake_up.set()
        return alarm

    def _complete_and_take_alarm(self, record: Complete, frame: bytes) -> Alarm | None:
        """Record a completion; return the alarm for which the client's thread is to wait."""
        if record.outcome == "ok":
            self._reporting_worker = self._in_flight.get(record.invoke)
        try:
            self._handle_completion(record, frame)
            return self._thread_alarm
        finally:
            self._reporting_worker = None
            self._thread_alarm = None

    def _on_thread_alarm(self, worker: Worker) -> None:
        """Let a worker take a step when its thread's alarm is due, unless it was already woken.

        If the worker then has to wait longer, its next alarm is an ordinary timer.
        """
        try:
            with self._lock:
                if worker.is_waiting:
                    self._take_turn(worker, worker.turn)
        except BaseException as error:  # noqa: BLE001 - `run` raises it
            self._failure = self._failure or error
        if not self._workers_in_phase:
            self._timers.wake_up.set()

    def on_push(self, record: Observe | Note, frame: bytes) -> None:
        """Write a client's record that completes no operation, such as a message it received."""
        try:
            with self._lock:
                if not self._closed:
                    self._journal.append_frame(frame, type(record))
        except HarnessError as error:
            self._failure = self._failure or error
