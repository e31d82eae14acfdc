"""Writes operations to the history that a test performs itself, with the system's own driver.

The test announces each operation before its driver sends it, and reports the outcome afterwards.
The recorded time is thus a little longer than the real one, which can hide an anomaly but never
cause one.

Each thread of the test is one process of the history. As for the workload's clients, it continues
as a new process after an unknown outcome. So does an operation that overlaps another of its thread.
"""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field

from splitbrain.core.errors import UsageError
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.script import FIRST_RECORDED_PROCESS, Answer, BeginOperation, EndOperation
from splitbrain.core.value import canonical
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.engine.controller.script.client_steps import describe_completion
from splitbrain.engine.controller.script.operation_checks import require_function
from splitbrain.user_code.calls import is_users


@dataclass(frozen=True, slots=True)
class _OpenOperation:
    step: BeginOperation
    process: int
    invoke_index: int


@dataclass
class RecordedOperations:
    """Takes the steps of `cluster.record`. Each method raises UsageError for an invalid step."""

    pacer: Pacer
    workers: EventInterpreter
    experiment: Experiment
    _open: dict[int, _OpenOperation] = field(default_factory=dict)
    """By the id of their `BeginOperation`."""
    _idle_processes: dict[int, int] = field(default_factory=dict)
    """By thread, the process of its next operation."""
    _new_processes: Iterator[int] = field(
        default_factory=lambda: itertools.count(FIRST_RECORDED_PROCESS)
    )
    _numbers: set[str] = field(default_factory=set)
    """The numbers among the arguments so far, as texts."""

    @property
    def has_open(self) -> bool:
        return bool(self._open)

    def begin(self, step: BeginOperation) -> Answer:
        self._require_judge()
        require_function(self.experiment, step.f)
        process = self._idle_processes.pop(step.thread, None) or next(self._new_processes)
        invoke = Invoke(
            process=process,
            session=process,
            f=step.f,
            time_ns=self.pacer.scheduler.now_ns(),
            node=step.node,
            key=step.key,
            argument=step.argument,
        )
        invoke_index = self.workers.journal_foreign(invoke)
        self._open[step.id] = _OpenOperation(step, process, invoke_index)
        values = step.argument if isinstance(step.argument, list) else [step.argument]
        self._numbers.update(str(value) for value in values if type(value) is int)
        return Answer(f"{step.f} {canonical(step.key)}", invoke_index=invoke_index)

    def end(self, step: EndOperation) -> Answer:
        """Record an outcome. One that the test has probably got wrong is recorded as unknown."""
        operation = self._open.pop(step.operation, None)
        if operation is None:
            raise UsageError("this operation is over", advice="end it within its test")
        mistake = self._find_mistake(operation.step.f, step) if step.outcome == "ok" else None
        if mistake is not None:
            self._complete(operation, EndOperation(step.operation, "info", error=mistake))
            raise UsageError(mistake)

        record = self._complete(operation, step)
        is_read = self.workers.meanings[operation.step.f].only_reads
        return Answer(describe_completion(record, is_read=is_read))

    def give_up(self) -> None:
        """Record that the outcomes of the open operations are unknown."""
        for step_id in list(self._open):
            self.end(EndOperation(step_id, "info", error="the test has ended meanwhile"))

    def _complete(self, operation: _OpenOperation, step: EndOperation) -> Complete:
        record = Complete(
            invoke=operation.invoke_index,
            outcome=step.outcome,
            time_ns=self.pacer.scheduler.now_ns(),
            result=step.result,
            applied=step.applied is not False,
            error=step.error,
        )
        self.workers.journal_foreign(record)
        if step.outcome != "info":
            self._idle_processes[operation.step.thread] = operation.process
        return record

    def _require_judge(self) -> None:
        """Refuse operations that no checker would judge, or that would be judged wrongly."""
        experiment = self.experiment
        if not experiment.has_workload:
            if not experiment.plan.checkers and not (
                is_users(experiment.system) and experiment.system.checkers
            ):
                advice = 'add checkers=["linearizable"], or whatever the system promises'
                raise UsageError("no checker would judge this operation", advice=advice)
            return

        # The workload's clients read the recorded keys at the end, and must find the same values.
        assert experiment.script is not None
        translates = experiment.values is not None or experiment.script.key_names is not None
        if translates or not is_users(experiment.system):
            message = "the clients of this run store keys and values in their own way"
            advice = 'start it with workload="none" and checkers=["linearizable"], or similar'
            raise UsageError(message, advice=advice)

    def _find_mistake(self, f: str, step: EndOperation) -> str | None:
        function = self.workers.meanings[f]
        if function.only_reads and not step.has_result:
            return f"{f} has no result: set `operation.result` within the block"
        if f == "cas" and step.applied is None:
            return "cas may be refused: set `operation.applied` within the block"
        if isinstance(step.result, str) and step.result in self._numbers:
            return f"the result is the text {step.result!r}, but a number was written: convert it"
        return None
