"""Test that a node that served must serve again, and that one that may refuse is not accused."""

from dataclasses import replace

import pytest
from msgspec import structs
from sickly_store import BOUND_S, sickly_plan, without_retries

from splitbrain.analysis.controller_pause import NS, overload_note
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.history import History
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.verdicts.overload import withdraw_overload_anomalies
from splitbrain.runs.simulate import simulate

LONG_S = BOUND_S + 2.5


def recovery(illness, for_s=1000.0, **changes):
    run = simulate(sickly_plan(illness, for_s, **changes))
    assert run.failure is None
    return run.verdicts["recovery"]


@pytest.fixture(scope="module")
def stuck():
    """The evidence of a run in which n1 never serves again."""
    return simulate(sickly_plan("one-down", time_limit_s=LONG_S)).evidence


def test_a_node_that_only_answers_errors_has_not_recovered(stuck):
    verdict = Recovery().check(stuck)
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "no-recovery"
    assert anomaly.explanation.startswith("no operation succeeded at n1 for")
    assert "ended with: no leader" in anomaly.explanation
    assert {operation.node for operation in anomaly.operations} == {"n1"}
    assert verdict.stats["recovery_s"] is None


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set"])
def test_it_is_asked_until_the_bound_if_the_load_ends_earlier(workload):
    assert recovery("one-down", workload=workload).status is Status.INVALID
    slow = recovery("one-down", BOUND_S - 1, workload=workload)
    assert (slow.status, slow.warnings) == (Status.VALID, ())


@pytest.mark.thorough
@pytest.mark.parametrize("time_limit_s", [2.5, LONG_S])
def test_a_node_that_only_reads_has_not_recovered(time_limit_s):
    (anomaly,) = recovery("one-read-only", time_limit_s=time_limit_s).anomalies
    assert " succeeded at n1 for" in anomaly.explanation
    assert "database is locked" in anomaly.explanation


def test_without_retries_a_short_load_only_warns_of_such_a_node():
    run = simulate(without_retries(sickly_plan("one-read-only", time_limit_s=4.0)))
    assert "at n1" in run.verdicts["recovery"].warnings[0]


def test_a_redirect_is_no_excuse_if_all_nodes_served_before():
    (anomaly,) = recovery("one-redirects").anomalies
    assert "ended with: not the leader" in anomaly.explanation


def test_a_node_that_is_back_after_the_bound_leaves_the_run_unknown():
    verdict = recovery("one-down", BOUND_S + 0.5, time_limit_s=LONG_S)
    assert verdict.status is Status.UNKNOWN
    assert "raise recovery_bound_s" in verdict.reasons[0]


def test_a_later_restart_does_not_hide_it():
    cure = Fault(id="cure", kind="kill", start=At(LONG_S), duration_s=0.2, target=["n1"])
    schedule = Schedule((*sickly_plan().schedule, cure))
    (anomaly,) = recovery("one-down", schedule=schedule, time_limit_s=LONG_S + 1).anomalies
    assert anomaly.explanation.endswith("only after a later fault had restarted it")


@pytest.mark.thorough
@pytest.mark.parametrize("time_limit_s", [2.5, LONG_S])
def test_a_former_primary_may_refuse(time_limit_s):
    run = simulate(sickly_plan("failover", time_limit_s=time_limit_s))
    verdict = run.verdicts["recovery"]
    assert (verdict.status, verdict.warnings) == (Status.VALID, ())
    assert run.evidence.facts["last_sample_ns"][0] < run.evidence.facts["first_sample_ns"] + NS


def test_an_answer_of_the_leader_counts_for_the_node_that_was_asked():
    evidence = simulate(sickly_plan("one-down", 1.0, time_limit_s=LONG_S)).evidence
    healed_ns = evidence.faults[-1][1].time_ns
    forwarded = (
        replace(one, node="n2") if one.outcome == "ok" and one.start_ns > healed_ns else one
        for one in evidence.history
    )
    verdict = Recovery().check(replace(evidence, history=History.of(forwarded)))
    assert (verdict.status, verdict.warnings) == (Status.VALID, ())


@pytest.mark.parametrize(
    ("effect", "status"),
    [("changes-members", "valid"), ("damages-files", "valid"), ("denies-writes", "unknown")],
)
def test_some_faults_give_a_node_a_reason(stuck, effect, status):
    faults = tuple(
        (index, structs.replace(event, effects={effect: ["n1"]})) for index, event in stuck.faults
    )
    assert Recovery().check(replace(stuck, faults=faults)).status == status


@pytest.mark.thorough
@pytest.mark.parametrize("illness", ["down", "read-only", "one-down"])
def test_overload_does_not_excuse_prompt_refusals(illness):
    evidence = simulate(sickly_plan(illness, time_limit_s=LONG_S)).evidence
    starved = replace(evidence, notes=((0, overload_note(0, 1000 * NS)),))

    def status(**changes):
        history = History.of(
            one if one.outcome == "ok" else replace(one, **changes) for one in evidence.history
        )
        changed = replace(starved, history=history)
        return withdraw_overload_anomalies(Recovery().check(changed), changed).status

    assert status() is Status.INVALID
    assert status(error="timed out") is Status.UNKNOWN
    assert status(error="ConnectionRefusedError") is Status.UNKNOWN  # it may still be starting


def test_overload_excuses_a_system_that_is_back_late():
    evidence = simulate(sickly_plan("down", BOUND_S + 0.5, time_limit_s=LONG_S)).evidence
    verdict = Recovery().check(evidence)
    assert verdict.status is Status.INVALID
    starved = replace(evidence, notes=((0, overload_note(0, 1000 * NS)),))
    assert withdraw_overload_anomalies(verdict, starved).status is Status.UNKNOWN


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set"])
def test_data_that_a_new_client_finds_is_not_lost(workload):
    run = simulate(sickly_plan("blind-connections", workload=workload, concurrency=2))
    anomalies = [anomaly for _, anomaly in found_anomalies(run.verdicts)]
    assert "stale-read" in {anomaly.name for anomaly in anomalies}
    assert not {"lost-write", "lost-element"} & {anomaly.name for anomaly in anomalies}
