"""The pytest plug-in behind `--stop-at`, which gives a session a time budget.

Unlike with `--session-timeout`, running out of time is no failure, and pytest-testmon keeps what
it has recorded. A test that has begun always runs to its end.
"""

import time

import pytest


class TimeLimit:
    def __init__(self, stop_at: float) -> None:
        self._stop_at = stop_at

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> None:
        if time.time() >= self._stop_at:
            session = item.session
            left = len(session.items) - session.items.index(item)
            status = pytest.ExitCode.TESTS_FAILED if session.testsfailed else pytest.ExitCode.OK
            pytest.exit(f"the time is up, and {left} tests have not run", status)
