"""The results of tests in files that outlast pytest, so that `make test-all` can run in pieces.

Each commit has a folder, and each machine a file in it, so copying folders merges their results.
`.ci/run` has a folder for each of its runs. A line is a JSON list: the case, its outcome,
its seconds, and when it ended.
"""

import json
import platform
import time
from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pytest


class Result(NamedTuple):
    outcome: str
    seconds: float
    ended: float
    commit: str


NOT_RUN = Result("not run", 0.0, 0.0, "")


@dataclass(frozen=True)
class Results:
    folder: Path
    """The folder of the commit under test. Those of other commits are beside it."""
    earlier: Collection[str] = ()
    """The other commits whose results count."""

    def append(self, case: str, outcome: str, seconds: float) -> None:
        with (self.folder / f"results-{platform.node()}.jsonl").open("a") as output:
            output.write(f"\n{json.dumps([case, outcome, round(seconds, 3), time.time()])}")

    def latest(self) -> dict[str, Result]:
        """Return the last result of each case, among the commits that count."""
        commits = {self.folder.name, *self.earlier}
        return {case: result for case, result in self.read_all() if result.commit in commits}

    def passed(self) -> set[str]:
        return {case for case, result in self.latest().items() if result.outcome == "passed"}

    def last_runs(self) -> defaultdict[str, float]:
        """Return when each case last ran on any commit, or 0."""
        return defaultdict(float, {case: result.ended for case, result in self.read_all()})

    def read_all(self) -> list[tuple[str, Result]]:
        """Return the results of all commits, the oldest first."""
        rows = []
        for file in self.folder.parent.glob("*/results-*.jsonl"):
            for line in file.read_text().splitlines():
                with suppress(json.JSONDecodeError):  # a crash cut it short: its case runs again
                    case, *fields = json.loads(line)
                    rows.append((case, Result(*fields, commit=file.parent.name)))
        return sorted(rows, key=lambda row: row[1].ended)


class ResultRecorder:
    """The plug-in behind `--results`. With pytest-xdist, it belongs into the main process."""

    def __init__(self, results: Results) -> None:
        self._results = results
        self._reports: defaultdict[str, list[pytest.TestReport]] = defaultdict(list)
        results.folder.mkdir(parents=True, exist_ok=True)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Write a failure down at once: pytest prints it only when the whole part has ended."""
        self._reports[report.nodeid].append(report)
        if report.failed:
            with (self._results.folder / "failures.log").open("a") as output:
                output.write(f"FAILED {report.nodeid}\n{report.longreprtext}\n\n")

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Record the worst outcome of the set-up, the test itself and the teardown."""
        reports = self._reports.pop(nodeid)
        worst = min((one.outcome for one in reports), key=("failed", "skipped", "passed").index)
        case = nodeid.removesuffix(f"@{Path(reports[0].fspath).stem}")  # its group in xdist
        self._results.append(case, worst, sum(one.duration for one in reports))


class Resumer:
    """The plug-in behind `--resume`: it leaves out what has passed."""

    def __init__(self, results: Results) -> None:
        self._results = results
        self._has_resumed = False

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        """Begin with the stalest file. Its cases stay together, since they may share a cluster."""
        passed, last_runs = self._results.passed(), self._results.last_runs()
        left_out = [item for item in items if item.nodeid in passed]
        self._has_resumed = bool(left_out)
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item.nodeid not in passed]
        times = defaultdict(list)
        for item in items:
            times[item.path].append(last_runs[item.nodeid])
        items.sort(key=lambda item: min(times[item.path]))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._has_resumed and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
