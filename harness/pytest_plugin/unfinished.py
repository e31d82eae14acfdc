"""Keeps track of what a test has begun, so that nothing is forgotten or reaches the next test."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol


class _Stoppable(Protocol):
    @property
    def line(self) -> object:
        """Where the test has called `start`."""

    def stop(self) -> None: ...


class Unfinished[B: _Stoppable]:
    """The blocks of one test that it has not left, and its runs that have not ended.

    `B` is the block of `start`.
    """

    def __init__(self) -> None:
        self.unentered_blocks: list[B] = []
        self.open_blocks: list[B] = []
        self._is_test_over = False
        self._run_count = 0
        self._run_has_ended = threading.Condition()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Let `stop_all` stop the runs of this context, which may be in any thread."""
        from splitbrain.runs.deadline import interrupting_runs_when  # noqa: PLC0415 - keeps pytest quick

        with self._run_has_ended:
            self._run_count += 1
        try:
            with interrupting_runs_when(lambda: self._is_test_over):
                yield
        finally:
            with self._run_has_ended:
                self._run_count -= 1
                self._run_has_ended.notify_all()

    def describe_unentered_blocks(self) -> list[str]:
        """Return a line for each call of `start` whose block was never entered."""
        advice = "write `with splitbrain.start(...) as cluster:`"
        return [
            f"the block of `start` at {block.line} was never entered: {advice}"
            for block in self.unentered_blocks
        ]

    def stop_all(self) -> str | None:
        """Stop all runs, and wait until they are stored. Return what the test has left, if any."""
        problem = None
        if self._run_count:
            problem = "the test ended before its run, which was stopped: wait for its thread"
        self._is_test_over = True
        for block in [*self.open_blocks]:
            problem = f"the block of `start` at {block.line} was never left: use `with`"
            block.stop()
        with self._run_has_ended:
            self._run_has_ended.wait_for(lambda: self._run_count == 0)
        return problem
