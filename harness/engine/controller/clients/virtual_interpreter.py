"""Performs a workload's operations in the simulator, in virtual time and without threads.

A simulated client is a *core*, which does no I/O. For each operation it returns a *conversation*: a
Python generator that yields requests, is sent their responses, and returns the reply. The *world*
is the simulated cluster, which delivers the requests and advances the time.

The base class `EventInterpreter` decides what each worker does next, and calls `_perform` for each
operation. That starts a conversation, `_resume` continues it with each response, and
`_finish_operation` hands the reply back to the base class.

Some cores also receive messages that the server pushes, as for a subscription. Such a core gets a
*listener*, which keeps a request open for these messages and records them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from splitbrain.core.client import (
    ClientCore,
    ClientCoreFactory,
    Conversation,
    Directions,
    Fail,
    Info,
    ListeningCore,
    Observation,
    Response,
    Unreachable,
)
from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.generator import Generator
from splitbrain.core.plugin import implements
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.core.value_sizes.sizes import ValueSettings
from splitbrain.core.value_sizes.translation import with_numbers
from splitbrain.engine.controller.clients.completion import (
    describe_exception,
    encode_completion,
    encode_push,
)
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter, Worker
from splitbrain.engine.controller.clients.virtual_listener import VirtualListener
from splitbrain.engine.store.journal_file import Journal

CHECK_NS = 250_000_000
"""How often, in virtual time, to check whether the run was stopped."""

MAX_OVERDUE_REQUESTS = 100
"""How many more requests a client may send after the time limit of its operation. If it sends more,
the operation is ended with an unknown outcome."""

REFUSAL_NS = 1_000_000
"""How long it takes to refuse a request that must not be sent. A client may try again at once."""

FIXED_NS = 1_000_000_000
"""How soon after an event a worker asks the generator again, if it is waiting for a fixed time
(`Pending.is_fixed`). The event cannot make its operation due earlier, but may have ended the
generator."""


@dataclass(slots=True)
class _ClientState:
    """A worker's client, its listener and its conversation."""

    core: ClientCore | None = None
    listener: VirtualListener | None = None
    conversation: Conversation | None = None
    overdue_requests: int = 0
    """Number of requests since the operation's time limit."""


class VirtualInterpreter(EventInterpreter):
    """Runs the phases of a workload in a simulated world; see `Interpreter` for the behaviour."""

    def __init__(
        self,
        *,
        world: SimulatedCluster,
        journal: Journal,
        core_factory: ClientCoreFactory,
        nodes: Sequence[str],
        concurrency: int,
        operation_timeout_s: float,
        values: ValueSettings | None = None,
    ) -> None:
        super().__init__(
            now=lambda: world.now_ns,
            after=world.after,
            journal=journal,
            nodes=nodes,
            concurrency=concurrency,
            limit_s=operation_timeout_s,
            fixed_ns=FIXED_NS,
            values=values,
        )
        self._states = [_ClientState() for _ in self._workers]
        self._world = world
        self._core_factory = core_factory

    def run(
        self,
        generator: Generator,
        *,
        limit_s: float | None = None,
        stopped: Callable[[], bool] = lambda: False,
    ) -> None:
        """Perform a phase until the generator is exhausted, time is up, or the run is stopped.

        Operations in flight at the end are awaited, up to their own limit, unless stopped.

        Raises: ContractError when the generator breaks its contract.
        """
        self._begin_phase(generator, limit_s)
        # `run_until` advances the simulation, and returns False if the time came before the
        # condition was true.
        while not self._world.run_until(
            self._have_all_workers_left_phase, self._world.now_ns + CHECK_NS
        ):
            if stopped():
                self._give_up()
                return

    def _have_all_workers_left_phase(self) -> bool:
        return self._workers_in_phase == 0

    def close(self) -> None:
        self._closed = True
        # `cut` also drops the operations that workers were going to send later.
        self._end_phase(cut=True)
        for state in self._states:
            self._drop_client(state)

    def _give_up(self) -> None:
        """End the operations in flight: the run was stopped."""
        self._end_phase(cut=True)
        for worker, state in zip(self._workers, self._states, strict=True):
            # With a new turn number, the callbacks that are still scheduled will be ignored.
            worker.turn += 1
            worker.has_left_phase = True
            if worker.invoke_index is not None:  # its operation has been sent
                state.conversation = None
                self._drop_client(state)
                self._end_unknown(worker, "the run was stopped")
            self._set_aside_unsent(worker)
        self._workers_in_phase = 0

    # Operations.

    def _perform(self, worker: Worker, frame: bytes) -> None:
        """Start the conversation for a worker's operation, and first open a client if it has none.

        frame: the invocation as encoded for the journal, which simulated clients do not need.
        """
        state = self._states[worker.number]
        operation = worker.operation
        assert operation is not None
        if state.core is None:
            new_core = self._open(worker)
            if isinstance(new_core, Fail):
                self._finish_operation(worker, new_core)
                return
            state.core = new_core
            state.listener = self._make_listener(worker, new_core)
        if state.listener is not None and state.listener.failure is not None:
            self._finish_with_exception(worker, state.listener.failure)
            return

        state.overdue_requests = 0
        argument = operation.argument
        # A run may send texts of various sizes in place of the workload's numbers. Results and
        # pushed messages are translated back, so that the history has only the numbers.
        if self._translation is not None:
            argument = self._translation.argument(
                operation.f, operation.key, argument, worker.sizes
            )
        try:
            state.conversation = iter(state.core.exchange(operation.f, operation.key, argument))
        except ERRORS_AND_EXITS as error:
            self._finish_with_exception(worker, error)
            return
        self._resume(worker, state, worker.turn, None)

    def _retire(self, worker: Worker) -> None:
        """Let a worker continue as a new process, with a new client."""
        super()._retire(worker)
        self._drop_client(self._states[worker.number])

    def _open(self, worker: Worker) -> ClientCore | Fail:
        try:
            core = self._core_factory()
            core.open(worker.node, worker.process)
        except ERRORS_AND_EXITS as error:  # the operation was never sent, so it certainly failed
            worker.cannot_open = True
            self.exceptions.add(error, "open")
            return Fail(f"cannot open: {describe_exception(error)}")
        worker.cannot_open = False
        return core

    def _make_listener(self, worker: Worker, core: ClientCore) -> VirtualListener | None:
        if not implements(core, ListeningCore):
            return None
        session = worker.process

        def record_push(push: Observation) -> None:
            now_ns = self._world.now_ns
            value = push.value if self._translation is None else with_numbers(push.value)
            record, frame = encode_push(session, push.f, push.key, value, now_ns)
            if not self._closed:
                self._journal.append_frame(frame, type(record))

        return VirtualListener(
            core, self._world, sender=f"p{session}", record=record_push, limit_ns=self._limit_ns
        )

    def _drop_client(self, state: _ClientState) -> None:
        if state.listener is not None:
            state.listener.close()
        state.core = None
        state.listener = None

    def _resume(
        self, worker: Worker, state: _ClientState, turn: int, response: Response | None
    ) -> None:
        """Pass a response to a conversation, or start it with None; send its next request.

        turn: the worker's turn number when the operation began. If it has changed, the operation
            was given up, and the response is ignored.
        """
        conversation = state.conversation
        if turn != worker.turn or conversation is None:
            return

        def receive(response: Response) -> None:
            self._resume(worker, state, turn, response)

        try:
            request = next(conversation) if response is None else conversation.send(response)
            if self._world.now_ns >= worker.deadline_ns:
                state.overdue_requests += 1
            if state.overdue_requests > MAX_OVERDUE_REQUESTS:
                conversation.close()
                self._finish_operation(
                    worker, Info("the client kept sending requests after its time limit")
                )
            elif worker.directions & Directions.STAY and request.node != worker.node:
                refusal = Unreachable(f"this client stays at {worker.node}")
                self._world.after(max(REFUSAL_NS, int(request.after_s * 1e9)), receive, refusal)
            else:
                self._world.ask(f"p{worker.process}", request, worker.deadline_ns, receive)
        except StopIteration as ended:
            self._finish_operation(worker, ended.value)
        except ERRORS_AND_EXITS as error:
            self._finish_with_exception(worker, error)

    def _finish_with_exception(self, worker: Worker, error: BaseException) -> None:
        assert worker.operation is not None
        self.exceptions.add(error, worker.operation.f)
        self._finish_operation(worker, Info(describe_exception(error)))

    def _finish_operation(self, worker: Worker, reply: object) -> None:
        """Record an operation's outcome, and let its worker ask the generator for the next one."""
        state = self._states[worker.number]
        state.conversation = None
        assert worker.invoke_index is not None
        assert worker.operation is not None

        asked = (worker.operation.f, worker.operation.key)
        now_ns = self._world.now_ns
        record, frame = encode_completion(
            worker.invoke_index, reply, now_ns, self._translation, asked
        )
        self._complete(worker, record, frame)

        # After an unknown outcome, the worker continues as a new process with a new client.
        if record.outcome == "info":
            self._drop_client(state)
        elif state.listener is not None:
            # The operation may have changed what the client wants to listen to.
            state.listener.refresh_request()
        self._schedule_next_turn(worker)
