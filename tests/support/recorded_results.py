"""The results of tests in a file that outlasts pytest, so that `make test-all` can resume.

`pytest --results FILE` leaves out the cases that the file has as passed, and appends the result of
each other one as soon as it ends. A line is a JSON list: the case, its outcome, and its seconds.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest


class Result(NamedTuple):
    outcome: str
    seconds: float


def read_results(file: Path) -> dict[str, Result]:
    """Return the last result of each case."""
    results = {}
    for line in file.read_text().splitlines() if file.exists() else ():
        with suppress(json.JSONDecodeError):  # a crash cut the line short, so its case runs again
            case, outcome, seconds = json.loads(line)
            results[case] = Result(outcome, seconds)
    return results


def passed_cases(file: Path) -> set[str]:
    return {case for case, result in read_results(file).items() if result.outcome == "passed"}


def append_result(file: Path, case: str, outcome: str, seconds: float) -> None:
    with file.open("a") as output:
        output.write(f"\n{json.dumps([case, outcome, round(seconds, 3)])}")


class ResultRecorder:
    """The plug-in behind `--results`."""

    def __init__(self, file: Path) -> None:
        self._file = file.resolve()  # tests change the working directory
        self._reports: list[pytest.TestReport] = []
        self._has_resumed = False

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        passed = passed_cases(self._file)
        left_out = [item for item in items if item.nodeid in passed]
        self._has_resumed = bool(left_out)
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item.nodeid not in passed]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.append(report)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Record the worst outcome of the set-up, the test itself and the teardown."""
        reports, self._reports = self._reports, []
        worst = min((one.outcome for one in reports), key=("failed", "skipped", "passed").index)
        append_result(self._file, nodeid, worst, sum(one.duration for one in reports))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._has_resumed and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
