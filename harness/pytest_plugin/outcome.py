"""Decides the outcome of a test from the runs that it has left, when pytest makes its report.

The problem: a block raises its verdict, so that a test can expect it and Hypothesis can shrink it.
But an exception can get lost. Hypothesis ignores what an abandoned example raises, a thread or task
only prints it, and unittest replaces that of a teardown.

The method: the block also records each verdict that it raises, and `lost_errors.py` tells who has
caught it. If it was the test, by `pytest.raises`, `except` or a helper, the test has expected the
verdict. Otherwise the verdict becomes the exception of the report, before pytest applies marks such
as `xfail`. So does a verdict that was returned, and that nobody has read.
"""

from collections.abc import Callable, Generator
from contextlib import nullcontext, suppress
from functools import partial

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin.guards import HOOKS
from splitbrain.pytest_plugin.recording import RECORDING, RaisedVerdict
from splitbrain.pytest_plugin.unseen_results import UNSEEN, fail_for

__tracebackhide__ = True

ENDS_OF_SESSION = (KeyboardInterrupt, pytest.exit.Exception)
_RUN_FIXTURES = ("_pytest.runner", "_pytest.fixtures")


class OutcomeHooks:
    """The pytest plug-in that keeps a test from passing if the verdict of its run was lost."""

    _is_test_running = False
    """Whether a test's function was called and has not returned. A report is then a subtest's."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self) -> Generator[None]:
        """Note when the test's function is over."""
        self._is_test_running = True
        try:
            return (yield)
        finally:
            self._is_test_running = False

    # Not a wrapper, and not `tryfirst`: so it runs after unittest has set the test's exception,
    # and before pytest turns that into a report.
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """Fail a test that would pass or be skipped, although it has never seen its verdict."""
        if self._is_test_running or (call.when == "setup" and call.excinfo is None):
            return  # the test may still look
        verdicts = _take_verdicts(item)
        unseen = item.config.stash[UNSEEN].take_due(item, is_call=call.when == "call")
        if call.excinfo is not None and not is_skip(call.excinfo.value):
            return

        for verdict in verdicts:
            if note := _explain_loss(verdict):
                verdict.error.add_note(note)
                call.excinfo = pytest.ExceptionInfo.from_exception(verdict.error)
                return
        if unseen:
            call.excinfo = pytest.CallInfo.from_call(partial(fail_for, unseen), call.when).excinfo

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Keep `pytest.exit(returncode=0)` from hiding an anomaly of the block that it leaves."""
        try:
            return (yield)
        except pytest.exit.Exception as error:
            is_verdict = any(verdict.error is error for verdict in _take_verdicts(item))
            if is_verdict and error.returncode == pytest.ExitCode.OK:
                error.returncode = pytest.ExitCode.TESTS_FAILED
            raise


def continue_phase(
    item: pytest.Item, call: pytest.CallInfo[None], action: Callable[[], None]
) -> None:
    """Do something as a part of a test's call or teardown, which has ended but has no report yet.

    Its time, output and guards count for that phase, and its exception replaces the phase's.
    """

    def act() -> None:
        # An exception of the test says more than a guard.
        quieting = nullcontext() if call.excinfo is None else suppress(UsageError)
        with quieting, item.config.stash[HOOKS].ending_with_guards(item):
            action()

    capture = item.config.pluginmanager.get_plugin("capturemanager")
    with capture.item_capture(call.when, item) if capture else nullcontext():
        rest = pytest.CallInfo.from_call(act, call.when, ENDS_OF_SESSION)
    call.excinfo = rest.excinfo or call.excinfo
    call.stop = rest.stop
    call.duration += rest.duration


def is_skip(error: BaseException) -> bool:
    """Return whether an exception skips its test."""
    return isinstance(error, pytest.skip.Exception)


def _take_verdicts(item: pytest.Item) -> list[RaisedVerdict]:
    recording = item.stash.get(RECORDING, None)
    return [] if recording is None else recording.take_verdicts()


def _explain_loss(verdict: RaisedVerdict) -> str | None:
    """Return how a verdict got lost; None if the test may have seen it."""
    # A failure that Hypothesis has noticed ends with a run that is no trial.
    if verdict.is_trial and verdict.catcher.startswith("hypothesis."):
        return "Hypothesis has abandoned this example within a draw, and so cannot shrink it"
    if verdict.catcher in _RUN_FIXTURES:
        return "a fixture has raised this"
    return verdict.explain_loss()
