"""What one test has done with splitbrain, until it is attached to pytest's report of that test."""

import shutil
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import pytest

from splitbrain.pytest_plugin.lost_errors import FollowedRaise

if TYPE_CHECKING:
    from splitbrain.engine.report.suite import SuiteEntry


@dataclass(eq=False, kw_only=True)
class RaisedVerdict(FollowedRaise):
    """The exception for a run that has failed to start, or whose block was not as expected."""

    is_trial: bool = False
    thread: threading.Thread = field(default_factory=threading.current_thread)


@dataclass(frozen=True, slots=True)
class Recording:
    """The entries and warnings of one test that have not been reported yet."""

    entries: list[SuiteEntry] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    """Warnings about the test itself. Those about a run are in its entry."""
    _trial_paths: set[str | None] = field(default_factory=set)
    _verdicts: list[RaisedVerdict] = field(default_factory=list)
    """Those that were handled are dropped, since a traceback holds a whole history."""

    def add(self, entries: Iterable[SuiteEntry], *, is_trial: bool = False) -> None:
        """Record entries. is_trial: they belong to an example that Hypothesis is only trying."""
        for entry in entries:
            self.entries.append(entry)
            if is_trial:
                self._trial_paths.add(entry.path)

    def note_verdict(self, verdict: RaisedVerdict) -> None:
        """Record the verdict that a block is raising. It replaces those that were handled."""
        for earlier in [*self._verdicts]:
            is_same_flow = earlier.thread is verdict.thread and earlier.task is verdict.task
            is_handled = is_same_flow and earlier.explain_loss() is None  # pools reuse threads
            if is_handled or earlier.is_trial:  # Hypothesis has gone on to the next example
                self._verdicts.remove(earlier)
        self._verdicts.append(verdict)

    def fail(self, text: str) -> NoReturn:
        """Fail the test with one line, also if this thread or task swallows the exception."""
        __tracebackhide__ = True
        failure = pytest.fail.Exception(text, pytrace=False)
        self.note_verdict(RaisedVerdict(failure))
        raise failure from None

    def take_verdicts(self) -> list[RaisedVerdict]:
        """Return the verdicts that may have got lost, once."""
        return [self._verdicts.pop(0) for _ in range(len(self._verdicts))]

    def set_aside(self, run: Path) -> None:
        """Mark a run that was left early or discarded, and has found nothing."""
        from msgspec import structs  # noqa: PLC0415 - keeps pytest quick

        for index, entry in enumerate(self.entries):
            if entry.path == str(run.absolute()):
                self.entries[index] = structs.replace(entry, is_set_aside=True)

    def delete_trials(self) -> None:
        """Delete the runs with which Hypothesis has found and shrunk a failure.

        Its last run stays. If that shows no anomaly, as when the failure is flaky, so does the
        latest run that shows one.
        """
        kept = [*self.entries[-1:], *[entry for entry in self.entries if entry.anomalies][-1:]]
        doomed_paths = self._trial_paths - {entry.path for entry in kept}
        self.entries[:] = [entry for entry in self.entries if entry.path not in doomed_paths]
        for path in filter(None, doomed_paths):
            shutil.rmtree(path, ignore_errors=True)
        self._trial_paths.clear()


RECORDING = pytest.StashKey[Recording]()
