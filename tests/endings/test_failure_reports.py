"""What one pytest session says about Hypothesis, subtests, mistakes and a remote worker."""

import json
import re
from pathlib import Path
from typing import NamedTuple

import pytest
from forked_python import run_pytest_in
from installed_sources import AS_INSTALLED
from scaling import scaled

from splitbrain.core.verdict import Status
from splitbrain.engine.report.suite import SuiteEntry
from splitbrain.pytest_plugin.hypothesis import SETTINGS
from splitbrain.pytest_plugin.recording import Recording

pytestmark = pytest.mark.thorough

SUITE = """
import pytest
from hypothesis import given, settings, strategies as st
from hypothesis.stateful import rule, run_state_machine_as_test

from splitbrain import Anomaly, Checker, Need, Status, Verdict
from splitbrain.pytest_plugin.hypothesis import SETTINGS, ClusterMachine

FEW = settings(SETTINGS, database=None, derandomize=True, max_examples=4, stateful_step_count=1)

class NoSeven(Checker):
    needs = (Need.HISTORY,)

    def check(self, evidence):
        found = any(operation.argument == 7 for operation in evidence.history)
        return Verdict.of([Anomaly(name="seven", explanation="7 was written")] * found)

class Crash(NoSeven):
    def check(self, evidence):
        return {}["apples"]

class Unsure(NoSeven):
    def check(self, evidence):
        found = super().check(evidence).anomalies
        return Verdict(status=Status.UNKNOWN, reasons=("7 is odd",)) if found else Verdict.of([])

def start(splitbrain, checker=NoSeven):
    return splitbrain.start(system="raft", nodes=3, load=False, checkers=[checker])

def write(cluster, value):
    client = cluster.client(cluster.leader())
    assert client.write("k", value)
    assert client.read("k")

@FEW
@given(value=st.sampled_from([0, 1, 7]))
def test_given(splitbrain, value):
    with start(splitbrain) as cluster:
        if value:  # the smallest example proves nothing
            write(cluster, value)

@FEW
@given(value=st.sampled_from([1, 2]))
def test_crash(splitbrain, value):
    with start(splitbrain, Crash) as cluster:
        write(cluster, value)

@FEW
@given(value=st.sampled_from([1, 7]))
def test_unsure(splitbrain, value):
    with start(splitbrain, Unsure) as cluster:
        write(cluster, value)

class Machine(ClusterMachine):
    @rule()
    def count_nodes(self):
        assert len(self.cluster.nodes) == 4

def test_machine(splitbrain):
    run_state_machine_as_test(lambda: Machine(start(splitbrain)), settings=FEW)

def test_subtest(splitbrain, subtests):
    with subtests.test("seven"), start(splitbrain) as cluster:
        write(cluster, 7)

def test_wrong_system(splitbrain):
    splitbrain.run(system="rafd")

def test_elsewhere(splitbrain, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    splitbrain.start(system="raft")
    with splitbrain.start(system="raft", nodes=3, load=False) as cluster:
        write(cluster, 1)
"""

LATE_EXIT_CODE = """
import pytest

@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session):
    session.exitstatus = 1
"""

NUMBER_OF_EXAMPLES = """
from hypothesis import settings

from splitbrain.pytest_plugin import hypothesis as ours

ours.SETTINGS = settings(ours.SETTINGS, max_examples={})
"""


class Session(NamedTuple):
    folder: Path
    output: str

    def get_failure(self, test: str) -> str:
        return re.split(r"\n[_=]{3,} ", self.output.partition(f"_ {test} _")[2])[0]

    def list_runs(self, test: str) -> list[dict]:
        files = (self.folder / "store").glob("raft-*/*/plan.json")
        plans = [json.loads(file.read_text()) for file in files]
        return [plan for plan in plans if plan["test"].endswith(test)]


def run_session(folder: Path, *options: str) -> Session:
    (folder / "test_suite.py").write_text(SUITE)
    (folder / "pytest.ini").touch()
    done = run_pytest_in(folder, "-q", "--cluster=sim", *options, COLUMNS="100")
    return Session(folder, done.stdout + done.stderr)


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    folder = tmp_path_factory.mktemp("suite")
    (folder / "conftest.py").write_text(AS_INSTALLED)
    options = ("-p", "hypothesispytest", "--splitbrain-store=store", "--basetemp=tmp")
    return run_session(folder, *options)


def test_the_smallest_failing_input_is_shown_and_only_its_run_is_kept(session):
    failure = session.get_failure("test_given")
    assert re.search(r"7 was written.*<Runner on sim, seed 1>,\s+value=7,", failure, re.DOTALL)
    (plan,) = session.list_runs("test_given")
    assert 7 in [call["step"].get("argument") for call in plan["script"]["calls"]]
    assert "test_given\n  warning: Hypothesis has discarded" in session.output


def test_an_example_that_is_unknown_for_another_reason_than_its_size_fails(session):
    assert "7 is odd" in session.get_failure("test_unsure")


def test_a_rule_that_fails_is_reported_with_its_line(session):
    assert "state.count_nodes()" in session.get_failure("test_machine")
    row = r"test_machine +FAILED.*\n(.*\n)? +test_suite.py:\d+: assert len\(self"
    assert re.search(row, session.output)
    (plan,) = session.list_runs("test_machine")
    assert "AssertionError" in plan["script"]["calls"][-1]["step"]["error"]


def test_a_checker_that_crashes_has_a_traceback_like_pytests(session):
    failure = session.get_failure("test_crash")
    call = r'\ntest_suite.py:\d+: in check\n    return {}\["apples"\]\n'
    assert re.search(rf"{call}E   KeyError: 'apples'\n\n", failure)
    assert failure.count("return {}") == 1
    assert "KeyError" not in failure.partition("E   KeyError")[2]


def test_no_failure_is_printed_twice(session):
    assert session.get_failure("test_subtest [seven]").count("7 was written") == 1
    assert session.get_failure("test_wrong_system").count("there is no system") == 1


def test_a_relative_store_stays_where_pytest_was_started(session):
    assert session.list_runs("test_elsewhere")
    assert not list((session.folder / "tmp").rglob("plan.json"))


def test_a_spare_start_is_only_a_warning(session):
    assert re.search(r"test_elsewhere\n  warning: .* was never entered", session.output)
    assert re.search(r"✓ test_elsewhere +VALID .* 1\n", session.output)


@pytest.mark.thorough
def test_the_index_has_the_pages_of_a_remote_worker_and_the_last_exit_code(tmp_path):
    (tmp_path / "conftest.py").write_text(LATE_EXIT_CODE)
    worker = ("-p", "xdist", "-d", "--tx", f"popen//chdir={tmp_path}")
    output = run_session(tmp_path, *worker, "--basetemp=tmp", "-k", "elsewhere").output

    assert "1 passed" in output
    index = tmp_path / "tmp/splitbrain/index.html"
    assert '"badge">failed' in index.read_text()
    (link,) = re.findall(r'<a href="(.*?)"', index.read_text())
    assert [file.name for file in (index.parent / link).parent.iterdir()] == ["report.html"]


def test_the_anomaly_of_a_flaky_example_is_kept(tmp_path):
    recording = Recording()
    for name, anomalies in [("a", ["seven"]), ("b", ["seven"]), ("c", []), ("d", [])]:
        (tmp_path / name).mkdir()
        path = str(tmp_path / name)
        entry = SuiteEntry(status=Status.UNKNOWN, counts={}, anomalies=anomalies, path=path)
        recording.add([entry], is_trial=name != "d")

    recording.delete_trials()

    assert sorted(path.name for path in tmp_path.iterdir()) == ["b", "d"]
    assert len(recording.entries) == 2


@pytest.mark.thorough
def test_the_guide_on_hypothesis_passes(tmp_path, repository):
    guide = (repository / "docs/guides/hypothesis.md").read_text()
    (example,) = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    (tmp_path / "test_guide.py").write_text(example)
    examples = NUMBER_OF_EXAMPLES.format(scaled(SETTINGS.max_examples))
    (tmp_path / "conftest.py").write_text(AS_INSTALLED + examples)
    assert "1 passed" in run_session(tmp_path, "-p", "hypothesispytest", "test_guide.py").output
