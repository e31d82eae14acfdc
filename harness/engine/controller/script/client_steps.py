"""The steps that concern clients: a test's own operations, and the load in the background.

Besides the clients of the load, each node has a few that are *reserved* for the test. A test can:

- send an operation with a reserved client, and wait for the reply;
- wait until some of the load's operations have succeeded;
- pause and resume the load, by a flag in `workers.steering` that the clients' threads read;
- mark a period in which requests must meet *objectives*, such as a limit on failures.

Each step returns an `Answer`, which is sent to the test.

While the load is paused, the system cannot show that it has recovered. For example, take a healing
at 10 s and a recovery bound of 30 s. After a pause from 15 s to 50 s, the bound is counted again
from 50 s. A pause that begins at 45 s changes nothing, since the system has had its time.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Invocation
from splitbrain.core.journal import Complete, FaultState
from splitbrain.core.script import (
    Answer,
    AwaitOperations,
    AwaitReply,
    BeginObjectives,
    EndObjectives,
    EndPause,
    PauseLoad,
    RequiredBlock,
    Send,
    SourceLine,
    StepStatus,
)
from splitbrain.core.value import Value, canonical
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter, Request, Worker
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.script.client_directions import ClientDirections
from splitbrain.engine.controller.script.operation_checks import (
    require_function,
    require_valid_operation,
)
from splitbrain.engine.controller.script.setting import KeyNames

_FIRST_PAUSE = 0
"""The id of the pause with which a test without load begins."""


@dataclass(slots=True, eq=False)
class _OperationCounter:
    """Counts the operations that a wait is about. The clients' threads call `add`."""

    step: AwaitOperations
    older: frozenset[int]
    """The operations that were in flight when the wait began, by their index in the journal."""
    outcomes: Counter[str] = field(default_factory=Counter)
    last_error: str | None = None

    def add(self, worker: Worker, operation: Invocation, record: Complete) -> None:
        if record.invoke in self.older or self.step.f not in (None, operation.f):
            return
        node = record.served_by or worker.node
        if self.step.node not in (None, node):
            return
        self.outcomes[record.outcome] += 1
        if record.outcome != "ok":
            self.last_error = f"{node}: {record.error}"

    def describe(self, waited_s: float) -> str:
        what = f"{self.step.f} operations" if self.step.f else "operations"
        where = f" at {self.step.node}" if self.step.node else ""
        counts = f"{self.outcomes['ok']} of {self.step.count}"
        text = f"only {counts} {what}{where} succeeded in {waited_s:.1f} s"
        if self.last_error is None:
            return f"{text}, and none failed"
        failures = self.outcomes["fail"] + self.outcomes["info"]
        return f"{text}; {failures} did not, the last at {self.last_error}"


@dataclass(kw_only=True)
class ClientSteps:
    """Takes a test's steps for clients. Each method raises UsageError for an invalid step."""

    pacer: Pacer
    workers: EventInterpreter
    experiment: Experiment
    key_names: KeyNames | None
    """Renames the test's keys on a system with data of earlier runs; None if they are used as they
    are."""
    follows_directions: Callable[[], bool]
    """Returns whether the clients are `Directable`."""
    held_until_ns: list[int] = field(default_factory=list)
    """The end of each pause of the load that began while the system still had time to recover. The
    recovery bound is counted again from that end."""
    pauses_ns: list[tuple[int, int]] = field(default_factory=list)
    """The start and the end of every pause."""
    blocks: dict[int, RequiredBlock] = field(default_factory=dict)
    """The periods in which the test requires objectives, such as no failed requests, by step id."""
    written_keys: list[Value] = field(default_factory=list)
    """The key of each write that the test has sent."""
    resets_ns: list[int] = field(default_factory=list)
    """When the test began a new history."""
    _idle_since_ns: int = 0
    """When the last operation in flight ended after the load was paused, on the journal's clock."""
    _paused_at_s: float = 0.0
    """When the test asked for the pause, in seconds since the start of the load."""
    _pauses: set[int] = field(default_factory=set)
    """The ids of the pauses that hold the load back now."""
    _enclosing_pauses: dict[int, set[int]] = field(default_factory=dict)
    """For each pause that no `EndPause` has undone, those that held the load when it began."""
    _requests: dict[int, Request] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.directions = ClientDirections(self.pacer, self.workers, self.follows_directions)
        if self.workers.steering.is_paused:  # the test has started without load
            self._pauses.add(_FIRST_PAUSE)
            self._enclosing_pauses[_FIRST_PAUSE] = set()

    def send(self, step: Send) -> Waiting[Answer]:
        """Begin an operation with a client that is reserved for the test; do not await its end."""
        self._require_workload()
        require_valid_operation(self.experiment, step)
        workers = self.workers.reserved_workers(step.node)
        if not workers:
            nodes = ", ".join(self.experiment.cluster.topology.client_nodes)
            raise UsageError(f"clients do not connect to {step.node}", advice=f"use one of {nodes}")

        worker = workers[step.session]
        while worker.request is not None:  # a client does one operation at a time
            yield

        operation = Invocation(step.f, step.key, step.argument)
        if self.key_names is not None:
            operation = self.key_names.rename_operation(operation)
        request = self.directions.send(worker, operation, stays=step.stays)
        self._requests[step.id] = request
        if self.workers.meanings[operation.f].writes:
            self.written_keys.append(operation.key)
        return Answer(invoke_index=request.invoke_index)

    def await_reply(self, step: AwaitReply) -> Waiting[Answer]:
        request = self._requests.get(step.operation)
        if request is None:
            raise UsageError(f"the operation {step.operation} was never sent")
        while request.completion is None:
            yield

        record = request.completion
        result = record.result
        if self.key_names is not None:
            result = self.key_names.restore_result(request.operation.f, result)
        completion = {
            "outcome": record.outcome,
            "result": result,
            "applied": record.applied,
            "error": record.error,
            "served_by": record.served_by,
        }
        is_read = self.workers.meanings[request.operation.f].only_reads
        text = describe_completion(record, is_read=is_read)
        text = f"{request.operation.f} {text}"
        if record.outcome == "ok" and record.served_by is not None:
            text = f"{record.served_by}: {text}"
        return Answer(text, value={"completion": completion, "only_reads": is_read})

    def await_operations(self, step: AwaitOperations) -> Waiting[Answer]:
        self.require_load()
        if step.f is not None:
            require_function(self.experiment, step.f)

        pacer = self.pacer
        counter = _OperationCounter(step, older=self.workers.load_in_flight())
        began_s = pacer.now_s()
        steering = self.workers.steering
        steering.on_completion += (counter.add,)
        if step.timeout_s is None:
            yield from self._wait_while_progressing(counter)
        else:
            yield from pacer.wait_until(
                lambda: counter.outcomes["ok"] >= step.count, step.timeout_s
            )
        steering.on_completion = tuple(add for add in steering.on_completion if add != counter.add)

        if counter.outcomes["ok"] < step.count:
            return Answer(counter.describe(pacer.now_s() - began_s), StepStatus.TIMED_OUT)
        noun = "operation" if step.count == 1 else "operations"
        return Answer(" ".join(filter(None, [str(step.count), step.f, noun, "succeeded"])))

    def pause_load(self, step: PauseLoad) -> Waiting[Answer]:
        self._enclosing_pauses[step.id] = set(self._pauses)
        self._pauses.add(step.id)
        return (yield from self._hold_load())

    def end_pause(self, step: EndPause) -> Waiting[Answer]:
        """Restore the state before a pause, except for pauses that have ended meanwhile."""
        self._pauses |= self._enclosing_pauses.pop(step.pause, set())
        self._pauses.intersection_update(self._enclosing_pauses)
        if self._pauses:
            return (yield from self._hold_load())
        return self.resume_load()

    def _hold_load(self) -> Waiting[Answer]:
        if not self.workers.steering.is_paused:
            self._paused_at_s = self.pacer.now_s()
            self.workers.steering.is_paused = True
            self._idle_since_ns = self.pacer.scheduler.now_ns()
        while self.workers.steering.is_paused and self.workers.load_in_flight():
            yield
            self._idle_since_ns = self.pacer.scheduler.now_ns()
        return Answer("the load was paused")

    def resume_load(self) -> Answer:
        self._pauses.clear()
        if self.workers.steering.is_paused:
            self.pauses_ns.append((self._idle_since_ns, self.pacer.scheduler.now_ns()))
            if self._has_paused_within_bound():
                self.held_until_ns.append(self.pacer.scheduler.now_ns())
        self.workers.steering.is_paused = False
        return Answer("the load went on")

    def restart_recovery_bound(self) -> None:
        """Let the recovery bound count from now: the test has only now allowed a recovery."""
        self.held_until_ns.append(self.pacer.scheduler.now_ns())

    def begin_objectives(self, step: BeginObjectives, line: SourceLine) -> Waiting[Answer]:
        self._require_workload()
        if step.objectives.f is not None:
            require_function(self.experiment, step.objectives.f)
        self.blocks[step.id] = RequiredBlock(step.objectives, line, self.pacer.scheduler.now_ns())
        yield from self._await_load_in_flight()
        return Answer("the objectives began")

    def end_objectives(self, step: EndObjectives) -> Waiting[Answer]:
        if step.block not in self.blocks:
            raise UsageError(f"the objectives {step.block} never began")
        end_ns = self.pacer.scheduler.now_ns()
        self.blocks[step.block].end_ns = end_ns
        # In the simulator, the test's next operation would otherwise begin at this very moment.
        while self.pacer.scheduler.now_ns() == end_ns:
            yield
        yield from self._await_load_in_flight()
        return Answer("the objectives ended")

    def perform(self, node: str, operation: Invocation) -> Waiting[Complete]:
        """Perform an operation for a checkpoint, with the test's first client at a node."""
        worker = self.workers.reserved_workers(node)[0]
        request = self.directions.send(worker, operation, stays=False)
        while request.completion is None:
            yield
        return request.completion

    def reset_history(self, *, has_open_records: bool) -> Waiting[Answer]:
        """Begin a new history. has_open_records: whether a `record` of the test has not ended."""
        if self.experiment.has_workload and not self.workers.steering.is_paused:
            advice = "empty the store and call it within `with cluster.pause_load():`"
            raise UsageError("reset_history() needs a paused load", advice=advice)
        if has_open_records or self._has_open_requests():
            raise UsageError("an operation is still open", advice="end it before reset_history()")

        reset_ns = self.pacer.scheduler.now_ns()
        self.resets_ns.append(reset_ns)
        # In the simulator, the test's next operation would otherwise begin at this very moment.
        while self.pacer.scheduler.now_ns() == reset_ns:
            yield
        return Answer("a new history began")

    def end_test(self) -> Waiting[None]:
        """End a test's objectives and pauses, hold the load, and wait for all operations."""
        for block_id, block in self.blocks.items():
            if block.end_ns is None:
                yield from self.end_objectives(EndObjectives(block_id))
        self._pauses = {_FIRST_PAUSE}
        self._enclosing_pauses = {_FIRST_PAUSE: set()}
        yield from self._hold_load()
        while self._has_open_requests():
            yield

    def _has_open_requests(self) -> bool:
        nodes = self.experiment.cluster.topology.client_nodes
        workers = (worker for node in nodes for worker in self.workers.reserved_workers(node))
        return any(worker.request is not None for worker in workers)

    def _require_workload(self) -> None:
        if not self.experiment.has_workload:
            advice = "use the system's own driver, or start it with a workload"
            raise UsageError('a run with workload="none" has no clients', advice=advice)

    def require_load(self) -> None:
        """Raise UsageError if the load is paused, since a wait for its operations could not end."""
        self._require_workload()
        if self.workers.steering.is_paused:
            raise UsageError("this wait needs the load", advice="call resume_load() first")

    def _await_load_in_flight(self) -> Waiting[None]:
        """Wait until those of the load's operations that are in flight now have ended."""
        open_requests = self.workers.load_in_flight()
        while open_requests & self.workers.load_in_flight():
            yield

    def _has_paused_within_bound(self) -> bool:
        """Return whether the pause took some of the time in which the system may recover.

        A pause that began after the recovery bound had passed must not excuse a late recovery.
        """
        scheduler = self.pacer.scheduler
        healings_ns = [
            event.time_ns for event in scheduler.events if event.state == FaultState.HEALED
        ]
        healed_s = 0.0
        if healings_ns:
            # Convert the last healing from the journal's clock to seconds since the load began.
            healed_s = self.pacer.now_s() - (scheduler.now_ns() - healings_ns[-1]) / 1e9
        return self._paused_at_s < healed_s + self.pacer.recovery_bound_s

    def _wait_while_progressing(self, counter: _OperationCounter) -> Waiting[None]:
        """Wait for enough successes, but give up after `outage_proof_s` without a new one."""
        pacer = self.pacer
        successes = 0
        deadline_s = pacer.now_s() + pacer.outage_proof_s
        while successes < counter.step.count and pacer.now_s() < deadline_s:
            yield
            if counter.outcomes["ok"] > successes:
                successes = counter.outcomes["ok"]
                deadline_s = pacer.now_s() + pacer.outage_proof_s


def describe_completion(record: Complete, *, is_read: bool) -> str:
    """Return the outcome of an operation in a few words."""
    if record.outcome == "fail":
        return f"refused: {record.error}"
    if record.outcome == "info":
        return f"with unknown outcome: {record.error}"
    if not record.applied:
        return "not applied"
    if is_read or record.result is not None:
        return f"returned {canonical(record.result)}"
    return "acknowledged"
