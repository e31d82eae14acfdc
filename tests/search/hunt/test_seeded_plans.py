"""Many plans out of one: what varies is drawn each for itself, and what was asked for stays."""

import json
from dataclasses import replace

import missing_driver
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain import catalog
from splitbrain.core.plugin import implemented
from splitbrain.core.run import DRAWINGS, FOR_FAILOVER, Plan
from splitbrain.engine.store.run_directory import plan_from_value, plan_to_value
from splitbrain.runs.preparation.plan import with_two_clients_per_node
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed
from splitbrain.search.hunt.supported_workloads import is_simulated, supported_workloads
from splitbrain.workloads.register import Register

BASE = Plan(
    system="raft", workload="register", nemeses=("all",), cluster="sim", rate_hz=50.0,
    options={"batch_entries": 7},
)  # fmt: skip
STORE = replace(BASE, system="store", workload="quorum-register", options={"n": 3})
PAIRS = [
    replace(BASE, system=system, workload=workload, options={})
    for system in missing_driver.SYSTEMS
    if is_simulated(system)
    for workload in supported_workloads(system, "sim")
]


@pytest.mark.thorough
@settings(deadline=None, max_examples=scaled(100))
@given(st.sampled_from([BASE, STORE, *PAIRS]), st.integers(0, 2**40))
def test_a_seed_is_enough_and_every_plan_can_be_carried_out(base: Plan, seed: int) -> None:
    plan = vary_plan_by_seed(base, seed)
    assert plan == vary_plan_by_seed(base, seed)
    assert plan_from_value(json.loads(json.dumps(plan_to_value(plan)))) == plan
    assert plan.options.items() >= base.options.items()
    prepare(plan)


@pytest.mark.thorough
def test_everything_varies_and_ways_to_draw_take_turns() -> None:
    plans = [vary_plan_by_seed(BASE, seed) for seed in range(60)]
    assert [plan.drawing for plan in plans[: len(DRAWINGS)]] == [*DRAWINGS]
    assert {plan.drawing for plan in plans[:: len(DRAWINGS)]} == {DRAWINGS[0], FOR_FAILOVER}
    assert [plan.seed for plan in plans if plan.drawing == FOR_FAILOVER] == [*range(8, 60, 9)]
    for name in ("time_limit_s", "rate_hz", "concurrency", "interval_s", "node_count"):
        assert len({getattr(plan, name) for plan in plans}) > 2, name
    system = catalog.system("raft", {}, seed=0)
    assert implemented(system.drawable_options)
    for name, values in system.drawable_options("register").items():
        drawn = {json.dumps(plan.options.get(name)) for plan in plans}
        wanted = {"7"} if name in BASE.options else {"null", *map(json.dumps, values)}
        assert drawn == wanted, name
    for name, values in Register().drawable_parameters.items():
        drawn = {json.dumps(plan.parameters.get(name)) for plan in plans}
        assert drawn == {"null", *map(json.dumps, values)}, name


def test_what_stays_as_it_is_changes_nothing_else() -> None:
    for seed in range(20):
        plan, fixed = (
            vary_plan_by_seed(BASE, seed),
            vary_plan_by_seed(BASE, seed, ("node_count", "rate_hz")),
        )
        # Only the clients follow, since each node gets at least two.
        drawn = replace(fixed, node_count=plan.node_count, rate_hz=plan.rate_hz)
        assert with_two_clients_per_node(drawn) == replace(
            plan, concurrency=max(plan.concurrency, 2 * BASE.node_count)
        )
        assert (fixed.node_count, fixed.rate_hz) == (BASE.node_count, BASE.rate_hz)
        given_more = replace(BASE, options={**BASE.options, "retry": False})
        expected = replace(plan, options={**plan.options, "retry": False})
        assert vary_plan_by_seed(given_more, seed) == expected
