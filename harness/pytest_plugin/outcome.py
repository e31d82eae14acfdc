"""Decides the outcome of a test from the runs that it has left, when pytest makes its report.

The problem: a block raises its verdict, so that a test can expect it and Hypothesis can shrink it.
But an exception can get lost. Hypothesis ignores what an abandoned example raises, a thread or task
only prints it, and unittest replaces that of a teardown.

The method: the block also records each verdict that it raises. The traceback of an exception begins
at the frame that has caught it, so afterwards we can tell who that was. If it was the test, by
`pytest.raises`, `except` or a helper, the test has expected the verdict. Otherwise the verdict
becomes the exception of the report, before pytest applies marks such as `xfail`.
"""

from collections.abc import Callable, Generator
from contextlib import nullcontext, suppress
from functools import partial

import pytest

from splitbrain.core.errors import GuardWarning
from splitbrain.pytest_plugin.guards import HOOKS, defer_guards
from splitbrain.pytest_plugin.recording import RECORDING, RaisedVerdict
from splitbrain.pytest_plugin.tasks import is_unretrieved

__tracebackhide__ = True

ENDS_OF_SESSION = (KeyboardInterrupt, pytest.exit.Exception)
_NOTES_BY_MODULE = {
    "threading": "a thread of the test has raised this",
    "_pytest.runner": "a fixture has raised this",
    "_pytest.fixtures": "a fixture has raised this",
}
"""The modules that catch an exception on nobody's behalf."""
_RUN_POOLS = ("concurrent.futures.thread", "multiprocessing.pool", "asyncio.threads")


class OutcomeHooks:
    """The pytest plug-in that keeps a test from passing if the verdict of its run was lost."""

    # Not a wrapper, and not `tryfirst`: so it runs after unittest has set the test's exception,
    # and before pytest turns that into a report.
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """Fail a test that would pass or be skipped, although it has never seen its verdict."""
        for verdict in _take_verdicts(item):
            if call.excinfo is not None and not is_skip(call.excinfo.value):
                return
            if note := _explain_loss(verdict):
                verdict.error.add_note(note)
                call.excinfo = pytest.ExceptionInfo.from_exception(verdict.error)
            elif _find_catcher(verdict) in _RUN_POOLS:
                # The test may have looked at the future's `exception()`, which leaves no trace.
                headline = str(verdict.error).partition("\n")[0]
                text = f"a block in a thread pool has raised `{headline}`; ask for its result"
                continue_phase(item, call, partial(defer_guards, [text]))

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
        quieting = nullcontext() if call.excinfo is None else suppress(GuardWarning)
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


def _find_catcher(verdict: RaisedVerdict) -> str:
    """Return the name of the module that has caught a verdict last."""
    traceback = verdict.error.__traceback__  # `assertRaises` removes it
    return "" if traceback is None else str(traceback.tb_frame.f_globals.get("__name__"))


def _explain_loss(verdict: RaisedVerdict) -> str | None:
    """Return how a verdict got lost; None if the test may have seen it."""
    if is_unretrieved(verdict.error, verdict.task):
        return "a task of the test has raised this, and was never awaited"
    module = _find_catcher(verdict)
    # A failure that Hypothesis has noticed ends with a run that is no trial.
    if verdict.is_trial and module.startswith("hypothesis."):
        return "Hypothesis has abandoned this example within a draw, and so cannot shrink it"
    return _NOTES_BY_MODULE.get(module)
