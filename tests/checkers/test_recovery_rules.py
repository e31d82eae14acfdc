"""Recovery compared with its definition, and the limits of its parts, each from both sides."""

import itertools
import random

import numpy as np
import pytest
from scaling import scaled
from timed_runs import fault, ns, op, promised_wipe, timed_run

from splitbrain.analysis.recovery.model import NEVER, Service
from splitbrain.checkers.every_run.down_daemons import judge_daemons
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.checkers.every_run.refusals import count_prompt_refusals
from splitbrain.core.evidence import OWN_CLIENTS, RETRIES_FACT, ExpectedEvidence, Log
from splitbrain.core.journal import LATE_REPLY, Note
from splitbrain.core.rules import Rule

HEALED, BOUND = 20, 9
PARTITION = fault("partition", 10, HEALED)
FACTS = {"recovery_bound_s": BOUND}


def judged(operations, faults=(PARTITION,), **fields):
    return Recovery().check(timed_run(operations, faults, facts=FACTS, **fields))


def by_definition(rows):
    """Return the status, the time to recover, and the failures within and after the bound."""
    limit = HEALED + BOUND
    successes = [at + took for at, took, outcome in rows if outcome == "ok" and at + took >= HEALED]
    failures = sorted(at for at, _, outcome in rows if outcome != "ok" and at >= HEALED)
    within, late = [at for at in failures if at < limit], [at for at in failures if at >= limit]
    stays_down = len(late) >= 3 and not any(it == "ok" and at >= limit for at, _, it in rows)
    longest_gap = max(b - a for a, b in itertools.pairwise([HEALED, *within, limit]))
    recovery = min(successes) - HEALED if successes else None
    if recovery is not None and recovery <= BOUND:
        status = "unknown" if stays_down else "valid"
    else:
        was_tried = len(within) >= 3 and longest_gap <= BOUND / 3
        status = "invalid" if stays_down or was_tried else "unknown"
    return status, recovery, within, late, (late if stays_down else within)[:3]


@pytest.mark.thorough
def test_recovery_equals_its_definition():
    seen = set()
    for seed in range(scaled(2000)):
        rng = random.Random(seed)
        rows = [
            (rng.randint(18, 32), rng.randint(0, 2), rng.choice(["ok", *["fail", "info"] * 3]))
            for _ in range(rng.randint(1, 9))
        ]
        status, recovery, within, late, proof = by_definition(rows)
        verdict = judged(op(at, outcome, took_s=took) for at, took, outcome in rows)
        figures = ("recovery_s", "failed_within_bound", "failed_after_bound")
        assert verdict.status == status, rows
        assert [*map(verdict.stats.get, figures)] == [recovery, len(within), len(late)], rows
        for anomaly in verdict.anomalies:
            assert [one.start_ns for one in anomaly.operations] == [*map(ns, proof)], rows
            assert (f"though {len(within)} operation" in anomaly.explanation) == bool(within), rows
            assert (f"; {len(late)} later operation" in anomaly.explanation) == bool(late), rows
        if status == "unknown" and recovery is None:
            assert f" {len(within) + len(late)} operations" in verdict.reasons[0], rows
        seen.add(status)
    assert seen == {"valid", "unknown", "invalid"}


@pytest.mark.parametrize(
    ("at_s", "status"),
    [(19.9, "invalid"), (20, "unknown"), (25, "unknown"), (29, "unknown"), (29.1, "invalid")],
)
def test_only_a_late_reply_within_the_bound_shows_that_the_system_was_just_slow(at_s, status):
    late = Note(text=LATE_REPLY, time_ns=ns(at_s), data={"outcome": "ok"})
    assert judged([op(at, "info") for at in (30, 31, 32)], notes=[late]).status == status


def test_quiet_periods_are_the_times_between_faults():
    for seed in range(scaled(500)):
        rng = random.Random(seed)
        spans = [(at, at + rng.randint(1, 4)) for at in rng.sample(range(1, 12), rng.randint(1, 4))]
        faulty = {at for span in spans for at in range(*span)}
        expected = [
            (ns(at + 1), min((ns(later) for later in faulty if later > at), default=NEVER))
            for at in sorted(faulty)
            if at + 1 not in faulty
        ]
        run = timed_run(faults=[fault("kill", *span) for span in spans])
        periods = Service(run.history, run, BOUND).quiet_periods[1:]
        assert [(period.from_ns, period.until_ns) for period in periods] == expected, spans


def writes_fail(begin_s, until_s, end_s, kinds=("write",)):
    """Ten reads and ten of each kind a second; those fail in a time."""
    return [
        op(at / 10, "fail" if f != "read" and begin_s <= at / 10 < until_s else "ok", f=f)
        for at in range(100, round(end_s * 10))
        for f in ("read", *kinds)
    ]


SHORT = (fault("partition", 19, HEALED),)


def test_the_time_to_recover_is_that_of_the_slowest_kind_after_the_last_fault():
    assert judged(writes_fail(19, 24.5, 26), SHORT).stats["recovery_s"] == 4.501
    assert judged(writes_fail(21, 24.5, 26), SHORT).stats["recovery_s"] == 0.001
    earlier = judged(writes_fail(19, 24.5, 27), (*SHORT, fault("kill", 25, 26)))
    assert earlier.stats["recovery_s"] == 0.001


@pytest.mark.parametrize(("end_s", "count"), [(20.9, 0), (21.2, 1), (29.1, 1)])
@pytest.mark.parametrize("has_retries", [False, True])
def test_a_kind_that_still_fails_is_named_and_unknown_if_it_should_have_been_retried(
    end_s, count, has_retries
):
    facts = FACTS | ({RETRIES_FACT: {"timeout_s": 1.0}} if has_retries else {})
    verdict = Recovery().check(timed_run(writes_fail(19, 99, end_s), SHORT, facts=facts))
    texts = verdict.reasons if has_retries else verdict.warnings
    assert (verdict.status, len(texts)) == ("unknown" if has_retries and count else "valid", count)
    for text in texts:
        assert f"no write succeeded for {end_s - 20.1:.1f} s" in text
        assert verdict.stats["recovery_s"] is None


def test_a_kind_that_fails_beyond_the_bound_but_too_seldom_for_a_proof_is_unknown():
    assert judged(writes_fail(19, 99, 29.2), SHORT).status == "unknown"


def test_an_outage_names_the_other_kinds_and_shows_its_beginning_middle_and_end():
    (anomaly,) = judged(writes_fail(19, 99, 31, ("add", "write")), SHORT).anomalies
    assert anomaly.explanation.startswith("no add succeeded for 10.9 s")
    assert "write failed too" in anomaly.explanation
    assert [one.start_ns for one in anomaly.operations] == [ns(20), ns(25.5), ns(30.9)]


@pytest.mark.parametrize(("end_s", "status"), [(29.2, "unknown"), (29.3, "invalid")])
def test_failed_retries_prolong_the_outage_of_a_kind(end_s, status):
    phases, facts = (
        {"main": 0, "final": 25, "retry": 26},
        FACTS | {RETRIES_FACT: {"timeout_s": 1.0}},
    )
    run = timed_run(writes_fail(19, 99, end_s), SHORT, phases, facts=facts)
    assert Recovery().check(run).status == status


def test_only_an_outage_that_did_not_end_by_itself_has_its_refusals_counted():
    assert judged(writes_fail(19, 30, 31), SHORT).anomalies[0].prompt_refusals == 0
    cured = judged(writes_fail(19, 30.5, 31), (*SHORT, fault("kill", 30, 30.5)))
    assert cured.anomalies[0].prompt_refusals == cured.stats["prompt_refusals"] == 100
    assert judged(writes_fail(19, 99, 31), SHORT).anomalies[0].prompt_refusals == 110


@pytest.mark.parametrize(
    ("prompt", "slow", "counted"), [(49, 0, 0), (50, 0, 50), (80, 20, 80), (79, 21, 0)]
)
def test_refusals_count_if_they_are_many_and_nearly_all_took_half_a_second(prompt, slow, counted):
    durations_s = [0.5] * prompt + [0.501] * slow
    run = timed_run(op(at, "fail", took_s=took_s) for at, took_s in enumerate(durations_s, 1))
    count = count_prompt_refusals(Service(run.history, run, BOUND), np.arange(len(durations_s)))
    assert count == counted


@pytest.mark.parametrize(("kind", "counted"), [("partition", 50), ("kill", 0)])
def test_a_refused_connection_is_no_answer_if_a_daemon_may_still_be_starting(kind, counted):
    refused = [op(at, "fail", error="Connection refused") for at in range(50)]
    run = timed_run(refused, [fault(kind, 0, 1)])
    count = count_prompt_refusals(Service(run.history, run, BOUND), np.arange(50))
    assert count == counted


DOWN = Rule.DOWN_DAEMON.record(
    "db on n1 stays down: [INFO] bad term 7", node="n1", daemon="db"
).to_note(0)
WATCHED = ExpectedEvidence(marks_exits=True)


@pytest.mark.parametrize(
    ("faults", "expected", "outcome", "status"),
    [
        ([], WATCHED, "ok", "invalid"),
        ([], WATCHED, "fail", "unknown"),
        ([], ExpectedEvidence(), "ok", "unknown"),
        ([], None, "ok", "unknown"),
        ([fault("corruption", 1, 2)], WATCHED, "ok", "valid"),
        ([fault("corruption", 1, 2, ["n2"])], WATCHED, "ok", "invalid"),
        ([fault("wipe", 1, 2)], WATCHED, "ok", "unknown"),
        ([promised_wipe(1, 2)], WATCHED, "ok", "invalid"),
        ([promised_wipe(1, 2, unsettled="n1 is down")], WATCHED, "ok", "invalid"),
    ],
)
def test_a_daemon_that_stays_down_is_accused_only_without_an_excuse(
    faults, expected, outcome, status
):
    run = timed_run([op(0, outcome)], faults, notes=[DOWN], expected=expected)
    assert judge_daemons(run.history, run).status == status


@pytest.mark.parametrize(("recovery_s", "name"), [(0.0, "daemon-down"), (None, "no-recovery")])
def test_a_down_daemon_is_an_outage_if_the_others_do_not_serve(recovery_s, name):
    others = (
        Log(node="n2", daemon="db", text="panic: other node"),
        Log(node="n1", daemon="agent", text="panic: other daemon"),
        Log(node="n1", daemon="db", text="panic: long before the end", truncated=True),
    )
    run = timed_run([op(0)], notes=[DOWN], expected=WATCHED, logs=others)
    (anomaly,) = judge_daemons(run.history, run, others_serve=recovery_s is not None).anomalies
    assert (anomaly.name, anomaly.signature) == (name, "bad term N")


def test_a_crash_loop_is_dated_by_the_first_exit_that_is_like_the_last():
    exits = [("bad magic", 1), ("bad term", 2), ("other", 3), ("bad term", 4)]
    text = "".join(
        f"FATAL {why}\nsplitbrain: it ended by itself with status 1 at Unix time {at}.0\n"
        for why, at in exits
    )
    logs = (Log(node="n1", daemon="db", text=text),)
    run = timed_run([op(0)], notes=[DOWN], expected=WATCHED, logs=logs, epoch_ns=0)
    (anomaly,) = judge_daemons(run.history, run).anomalies
    assert (anomaly.signature, anomaly.evidence[0]["time_ns"]) == ("bad term", ns(2))


@pytest.mark.parametrize(("count", "times"), [(0, None), (1, "once"), (2, "2 times")])
def test_restarts_by_the_keeper_are_a_warning(count, times):
    text = "splitbrain: it ended by itself, and was started again\n" * count
    run = timed_run([op(0)], logs=(Log(node="n1", daemon="db", text=text),))
    verdict = judge_daemons(run.history, run)
    assert verdict.valid
    assert [times in warning for warning in verdict.warnings] == [True] * bool(count)


def test_operations_that_need_no_system_say_nothing_about_its_recovery():
    failures = [op(0), *(op(at, "fail") for at in (30, 31, 32))]
    verdict = Recovery().check(timed_run(failures, [PARTITION], facts=FACTS | {OWN_CLIENTS: True}))
    assert (verdict.status, verdict.judges) == ("valid", False)


@pytest.mark.parametrize(("outcome", "status"), [("ok", "invalid"), ("fail", "valid")])
def test_a_client_marks_its_refusals_only_by_successes_that_were_not_applied(outcome, status):
    operations = [*writes_fail(19, 99, 31, ("cas",)), op(5, outcome, f="cas", applied=False)]
    assert judged(operations, SHORT).status == status


@pytest.mark.parametrize(("faulty_until_s", "is_outage"), [(18, True), (10.2, False)])
def test_failures_during_earlier_faults_do_not_make_an_outage_likely(faulty_until_s, is_outage):
    """Writes nearly always fail until 18 s, and then work for a second."""
    operations = [
        *(op(10.2 + n / 200, "fail", f="write") for n in range(1500)),
        *writes_fail(19, 99, 31),
    ]
    faults = (fault("kill", 10.1, faulty_until_s), *SHORT)
    assert bool(judged(operations, faults).anomalies) == is_outage


@pytest.mark.parametrize(("last_s", "status"), [(28.9, "unknown"), (29.05, "invalid")])
def test_a_system_may_have_recovered_between_two_rounds_of_final_reads(last_s, status):
    operations = [op(1), *(op(at, "fail") for at in (*range(20, 29), last_s)), op(29.1)]
    assert judged(operations, phases={"main": 0, "final": HEALED}).status == status


@pytest.mark.parametrize(
    ("kinds", "has_hint"), [("kill disk", True), ("disk kill", False), ("pause partition", False)]
)
def test_an_outage_after_a_disk_error_points_to_the_restart_of_daemons(kinds, has_hint):
    first, last = kinds.split()
    faults = (fault(first, 2, 3), fault(last, 19, HEALED))
    for operations in (writes_fail(19, 99, 31), [op(1), *(op(at, "fail") for at in (30, 31, 32))]):
        (anomaly,) = judged(operations, faults).anomalies
        assert ("`to_restart`" in anomaly.explanation) == has_hint
