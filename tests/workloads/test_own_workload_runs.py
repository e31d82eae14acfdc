"""A workload that is ordinary code, in runs, replays, shrinking and hunts."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import Status, catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import OLD_DATA
from splitbrain.core.run import FOR_FAILOVER, Plan
from splitbrain.engine.report.explanation.clues import clue_sections, clues_of
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.replay import load_replay
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.planner import Planner
from splitbrain.shrinking.stored_run import shrink

PLUGINS = Path(__file__).parents[1] / "testdata" / "plugins"
TOKENS, MEMORY = PLUGINS / "tokens.py", PLUGINS / "memory.py"
FOUR_KEYS = f"{TOKENS}:FourKeys"
PLAN = Plan(
    system="raft", workload=FOUR_KEYS, cluster="sim", node_count=3, time_limit_s=2, rate_hz=40
)


@pytest.fixture(scope="module")
def failed(tmp_path_factory):
    plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=3, cluster="sim")
    store = tmp_path_factory.mktemp("store")
    return execute(replace(plan, workload=FOUR_KEYS), store=store, monitor=NullMonitor())


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_bug_is_found_and_replayed_exactly(failed):
    assert failed.verdicts["linearizable"].status is Status.INVALID
    assert simulate(load_replay(failed.path).plan).trace_hash == failed.trace_hash


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_failure_shrinks(failed, tmp_path):
    shrunk = shrink(failed.path, store=tmp_path, monitor=NullMonitor())
    assert shrunk.result.status is Status.INVALID
    assert shrunk.operations[1] < 10 < shrunk.operations[0]


@pytest.mark.thorough
def test_reports_say_if_data_was_reused(failed):
    anomaly = failed.verdicts["linearizable"].anomalies[0]
    reused = replace(failed.evidence, facts={**failed.evidence.facts, OLD_DATA: True})
    assert "data was reused" in dict(clue_sections(clues_of(reused, anomaly)))
    assert "data was reused" not in dict(clue_sections(clues_of(failed.evidence, anomaly)))


@pytest.mark.thorough
def test_clients_go_on_in_overtime():
    options = PlanOptions(cluster="sim", system="raft", workload=FOUR_KEYS, seed=1, rate_hz=40)
    result = simulate(
        replace(make_plan(options), time_limit_s=1, overtime=True, drawing=FOR_FAILOVER)
    )
    assert result.status is Status.VALID, result.verdicts
    last_ns = max(item.start_ns for item in result.evidence.history if item.f == "write")
    assert last_ns - result.evidence.phase_start_ns("main") > 1.5e9


@pytest.mark.thorough
def test_clients_may_be_in_other_processes(tmp_path):
    """Each process has a dictionary of its own, which the checker must notice."""
    plan = Plan(
        system=f"{MEMORY}:MemorySystem",
        cluster=f"{MEMORY}:MemoryCluster",
        workload=f"{TOKENS}:Unnamed",
        time_limit_s=1,
    )
    for count, status in ((1, Status.VALID), (2, Status.INVALID)):
        spread = replace(plan, client_processes=count)
        result = execute(spread, store=tmp_path, monitor=NullMonitor())
        assert result.verdicts["linearizable"].status is status


@pytest.mark.thorough
def test_a_hunt_prefers_the_own_default_workload(tmp_path):
    plans = make_base_plans(
        PlanOptions(cluster="sim", system=f"{TOKENS}:Shop", seed=0, time_limit_s=3)
    )
    planner, own = Planner(plans, tmp_path), f"{TOKENS}:Unnamed"
    planned = [planner.choose_plan(seed) for seed in range(12)]
    names = [plan.workload for plan in planned]
    assert plans[0].workload == names[0] == own
    assert 5 <= names.count(own) < 12
    assert simulate(planned[0]).status is Status.VALID


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Unnamed", "name the operations in the workload"),
        ("Audited", "no operation 'audit' for its final reads"),
        ("Empty", "lacks process, checkers"),
    ],
)
def test_what_is_missing_is_said_before_the_run(name, text):
    with pytest.raises(UsageError, match=text):
        prepare(replace(PLAN, workload=f"{TOKENS}:{name}"))


def test_members_are_read_and_near_misses_named():
    ready = prepare(replace(PLAN, workload=f"{TOKENS}:Misspelt", operations=()))
    assert "did you mean 'final_read'" in ready.warnings[0]
    workload = ready.experiment.workload
    assert (workload.name, workload.facts) == ("misspelt", {"initial": 0})
