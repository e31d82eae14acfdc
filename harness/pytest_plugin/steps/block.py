"""The `with` block of `splitbrain.start`: begins a run, and judges it when the block is left.

The run is an ordinary one, and a background thread waits for it. The test keeps pytest's main
thread, so its assertions, breakpoints and Ctrl-C work as in any other test. The two talk
through a `Connection`, a socket in a temporary folder: the test sends a step, and the run answers.

Libraries end a test with exceptions of their own, which may mean a failure, a skip or another try.
Only pytest's report tells which, so the block does not guess. It asks two questions:

    Was the test interrupted, by a signal or within a step? Then the run heals and stops at once.
    Otherwise it goes through its final phase. Either way it is checked and stored.

    Has the run found an anomaly that the test does not expect? Then the block raises an
    AssertionError, unless pytest is exiting. Otherwise the test's exception goes on.

A library may discard what the block raises, so that is also recorded for `outcome.py`.
"""

import inspect
import tempfile
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future, wait
from contextlib import ExitStack, closing, suppress
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from traceback import walk_stack, walk_tb
from typing import TYPE_CHECKING

import msgspec
import pytest

from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.errors import StepError, UsageError, WaitTimeoutError
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.script import (
    BeginSharing,
    BeginTest,
    Checkpoint,
    CheckpointResult,
    Script,
    SourceLine,
)
from splitbrain.core.spec_changes import Configure
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.script.live_test import SCRIPT
from splitbrain.pytest_plugin.guards import drop_deferred_guards, raise_deferred_guards
from splitbrain.pytest_plugin.outcome import ENDS_OF_SESSION
from splitbrain.pytest_plugin.recording import RaisedVerdict, Recording
from splitbrain.pytest_plugin.steps.addresses import Addresses
from splitbrain.pytest_plugin.steps.cluster import LiveCluster
from splitbrain.pytest_plugin.steps.connection import Connection, RunEndedError, find_line
from splitbrain.pytest_plugin.steps.sites import taking_site
from splitbrain.pytest_plugin.steps.sweeping import SweepCalls
from splitbrain.pytest_plugin.trials import discard_trial, is_trial
from splitbrain.user_code.references import passing, share_objects
from splitbrain.user_code.tracebacks import brief_error_text
from splitbrain.util.interruptions import is_from_signal_handler

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.results import Checked
    from splitbrain.pytest_plugin.steps.attempt import Follower
    from splitbrain.pytest_plugin.unfinished import Unfinished

__tracebackhide__ = True

_DISCARDED = "Hypothesis has discarded examples whose runs were unknown"
_TESTED_TOO_LITTLE = frozenset(
    str(rule)
    for rule in (
        *(Rule.TOO_LITTLE_LOAD, Rule.FAILING_OPERATION, Rule.UNREAD_WRITES),
        *(Rule.MISSED_FAULTS, Rule.MISSED_SCHEDULE, Rule.NOTHING_CHECKED),
        *(Rule.UNMET_FAULTS, Rule.UNTESTED_RECOVERY),
    )
)


class Block:
    """The context manager that `splitbrain.start` returns.

    `run` is a function that takes the temporary folder, performs the whole run, and returns its
    result. `expected` lists the anomalies that the run must show; without any, it must be valid.
    The block is listed in `unfinished` until it has been left.

    `__enter__` creates the rest of the state: the `_connection`, the future `_run`, the `_cluster`
    that the test uses, and the `_cleanup` that stops the run and removes the folder.
    """

    def __init__(
        self,
        script: Script,
        run: Callable[[Path], Checked],
        expected: Collection[str],
        unfinished: Unfinished[Block],
        recording: Recording,
        *,
        configure: Configure | None = None,
        after_crash: Callable[[LiveCluster], object] | None = None,
    ) -> None:
        self.line = find_line(walk_stack(inspect.currentframe()))
        """Where the test has called `start`."""
        self.raised_verdict: BaseException | None = None
        """The exception with which the block was left, if its run was not as expected."""
        self._script = msgspec.structs.replace(script, line=self.line)
        self._configure = configure
        self._after_crash = after_crash
        self._perform_run = run
        self._expected = expected
        self._unfinished = unfinished
        self._recording = recording
        unfinished.unentered_blocks.append(self)

    # Help a user who forgot `with`, and uses this object as the cluster. The method is hidden from
    # type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> None:
            raise AttributeError(f"for {name}, write `with splitbrain.start(...) as cluster:`")

    def __enter__(self) -> LiveCluster:  # noqa: RET503 - `fail` raises
        """Start the run, and wait until its system is ready for the first step."""
        with suppress(ValueError):  # a block may be entered again
            self._unfinished.unentered_blocks.remove(self)

        with ExitStack() as cleanup:
            folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="splitbrain-")))
            site = cleanup.enter_context(taking_site())
            script = msgspec.structs.replace(self._script, subnet=site.subnet)
            (folder / SCRIPT).write_bytes(msgspec.json.encode(script))

            # The run may be in another process, so the test's plug-in objects are passed by name.
            # `share_objects` creates a folder for their pickles. `name_plugin` returns the name of
            # an object, and pickles it there unless it can be imported.
            cleanup.enter_context(share_objects())
            name_plugin = cleanup.enter_context(passing())

            self._connection = Connection(folder)
            self._run: Future[Checked] = in_background(partial(self._perform_run, folder), "test")
            cleanup.callback(self._stop_run)

            try:
                description = self._connection.wait_for_cluster(self._run.done, self._configure)
            except RunEndedError:
                pass  # the run's result says why
            else:
                self.run_path = description.run_path
                addresses = Addresses(folder, description, site, self._connection.warn)
                self._connection.addresses = cleanup.enter_context(closing(addresses))
                self._cluster = LiveCluster(self._connection, description, name_plugin)
                for node in sorted(site.relayed_nodes & {*description.nodes}):
                    self._cluster.address(node)  # drivers of the replaced cluster still use it
                self._unfinished.open_blocks.append(self)
                cleanup.callback(self._unfinished.open_blocks.remove, self)
                # The start has worked, so the cleanup is left to `__exit__`.
                self._cleanup = cleanup.pop_all()
                return self._cluster
            explanation = self._run.result().explanation
        self._recording.fail(f"the run ended before the first step: {explanation}")

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        """Let the run finish, and judge it; return True to suppress the block's exception."""
        if not self.is_open:  # a test has ended its shared cluster
            return False
        with self._cleanup:
            if not self._was_interrupted(error):
                self._end_script(error)
                wait([self._run])

        if error is None or isinstance(error, RunEndedError):
            self._cluster.result = self._run.result()
            self._discard_unknown_trial(self._cluster.result)
            self._require_expected_verdict(self._cluster.result)
            try:
                raise_deferred_guards()
            except UsageError as mistake:  # a thread or task may swallow it
                self._recording.note_verdict(RaisedVerdict(mistake, is_trial=is_trial()))
                raise
            return False
        return self._handle_test_error(error)

    @property
    def is_open(self) -> bool:
        """Whether the block was entered, and has not been left."""
        return self in self._unfinished.open_blocks

    @property
    def was_ended_by_test(self) -> bool:
        """Whether a test has ended this shared cluster before its fixture did."""
        return self._connection.ended_with is not None

    def admit(self, witness: Follower) -> None:
        """Let a sweep follow what the test does with this block's cluster."""
        self._cluster._witness = witness  # noqa: SLF001 - it is hidden from tests
        self._cluster._sweep_calls = SweepCalls(self._connection, self._cluster, self._after_crash)  # noqa: SLF001

    def is_complaint_of_too_little(self, error: BaseException) -> bool:
        """Return whether an exception only says that the run has tested too little."""
        if error is not self.raised_verdict or (checked := self.result) is None:
            return False
        rules = {record.rule for record in checked.result.rules}
        return checked.status is Status.UNKNOWN and not rules.isdisjoint(_TESTED_TOO_LITTLE)

    @property
    def takes_steps(self) -> bool:
        return self._connection.is_usable

    @property
    def result(self) -> Checked | None:
        """That of the run; None if it has not ended, or the harness has failed."""
        return self._run.result() if self._run.done() and not self._run.exception() else None

    @property
    def step_count(self) -> int:
        return self._connection.call_count

    @property
    def has_stopped_nodes(self) -> bool:
        """Whether the test is to start some nodes itself."""
        return bool(self._script.stopped)

    @property
    def has_drivers(self) -> bool:
        """Whether a test has asked for the address of a node."""
        return bool(self._connection.addresses and self._connection.addresses.used_nodes)

    @property
    def fault_ids(self) -> Collection[str]:
        return self._connection.fault_ids

    @property
    def rules(self) -> Sequence[AppliedRule]:
        """Those that have applied to the run, once it is over."""
        return () if self._run.exception() else self._run.result().result.rules

    def begin_sharing(self, test: str, line: SourceLine) -> None:
        """Tell the run that a fixture has yielded within this block, for the test at a line."""
        self._connection.take(BeginSharing(), self.line)
        self._connection.take(BeginTest(test), line)

    def begin_test(self, test: str, line: SourceLine, *, is_used: bool) -> None:
        """Begin the part of the test that is defined at a line, and let the load go on.

        is_used: whether the test is known to use the cluster. If not, both wait for its first step.
        """
        self._connection.postponed_steps = [(BeginTest(test, self._script.starts_load), line)]
        if is_used:
            with suppress(RunEndedError):  # `check_test` reports that
                self._connection.take_postponed_steps()

    def check_test(self, line: SourceLine, *, allows_stopped: bool) -> CheckpointResult:
        """Heal the faults of a test of a shared cluster, and check whether it has done harm."""
        if self._cluster.has_finished:
            return CheckpointResult(suspicion="the test has called finish()")
        if not self._connection.is_usable:
            return CheckpointResult(suspicion="a step was interrupted")
        try:
            self._connection.report_mistakes(line)
            return msgspec.convert(
                self._connection.take(Checkpoint(allows_stopped), line).value, CheckpointResult
            )
        except StepError as error:
            return CheckpointResult(suspicion=str(error))

    def heal_for_teardown(self, line: SourceLine) -> None:
        """Heal the faults of a failed test of a shared cluster, as far as that is possible."""
        if not self._cluster.has_finished:
            with suppress(StepError):  # the run's verdict says why
                self._connection.take(Checkpoint(only_heals=True), line)

    def end_sharing(self, culprit: str, error: BaseException | None) -> None:
        """Leave the block as if it stood in a test, which raises unless its run is valid."""
        try:
            self.__exit__(None, error, None)
        finally:
            self._connection.ended_with = culprit

    def stop(self) -> None:
        """Stop the run of a block that the test has not left."""
        self._cleanup.close()

    def _handle_test_error(self, error: BaseException) -> bool:
        """Judge a finished run whose test has raised; return True to suppress the exception."""
        if (failure := self._run.exception()) is not None:
            if not isinstance(error, ENDS_OF_SESSION):
                error.add_note(f"the run failed too: {failure}")
            return False

        result = self._run.result()
        if result.anomalies and not self._has_expected_anomalies(result):
            self._note_verdict(error)
        if isinstance(error, ENDS_OF_SESSION):
            return False

        self._cluster.result = result
        if is_trial():
            drop_deferred_guards()
        if not result.anomalies:
            self._recording.set_aside(result.result.path)
        elif self._has_expected_anomalies(result):
            # The test passes despite a wait that timed out, because the defect behind the expected
            # anomalies may also have caused the timeout.
            if isinstance(error, WaitTimeoutError):
                return True
        elif not isinstance(error, AssertionError):
            raise self._note_verdict(self._report_anomalies(result, error))

        self._add_notes(error, result)
        return False

    def _note_verdict(self, error: BaseException) -> BaseException:
        """Record that an exception stands for a run that is not as expected, and return it."""
        self.raised_verdict = error
        self._recording.note_verdict(RaisedVerdict(error, is_trial=is_trial()))
        return error

    def _report_anomalies(self, result: Checked, error: BaseException) -> AssertionError:
        """Return the failure that takes the place of an exception which might hide anomalies."""
        failure = AssertionError(result.explanation)
        line = find_line(walk_tb(error.__traceback__))
        failure.add_note(f"the block was left at {line} by {brief_error_text(error)}")
        for name in self._expected:
            failure.add_note(f"expected {_add_spelling_hint(name, result)}")
        return failure

    def _discard_unknown_trial(self, result: Checked) -> None:
        """Discard an example of Hypothesis that tested too little, such as one without operations.

        If it failed instead, Hypothesis would report that example, which is usually the smallest.
        """
        run = result.result
        rules = {record.rule for record in run.rules}
        is_too_small = not run.evidence.history or not rules.isdisjoint(_TESTED_TOO_LITTLE)
        if is_trial() and run.status is Status.UNKNOWN and is_too_small and run.mistake is None:
            self._recording.set_aside(run.path)
            if _DISCARDED not in self._recording.warnings:
                self._recording.warnings.append(_DISCARDED)
            drop_deferred_guards()
            discard_trial()

    def _add_notes(self, error: BaseException, result: Checked) -> None:
        """Add misspelt expectations and a report of the run to the test's exception."""
        from splitbrain.engine.report.terminal.brief import describe_last_steps  # noqa: PLC0415 - only if a test fails

        for name in self._expected:
            name_with_hint = _add_spelling_hint(name, result)
            if name_with_hint != name:
                error.add_note(f"expected {name_with_hint}")

        if result.anomalies:
            error.add_note(f"\nthe run is {result.explanation}")
        else:
            error.add_note(f"\n{describe_last_steps(result.result, result.width)}")

    def _was_interrupted(self, error: BaseException | None) -> bool:
        """Return whether pytest is exiting, a time limit is over, or a step was interrupted."""
        if error is None or isinstance(error, RunEndedError):
            return False
        if isinstance(error, (*ENDS_OF_SESSION, SystemExit)) or is_from_signal_handler(error):
            return True
        # The connection is unusable from the sending of a step until its answer has come.
        return not self.takes_steps

    def _end_script(self, error: BaseException | None) -> None:
        """Tell the run that the block was left, at which line, and with which error."""
        if not self.takes_steps:
            # Either the run has ended, or the test has caught the exception that interrupted a
            # step. Nothing more can be sent, so in the second case hanging up stops the run.
            if not isinstance(error, RunEndedError):
                self._connection.close()
            return

        with suppress(RunEndedError):
            if error is None:
                self._connection.end(None, find_line(walk_stack(inspect.currentframe())))
            else:
                line = find_line(walk_tb(error.__traceback__))
                self._connection.end(brief_error_text(error), line)

    def _stop_run(self) -> None:
        """Make sure that the run is over, and so that no fault is left."""
        self._connection.close()
        wait([self._run])

    def _has_expected_anomalies(self, result: Checked) -> bool:
        return bool(self._expected) and all(name in result.anomalies for name in self._expected)

    def _require_expected_verdict(self, result: Checked) -> None:
        if not self._expected and not result.valid:
            raise self._note_verdict(AssertionError(result.explanation))
        if self._expected and not self._has_expected_anomalies(result):
            expected = " and ".join(_add_spelling_hint(name, result) for name in self._expected)
            text = f"expected {expected}, but the run is {result.explanation}"
            raise self._note_verdict(pytest.fail.Exception(text, pytrace=False))


def _add_spelling_hint(expected: str, result: Checked) -> str:
    """Return the name of an expected anomaly, with a similar name if it seems to be misspelt.

    An unknown name cannot be refused before the run, since users' checkers choose their own.
    """
    names = [*ANOMALIES, *result.anomalies]
    if expected in names:
        return expected
    similar = get_close_matches(expected.lower(), names, n=1)
    return f"{expected} (did you mean {similar[0]}?)" if similar else expected
