"""Gives the terminal to a run that is being debugged in pytest."""

import pdb  # noqa: T100 - this module sets up the debugger
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest


@contextmanager
def suspend_capture(config: pytest.Config) -> Iterator[None]:
    """Suspend the capture of output and input, and the test's time limit."""
    if hasattr(config, "workerinput"):
        pytest.fail("a worker of pytest-xdist has no terminal to debug in: add -n0", pytrace=False)

    with ExitStack() as undo, pytest.MonkeyPatch.context() as patch:
        if capture := config.pluginmanager.getplugin("capturemanager"):
            capture.suspend(in_=True)
            undo.callback(capture.resume)

        # pytest's own `set_trace` would capture again after the first `continue`.
        patch.setattr(pdb, "set_trace", _set_trace)
        config.hook.pytest_enter_pdb(config=config, pdb=pdb.Pdb())  # stops pytest-timeout's timer
        yield


def _set_trace(**_options: object) -> None:
    """Stop in the caller's frame, as the standard `pdb.set_trace` does."""
    pdb.Pdb().set_trace(sys._getframe(1))  # noqa: SLF001 - as documented
