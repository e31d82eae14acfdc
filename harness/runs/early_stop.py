"""Stops a run as soon as its journal proves that registers are not linearizable.

This is `--stop-on-violation`. Every run has a `Control`, whose `stopped` it polls to learn whether
it should end early. `EarlyStop` is a control that also follows the journal, and feeds the
operations to a `RegisterStream`, which checks linearizability as they come.

A hunt with `--fail-fast` uses the same stream, through `end_load_at_violation`. Its runs end only
their load early. They still make the final reads, which tell a lost write from a stale read.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import operation_from_records
from splitbrain.core.facts import Facts
from splitbrain.core.journal import Complete, Invoke, JournalSource, Record
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import merge_facts
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory
from splitbrain.engine.verdicts.judge import STREAMED

if TYPE_CHECKING:
    from splitbrain.checkers.registers.linearizability.stream import RegisterStream

_CALLS_PER_READ = 32
"""How often a run in virtual time calls `stopped` before its journal is read again."""


def require_early_stop_support(checkers: Sequence[Checker], cluster: Cluster | None = None) -> None:
    """Refuse `--stop-on-violation` where it cannot work.

    Raises: UsageError when no checker of the run can work while it is in progress, or the cluster
    returns the journal only at its end.
    """
    if cluster is not None and cluster.cluster_kind.emulated:
        message = (
            "--cluster replay returns the journal at the end, too late for --stop-on-violation"
        )
        raise UsageError(message, advice="leave it out")
    # `STREAMED` names the only checker that can prove a violation during the run.
    if not any(checker.name == STREAMED for checker in checkers):
        names = ", ".join(checker.name for checker in checkers)
        message = f"--stop-on-violation needs the checker {STREAMED}; this run is judged by {names}"
        raise UsageError(message, advice=f"add --checker {STREAMED}")


@dataclass(slots=True)
class JournalStream:
    """Feeds new records of a journal to a streaming checker."""

    source: JournalSource
    """Takes a byte offset, and returns the records from there on and the next offset."""
    stream: RegisterStream
    _offset: int = 0
    _record_count: int = 0
    _open_invokes: dict[int, Invoke] = field(default_factory=dict)
    """The running operations by their index in the journal, to which `Complete.invoke` refers."""

    def look(self) -> str | None:
        """Check the new records. Return the explanation of a violation, or None."""
        records, self._offset = self.source(self._offset)
        violation = self.stream.feed(self._pair_operations(records))
        return None if violation is None else violation.explanation

    def _pair_operations(self, records: Sequence[Record]) -> Iterator[Operation]:
        """Yield each operation twice: still open at its invocation, and again when it completes."""
        for record in records:
            index = self._record_count
            self._record_count += 1
            if isinstance(record, Invoke):
                self._open_invokes[index] = record
                yield operation_from_records(index, record, None)
            elif isinstance(record, Complete) and record.invoke in self._open_invokes:
                invoke = self._open_invokes.pop(record.invoke)
                yield operation_from_records(record.invoke, invoke, (index, record))


@dataclass(slots=True, kw_only=True)
class EarlyStop(Control):
    """Stops the run once its journal proves a violation."""

    journal: JournalStream
    say: Callable[[str], None]
    """Called with the reason."""
    is_virtual_time: bool
    """If so, calls of `stopped` decide when the journal is read, so that the moment of the stop is
    reproducible. In real time, `look` reads the journal."""
    _calls: int = 0

    @property
    def stopped(self) -> bool:
        """True once a stop was requested, or the journal proved a violation."""
        if self.is_virtual_time:
            self._calls += 1
            if self._calls % _CALLS_PER_READ == 0:
                self._check_journal()
        return self._stop.is_set()

    def look(self) -> None:
        """Check the journal of a run in real time. `execute.py` calls this while the run lasts."""
        if not self.is_virtual_time:
            self._check_journal()

    def _check_journal(self) -> None:
        if self._stop.is_set():
            return
        explanation = self.journal.look()
        if explanation is not None:
            self.say(f"stopping: {explanation}; healing faults, then checking the history")
            self.stop("a violation was proved")


def make_early_stop(
    experiment: Experiment, run: RunDirectory | MemoryRun, say: Callable[[str], None]
) -> Control:
    """Return a control that stops a run once its journal proves a violation.

    say: called with a message for the user when that happens.
    """
    return EarlyStop(
        journal=_make_journal_stream(experiment, run.follow_journal()),
        say=say,
        is_virtual_time=experiment.cluster.cluster_kind.is_simulated,
    )


def end_load_at_violation(experiment: Experiment, checkers: Sequence[Checker]) -> Experiment:
    """Return an experiment whose load ends once its journal proves a violation.

    It is returned unchanged unless the stream is sure to agree with the checkers. A user's workload
    may mean something else by `read` and `write`, and an attached service has data from before.
    """
    has_register_checker = any(map(_checks_registers, checkers))
    if not has_register_checker or experiment.has_users_workload or experiment.cluster.is_attached:
        return experiment

    def watch_for_violation(journal: JournalSource) -> Callable[[], str | None]:
        return _make_journal_stream(experiment, journal).look

    return replace(experiment, watch_for_violation=watch_for_violation)


def _checks_registers(checker: Checker) -> bool:
    """Return whether a checker is `STREAMED` with a register model, which is its default."""
    if checker.name != STREAMED:
        return False
    from splitbrain.checkers.registers.models import MODELS  # noqa: PLC0415 - a plug-in

    return checker.parameters().get("model") in (None, *MODELS)


def _make_journal_stream(experiment: Experiment, journal: JournalSource) -> JournalStream:
    from splitbrain.checkers.registers.linearizability import stream  # noqa: PLC0415 - a plug-in

    facts = merge_facts(experiment.system.facts, experiment.workload.facts)
    initial_register_value = Facts(facts).initial
    return JournalStream(journal, stream.RegisterStream(initial_register_value))
