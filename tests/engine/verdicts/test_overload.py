"""Overload excuses an anomaly only if it says "too late", and the overload was at that time."""

from dataclasses import replace

import pytest
from timed_runs import fault, ns, op, timed_run

from splitbrain.analysis.controller_pause import overload_note
from splitbrain.core.journal import Phase
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Anomaly, Timing, invalid
from splitbrain.engine.verdicts.overload import withdraw_overload_anomalies


def overloaded(begin_s, end_s, *notes, faults=None):
    """Return a run whose load begins at 10 s, and that may take from 50 s to 58 s to recover."""
    faults = [fault("kill", 20, 30), fault("kill", 40, 50)] if faults is None else faults
    notes = [overload_note(ns(begin_s), ns(end_s)), *notes]
    return timed_run([], faults, {"main": 10}, notes, {"recovery_bound_s": 8})


def left(evidence, *names, operations=(), **stats):
    anomalies = [Anomaly(name=name, explanation="", operations=operations) for name in names]
    return [
        one.name
        for one in withdraw_overload_anomalies(invalid(anomalies, **stats), evidence).anomalies
    ]


@pytest.mark.parametrize(
    ("begin_s", "end_s", "is_excused"),
    [(40, 51.9, False), (40, 52, True), (52, 55, True), (56, 70, True), (56.1, 70, False)],
)
def test_overload_must_take_a_quarter_of_the_bound_after_the_last_healing(
    begin_s, end_s, is_excused
):
    assert (not left(overloaded(begin_s, end_s), "no-leader")) == is_excused


def test_without_faults_the_bound_begins_with_the_load():
    assert not left(overloaded(0, 12, faults=[]), "no-leader")
    assert left(overloaded(0, 11.9, faults=[]), "no-leader")


def test_the_bound_of_the_checker_replaces_that_of_the_system():
    assert not left(overloaded(50, 51), "no-leader", bound_s=4.0)


def test_any_overload_since_the_load_began_excuses_a_short_limit():
    assert not left(overloaded(0, 10.1), "unanswered-ask")
    assert left(overloaded(0, 10), "unanswered-ask")


@pytest.mark.parametrize(
    ("begin_s", "end_s", "last_s", "is_excused"),
    [
        (20, 32, 39, True),
        (20, 31.9, 39, False),
        (33, 36, 39, True),
        (36, 45, 39, True),
        (36.1, 45, 39, False),
        (34, 45, 35, False),
    ],
)
def test_an_outage_between_faults_is_excused_by_overload_at_its_own_time(
    begin_s, end_s, last_s, is_excused
):
    proof = tuple(timed_run(op(at, "fail") for at in (30, 31, last_s)).history)
    evidence = overloaded(begin_s, end_s)
    assert (not left(evidence, "no-recovery", operations=proof)) == is_excused
    for other in ("no-leader", "stale-read"):
        assert left(evidence, other, operations=proof)


def test_replicas_that_differ_after_the_system_has_settled_are_not_just_late():
    evidence = overloaded(0, 99)
    assert not left(evidence, "diverged-replicas", "no-leader")
    settled = (*evidence.phases, (99, Phase(name="final", time_ns=ns(60), settled=True)))
    evidence = replace(evidence, phases=settled)
    assert left(evidence, "diverged-replicas", "no-leader") == ["diverged-replicas"]


def test_a_daemon_that_has_exited_is_not_just_late():
    down = Rule.DOWN_DAEMON.record("it is down", node="n1", daemon="db").to_note(0)
    assert left(overloaded(0, 99, down), "no-recovery") == ["no-recovery"]


def test_a_wrong_answer_is_never_excused_and_an_excused_run_is_unknown():
    evidence = overloaded(0, 99)
    assert left(evidence, "stale-read", "no-recovery") == ["stale-read"]
    late = [Anomaly(name=name, explanation=name) for name in ("no-leader", "unanswered-ask")]
    verdict = withdraw_overload_anomalies(invalid(late, tried=3), evidence)
    assert (verdict.status, verdict.stats) == ("unknown", {"tried": 3, "withdrawn": "no-leader"})
    assert {record.excused: record.rule for record in verdict.rules} == {
        "no-leader": "overload-in-recovery",
        "unanswered-ask": "overload",
    }
    assert "89.0 s" in verdict.reasons[0]


@pytest.mark.parametrize(("begin_s", "is_excused"), [(80, False), (95, True)])
def test_the_bound_of_an_unreadable_key_ends_with_its_last_read(begin_s, is_excused):
    reads = tuple(timed_run([op(100, "fail")]).history)
    found = left(overloaded(begin_s, begin_s + 3), "unavailable-key", operations=reads)
    assert (not found) == is_excused


@pytest.mark.parametrize(("begin_s", "is_excused"), [(15, False), (35, True), (51, False)])
def test_only_overload_during_its_attempts_excuses_a_missing_failover(begin_s, is_excused):
    proof = tuple(timed_run([op(20, "fail"), op(40, "fail")]).history)
    found = left(overloaded(begin_s, begin_s + 3), "no-failover", operations=proof)
    assert (not found) == is_excused


@pytest.mark.parametrize(("begin_s", "is_excused"), [(20, False), (25, True), (29, False)])
def test_overload_before_a_comparison_in_the_load_excuses_a_stuck_replica(begin_s, is_excused):
    evidence = overloaded(begin_s, begin_s + 3)
    evidence = replace(evidence, facts={**evidence.facts, "compared_in_load_ns": ns(30)})
    assert (not left(evidence, "stuck-replica")) == is_excused
    assert left(evidence, "diverged-replicas")


@pytest.mark.parametrize(
    ("begin_s", "status"), [(15, "invalid"), (19, "unknown"), (29, "unknown"), (31, "invalid")]
)
def test_only_overload_during_its_measurements_excuses_a_missed_objective(begin_s, status):
    timing = Timing(start_ns=ns(20), end_ns=ns(30))
    verdict = invalid([Anomaly(name="high-latency", explanation="", timing=timing)])
    assert withdraw_overload_anomalies(verdict, overloaded(begin_s, begin_s + 3)).status == status
