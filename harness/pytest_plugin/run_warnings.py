"""Lists the warnings of valid runs at the end of a pytest session.

pytest hides the output of a test that passes, and with it the reasons why its run tested less than
it seems. They are not raised as Python warnings, since `filterwarnings = error` would then fail the
test. Instead they become an attribute of the test's report, which pytest-xdist sends from its
workers to the process that prints the summary.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from splitbrain.core.run import RunResult
    from splitbrain.store.summary_file import HuntSummary

LINES_PER_TEST = 10
"""Without `-v`. A test may make hundreds of runs."""
_PENDING = pytest.StashKey[list[str]]()
_ATTRIBUTE = "splitbrain_warnings"


def get_pending(item: pytest.Item) -> list[str]:
    """Return the list that collects the lines for the next report of a test."""
    return item.stash.setdefault(_PENDING, [])


def describe_runs(results: Iterable[RunResult]) -> list[str]:
    """Return the warnings of the valid runs. Any other run has them in its explanation."""
    from splitbrain.report.commands import short_path  # noqa: PLC0415 - keeps pytest quick
    from splitbrain.report.glyphs import UNICODE  # noqa: PLC0415
    from splitbrain.report.warnings import all_warnings  # noqa: PLC0415

    lines: list[str] = []
    for result in results:
        if result.valid and result.warnings:
            lines += all_warnings(result, UNICODE)
            lines.append(f"see: splitbrain show {short_path(result.path)}")
    return lines


def describe_hunt(summary: HuntSummary) -> list[str]:
    """Return a line for each kind of warning that the runs of a hunt had."""
    from splitbrain.report.glyphs import UNICODE  # noqa: PLC0415 - keeps pytest quick
    from splitbrain.report.summary_text import warning_lines  # noqa: PLC0415
    from splitbrain.report.warnings import FULL_CELLS  # noqa: PLC0415

    return [UNICODE.text(line, FULL_CELLS) for line in warning_lines(summary)]


class WarningSummary:
    """The pytest plug-in that carries the lines from each test to the summary."""

    def __init__(self) -> None:
        self._lines_by_test: dict[str, list[str]] = {}

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Move the pending lines to the report of a test's setup, call or teardown."""
        report = yield
        pending = item.stash.get(_PENDING, None)
        if pending:
            setattr(report, _ATTRIBUTE, list(pending))
            pending.clear()
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep the lines of a report, which may come from another process."""
        lines = getattr(report, _ATTRIBUTE, None)
        if lines:
            self._lines_by_test.setdefault(report.nodeid, []).extend(lines)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print the lines below the name of each test, unless `--disable-warnings` is given."""
        config = terminalreporter.config
        if not self._lines_by_test or config.getoption("disable_warnings"):
            return

        terminalreporter.section("splitbrain warnings", yellow=True)
        for test, lines in sorted(self._lines_by_test.items()):
            shown = lines if config.getoption("verbose") > 0 else lines[:LINES_PER_TEST]
            terminalreporter.line(test)
            for line in shown:
                terminalreporter.line(f"  {line}")
            if len(shown) < len(lines):
                terminalreporter.line("  and more: use -v to see all")
