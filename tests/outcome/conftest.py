"""Runs sessions of pytest within this process, on fake runs."""

import warnings
from collections import defaultdict
from textwrap import dedent
from types import ModuleType

import pytest
from fake_runs import FakeRuns

from splitbrain.cli import from_python
from splitbrain.pytest_plugin import Runner
from splitbrain.pytest_plugin.suite_attachment import get_attachment
from splitbrain.pytest_plugin.suite_collector import SuiteCollector

_PRELUDE = """
import asyncio, contextlib, threading, unittest, warnings
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from fake_runs import BAD

from splitbrain.core.errors import GuardWarning, StepError, UsageError
from splitbrain.core.rules import Rule
from splitbrain.core.scenario import Sleep
from splitbrain.core.script import BeginTest, Checkpoint, CheckpointResult, SourceLine
from splitbrain.core.verdict import unknown, valid
"""
_UNUSED_PLUGINS = ("cacheprovider", "doctest", "faulthandler", "junitxml", "unraisableexception")
_OPTIONS = (
    *("--disable-plugin-autoload", "--import-mode=importlib", "--assert=plain", "--tb=native"),
    *("--capture=sys", "-p", "splitbrain.pytest_plugin"),
    *(f"-pno:{name}" for name in _UNUSED_PLUGINS),
)


class Session:
    """What a session has reported, by the name of a test without "test_"."""

    def __init__(self):
        self.outcomes = {}
        """Such as "passed", or "passed, teardown failed"."""
        self.texts = defaultdict(str)
        self.entries = defaultdict(list)
        self.warnings = defaultdict(list)
        self.exit_code = None

    def pytest_runtest_logreport(self, report):
        name = report.nodeid.rpartition("::test_")[2]
        outcome = "xfailed" if report.skipped and hasattr(report, "wasxfail") else report.outcome
        if not hasattr(report, "context") and (report.when == "call" or not report.passed):
            phase = outcome if report.when == "call" else f"{report.when} {outcome}"
            self.outcomes[name] = ", ".join(filter(None, [self.outcomes.get(name), phase]))
        self.texts[name] += "\n".join([report.longreprtext, *(it for _, it in report.sections)])
        if attachment := get_attachment(report):
            self.entries[name] += attachment["entries"]
            self.warnings[name] += attachment["warnings"]


@pytest.fixture
def runs(tmp_path, monkeypatch):
    runs = FakeRuns(tmp_path)
    monkeypatch.setattr(from_python, "run_with", runs.run_with)
    return runs


@pytest.fixture
def runner(runs, tmp_path):
    return Runner(cluster="sim", store=tmp_path, seed=1)


@pytest.fixture
def run_pytest(runs, tmp_path, monkeypatch):
    """Runs the tests of a source, which also get the fixture `runs`."""
    project = tmp_path / "project"
    project.mkdir()
    (project / "pytest.ini").touch()
    monkeypatch.chdir(project)
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setattr(SuiteCollector, "_has_news", lambda *_: False)  # its page takes longest

    fixtures = ModuleType("fake_fixtures")
    fixtures.runs = pytest.fixture(lambda: runs, scope="session", name="runs")

    def run(source, *options, prelude="", folder=".", plugins=()):
        # Python imports a name only once.
        file = project / folder / f"test_{abs(hash(tmp_path))}.py"
        file.write_text(_PRELUDE + prelude + dedent(source))
        session = Session()
        arguments = [*_OPTIONS, f"--basetemp={tmp_path / 'temporary'}", *options, str(file)]
        with warnings.catch_warnings():
            warnings.resetwarnings()
            session.exit_code = pytest.main(arguments, plugins=[session, fixtures, *plugins])
        return session

    return run
