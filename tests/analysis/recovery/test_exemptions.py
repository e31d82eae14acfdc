"""An exemption needs evidence. A guess makes the run unknown, and says what to declare."""

from dataclasses import replace

import pytest
from analysis.recovery import exempt_stores
from analysis.recovery.order_store import CUT, plan_for
from timed_runs import NODES, fault, op, promised_wipe, timed_run

from splitbrain.analysis.recovery import legacy
from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import RETRIES_FACT, Log
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.meanings import declaration_facts
from splitbrain.core.operation import Function
from splitbrain.core.run import Plan
from splitbrain.runs.simulate import simulate
from splitbrain.workloads.membership import MembershipWorkload

FOREVER_S = 1e6
BOUND_S = 10
PARTITION = fault("partition", 40, 45)
FACTS = {RETRIES_FACT: {"timeout_s": 1.0}}
STOPS = {"stops_on_corruption": True}
KILL = Schedule((Fault(id="kill", kind="kill", start=At(3), duration_s=1, target=["n1"]),))


def simulate_recovery(store, workload, options=None, **changes):
    changes = {"schedule": KILL, "time_limit_s": 5.0, **changes}
    plan = plan_for(store, workload, options, **changes)
    plan = replace(plan, system=f"{exempt_stores.__file__}:{store}")
    if not workload.islower():
        plan = replace(plan, workload=f"{exempt_stores.__file__}:{workload}")

    run = simulate(plan)
    assert run.failure is None
    return run.verdicts["recovery"]


def make_load(serves, f="write"):
    """Return an operation for each node and second. serves: whether it succeeds."""
    return [
        op(at_s, "ok" if serves(node, at_s) else "fail", f=f, node=node)
        for at_s in range(90)
        for node in NODES
    ]


def judge(operations, faults=(PARTITION,), facts=None, **fields):
    evidence = timed_run(operations, faults, facts={**FACTS, **(facts or {})}, **fields)
    return Recovery(BOUND_S).check(evidence)


def lose_n1(node, at_s):
    return node != "n1" or at_s < 40


def fail_over(node, at_s):
    return node == ("n1" if at_s < 40 else "n2")


# Takeovers.


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_conflicts_hide_no_node_that_never_writes_again(seed):
    assert not simulate_recovery(
        "Optimistic", "list-append", {"amount": FOREVER_S}, seed=seed
    ).valid
    assert simulate_recovery("Optimistic", "list-append", {"amount": 1.5}, seed=seed).valid


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store", "workload"),
    [
        ("ReadableBackups", "register"),
        ("ReadableBackups", "list-append"),
        ("ReadableBackups", "mutex"),
        ("MovedShards", "Shop"),
    ],
)
def test_a_former_primary_needs_no_declaration(store, workload):
    verdict = simulate_recovery(store, workload)
    assert verdict.valid, verdict.reasons
    assert {record.rule for record in verdict.rules} == {"explained-outage"}


def test_a_better_share_at_the_others_is_a_takeover_only_if_followers_are_declared():
    load = make_load(lambda node, at_s: at_s % 2 if at_s < 40 else node != "n1")
    verdict = judge(load)
    assert verdict.status == "unknown"
    assert "declare `followers_refuse = True`" in verdict.reasons[0]
    assert judge(load, facts={"followers_refuse": True}).valid


def test_the_declaration_excuses_no_node_whose_work_nobody_has_taken():
    assert judge(make_load(lose_n1), facts={"followers_refuse": True}).status == "invalid"


def test_a_node_that_led_only_between_two_failovers_may_refuse():
    load = make_load(lambda node, at_s: node == ("n2" if 10 <= at_s < 40 else "n1"))
    assert judge(load, [fault("kill", 10, 12), PARTITION]).valid


def test_a_primary_that_was_killed_before_anyone_asked_its_followers_is_not_accused():
    load = [op(0, f="write"), *make_load(lambda node, _: node == "n2")[len(NODES) :]]
    assert judge(load, [fault("kill", 0.5, 2)]).reasons[0].endswith("`followers_refuse = True`")


@pytest.mark.parametrize("slow_node", ["n1", "n2"])
def test_a_peer_that_started_slowly_is_no_follower(slow_node):
    load = make_load(lambda node, at_s: lose_n1(node, at_s) and (node != slow_node or at_s >= 8))
    assert judge(load, [fault("kill", 6, 8), PARTITION]).status == "unknown"


@pytest.mark.parametrize(("asked_s", "status"), [(3, "unknown"), (20, "valid")])
def test_a_few_failures_among_many_conflicts_make_no_follower(asked_s, status):
    load = make_load(lambda node, at_s: fail_over(node, at_s) and at_s % 2 == 0)
    load = [
        operation
        for operation in load
        if operation["node"] == "n1" or not asked_s * 1e9 <= operation["start_ns"] < 40e9
    ]
    assert judge(load).status == status


@pytest.mark.parametrize("facts", [{}, {"followers_refuse": True}])
def test_a_node_that_has_handed_over_its_writes_must_still_read(facts):
    load = [*make_load(fail_over), *make_load(lose_n1, "read")]
    evidence = timed_run(load, [PARTITION], facts={**FACTS, **facts})
    items = Checklist(Service(evidence.history, evidence, BOUND_S)).items
    assert {item.outage.kind for item in items if item.is_excused} == {"write"}
    assert {item.outage.kind for item in items if item.rule is None} == {None, "read"}


@pytest.mark.parametrize("broken_s", [40, 46])
def test_failed_retries_are_not_taken_for_the_usual_aborts(broken_s):
    def serves(node, at_s):
        return at_s % 5 == 0 and (node != "n1" or at_s < broken_s)

    load = make_load(serves)[: 51 * len(NODES)]
    assert judge(load, phases={"main": 0, "final": 48, "retry": 49}).status == "unknown"


# Nodes that left, and daemons that exited.


@pytest.mark.thorough
def test_the_name_of_an_operation_excuses_no_node():
    assert simulate_recovery("BrokenChat", "Chat").status == "invalid"


@pytest.mark.parametrize(
    ("member", "outcome", "status"),
    [
        ("n1", "ok", "valid"),
        ("n1", "info", "valid"),
        ("n1", "fail", "invalid"),
        ("n2", "ok", "invalid"),
    ],
)
def test_the_membership_workload_excuses_only_nodes_that_left(member, outcome, status):
    leave = op(39, outcome, f="leave", key=member, node=member)
    assert judge([*make_load(lose_n1), leave], facts=MembershipWorkload.facts).status == status


def test_stored_membership_runs_get_the_declaration():
    plan = Plan(system="membership", workload="membership")
    assert legacy.complete_facts(plan, {}) == MembershipWorkload.facts
    assert not legacy.complete_facts(replace(plan, workload="chat.py:Chat"), {})


@pytest.mark.parametrize("exited", NODES)
def test_an_exit_excuses_no_outage_and_explains_none_after_the_last_fault(exited):
    logs = (Log(node=exited, daemon="db", text="splitbrain: it ended by itself with status 1"),)
    cured = make_load(lambda node, at_s: lose_n1(node, at_s) or at_s > 70)
    verdict = judge(cured, [PARTITION, fault("kill", 70, 71, ["n1"])], logs=logs)
    assert verdict.status == "unknown"
    assert "`restarts=True`" in verdict.reasons[0]
    assert judge(make_load(lose_n1), logs=logs).status == "invalid"


@pytest.mark.parametrize(
    ("facts", "status"),
    [({}, "valid"), (STOPS, "valid"), ({"stops_on_corruption": False}, "unknown")],
)
def test_a_damaged_node_may_stop_unless_the_system_denies_that(facts, status):
    verdict = judge(make_load(lose_n1), [fault("corruption", 40, 45)], facts)
    assert verdict.status == status
    assert all("`stops_on_corruption = False`" in reason for reason in verdict.reasons)


def test_damage_excuses_no_other_node():
    assert not judge(make_load(lose_n1), [fault("corruption", 40, 45, ["n2"])], STOPS).valid


def test_a_node_must_serve_again_after_a_promised_wipe():
    assert judge(make_load(lose_n1), [promised_wipe(40, 45)], STOPS).status == "invalid"


# Refusals.


def sell_out(workload, seats):
    options = {"amount": float(seats), "refusal": "not-applied"}
    return simulate_recovery("Theatre", workload, options, schedule=CUT, time_limit_s=2.4)


@pytest.mark.thorough
def test_a_stock_that_nothing_refills_may_run_out_during_a_fault():
    assert sell_out("Seats", 90).valid


@pytest.mark.thorough
def test_a_stock_that_is_refilled_is_unknown_with_advice():
    verdict = sell_out("RestockedSeats", 45)
    assert verdict.status == "unknown"
    assert "instead of `takes=True`" in verdict.reasons[0]


@pytest.mark.parametrize(("every_s", "status"), [(1, "valid"), (3, "unknown")])
def test_what_comes_back_by_itself_is_no_stock(every_s, status):
    load = [
        op(at_s, f="claim", key="a", applied=at_s < 40 and at_s % every_s == 0)
        for at_s in range(90)
    ]
    facts = declaration_facts([Function(name="claim", takes=True)])
    assert judge(load, facts=facts).status == status


def test_fail_is_a_proper_refusal_only_if_that_is_declared():
    load = [*make_load(lambda _, at_s: at_s < 20, "order"), *make_load(lambda *_: True, "read")]
    verdict = judge(load)
    assert verdict.status == "unknown"
    assert 'Function(name="order"' in verdict.reasons[0]

    order = Function(name="order", writes=True, may_be_refused=True)
    assert judge(load, facts=declaration_facts([order])).valid


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        (["write", "delete"], "valid"),
        (["write", "delete", "write"], "unknown"),
        (["write", "polish"], "unknown"),
    ],
)
def test_a_key_may_fail_only_if_a_declared_removal_was_its_last_change(changes, status):
    operations = [{**read, "result": 1} for read in make_load(lambda _, at_s: at_s != 5, "read")]
    operations += [op(at_s, f=f, key="a") for at_s, f in enumerate(changes, 1)]
    operations += [op(at_s, "fail", key="a", node=node) for at_s in (60, 80) for node in NODES]
    verdict = judge(operations, phases={"main": 0, "final": 60})
    assert verdict.status == status
    assert all("`Ok(None)`" in reason for reason in verdict.reasons)
