"""The operations with which a run checks a system that has started on a crash image.

The history of the recorded run is written to the journal first, up to the crash. The checkers thus
judge the reads after the crash as if one run had performed it all. The clients that are reserved
for a test send those reads, one at a time, and they are the workload's own final reads.
"""

import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain.core.client import ABSENT_ERROR_PREFIX
from splitbrain.core.crash_states import HistoryRecord
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.generator import Context, Event, Invocation
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.operation import WRITE, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter, Worker
from splitbrain.engine.controller.experiment import Experiment

_EARLIER_PROCESSES = 10_000_000
"""Is added to the processes and sessions of the recorded run."""
_FIRST_VALUE = 20_000_000
"""Above the values of the load, and of the final phase."""
_POLL_S = 0.0005


def plan_write(experiment: Experiment, example: Invoke, number: int) -> Sequence[Invocation]:
    """Return operations that repeat a write with an unused number; none if that is impossible."""
    operation = Invocation(example.f, example.key, example.argument)
    steps = experiment.workload.retry_steps(experiment.load, operation, number)
    if steps is None and example.f == WRITE.name and type(example.argument) is int:
        return [Invocation(WRITE.name, example.key, number)]
    return steps or []


class RecoveryOperations:
    """Those on one image. The methods that return a text say why the system does not serve."""

    def __init__(self, experiment: Experiment, workers: EventInterpreter) -> None:
        self._experiment = experiment
        self._workers = workers
        self.has_read = False
        self._clients: list[Worker] = []
        self._numbers = itertools.count(_FIRST_VALUE, 2)
        self._keys: dict[str, Value] = {}
        self._stored_keys: set[str] = set()
        """Those with an acknowledged write. A system may refuse to read the others."""

    def journal_history(
        self, history: Sequence[HistoryRecord], crash_ns: int, wait_until: Callable[[int], None]
    ) -> None:
        """Write the history before a crash. wait_until: is called with the time of each record."""
        indexes: list[int] = []
        for earlier in history:
            record = structs.replace(earlier, time_ns=crash_ns + earlier.time_ns)
            if isinstance(record, Complete):
                invoke = history[record.invoke]
                assert isinstance(invoke, Invoke)
                self._note(Invocation(invoke.f, invoke.key, invoke.argument), record)
                record = structs.replace(record, invoke=indexes[record.invoke])
            else:
                record = structs.replace(record, session=record.session + _EARLIER_PROCESSES)
            if isinstance(record, Invoke):
                record = structs.replace(record, process=record.process + _EARLIER_PROCESSES)
            wait_until(record.time_ns)
            indexes.append(self._workers.journal_foreign(record))

    def connect(self, nodes: Sequence[str]) -> None:
        """Continue with new clients, at those of these nodes that serve any."""
        reserved = map(self._workers.reserved_workers, nodes)
        self._clients = [workers[-1] for workers in reserved if workers]
        for client in self._clients:
            self._workers.renew_client(client)

    def read(self, is_late: Callable[[], bool]) -> str | None:
        """Read all keys that were written. is_late: whether to stop at the next failure."""
        errors: dict[str, str | None] = {}
        for operation, reply in self._perform_final_reads():
            key = canonical(operation.key)
            is_absent = (reply.error or "").startswith(ABSENT_ERROR_PREFIX)
            is_needed = key in self._stored_keys or (operation.key is None and self._stored_keys)
            if reply.outcome == "ok":
                errors[key] = None
                self.has_read = True
            elif is_needed:
                errors.setdefault(key, f"the key {key} cannot be read: {reply.error}")
            if reply.outcome != "ok" and not is_absent and is_late():
                break
        return next(filter(None, errors.values()), None)

    def write(self, example: Invoke) -> str | None:
        """Write at one node after the other, until that succeeds."""
        error = None
        for client in self._clients:
            steps = plan_write(self._experiment, example, next(self._numbers))
            replies = (self._perform(client, step) for step in steps)
            if (failure := next((it for it in replies if it.outcome != "ok"), None)) is None:
                return None
            error = f"no write succeeds: {failure.error}"
        return error

    def _perform_final_reads(self) -> Iterator[tuple[Invocation, Complete]]:
        if not (self._keys and self._clients and self._experiment.has_workload):
            return
        nodes = tuple(client.node for client in self._clients)
        load = replace(self._experiment.load, nodes=nodes, concurrency=len(nodes))
        keys = [key for key in self._keys.values() if key is not None]
        generator = self._experiment.workload.final(load, keys)
        began_ns = time.monotonic_ns()
        for number, client in itertools.cycle(enumerate(self._clients)):
            if generator is None:
                return
            context = Context(time.monotonic_ns() - began_ns, number, client.process, len(nodes), 0)
            step, generator = generator.step(context)
            if step is None:
                return
            if not isinstance(step, Invocation):
                time.sleep(_POLL_S)
                continue
            reply = self._perform(client, step)
            outcome = (Outcome(reply.outcome), reply.result, reply.applied)
            event = Event(number, context.process, step.f, step.key, step.argument, *outcome)
            generator = generator.update(context, event)
            yield step, reply

    def _perform(self, client: Worker, operation: Invocation) -> Complete:
        request = self._workers.send(client, operation)
        while request.completion is None:
            if not self._workers.is_in_phase:
                raise InterruptedRunError("the run has ended during a recovery")
            time.sleep(_POLL_S)
        self._note(operation, request.completion)
        return request.completion

    def _note(self, operation: Invocation, reply: Complete) -> None:
        meanings = self._workers.meanings
        if meanings[meanings.kind(operation.f, operation.argument)].only_reads:
            return
        for key in meanings.written_keys(operation.f, operation.key, operation.argument) or [None]:
            self._keys[canonical(key)] = key
            if reply.outcome == "ok" and reply.applied:
                self._stored_keys.add(canonical(key))
