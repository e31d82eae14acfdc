"""Runs whose clients get texts: who gets them, and what the verdicts say."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.search.planner import tested as account
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.weights import Weights

MEMORY = Path(__file__).parents[2] / "testdata" / "plugins" / "memory.py"
OWN = Path(__file__).with_name("text_stores.py")
PLAN = Plan(
    system=f"{OWN}:Texts",
    workload=f"{OWN}:DeclaredRegister",
    cluster=f"{MEMORY}:MemoryCluster",
    node_count=1,
    concurrency=2,
    time_limit_s=30.0,
    rate_hz=5000.0,
    seed=1,
)


def run(store, flaw="", is_async=False, **changes):
    plan = replace(PLAN, options={"flaw": flaw, "is_async": is_async}, **changes)
    return execute(plan, store=store, monitor=NullMonitor())


def worst(result):
    return found_anomalies(result.verdicts)[0][1]


@pytest.mark.thorough
@pytest.mark.parametrize("how", [{}, {"is_async": True}, {"client_processes": 2}])
def test_a_cut_value_is_found_by_the_run_and_by_a_later_check(tmp_path, how):
    result = run(tmp_path, "cuts", **how)
    assert worst(result).name == "corrupt-value"
    assert "cut off after 100; only large values were corrupt" in worst(result).explanation
    assert worst(check_path(result.path, CheckOptions())) == worst(result)
    assert {type(one.result) for one in result.evidence.history} <= {int, type(None)}


@pytest.mark.thorough
@pytest.mark.parametrize("flaw", ["loses", "loses any"])
@pytest.mark.parametrize("workload", ["LongRegister", "DeclaredSets"])
def test_a_loss_names_the_size_only_if_it_matters(tmp_path, flaw, workload):
    short = {"ops_per_key": 4, "cas": 0} if workload == "LongRegister" else {}
    anomaly = worst(run(tmp_path, flaw, workload=f"{OWN}:{workload}", parameters=short))
    assert anomaly.name.startswith("lost-")
    assert ("only large values" in anomaly.explanation) == (flaw == "loses")


@pytest.mark.thorough
def test_a_lower_limit_is_a_warning(tmp_path):
    result = run(tmp_path, "refuses")
    assert result.verdicts["linearizable"].valid
    assert not found_anomalies(result.verdicts)
    assert any("'too long'" in line and "max_value_bytes" in line for line in result.warnings)


@pytest.mark.thorough
def test_a_client_that_changes_every_text_accuses_nobody(tmp_path):
    result = run(tmp_path, "quotes")
    assert not found_anomalies(result.verdicts)
    assert "must return strings unchanged" in result.verdicts["values"].reasons[0]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    "pair",
    [
        *("store quorum-register", "store deletions", "store sessions", "store causal-chains"),
        *(
            "raft register",
            "raft set",
            "raft queue",
            "raft log",
            "raft list-append",
            "raft long-fork",
        ),
    ],
)
def test_reference_systems_are_valid_with_texts(pair):
    system, workload = pair.split()
    plan = replace(PLAN, system=system, workload=workload, node_count=3)
    result = simulate(replace(plan, time_limit_s=1.0, rate_hz=150.0))
    assert result.status is Status.VALID
    assert result.verdicts["values"].stats == {"corrupt": 0}


@pytest.mark.parametrize(
    ("name", "limit"),
    [
        ("OwnRedis", None),
        ("OwnLimit", 500),
        ("OwnProtocol", None),
        ("Server", 100_000),
        ("SmallServer", 64),
        ("IntegerServer", None),
        ("OwnClients", None),
    ],
)
def test_a_limit_comes_only_from_the_user_or_with_our_own_clients(name, limit):
    assert catalog.system(f"{OWN}:{name}", {}, seed=0).max_value_bytes == limit


def test_the_option_and_undeclared_workloads_keep_integers():
    def has_texts(plan):
        return prepare(plan).experiment.vocabulary.has_texts

    new = PlanOptions(cluster="sim", nemeses=())
    assert has_texts(make_plan(new))
    assert not has_texts(make_plan(replace(new, other_fields={"integer_values": True})))
    assert not has_texts(make_plan(replace(new, workload=f"{OWN}:OwnRegister")))
    assert has_texts(make_plan(replace(new, workload=f"{OWN}:DeclaredRegister")))


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "is_listed"), [("IntegerServer", True), ("Server", False)])
def test_a_hunt_says_if_it_writes_only_integers(tmp_path, name, is_listed):
    known = Knowledge(prepare(replace(PLAN, system=f"{OWN}:{name}")).experiment, tmp_path / "none")
    untested = account.summarize_hunt(known, Weights(), (), {}, ()).untested
    assert ("other than integers" in " ".join(untested)) == is_listed
