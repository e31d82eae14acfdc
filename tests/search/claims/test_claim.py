"""Test the folder about a failure for the maintainers of a database."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.evidence import Log
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, Failure
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute
from splitbrain.search.claims.claim import Claim, control_of, with_default_options
from splitbrain.search.claims.claim_page import _promise, write_claim
from splitbrain.search.claims.excerpts import log_excerpts


@pytest.fixture(scope="module")
def stale(tmp_path_factory):
    """A stored run with a planted bug that shows under faults, and its failure."""
    bug = catalog.bug("stale-read")
    plan = replace(catalog.plan_of_bug(bug, seed=1, cluster="sim"), bug=None)
    run = execute(plan, store=tmp_path_factory.mktemp("store"), monitor=NullMonitor())
    return run, Failure(bug.checker, bug.anomaly)


def claim_of(run, failure, **given) -> Claim:
    return Claim(
        checker=failure.checker,
        anomaly=failure.find_smallest_anomaly(run.verdicts),
        run=run,
        **given,
    )


@pytest.mark.thorough
def test_claim_has_the_faults_that_took_hold_even_without_a_schedule(stale, tmp_path):
    run, failure = stale
    planned = replace(run, plan=replace(run.plan, schedule=None))  # as the plans of hunts
    write_claim(claim_of(planned, failure), tmp_path)
    text, account = (tmp_path / "README.md").read_text(), Account.of(run.evidence)
    transcript = (tmp_path / "transcript.txt").read_text()
    assert transcript.count("FAULT partition on") == len(account.held) > 0
    assert all(f"- {account.fault_text(fault)}" in text.replace("\\", "") for fault in account.held)
    assert "read {" in transcript
    assert failure.anomaly in text.splitlines()[0]
    assert "## What happened" in text
    assert "splitbrain run --replay ./run\n" in text
    assert (tmp_path / "run" / "plan.json").exists()
    for missing in ("No experiment has shown", "names no documentation", "have not been searched"):
        assert missing in text


@pytest.mark.thorough
def test_claim_links_to_the_guarantees_of_a_database(stale, tmp_path):
    run, failure = stale
    of_etcd = replace(run, plan=replace(run.plan, system="etcd", options={}))
    write_claim(claim_of(of_etcd, failure), tmp_path)
    assert "Its documentation: <https://etcd.io/" in (tmp_path / "README.md").read_text()


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_logs_keep_the_undated_lines_that_may_belong_to_the_failure(stale):
    run, failure = stale
    anomaly = failure.find_smallest_anomaly(run.verdicts)
    at_s = anomaly.operations[-1].start_ns / 1e9
    dated = f"{at_s:.6f} near\n  its stack\n9999.000000 late\n  another stack\n"
    texts = {"dated": dated, "undated": "no time\n", "quiet": "9999.000000 late\n"}
    logs = tuple(Log(node="n1", daemon=name, text=text) for name, text in texts.items())
    found = dict(log_excerpts(Account.of(replace(run.evidence, logs=logs)), anomaly))
    assert [line[13:] for line in found["n1-dated.log"].splitlines()] == ["near", "  its stack"]
    assert found["n1-undated.log"].strip() == "no time"
    assert found["n1-quiet.log"].startswith("[nothing was logged")


@pytest.mark.thorough
def test_the_control_runs_without_the_options(stale):
    run, failure = stale
    assert control_of(claim_of(run, failure)).endswith(": no stale-read.")


@pytest.mark.parametrize(
    ("checker", "promise"),
    [("recovery", "serves requests again"), ("queue", "loses no confirmed message")],
)
def test_claim_names_the_promise_of_its_own_checker(stale, checker, promise):
    run, _ = stale
    plan = replace(run.plan, system="rabbitmq", workload="queue", options={})
    claim = Claim(
        checker=checker, anomaly=Anomaly(name="any", explanation=""), run=replace(run, plan=plan)
    )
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
    memory, file = Path(__file__).parents[2] / "testdata/plugins/memory.py", tmp_path / "talk.py"
    file.write_text(memory.read_text() + TALKATIVE)
    names = {"system": f"{file}:Talkative", "cluster": f"{file}:MemoryCluster"}
    return Plan(**names, workload="register", nemeses=(), time_limit_s=1, rate_hz=300)


@pytest.mark.thorough
@pytest.mark.parametrize("password", ['a_"marlin\\é', "register", 4711, "ok"])
def test_claim_has_no_password_and_can_be_checked(talkative, password, tmp_path):
    login = ["redis://:marlin%21@db", "host=db password=marlin2", "--token", "marlin3"]
    plan = replace(talkative, options={"size": 1, "login": login, "password": password})
    run, folder = execute(plan, store=tmp_path, monitor=NullMonitor()), tmp_path / "claim"
    assert b"cannot log in" in (run.path / "journal").read_bytes()
    (run.path / "dumps.json").write_text('{"n1": "marlin2"}')  # the store keeps data as it is
    failure = Failure("linearizable", run.verdicts["linearizable"].anomalies[0].name)
    write_claim(claim_of(run, failure), folder)
    assert not [p.name for p in folder.rglob("*") if p.is_file() and b"marlin" in p.read_bytes()]
    again = check_path(folder / "run", CheckOptions())
    assert again.plan.options == plan.options  # for its own user only
    assert again.plan.workload == "register"
    assert len(again.evidence.history) == len(run.evidence.history)
    assert failure.find_smallest_anomaly(again.verdicts)


def test_the_control_keeps_the_options_that_the_system_needs(talkative):
    needed = {"size": 1, "login": "./node.py", "password": "p"}
    plan = replace(talkative, options={**needed, "fast": True})
    assert with_default_options(plan).options == needed


def test_claim_names_the_files_that_a_replay_needs(stale, talkative, tmp_path):
    run, failure = stale
    plan = replace(run.plan, system=talkative.system, options={"size": 1}, nemeses=("kill?",))
    claim = claim_of(replace(run, plan=plan), failure)
    assert any(f"lacks the code of {plan.system}." in one for one in claim.missing)
    write_claim(claim, tmp_path / "claim")
    assert "--replay ./run --trust" in (tmp_path / "claim/README.md").read_text()
