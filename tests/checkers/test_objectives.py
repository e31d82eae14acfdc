"""A missed objective is invalid, unless chance or an overloaded machine may explain it."""

import random
from fractions import Fraction

import pytest
from outage_walk import walk_outage
from scaling import scaled
from timed_runs import fault, ns, op, timed_run

from splitbrain import Anomaly, Checker, Objectives, Status, Timing, UsageError, Verdict, judge
from splitbrain.analysis.controller_pause import overload_note
from splitbrain.checkers.every_run.availability import Availability
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.objectives import (
    OBJECTIVES,
    REQUESTED,
    SMALL_SAMPLES_WARN,
    ObjectiveResult,
    combine_objectives,
    parse_objectives,
)
from splitbrain.core.run import Plan
from splitbrain.core.script import TRANSCRIPT, RequiredBlock, SourceLine, Transcript
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.objectives import describe_objectives
from splitbrain.engine.store.run_directory import plan_from_value, plan_to_value
from splitbrain.runs.simulate import simulate

STEADY = [op(tick / 20) for tick in range(80)]
STALLED = [*STEADY, *[op(4.5, "info", took_s=2)] * 3, op(7)]
BUSY = [op(tick / 50) for tick in range(400)]


def make_run(operations, limits, *, overload_s=None, pace=1.0, is_of_0_10=False):
    notes = [overload_note(*map(ns, overload_s))] if overload_s else []
    facts = {OBJECTIVES: [limits], REQUESTED: [limits], "pace": pace}
    facts |= {} if is_of_0_10 else {SMALL_SAMPLES_WARN: True}
    return timed_run(operations, [fault("kill", 4, 6)], {"main": 0, "heal": 8}, notes, facts)


def check(operations, limits, **circumstances):
    return judge(make_run(operations, limits, **circumstances), "availability")


@pytest.mark.parametrize(
    ("name", "missed", "met", "anomaly"),
    [
        ("max_failed", 2, 3, "failed-requests"),
        ("min_success_share", 0.97, 0.96, "failed-requests"),
        ("max_outage_s", 2, 2.501, "long-outage"),
        ("p99_ms", 1999, None, "high-latency"),
        ("min_throughput_share", 0.5, None, "low-throughput"),
    ],
)
def test_each_limit_has_its_anomaly(name, missed, met, anomaly):
    assert check(BUSY, {name: missed}).valid
    assert met is None or check(STALLED, {name: met}).valid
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
        (BUSY, {"max_failed": 400}),
        (BUSY, {"max_outage_s": 8}),
        ([*BUSY[:380], *[op(7.7, "fail")] * 3], {"max_outage_s": 1}),
        ([*[op(1, "fail")] * 30, *[op(2, took_s=0.2)] * 20], {"p50_ms": 100}),
    ],
)
def test_a_limit_that_was_not_tested_is_unknown(operations, limits):
    verdict = check(operations, limits)
    assert verdict.status is Status.UNKNOWN
    assert [result["status"] for result in verdict.stats["objectives"]] == ["unknown"]


@pytest.mark.parametrize(
    ("operations", "limits"),
    [
        (BUSY, {"min_throughput_share": 0.05}),
        (BUSY[:2], {"max_outage_s": 1}),
        (BUSY[:299], {"p99_ms": 100}),
        (BUSY[:59], {"p95_ms": 100}),
        (BUSY, {"min_success_share": 0.999}),
    ],
)
def test_a_limit_that_few_requests_have_met_only_meets_a_guard(operations, limits):
    verdict = check(operations, limits)
    assert verdict.valid
    assert [record.rule for record in verdict.rules] == ["probable-mistake"]
    assert check(operations, limits, is_of_0_10=True).status is Status.UNKNOWN


def test_a_redundant_limit_is_no_mistake():
    verdict = check(BUSY, {"p50_ms": 1000, "p99_ms": 100})
    assert verdict.valid
    assert not verdict.warnings


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (op(5, "info", took_s=2), Status.UNKNOWN),
        (op(5, "fail", took_s=2), Status.UNKNOWN),
        (op(5, "info", took_s=None), Status.UNKNOWN),
        (op(5, "info", took_s=0.1, error="gave up"), Status.UNKNOWN),
        (op(5, "fail", took_s=0.1, error="timed out"), Status.UNKNOWN),
        (op(5, "fail", error="no leader"), Status.VALID),
        (op(5, "info", error="connection reset"), Status.VALID),
        (op(5, took_s=2), Status.VALID),
    ],
)
def test_a_request_that_was_given_up_may_have_taken_any_time(request_, status):
    assert check([*BUSY, *[request_] * 5], {"p99_ms": 2500}).status is status
    assert check([*BUSY, *[request_] * 4], {"p99_ms": 2500}).valid


@pytest.mark.parametrize(
    ("outcome", "limit_ms", "status"),
    [("ok", 100, Status.UNKNOWN), ("ok", 2000, Status.VALID), ("info", 2000, Status.UNKNOWN)],
)
def test_requests_that_a_stall_held_back_count_against_a_percentile(outcome, limit_ms, status):
    stalled = [*BUSY[:250], *[op(5, outcome, took_s=1.5)] * 3, *BUSY[325:]]
    assert check(stalled, {"p99_ms": limit_ms}).status is status


def test_a_slow_cluster_gets_more_time():
    slow = [op(tick / 50, took_s=0.15) for tick in range(400)]
    verdict = check([*slow[:200], *slow[202:]], {"p99_ms": 100, "max_outage_s": 0.1}, pace=2.0)
    assert verdict.valid
    assert [result["limit"] for result in verdict.stats["objectives"]] == [0.2, 200]


def check_block(operations, until_s, *, faults=(), pauses_s=(), **limits):
    """Judge a block that begins at 1 s, in a load of 8 s."""
    block = RequiredBlock(Objectives(**limits), SourceLine("test_it.py", 3, ""), ns(1), ns(until_s))
    pauses_ns = [(ns(start), ns(end)) for start, end in pauses_s]
    facts = {TRANSCRIPT: Transcript(blocks=[block], pauses_ns=pauses_ns).to_value()}
    evidence = timed_run(operations, faults, {"main": 0, "heal": 8}, facts=facts)
    return judge(evidence, "availability")


def refuse(from_s, until_s):
    """Return requests for 12 s, which fail between two times."""
    return [op(at / 10, "fail" if from_s <= at / 10 < until_s else "ok") for at in range(120)]


@pytest.mark.parametrize(
    ("outage_s", "block_end_s", "fault_s", "status"),
    [
        ((2, 4.5), 2.3, None, Status.INVALID),
        ((2, 2.8), 2.3, None, Status.VALID),
        ((2.5, 6), 2.3, None, Status.VALID),
        ((7.5, 10), 8, None, Status.INVALID),
        ((2, 4.5), 2.3, 2.4, Status.UNKNOWN),
        ((2, 4.5), 2.3, 3.5, Status.INVALID),
    ],
)
def test_an_outage_that_begins_in_a_block_counts_whole(outage_s, block_end_s, fault_s, status):
    faults = [fault("kill", fault_s, 4.5)] if fault_s else []
    verdict = check_block(refuse(*outage_s), block_end_s, faults=faults, max_outage_s=1)
    assert verdict.status is status


def test_the_requests_of_a_test_without_load_show_outages():
    assert check_block(refuse(0, 0), 6, pauses_s=[(0, 8)], max_outage_s=1).valid
    verdict = check_block(refuse(2, 4), 6, pauses_s=[(0, 8)], max_outage_s=1)
    assert verdict.status is Status.INVALID


def test_a_limit_that_outlasts_a_test_is_unknown_in_a_block_and_else_set_aside():
    assert check_block(BUSY, 2, max_outage_s=3600).status is Status.UNKNOWN
    facts = {OBJECTIVES: [{"max_outage_s": 3600}], TRANSCRIPT: Transcript().to_value()}
    verdict = Availability().check(timed_run(BUSY, facts=facts))
    assert not verdict.judges
    assert verdict.stats["objectives"][0]["status"] == "not-applied"


def test_the_measurements_of_a_block_match_a_brute_force():
    for seed in range(scaled(400)):
        rng = random.Random(seed)
        rows = [
            (start, start + rng.choice([0, 1, 1, 3]), rng.choice(["ok", "fail", "info"]))
            for start in rng.choices(range(12), k=rng.randint(1, 15))
        ]
        last = rng.randint(2, 8)
        operations = [op(start, outcome, took_s=end - start) for start, end, outcome in rows]
        limits = {"max_failed": 0, "min_success_share": 1, "max_outage_s": 99, "p95_ms": 10**6}
        results = check_block(operations, last, **limits).stats["objectives"]
        measured = {result["name"]: result["measured"] for result in results}

        sent = [row for row in rows if 1 <= row[0] <= last]
        if not sent:
            assert set(measured.values()) == {None}, seed
            continue
        failed = sum(outcome != "ok" for _, _, outcome in sent)
        latencies = [1000 * (end - start) for start, end, _ in sent]
        successes = [end for _, end, outcome in rows if outcome == "ok"]
        history_end = max(8, *(end for _, end, _ in rows))
        served = min((at for at in successes if at >= last), default=history_end)
        previous = max((at for at in successes if at < last), default=-1)
        # The outage across the end of the block counts only if a request of it had begun by then.
        has_begun = any(start <= last and end > previous and end >= 1 for start, end, _ in rows)
        assert measured == {
            "max_failed": failed,
            "min_success_share": (len(sent) - failed) / len(sent),
            "max_outage_s": walk_outage(rows, 1, served if has_begun else last, ()),
            "p95_ms": min(
                limit
                for limit in latencies
                if 100 * sum(other <= limit for other in latencies) >= 95 * len(sent)
            ),
        }, seed


def test_p99_is_the_same_in_statistics_impact_and_objectives():
    rng = random.Random(1)
    operations = [
        op(4 + tick / 200, rng.choice(["ok", "fail"]), took_s=rng.randint(1, 9999) / 10**5)
        for tick in range(350)
    ]
    evidence = make_run(operations, {"p99_ms": 100})
    (result,) = Availability().check(evidence).stats["objectives"]
    assert Stats().check(evidence).stats["latency_ms"]["read"]["p99"] == result["measured"]
    assert measure_impact(evidence)[0].periods["during"].p99_ms == result["measured"]


def test_each_limit_is_described_once_by_its_worst_result():
    results = [
        ObjectiveResult(name="p99_ms", limit=200, measured=12.345, status="met"),
        ObjectiveResult(name="p99_ms", limit=200, measured=1.0, status="met"),
        ObjectiveResult(name="min_success_share", limit=1, measured=0.99996, status="missed"),
    ]
    assert describe_objectives(results, UNICODE) == [
        "✗ min_success_share 0.99996 (limit 1)",
        "✓ p99_ms 12.3 (limit 200)",
    ]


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


@pytest.mark.thorough
def test_a_replay_only_warns_of_a_small_sample():
    limits = Objectives(p99_ms=5000)
    plan = Plan(
        system="raft",
        workload="register",
        cluster="sim",
        node_count=3,
        time_limit_s=1,
        rate_hz=30,
        objectives=limits,
    )
    of_0_10 = {**plan_to_value(plan), "doubts_small_samples": True}
    assert simulate(plan_from_value(of_0_10)).verdicts["availability"].status is Status.VALID


def test_an_outage_is_proved_by_its_own_requests():
    (anomaly,) = check(STALLED, {"max_outage_s": 2}).anomalies
    assert anomaly.timing.samples == 4  # with the success that ends it
    assert {operation.start_ns for operation in anomaly.operations} == {ns(4.5), ns(7)}


@pytest.mark.parametrize("count", [25, 80, 400])
def test_of_equally_slow_operations_the_earliest_are_the_proof(count):
    operations = [op(tick / 128, took_s=0.5 if tick % 5 else 0.25) for tick in range(count)]
    (anomaly,) = check(operations, {"p50_ms": 100}).anomalies
    assert [it.start_ns for it in anomaly.operations] == [ns(it / 128) for it in (1, 2, 3, 4, 6)]
