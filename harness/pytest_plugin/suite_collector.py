"""Collects how the tests of a session have ended, for one report at its end.

The problem: the table, the *index* (an HTML page), JUnit and the exit code must agree, however a
test ends, and whichever library ends it.

The method: the outcome of a test is taken only from pytest's own reports, from which JUnit and the
exit code come too. The test's runs travel with those reports (`suite_attachment.py`). pytest makes
no report for a test that is interrupted, so this module makes one. The suite consists of the tests
that use splitbrain, and of whatever else has failed or was not collected.

Every pytest session on the machine loads this module, so it imports the rest of splitbrain only
if there is something to report.
"""

import time
import warnings
from collections.abc import Generator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pytest

from splitbrain.core.errors import GuardWarning
from splitbrain.pytest_plugin.suite_attachment import (
    IS_REMOTE,
    Attachment,
    attach,
    get_attachment,
    store_remote_pages,
    uses_splitbrain,
)
from splitbrain.pytest_plugin.suite_store import (
    choose_index_store,
    find_chosen_store,
    has_index,
    runs_tests,
)

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.suite_report import SuiteReport

_INTERRUPTED = "the test was interrupted"


@dataclass(slots=True)
class _CollectedTest:
    """The fields of a `SuiteTest`, as far as its reports have arrived."""

    id: str
    outcome: str = "interrupted"
    error: str = ""
    line: str = ""
    traceback: str = ""
    duration_s: float = 0.0
    entries: list[object] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    uses_splitbrain: bool = False
    is_fixture: bool = False

    def update_outcome(self, report: pytest.TestReport | pytest.CollectReport, line: str) -> None:
        if report.failed:
            self.traceback = f"{self.traceback}\n\n{report.longreprtext}".strip("\n")
        if self.outcome == "failed":
            return

        if report.failed:
            self.error = _summarize_failure(report)
            self.line = line
            self.outcome = "interrupted" if self.error == _INTERRUPTED else "failed"
        elif report.skipped and hasattr(report, "wasxfail"):
            self.outcome = "xfailed"
            self.error = str(report.wasxfail).removeprefix("reason: ")
        elif report.skipped:
            self.outcome = "skipped"
            if isinstance(report.longrepr, tuple | list):  # the file, the line and the reason
                reason = report.longrepr[-1].partition("\n")[0]  # notes follow
                self.error = reason.removeprefix("Skipped").removeprefix(": ")
        elif report.when == "call" and report.passed:
            self.outcome = "passed"
            self.error = ""  # a subtest may have been skipped


def _summarize_failure(report: pytest.TestReport | pytest.CollectReport) -> str:
    """Return the line of a failure that says most."""
    crash = getattr(report.longrepr, "reprcrash", None)
    if crash is not None:
        message = crash.message
    elif isinstance(report.longrepr, str) and "\n" not in report.longrepr:
        message = report.longrepr  # as for a crashed worker, whose text begins with its name
    else:  # pytest marks the lines of an exception with "E"
        marked = [line[1:] for line in report.longreprtext.splitlines() if line.startswith("E ")]
        message = marked[-1] if marked else report.longreprtext
    first_line: str = message.strip().partition("\n")[0]
    first_line = first_line.removeprefix("splitbrain.core.errors.")
    return first_line.removeprefix("AssertionError: ").removeprefix("Failed: ")


class SuiteCollector:
    """The pytest plug-in that follows the reports of a session, and ends it with the suite's."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._tests: dict[str, _CollectedTest] = {}
        self._suite_report: SuiteReport | None = None
        self._session: pytest.Session | None = None

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:  # noqa: ANN401 - pytest-xdist has no types
        """Tell a worker of pytest-xdist whether it may be on another machine."""
        spec = node.gateway.spec
        node.workerinput[IS_REMOTE] = not spec.popen or bool(spec.via or spec.chdir)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Report an interrupted test as failed. In JUnit it would otherwise look as if passed."""
        began_s = time.monotonic()
        try:
            return (yield)
        except (KeyboardInterrupt, pytest.exit.Exception) as error:
            if uses_splitbrain(item):
                report = pytest.TestReport(
                    item.nodeid,
                    item.location,
                    keywords={},
                    outcome="failed",
                    longrepr=_INTERRUPTED,
                    when="call",
                    duration=time.monotonic() - began_s,
                )
                attach(report, item, error)
                item.ihook.pytest_runtest_logreport(report=report)
            raise

    @pytest.hookimpl(wrapper=True, tryfirst=True)  # after other plug-ins have set the outcome
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Attach the new runs of a test to its report."""
        report = yield
        if uses_splitbrain(item):
            attach(report, item, None if call.excinfo is None else call.excinfo.value)
        return report

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Note a file that failed or was skipped as a whole, whose tests are unknown."""
        if not report.passed:
            test = self._tests[report.nodeid] = _CollectedTest(report.nodeid)
            test.update_outcome(report, line="")

    @pytest.hookimpl(tryfirst=True, specname="pytest_runtest_logreport")
    def pytest_mask_report(self, report: pytest.TestReport) -> None:
        """Mask secrets, before any plug-in shows the report of a test that uses splitbrain."""
        if get_attachment(report) is not None:
            from splitbrain.pytest_plugin.masked_reports import mask_report  # noqa: PLC0415 - keeps pytest quick

            mask_report(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Take the runs and the outcome from a report, which may come from another process."""
        attachment = get_attachment(report)
        if hasattr(self._config, "workerinput"):
            return
        if attachment is not None:
            attachment = self._take_shared_runs(attachment, report.nodeid)
        if attachment is None and not (report.failed or report.nodeid in self._tests):
            return

        test = self._tests.setdefault(report.nodeid, _CollectedTest(report.nodeid))
        test.update_outcome(report, "" if attachment is None else attachment["line"])
        if not hasattr(report, "context"):  # the time of a subtest is part of its test's
            test.duration_s += report.duration
        if attachment is not None:
            test.uses_splitbrain = True
            test.entries += attachment["entries"]
            test.warnings = [*dict.fromkeys([*test.warnings, *attachment["warnings"]])]

    @pytest.hookimpl(trylast=True)  # after pytest's terminal has listed it
    def pytest_warning_recorded(
        self, warning_message: warnings.WarningMessage, nodeid: str
    ) -> None:
        """Mask a warning in pytest's summary, or take it out if the suite's report has it."""
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        test = self._tests.get(nodeid)
        if terminal is None or test is None or not test.uses_splitbrain:
            return
        from splitbrain.util.masking import mask_text  # noqa: PLC0415 - keeps pytest quick

        listed = terminal.stats.get("warnings", [])
        is_guard = warning_message.category is GuardWarning
        if is_guard and any(text.endswith(str(warning_message.message)) for text in test.warnings):
            del listed[-1:]
        elif listed:
            listed[-1].message = mask_text(listed[-1].message)

    def _take_shared_runs(self, attachment: Attachment, test_id: str) -> Attachment | None:
        """Store remote pages, and give the whole runs of shared clusters their own rows.

        Return the rest, or None if the test has only happened to be the last of their scope.
        """
        if attachment["pages"]:
            store_remote_pages(attachment, choose_index_store(self._config))
        own = [entry for entry in attachment["entries"] if not entry["fixture"]]
        shared = [entry for entry in attachment["entries"] if entry["fixture"]]
        for entry in shared:
            row = _CollectedTest(entry["fixture"], "passed", uses_splitbrain=True, is_fixture=True)
            self._tests.setdefault(row.id, row).entries.append(entry)
        if shared and not (own or attachment["warnings"] or test_id in self._tests):
            return None
        return {**attachment, "entries": own}

    @pytest.hookimpl(tryfirst=True)  # before pytest removes temporary directories
    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        """Write the index, unless there is nothing to report."""
        if not self._has_news(exitstatus):
            return
        from splitbrain.pytest_plugin.suite_report import SuiteReport  # noqa: PLC0415 - keeps pytest quick

        self._session = session
        self._suite_report = SuiteReport([*self._tests.values()], self._config)
        self._suite_report.write_index(exitstatus)

    def _has_news(self, exit_code: int) -> bool:
        config = self._config
        if hasattr(config, "workerinput") or not runs_tests(config.option):
            return False
        store = find_chosen_store(config, config.option)
        if has_index(store) or (store is not None and exit_code != pytest.ExitCode.OK):
            return True
        return any(
            test.uses_splitbrain and (test.entries or test.outcome != "passed")
            for test in self._tests.values()
        )

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print the warnings and the table."""
        if self._suite_report is not None and self._tests:
            self._suite_report.show(terminalreporter)

    def pytest_unconfigure(self) -> None:
        """Correct the index if another plug-in has changed the exit code at the very end."""
        if self._suite_report is not None and self._session is not None:
            self._suite_report.write_index(self._session.exitstatus)
