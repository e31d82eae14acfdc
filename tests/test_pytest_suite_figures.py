"""The totals of a suite agree with its rows, and repeats count only seeds that differed."""

import re

import pytest
from forked_python import run_pytest_in

pytestmark = pytest.mark.thorough

FIGURES = """
import pytest
from splitbrain import Checker, Verdict

RAFT = {"system": "raft", "nodes": 3}

class Mine(Checker):
    name = "mine"
    def check(self, evidence):
        return Verdict.of([])

@pytest.fixture(scope="session")
def shared(splitbrain_session):
    with splitbrain_session.start(**RAFT) as cluster:
        yield cluster

def test_shares(shared):
    with shared.pause("n1"):
        shared.wait_for_operations(20)

def test_fails(splitbrain):
    with splitbrain.start(**RAFT) as cluster:
        cluster.kill("n1").heal()
        cluster.kill("n2", for_good=True)
        assert False

def test_skips(splitbrain):
    with splitbrain.start(**RAFT):
        pytest.skip("no tea")

def test_own_checker(splitbrain):
    assert splitbrain.run(**RAFT, time_limit=2, nemesis="none", checker=Mine)

@pytest.mark.xfail
def test_bystander():
    assert False
"""

REPEATS = """
import unittest, pytest

def wait(runner, **arguments):
    with runner.start(system="raft", nodes=3, **arguments) as cluster:
        cluster.wait_for_operations(20)

def test_fixed(splitbrain):
    wait(splitbrain, seed=7)

def test_derived(splitbrain):
    wait(splitbrain, seed=splitbrain.seed + 100)

@pytest.fixture(scope="module")
def shared(splitbrain_module):
    with splitbrain_module.start(system="raft", nodes=3, seed=7) as cluster:
        yield cluster

def test_shares(shared):
    shared.wait_for_operations(20)

class Old(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def lend(self, splitbrain):
        self.runner = splitbrain

    def test_once(self):
        wait(self.runner)
"""


def run_pytest(folder, source, *options):
    """Return the output, and the lines of the table by the name of their row."""
    (folder / "test_it.py").write_text(source)
    usual = ("--splitbrain-cluster=sim", "--basetemp=tmp", "--splitbrain-store=store")
    output = run_pytest_in(folder, *usual, *options, COLUMNS="120").stdout
    table = output.partition("= splitbrain =")[2]
    return output, dict(re.findall(r"^[✓✗-] (\S+)(.*\n(?: .*\n)*)", table, re.MULTILINE))


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_totals_are_those_of_the_rows(tmp_path):
    output, rows = run_pytest(tmp_path, FIGURES)

    assert "4 tests: 1 failed, 2 passed, 1 skipped" in output, output
    assert "4 runs: 2 valid, 1 failed, 1 skipped · 3 faults" in output
    assert [*rows] == ["test_fails", "test_own_checker", "test_shares", "test_skips", "shared"]
    assert re.search(r" kill .2 ", rows["test_fails"])
    assert rows["test_skips"].endswith(" no tea\n")
    assert re.match(r" +VALID +mine, linearizable", rows["test_own_checker"])
    index = (tmp_path / "store/index.html").read_text()
    assert re.findall(r'<td class="ground">(\w+)', index) == (
        ["failed", "valid", "valid", "skipped", "valid"]
    )


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_repeats_count_only_seeds_that_differed(tmp_path):
    output, rows = run_pytest(tmp_path, REPEATS, "--splitbrain-repeat=2")

    fixed = "0 of 1 seed failed (0 of 2 repetitions): the test passes its own seed"
    assert fixed in rows["test_fixed"], output
    assert fixed in rows["test_shares"]
    assert "0 of 2 seeds failed\n" in rows["test_derived"]
    assert fixed in (tmp_path / "store/index.html").read_text()
    assert "test_once\n  warning: --splitbrain-repeat cannot repeat a unittest class" in output
    assert output.count("cannot repeat") == 1
