"""Test what the final phase reads and retries, in which order, and whom it must not accuse."""

from collections import defaultdict
from itertools import product

import pytest
from analysis.recovery.defective_store import BOUND_S, NODES
from analysis.recovery.order_store import CUT, ONE_DOWN, plan_for
from sickly_store import sickly_plan, without_retries

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.verdict import found_anomalies, valid
from splitbrain.engine.controller.final.sample_search import SIZE
from splitbrain.engine.report.next_steps import changes_to_try
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path, show_path
from splitbrain.runs.execute import execute
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.stored_run import named_symptom, shrink

FOREVER_S = 1e6
BUILT_IN = ("register", "set", "list-append")
ONE_NODE = {"node_count": 1, "schedule": ONE_DOWN}


def run_of(store, workload, amount=0.0, refusal="fail", **changes):
    options = {"amount": float(amount), "refusal": refusal}
    run = simulate(plan_for(store, workload, options, **changes))
    assert run.failure is None
    return run


def names(run):
    return {anomaly.name for _, anomaly in found_anomalies(run.verdicts)}


def rules(run):
    return {record.rule for verdict in run.verdicts.values() for record in verdict.rules}


def why(run):
    verdicts = run.verdicts.values()
    return [
        (it.reasons, [one.explanation for one in it.anomalies[:1]])
        for it in verdicts
        if not it.valid
    ]


def since(run, phase):
    """Return the operations that began in a phase or later."""
    from_ns = run.evidence.phase_start_ns(phase)
    return [it for it in run.evidence.history if from_ns is not None and it.start_ns >= from_ns]


def seconds_after_healing(run, operation):
    return (operation.start_ns - run.evidence.phase_start_ns("heal")) / 1e9


# Data.


@pytest.mark.thorough
def test_the_written_lists_are_read_whatever_rate_was_asked_for():
    kill = Fault(id="kill", kind="kill", start=At(0.1), target="all")
    run = run_of(
        "Forgetful", "list-append", rate_hz=1e6, time_limit_s=0.15, schedule=Schedule((kill,))
    )
    assert run.status == "invalid"
    steps = [step for it in run.evidence.history if it.took_effect for step in it.argument]
    read = {key for it in since(run, "final") for f, key, _ in it.argument if f == "r"}
    assert {key for f, key, _ in steps if f == "append"} <= read


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set", "Orders"])
def test_a_loss_stays_invalid_and_is_not_overwritten(workload):
    run = run_of("Forgetful", workload, **ONE_NODE)
    assert run.status == "invalid"
    assert any(name.startswith("lost") for name in names(run))
    assert not since(run, "retry")
    assert BOUND_S <= seconds_after_healing(run, since(run, "final")[-1]) < BOUND_S + 1


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set", "Orders"])
def test_nothing_is_written_before_missing_data_is_back(workload):
    run = run_of("SlowToLoad", workload, 2, **ONE_NODE)
    writes = [it for it in since(run, "final") if it.f not in ("read", "audit")]
    assert seconds_after_healing(run, writes[0]) >= 2


def test_no_missing_register_is_overwritten_while_a_node_is_still_starting():
    run = run_of("Forgetful", "register")
    assert {it.f for it in since(run, "final")} == {"read"}
    assert "lost-write" in names(run)


@pytest.mark.thorough
def test_final_reads_may_derive_their_keys():
    run = run_of("SlowIndex", "IndexedOrders", 2.5)
    assert run.verdicts["recovery"].valid, why(run)


def test_nothing_is_written_while_a_key_is_unread_even_if_that_proves_nothing(monkeypatch):
    monkeypatch.setattr(
        "splitbrain.analysis.recovery.checklist.find_doubt", lambda *_: "it may be so"
    )
    run = run_of("SlowIndex", "IndexedOrders", FOREVER_S)
    assert run.verdicts["recovery"].status == "unknown"
    assert not since(run, "retry")


@pytest.mark.thorough
@pytest.mark.parametrize("workload", [*BUILT_IN, "OrdersWithJudgedRetries"])
def test_retried_writes_are_read_again(workload):
    run = run_of("DropsWrites", workload, **ONE_NODE)
    assert run.status == "invalid"
    assert not names(simulate(without_retries(run.plan)))


@pytest.mark.thorough
def test_final_reads_that_run_out_of_time_leave_the_run_unknown(monkeypatch):
    monkeypatch.setattr("splitbrain.engine.controller.final.final_phase.FINAL_LIMIT_S", 0.005)
    monkeypatch.setattr("splitbrain.engine.controller.final.final_phase.FINAL_SHARE", 0)
    run = run_of("Healthy", "DeclaredShop", parameters={"new_keys": True})
    assert run.status == "unknown"
    assert "unfinished-reads" in {record.rule for record in run.rules}
    assert not names(run)


# Background work.


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["Orders", "UndeclaredOrders"])
@pytest.mark.parametrize(("late_s", "status"), [(BOUND_S - 0.2, "valid"), (BOUND_S + 1, "invalid")])
def test_reads_that_a_users_checker_rejects_are_repeated_until_the_bound(workload, late_s, status):
    run = run_of("SlowToLoad", workload, late_s)
    assert run.status == status, why(run)


@pytest.mark.thorough
@pytest.mark.parametrize("store", ["Backlog", "ReportedBacklog"])
def test_a_backlog_may_drain_for_longer_than_the_bound(store):
    run = run_of(store, "Orders", 3 * BOUND_S)
    assert (run.status, run.evidence.settled) == ("valid", True), why(run)


@pytest.mark.thorough
@pytest.mark.parametrize("store", ["Backlog", "ReportedBacklog"])
def test_a_backlog_that_is_still_draining_at_the_end_is_no_loss(store):
    run = run_of(store, "Orders", 20 * BOUND_S)
    assert (run.status, run.evidence.settled) == ("unknown", False), why(run)
    assert "still-draining" in rules(run)


@pytest.mark.thorough
@pytest.mark.parametrize("store", ["Backlog", "ReportedBacklog"])
def test_a_backlog_that_stands_still_is_a_loss(store):
    assert "lost-order" in names(run_of(store, "Orders", FOREVER_S))


@pytest.mark.thorough
def test_a_reported_backlog_may_drain_for_long_once_the_load_has_seen_the_system_serve():
    kill = Fault(id="kill", kind="kill", start=At(1.0), duration_s=1.0, target=["n1"])
    run = run_of("ReportedBacklog", "Orders", 3 * BOUND_S, schedule=Schedule((kill,)))
    assert (run.status, run.evidence.settled) == ("valid", True), why(run)


@pytest.mark.thorough
@pytest.mark.parametrize(("busy_s", "status"), [(2 * BOUND_S, "valid"), (FOREVER_S, "unknown")])
def test_the_wait_for_a_system_to_settle_is_no_outage(busy_s, status):
    run = run_of("SlowToSettle", "Orders", busy_s)
    assert run.status == status, why(run)
    if status == "unknown":
        assert run.verdicts["recovery"].reasons == ("did-not-settle: it is compacting",)
        assert "settle_limit_s" in changes_to_try(run)[0]


@pytest.mark.thorough
def test_answers_that_always_differ_prove_no_loss():
    run = run_of("ForgetfulWithStamps", "Orders")
    assert run.status == "unknown"
    assert "leave request ids" in run.verdicts["audited"].reasons[0]


# Retries.


@pytest.mark.thorough
@pytest.mark.parametrize("workload", [*BUILT_IN, "queue", "mutex", "Orders", "Shop"])
def test_a_healthy_run_needs_only_one_sample_of_its_load_and_one_of_its_keys(workload):
    run = run_of("Healthy", workload)
    assert run.verdicts["recovery"].valid, why(run)
    assert not names(run)
    assert len(since(run, "retry")) < 2 * SIZE * NODES * max(2, len(run.evidence.history.functions))


@pytest.mark.thorough
def test_a_users_checker_does_not_see_the_retries():
    run = run_of("Healthy", "Orders")

    def orders(phase):
        return sum(it.f == "order" and it.took_effect for it in since(run, phase))

    assert run.valid, why(run)
    assert orders("retry") > 0
    assert run.verdicts["audited"].stats["orders"] == orders("main") - orders("retry")


@pytest.mark.thorough
@pytest.mark.parametrize(("rate_hz", "time_limit_s"), [(10.0, 2.4), (60.0, 2.4), (500.0, 1.3)])
def test_a_resumed_process_sends_each_operation_once_and_gets_each_outcome(rate_hz, time_limit_s):
    run = run_of("ReadOnly", "ChainedOrders", 1.5, rate_hz=rate_hz, time_limit_s=time_limit_s)
    chains, resumed = defaultdict(list), set()
    for order in (it for it in run.evidence.history if it.f == "order"):
        chain, place, told = order.argument.split()
        earlier = chains[chain]
        assert (int(place), told) == (len(earlier), earlier[-1].outcome if earlier else "none")
        earlier.append(order)
        if earlier[0].start_ns < run.evidence.phase_start_ns("retry") <= order.start_ns:
            resumed.add(order.outcome)
    assert resumed >= {"ok", "fail"}
    assert {it.argument.split()[0] for it in since(run, "retry") if it.f == "order"} == {*chains}


def test_a_load_that_cannot_resume_is_not_resumed():
    run = run_of("Healthy", "UnresumableOrders", schedule=CUT)
    assert run.valid, why(run)
    assert {it.f for it in since(run, "final")} == {"audit"}


def test_a_load_that_cannot_resume_waits_for_its_nodes():
    run = run_of("Healthy", "UnresumableOrders")
    assert run.valid, why(run)


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["UnresumableOrders", "SleepyOrders"])
def test_writes_that_could_not_be_retried_do_not_pass_in_silence(workload):
    verdict = run_of("ReadOnly", workload, FOREVER_S, **ONE_NODE).verdicts["recovery"]
    assert verdict.warnings or not verdict.valid


@pytest.mark.thorough
@pytest.mark.parametrize(("locked_s", "status"), [(1.5, "valid"), (FOREVER_S, "invalid")])
def test_a_workload_may_make_its_own_retries(locked_s, status):
    run = run_of("ReadOnly", "OrdersWithSteps", locked_s)
    assert run.status == status, why(run)
    numbers = [it.argument for it in since(run, "retry") if it.f == "order"]
    assert max(numbers) < 0
    assert len({*numbers}) == len(numbers)


# Correct systems that refuse.


@pytest.mark.thorough
@pytest.mark.parametrize(("refusal", "status"), [("fail", "unknown"), ("not-applied", "valid")])
def test_a_shop_that_was_sold_out_before_the_fault_is_not_accused(refusal, status):
    run = run_of("SoldOut", "UndeclaredOrders", 60, refusal, rate_hz=150.0, schedule=CUT)
    assert run.verdicts["recovery"].status == status, why(run)


@pytest.mark.thorough
@pytest.mark.parametrize(("refusal", "status"), [("fail", "unknown"), ("not-applied", "valid")])
def test_a_shop_that_sells_out_during_the_fault_is_not_accused(refusal, status):
    run = run_of("SoldOut", "UndeclaredOrders", 90, refusal, schedule=CUT)
    assert run.status == status, why(run)


@pytest.mark.thorough
@pytest.mark.parametrize(("refusal", "status"), [("fail", "unknown"), ("not-applied", "valid")])
def test_a_shop_may_be_sold_out_while_a_node_is_still_starting(refusal, status):
    run = run_of("SoldOut", "UndeclaredOrders", 60, refusal, rate_hz=150.0, schedule=ONE_DOWN)
    assert run.verdicts["recovery"].status == status, why(run)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store", "workload"),
    [
        *product(
            ["LeaderOnly", "ShardedLeaders", "Conflicts"], ["register", "list-append", "Shop"]
        ),
        ("LeaderOnly", "Orders"),
        ("Conflicts", "Orders"),
        ("ShardedLeaders", "Orders"),
    ],
)
def test_followers_and_conflicts_are_no_outage(store, workload):
    run = run_of(store, workload, 0.7)
    assert run.verdicts["recovery"].valid, why(run)
    assert not names(run)


def test_an_article_that_was_never_in_stock_is_no_lock_that_must_be_granted():
    run = run_of("NeverHadTea", "OrdersThatTake", refusal="not-applied", schedule=CUT)
    assert run.verdicts["recovery"].valid, why(run)


# Stored runs.


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store", "anomaly"), [("DropsWrites", "lost-element"), ("ReadOnly", "no-recovery")]
)
def test_a_finding_that_only_retries_show_can_be_shrunk(store, anomaly, tmp_path):
    plan = plan_for(store, "set", {"amount": FOREVER_S}, rate_hz=20.0)
    run = execute(plan, store=tmp_path, monitor=NullMonitor())
    symptom = named_symptom(run, anomaly)
    found = shrink(run.path, store=tmp_path, monitor=NullMonitor(), symptom=symptom, time_limit_s=1)
    assert anomaly in names(found.result)
    assert "retry" in {item.phase for item in found.result.plan.operations}


@pytest.mark.thorough
def test_a_run_from_before_the_retries_keeps_its_status(tmp_path, monkeypatch):
    plan = without_retries(sickly_plan("one-redirects", time_limit_s=6.0))
    with monkeypatch.context() as patch:  # 0.7.0 excused a node that named a leader
        patch.setattr(Recovery, "judge", lambda *_: valid())
        path = execute(plan, store=tmp_path, monitor=NullMonitor()).path
    assert Recovery().check(show_path(path).evidence).anomalies
    assert check_path(path, CheckOptions()).valid
