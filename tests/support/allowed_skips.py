"""In CI a test may skip only for a reason that is listed here: any other fails the session.

A skip is right on a laptop that lacks a database. In CI it would leave a feature untested without
anybody noticing, above all where the product's own probe decides it.
"""

import os
import platform
import re
from pathlib import Path

import missing_driver
import public_histories
import pytest


def allowed_reasons() -> list[str]:
    """Return patterns for what a machine may lack, since CI cannot install it."""
    reasons = [
        "this kernel runs no programs of 32 bits",
        "this machine has no control groups of version 2",
        # The checkout is in a private folder, such as root's home.
        r"no Python \S+ with splitbrain is one that other users may run",
    ]
    if platform.machine() != "x86_64":
        reasons += ["on x86-64 alone", "only x86_64 is traced"]
    if missing_driver.IS_MISSING:
        reasons.append(re.escape(missing_driver.REASON))
    if not public_histories.ARE_EXPECTED:
        reasons.append(re.escape(public_histories.MISSING))
    return reasons


class SkipGuard:
    """The plug-in that collects the skips of a session, and judges them at its end."""

    def __init__(self) -> None:
        self.forbidden: list[str] = []
        self.allowed: set[str] = set()
        # `.ci/run` prints this file. Sessions that tests start must not add to it.
        self.summary_file = os.environ.pop("SPLITBRAIN_CI_SKIPS", None)

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if not report.skipped:
            return
        if hasattr(report, "wasxfail"):
            reason = f"expected to fail: {report.wasxfail}"
        else:
            reason = report.longrepr[2].removeprefix("Skipped: ")
        if any(re.fullmatch(pattern, reason) for pattern in allowed_reasons()):
            self.allowed.add(reason)
        else:
            self.forbidden.append(f"{report.nodeid}: {reason}")

    pytest_collectreport = pytest_runtest_logreport  # a whole file is skipped

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.forbidden and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
        if self.summary_file:
            with Path(self.summary_file).open("a") as file:
                file.writelines(f"{reason}\n" for reason in self.allowed)
                file.writelines(f"NOT ALLOWED: {skip}\n" for skip in self.forbidden)

    def pytest_terminal_summary(self, terminalreporter) -> None:
        if self.forbidden:
            terminalreporter.section(
                "skips that tests/support/allowed_skips.py does not allow", red=True
            )
            for skip in self.forbidden:
                terminalreporter.line(f"FAILED {skip}")
