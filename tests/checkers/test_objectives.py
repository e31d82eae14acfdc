"""A missed objective is invalid, unless chance or an overloaded machine may explain it."""

from __future__ import annotations

import random
from fractions import Fraction

import pytest
from scaling import scaled
from timed_runs import fault, ns, op, timed_run

from splitbrain import Anomaly, Checker, Objectives, Status, Timing, UsageError, Verdict, judge
from splitbrain.analysis.controller_pause import overload_note
from splitbrain.checkers.every_run.availability import Availability
from splitbrain.core.objectives import OBJECTIVES, combine_objectives, parse_objectives

STEADY = [op(tick / 20) for tick in range(80)]
STALLED = [*STEADY, *[op(4.5, "info", took_s=2)] * 3, op(7)]


def make_run(operations, limits, *, overload_s=None, pace=1.0):
    notes = [overload_note(*map(ns, overload_s))] if overload_s else []
    facts = {OBJECTIVES: [limits], "pace": pace}
    return timed_run(operations, [fault("kill", 4, 6)], {"main": 0, "heal": 8}, notes, facts)


def check(operations, limits, **circumstances):
    return judge(make_run(operations, limits, **circumstances), "availability")


@pytest.mark.parametrize(
    ("name", "missed", "met", "anomaly"),
    [
        ("max_failed", 2, 3, "failed-requests"),
        ("min_success_share", 0.97, 0.96, "failed-requests"),
        ("max_outage_s", 2, 2.501, "long-outage"),
        ("p99_ms", 1999, 2000, "high-latency"),
        ("min_throughput_share", 0.5, 0.0125, "low-throughput"),
    ],
)
def test_each_limit_has_its_anomaly(name, missed, met, anomaly):
    assert check(STALLED, {name: met}).valid
    assert [item.name for item in check(STALLED, {name: missed}).anomalies] == [anomaly]
    assert check(STALLED, {name: missed}, overload_s=(1, 2)).status is Status.INVALID
    assert check(STALLED, {name: missed}, overload_s=(5, 6)).status is Status.UNKNOWN


def test_overload_does_not_excuse_a_prompt_error():
    refused = [*STALLED, op(5, "fail", error="502")]
    (anomaly,) = check(refused, {"max_failed": 0}, overload_s=(0, 8)).anomalies
    assert [operation.error for operation in anomaly.operations] == ["502"]


@pytest.mark.parametrize(
    ("operations", "limits"),
    [
        ([*STEADY, op(5, took_s=1)], {"p99_ms": 100}),
        ([op(5, took_s=1)] * 19, {"p50_ms": 100}),
        ([op(1, "info", took_s=2), op(5)], {"max_outage_s": 1}),
        ([*STEADY, *[op(5)] * 70], {"min_throughput_share": 0.9}),
    ],
)
def test_a_miss_with_few_samples_is_unknown(operations, limits):
    verdict = check(operations, limits)
    assert verdict.status is Status.UNKNOWN
    assert [record.rule for record in verdict.rules] == ["too-few-samples"]


@pytest.mark.parametrize(
    ("operations", "limits"),
    [
        (STEADY, {"max_failed": 0, "f": "write"}),
        ([op(1, "fail")] * 30, {"p99_ms": 100}),
        ([op(1, "fail")] * 30, {"max_outage_s": 10}),
        ([op(5)] * 30, {"min_throughput_share": 0.5}),
    ],
)
def test_a_limit_that_was_not_tested_is_unknown(operations, limits):
    assert check(operations, limits).status is Status.UNKNOWN


def test_a_slow_cluster_gets_more_time():
    assert check(STALLED, {"p99_ms": 1000, "max_outage_s": 1.5}, pace=2.0).valid


def test_missed_limits_match_a_brute_force():
    for seed in range(scaled(400)):
        rng = random.Random(seed)
        rows = [
            (rng.randrange(10), rng.choice(["ok", "ok", "fail", "info"]), rng.randint(1, 4), f)
            for f in rng.choices(["read", "write"], k=rng.randint(1, 20))
        ]
        tenths = rng.randint(1, 10)
        limits = {"min_success_share": tenths / 10, "p50_ms": rng.randint(1, 4), "f": "read"}
        operations = [op(at, outcome, took_s=ms / 1000, f=f) for at, outcome, ms, f in rows]

        counted = [(outcome, ms) for at, outcome, ms, f in rows if f == "read" and at <= 8]
        expected = set()
        if sum(outcome == "ok" for outcome, _ in counted) < Fraction(tenths, 10) * len(counted):
            expected.add("failed-requests")
        if 2 * sum(ms > limits["p50_ms"] for _, ms in counted) > len(counted):
            expected.add("high-latency")
        verdict = Availability().check(make_run(operations, limits))
        assert {anomaly.name for anomaly in verdict.anomalies} == expected, seed


class TooSlow(Checker):
    def check(self, evidence):
        timing = Timing(samples=evidence.history.took_effect.sum())
        return Verdict.of([Anomaly(name="sluggish", explanation="it is", timing=timing)])


def test_a_users_checker_gets_the_same_treatment():
    assert judge(make_run(STEADY[:20], {}), TooSlow).status is Status.INVALID
    assert judge(make_run(STEADY[:19], {}), TooSlow).status is Status.UNKNOWN
    assert judge(make_run(STEADY, {}, overload_s=(1, 2)), TooSlow).status is Status.UNKNOWN


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"f": "read"}, "no limit"),
        ({"p99ms": 1}, "p99_ms"),
        ({"p99_ms": "1s"}, "a number"),
        ({"max_failed": 0.5}, "whole number"),
        ({"min_success_share": 99}, "at most 1"),
    ],
)
def test_a_senseless_objective_is_refused(values, message):
    with pytest.raises(UsageError, match=message):
        parse_objectives(values)


def test_a_run_overrides_only_the_same_limit_of_its_system():
    of_system = Objectives(max_failed=0, p99_ms=10)
    of_reads = Objectives(p99_ms=5, f="read")
    assert combine_objectives(of_system, of_reads) == [of_system, of_reads]
    assert combine_objectives(of_system, Objectives(p99_ms=50)) == [
        Objectives(max_failed=0, p99_ms=50)
    ]
