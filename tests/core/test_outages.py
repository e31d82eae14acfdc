"""An outage has one length, wherever it is reported, and time in which nobody asked is none."""

import random

import pytest
from outage_walk import walk_outage
from scaling import scaled
from timed_runs import fault, ns, op, timed_run

from splitbrain import Status, judge
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core import load_meter
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.load_meter import LoadMeter, Period
from splitbrain.core.objectives import OBJECTIVES
from splitbrain.core.script import TRANSCRIPT, Transcript

END = 30


def test_the_longest_outage_matches_a_brute_force(monkeypatch):
    monkeypatch.setattr(load_meter, "CHUNK_ROWS", 2)
    monkeypatch.setattr(load_meter, "PART_ROWS", 3)
    for seed in range(scaled(1500)):
        rng = random.Random(seed)
        requests = []
        for start in rng.choices(range(END), k=rng.randint(1, 12)):
            outcome = rng.choice(["ok", "ok", "fail", "info"])
            never_ends = outcome == "info" and rng.random() < 0.3
            requests.append(
                (start, None if never_ends else start + rng.choice([0, 1, 1, 2, 7]), outcome)
            )
        pause = range(10, rng.choice([10, 14]))
        evidence = timed_run(
            [op(at, how, took_s=None if end is None else end - at) for at, end, how in requests],
            facts={TRANSCRIPT: Transcript(pauses_ns=[(ns(10), ns(pause.stop))]).to_value()},
        )
        first, last = rng.randint(0, 8), rng.randint(END - 8, END)

        outage = LoadMeter(evidence).find_longest_outage(Period(ns(first), ns(last)))
        assert outage.duration_s == walk_outage(requests, first, last, pause), seed


def poll(*failing_s):
    """Three clients ask every five seconds, and are refused at these times."""
    return [op(at, "fail" if at in failing_s else "ok") for at in range(0, END, 5)] * 3


@pytest.mark.parametrize(
    ("operations", "outage_s", "status"),
    [
        (poll(), 0, Status.VALID),
        # The system may have been down until the next poll, or only for a moment.
        (poll(10), 0, Status.UNKNOWN),
        (poll(25), 0, Status.UNKNOWN),
        ([*poll(10), op(11)], 0, Status.VALID),
        # Two short outages look the same as one that lasts from poll to poll.
        (poll(10, 15), 5, Status.UNKNOWN),
        (poll(10, 15, 20), 10, Status.INVALID),
        ([*poll(10, 15), *[op(21, took_s=3)] * 3], 5, Status.INVALID),
        ([*poll(), *(op(11 + tick / 2, "fail") for tick in range(5))], 2, Status.INVALID),
        ([*poll(), *[op(11, "info", took_s=3)] * 3], 3, Status.INVALID),
        ([*poll(), *[op(11, "info", took_s=None)] * 3], 4, Status.INVALID),
    ],
)
def test_statistics_impact_and_objectives_agree(operations, outage_s, status):
    facts = {OBJECTIVES: [{"max_outage_s": 2}]}
    evidence = timed_run(operations, [fault("kill", 9, 11)], {"main": 0, "heal": END}, facts=facts)

    (impact,) = measure_impact(evidence)
    assert impact.outage_s == pytest.approx(outage_s, abs=0.01)
    assert Stats().check(evidence).stats["main"]["longest_outage_s"] == impact.outage_s
    assert judge(evidence, "availability").status is status
