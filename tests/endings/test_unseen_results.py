"""A result that is not valid fails its test, unless the test has looked at it."""

import copy
import dataclasses
import pickle
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import msgspec
import pytest
from forked_python import run_pytest_in

from splitbrain.core.findings import Tally
from splitbrain.shrinking.recheck import Presence, Recheck
from splitbrain.util.watched import call_on_first_look

SUITE = """
import unittest
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import pytest

from splitbrain import Anomaly, Checker, Verdict
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan
from splitbrain.core.verdict import unknown
from splitbrain.pytest_plugin import Checked

class Objects(Checker):
    def check(self, evidence):
        return Verdict.of([Anomaly(name="unlucky", explanation="a bad day")])

class Doubts(Checker):
    def check(self, evidence):
        return unknown("it cannot tell")

def run(runner, *checkers):
    return runner.run(system="raft", nodes=3, nemesis="none", time_limit=1, checkers=checkers)

def leave_invalid_block(runner):
    with runner.start(system="raft", nodes=3, load=False, checkers=[Objects]) as cluster:
        assert cluster.client(cluster.leader()).write("k", 1)

def test_passes_if_valid(splitbrain):
    run(splitbrain)

def test_fails_if_invalid(splitbrain):
    assert isinstance(run(splitbrain, Objects), Checked)

def test_fails_if_unknown_and_skipped(splitbrain):
    run(splitbrain, Doubts)
    pytest.skip("enough")

def test_fails_for_the_first_of_two(splitbrain):
    run(splitbrain, Objects)
    assert not run(splitbrain, Objects)

def test_fails_for_a_hunt(splitbrain):
    splitbrain.hunt(
        duration="5m", system="raft", nodes=3, workload="register", nemesis="kill", time_limit=1,
        rate=10, checkers=[Objects], workers=1, fail_fast=True, no_shrink=True, coverage=False,
    )

def test_fails_for_a_recheck(splitbrain):
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=3, time_limit_s=1)
    splitbrain.recheck(plan, Symptom(checker="linearizable", anomaly="stale-read"), time_limit_s=0)

@pytest.fixture
def own(splitbrain):
    return run(splitbrain, Objects)

def test_passes_after_a_subtest(own, subtests):
    with subtests.test():
        pass
    assert own.anomalies == ("unlucky",)

class TestCase(unittest.TestCase):
    @pytest.mark.usefixtures("own")
    def test_fails_for_its_fixture(self):
        pass

@pytest.fixture(scope="class")
def shared(splitbrain_class):
    return run(splitbrain_class, Objects)

class TestRead:
    def test_passes_since_another_looks(self, shared):
        pass

    def test_passes_by_looking(self, shared):
        assert not shared.valid

class TestUnread:
    def test_passes_since_another_may_look(self, shared):
        pass

    def test_fails_as_the_last(self, shared):
        pass

class TestLater:
    def test_passes_with_a_new_result(self, shared):
        assert not shared

def test_fails_for_the_first_block_of_a_pool(splitbrain):
    with ThreadPoolExecutor(max_workers=1) as pool:
        pool.submit(leave_invalid_block, splitbrain)
        assert pool.submit(leave_invalid_block, splitbrain).exception()

def test_fails_for_another_kind_of_pool(splitbrain):
    with ThreadPool(1) as pool:
        pool.apply_async(leave_invalid_block, [splitbrain]).wait()

def test_fails_for_a_run_that_never_began(splitbrain):
    with ThreadPoolExecutor() as pool:
        pool.submit(splitbrain.run, system="rafd")

def test_passes_by_asking_the_future(splitbrain):
    with ThreadPoolExecutor() as pool:
        assert "unlucky" in str(pool.submit(leave_invalid_block, splitbrain).exception())
"""


@pytest.mark.thorough
def test_an_unseen_verdict_is_a_failure_of_its_test(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    options = ("--cluster=sim", "--junitxml=junit.xml", "--basetemp=tmp")
    output = run_pytest_in(tmp_path, *options, COLUMNS="160").stdout

    cases = ET.parse(tmp_path / "junit.xml").iter("testcase")
    endings = {case.get("name"): [child.tag for child in case] for case in cases}
    assert len(endings) == SUITE.count("def test_"), output
    assert endings == {name: ["failure"] * ("_fails_" in name) for name in endings}, output
    for method in ("run", "hunt", "recheck"):
        assert f": {method}() was not valid, and the test never looked" in output
    assert "assert on it\ninvalid: unlucky" in output
    assert "entries are hidden" not in output
    assert "✗ test_fails_if_invalid " in output


def test_a_watched_result_is_still_a_plain_dataclass():
    plain = Recheck(presence=Presence.UNDECIDED, tally=Tally(0, 0), required=3)
    watched, on_look = dataclasses.replace(plain), Mock()
    call_on_first_look(watched, on_look)
    assert not isinstance(watched, Mock)
    on_look.assert_not_called()

    assert pickle.loads(pickle.dumps(watched)) == copy.deepcopy(watched) == plain
    assert dataclasses.asdict(watched) == dataclasses.asdict(plain)
    assert msgspec.to_builtins(watched) == msgspec.to_builtins(plain)
    on_look.assert_called_once()
