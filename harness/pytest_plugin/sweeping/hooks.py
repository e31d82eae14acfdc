"""The options and the mark of a sweep, and the hooks that every pytest session has for them.

The rest is imported only for a test that is swept.
"""

import argparse
import math
import os
from collections.abc import Generator

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin.repeats import SEED_FIXTURE
from splitbrain.pytest_plugin.runner import Runner
from splitbrain.pytest_plugin.suite_store import runs_tests
from splitbrain.pytest_plugin.sweeping.names import (
    BUDGET_OPTION,
    CLUSTERS_OPTION,
    JOBS_OPTION,
    MARK,
    NOT_SWEPT,
    OPTION,
    OWN_CODE,
    SERVED_TEST,
    SWEPT,
)

_RUNNERS: pytest.StashKey[list[Runner]] = pytest.StashKey()
"""Those that a swept test has had."""


def add_options(group: pytest.OptionGroup) -> None:
    """Add the options of sweeps."""
    group.addoption(
        OPTION,
        nargs="?",
        const=OWN_CODE,
        metavar="WHAT",
        help="run each passing test again with one fault at each of its messages, and at each file "
        "operation of your own daemons; =messages, =files, =FAULT or =FAULT@POINT tries only "
        "those, with commas between several and * for any text",
    )
    group.addoption(
        BUDGET_OPTION,
        type=_parse_budget,
        default=math.inf,
        metavar="DURATION",
        help="begin no trial of a test after this time, such as 5m",
    )
    group.addoption(
        JOBS_OPTION,
        type=_parse_job_count,
        metavar="N",
        help="trials of a sweep that run side by side  [default: as the machine's load allows]",
    )
    group.addoption(
        CLUSTERS_OPTION,
        choices=("auto", "kept", "new"),
        default="auto",
        help="whether a trial may have the cluster of an earlier one: always (kept), never (new), "
        "or if the test uses new keys  [default: auto]",
    )


def _parse_budget(text: str) -> float:
    from splitbrain.cli.options import seconds_of  # noqa: PLC0415 - keeps pytest quick

    if not (seconds := seconds_of(text)) > 0:
        raise argparse.ArgumentTypeError("give a duration such as 90s, 10m or 1h30m")
    return seconds


def _parse_job_count(text: str) -> int:
    if not (text.isdecimal() and int(text) > 0):
        raise argparse.ArgumentTypeError("give a number from 1 on")
    return int(text)


def complete_bare_option(config: pytest.Config, args: list[str]) -> None:
    """Keep the option without a value from taking the path of a test that follows it."""
    if OPTION in args:
        taken = config.known_args_namespace.splitbrain_sweep
        if taken in args[args.index(OPTION) + 1 :][:1]:
            config.known_args_namespace.file_or_dir.append(taken)
        args[:] = [f"{OPTION}={OWN_CODE}" if word == OPTION else word for word in args]


def configure(config: pytest.Config) -> None:
    """Register the mark and the hooks. Raises: pytest's UsageError for options that cannot work."""
    config.addinivalue_line(
        "markers", f"{MARK}(*trials): sweeps this test in every session, or only these trials"
    )
    if (served := os.environ.pop(SERVED_TEST, None)) is not None:
        from splitbrain.pytest_plugin.sweeping.served import ServedTest  # noqa: PLC0415

        config.pluginmanager.register(ServedTest(config, served))
        return

    if (selector := config.getoption(OPTION)) not in (None, OWN_CODE):
        from splitbrain.search.sweep.selection import Selection  # noqa: PLC0415 - keeps pytest quick

        try:
            Selection.parse([selector])
        except UsageError as error:
            raise pytest.UsageError(f"{OPTION}: {error}") from None
    config.pluginmanager.register(_SweepHooks())
    if selector is not None and runs_tests(config.option) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_SweptSession())


class _SweepHooks:
    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> object:
        """Take over a test that may be swept."""
        # With `request`, a test can ask for any fixture while it runs.
        may_have_runner = not {SEED_FIXTURE, "request"}.isdisjoint(
            getattr(item, "fixturenames", ())
        )
        is_selected = may_have_runner and item.config.getoption(OPTION) is not None
        if not ((is_selected or item.get_closest_marker(MARK)) and runs_tests(item.config.option)):
            return None
        from splitbrain.pytest_plugin.sweeping.swept import run_and_sweep  # noqa: PLC0415

        item.stash[_RUNNERS] = []
        try:
            run_and_sweep(item, nextitem, item.stash[_RUNNERS])
        finally:
            del item.stash[_RUNNERS]
        return True

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        """Note the test's runners, since pytest forgets its fixtures after the teardown."""
        __tracebackhide__ = True
        result = yield
        if _RUNNERS in item.stash and (request := getattr(item, "_request", None)):
            from splitbrain.pytest_plugin.shared_block import list_fixtures  # noqa: PLC0415

            ours = (name for name in list_fixtures(item) if name.startswith("splitbrain"))
            values = map(request.getfixturevalue, ours)
            item.stash[_RUNNERS] += [value for value in values if isinstance(value, Runner)]
        return result


class _SweptSession:
    """Lists the tests that had nothing to sweep, and fails a session in which that was all."""

    def __init__(self) -> None:
        self._has_swept = False
        self._lines: list[str] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        properties = dict(report.user_properties)
        self._has_swept |= SWEPT in properties
        if NOT_SWEPT in properties:
            self._lines.append(f"not swept: {report.nodeid}: {properties[NOT_SWEPT]}")

    @pytest.hookimpl(tryfirst=True)  # before the report of the suite notes the exit code
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self._lines.sort()
        if not self._has_swept and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
            advice = "select one that talks to a cluster of splitbrain.start()"
            self._lines.append(f"{OPTION} has swept no test, so the session fails: {advice}")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        from splitbrain.engine.report.glyphs import UNICODE  # noqa: PLC0415 - keeps pytest quick

        for line in self._lines:
            terminalreporter.write_line(UNICODE.text(line), yellow=True)
