"""Test the folder about a failure for the maintainers of a database."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.checking.check import CheckOptions, check_path
from splitbrain.claims.claim import REPETITIONS, Claim, _control_of, examine
from splitbrain.claims.claim_page import _promise, document, write_claim
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure
from splitbrain.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute


@pytest.fixture(scope="module")
def stale(tmp_path_factory):
    """A stored run with a planted bug that shows under faults, and its failure."""
    bug = catalog.bug("stale-read")
    plan = replace(catalog.plan_of_bug(bug, seed=1, cluster="sim"), bug=None)
    run = execute(plan, store=tmp_path_factory.mktemp("store"), monitor=NullMonitor())
    return run, Failure(bug.checker, bug.anomaly)


@pytest.mark.thorough
def test_claim_has_repetitions_and_a_valid_control(stale, tmp_path):
    run, failure = stale
    claim = examine(failure, [run.path], 60.0)
    assert claim is not None
    assert len(claim.again) == REPETITIONS
    assert claim.difference == "the same load without faults"
    assert claim.control.is_valid, claim.control.result
    write_claim(claim, tmp_path / "claim")
    text = (tmp_path / "claim" / "README.md").read_text()
    transcript = (tmp_path / "claim" / "transcript.txt").read_text()
    assert "FAULT partition on" in transcript
    assert "read {" in transcript
    assert failure.anomaly in text.splitlines()[0]
    assert "splitbrain run --replay ./run" in text
    assert (tmp_path / "claim" / "run" / "plan.json").exists()


def test_claim_links_to_the_guarantees_of_a_database(stale, tmp_path):
    run, failure = stale
    of_etcd = replace(run, plan=replace(run.plan, system="etcd", options={}))
    write_claim(Claim(failure=failure, run=of_etcd, seed=1), tmp_path)
    assert "Its documentation: <https://etcd.io/" in (tmp_path / "README.md").read_text()


@pytest.mark.thorough
def test_claim_says_what_the_evidence_does_not_show(stale, tmp_path):
    run, failure = stale
    folder = document(failure, [run.path], tmp_path / "claim", 0.0)
    assert folder is not None
    text = (folder / "README.md").read_text()
    assert "No time was left to repeat it with other seeds" in text
    assert "--trust" not in text
    assert "names no documentation" in text
    assert "have not been searched" in text
    assert document(Failure("linearizable", "thin-air-read"), [run.path], folder, 1.0) is None


@pytest.mark.parametrize(
    ("checker", "promise"),
    [("recovery", "serves requests again"), ("queue", "loses no confirmed message")],
)
def test_claim_names_the_promise_of_its_own_checker(stale, checker, promise):
    run, _ = stale
    plan = replace(run.plan, system="rabbitmq", workload="queue", options={})
    claim = Claim(failure=Failure(checker, "any"), run=replace(run, plan=plan), seed=1)
    assert promise in _promise(claim)


TALKATIVE = """
class Talkative(MemorySystem):
    def __init__(self, *, size, login=None, password=None, fast=False):
        super().__init__(forgetful=True)
        said = iter([f"cannot log in with {login}, password={password}"])

        def complain():
            for text in said:
                raise OSError(text)

        CONTROL.at["invoke"] = complain
"""


@pytest.fixture
def talkative(tmp_path):
    memory, file = Path(__file__).parents[1] / "testdata/plugins/memory.py", tmp_path / "talk.py"
    file.write_text(memory.read_text() + TALKATIVE)
    names = {"system": f"{file}:Talkative", "cluster": f"{file}:MemoryCluster"}
    return Plan(**names, workload="register", nemeses=(), time_limit_s=1, rate_hz=300)


@pytest.mark.thorough
@pytest.mark.parametrize("password", ['a_"marlin\\é', "register", 4711, "ok"])
def test_claim_has_no_password_and_can_be_checked(talkative, password, tmp_path):
    login = ["redis://:marlin%21@db", "host=db password=marlin2", "--token", "marlin3"]
    plan = replace(talkative, options={"size": 1, "login": login, "password": password})
    run, folder = execute(plan, store=tmp_path, monitor=NullMonitor()), tmp_path / "claim"
    assert b"marlin" in (run.path / "journal").read_bytes()
    failure = Failure("linearizable", run.verdicts["linearizable"].anomalies[0].name)
    write_claim(Claim(failure=failure, run=run, seed=1), folder)
    assert not [p.name for p in folder.rglob("*") if p.is_file() and b"marlin" in p.read_bytes()]
    again = check_path(folder / "run", CheckOptions())
    assert {*str(again.plan.options["password"])} <= {"x", "9"}
    assert again.plan.workload == "register"
    assert len(again.evidence.history) == len(run.evidence.history)
    assert failure.found(again.verdicts)


def test_the_control_keeps_the_options_that_the_system_needs(talkative):
    needed = {"size": 1, "login": "./node.py", "password": "p"}
    assert _control_of(replace(talkative, options=needed)) is None
    difference, control = _control_of(replace(talkative, options={**needed, "fast": True}))
    assert (difference, control.options) == ("the same run with the default of fast", needed)


def test_claim_names_the_files_that_a_replay_needs(stale, talkative):
    run, failure = stale
    plan = replace(run.plan, system=talkative.system, options={"size": 1}, nemeses=("kill?",))
    missing = Claim(failure=failure, run=replace(run, plan=plan), seed=1).missing
    assert any(f"lacks the code of {plan.system}." in one and "--trust" in one for one in missing)
