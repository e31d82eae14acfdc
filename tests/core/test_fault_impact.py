"""The impact of faults equals a count that goes through every second and every operation."""

import random

from outage_walk import walk_outage
from scaling import scaled
from timed_runs import fault, ns, op, timed_run

from splitbrain import during_faults
from splitbrain.core import load_meter
from splitbrain.core.fault_impact import build_impact_frame, measure_impact
from splitbrain.core.script import TRANSCRIPT, Transcript
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.impact import describe_worst_fault

END = 30


def count_figures(requests, name, first, last, paused):
    if name == "during":
        chosen = [row for row in requests if row[0] <= last and row[1] >= first]
    else:
        chosen = [row for row in requests if first < row[0] and row[1] < last]
    latencies = [1000 * (end - start) for start, end, _ in chosen]

    def find_percentile(percent):
        for limit in sorted(latencies):
            if 100 * sum(other <= limit for other in latencies) >= percent * len(latencies):
                return limit
        return None

    seconds = len(set(range(first, last)) - paused)
    ends = [end for _, end, outcome in requests if outcome == "ok" and first <= end <= last]
    successes = sum(not {end - 1, end} <= paused for end in ends)
    return {
        "duration_s": seconds,
        "requests": len(chosen),
        "failed": sum(outcome != "ok" for _, _, outcome in chosen),
        "ok_per_s": round(successes / seconds, 1) if seconds else None,
        "longest_outage_s": walk_outage(requests, first, last, paused),
        "p50_ms": find_percentile(50),
        "p99_ms": find_percentile(99),
        "max_ms": find_percentile(100),
    }


def test_the_figures_match_a_brute_force(monkeypatch):
    monkeypatch.setattr(load_meter, "CHUNK_ROWS", 3)
    for seed in range(scaled(300)):
        rng = random.Random(seed)
        requests = [
            (start, start + rng.choice([1, 1, 2, 7]), rng.choice(["ok", "ok", "fail", "info"]))
            for start in rng.choices(range(1, END - 7), k=rng.randint(1, 20))
        ]
        starts = sorted(rng.sample(range(1, END - 8), rng.randint(1, 3)))
        windows = [(start, start + rng.randint(1, 8)) for start in starts]
        pause = range(10, rng.choice([10, 14]))
        evidence = timed_run(
            [op(start, outcome, took_s=end - start) for start, end, outcome in requests],
            [fault("kill", *window) for window in windows],
            {"main": 0, "heal": END},
            facts={TRANSCRIPT: Transcript(pauses_ns=[(ns(10), ns(pause.stop))]).to_value()},
        )

        edges = [0, END, *(edge for window in windows for edge in window)]
        for impact, (start, end) in zip(measure_impact(evidence), windows, strict=True):
            periods = {
                "before": (max(edge for edge in edges if edge < start), start),
                "during": (start, end),
                "after": (end, min(edge for edge in edges if edge > end)),
            }
            for name, (first, last) in periods.items():
                expected = count_figures(requests, name, first, last, set(pause))
                others = [window for window in windows if window != (start, end)]
                expected["other_faults"] = sum(a < last and b > first for a, b in others)
                figures = impact.periods[name]
                assert {key: getattr(figures, key) for key in expected} == expected, (seed, name)
            assert impact.outage_s == walk_outage(requests, start, periods["after"][1], pause)
            during = during_faults(evidence.history, [impact.fault])
            assert impact.periods["during"].requests == during.sum()


def measure_after_steady_load(operations, **facts):
    steady = [op(tick / 30) for tick in range(60)]
    phases = {"main": 0, "heal": 6}
    faults = [fault("pause", 2, None)]
    return measure_impact(timed_run([*steady, *operations], faults, phases, facts=facts))


def test_a_stall_shows_the_requests_that_were_not_sent():
    impacts = measure_after_steady_load([op(at, "info", took_s=1.99) for at in (2.001, 4) * 3])
    frame = build_impact_frame(impacts).set_index("period")
    assert frame.unsent.to_dict() == {"before": 0, "during": 113}
    line = describe_worst_fault(impacts, UNICODE)
    assert (
        line == "worst fault pause-2: outage 4.0 s, 6 of 6 did not succeed, 113 could not be sent"
    )


def test_a_workload_that_asks_less_has_no_outage_and_nothing_unsent():
    (impact,) = measure_after_steady_load([op(3), op(5)])
    assert impact.periods["during"].unsent == 0
    assert impact.outage_s == 0.001


def test_a_comparison_of_replicas_is_no_outage():
    (impact,) = measure_after_steady_load([op(3, "fail"), op(5)], clients_held_until_ns=[ns(5)])
    assert impact.outage_s == 0.002


def test_a_run_without_faults_has_an_empty_frame():
    assert build_impact_frame(measure_impact(timed_run([op(1)]))).failed.sum() == 0


def name_worst_fault(operations, windows):
    steady = [op(tick / 30) for tick in range(60)]
    faults = [fault("kill", *window) for window in windows]
    evidence = timed_run([*steady, *operations], faults, {"main": 0, "heal": 12})
    return describe_worst_fault(measure_impact(evidence), UNICODE)


def test_a_harmless_fault_gets_no_line():
    assert name_worst_fault([op(3), op(3.5, took_s=0.007)], [(2.5, 4)]) is None


def test_failures_are_worse_than_a_wait():
    failing = [op(3 + tick / 100, "fail" if tick % 2 else "ok") for tick in range(39)]
    line = name_worst_fault([*failing, op(7, took_s=0.5)], [(2.5, 4), (6, 8)])
    assert line == "worst fault kill-2.5: 19 of 39 did not succeed"


def test_a_fault_that_met_no_request_has_the_outage_after_it():
    refused = [op(3 + tick / 10, "fail") for tick in range(1, 26)]
    line = name_worst_fault([*refused, op(5.6), op(7, "fail"), op(7.01)], [(3, 3.001), (6, 8)])
    assert line.startswith("worst fault kill-3: outage 2.4 s, 25 of 26 did not succeed")
