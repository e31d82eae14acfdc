"""The figures of a failure detector, and the clocks and outages on which its verdict rests."""

from statistics import NormalDist, fmean, pstdev

import pytest
from toy_members import MS, Diary, evidence, fault

from splitbrain.checkers.protocols.members.detection import Observed, Quality, by_threshold
from splitbrain.checkers.protocols.members.life import Reading
from splitbrain.checkers.protocols.members.outages import AFTERMATH_NS, Clock, Outages


def in_ns(*spans_ms):
    return [(start * MS, end * MS) for start, end in spans_ms]


def observe(statuses=(), heartbeats=(), silent=(), excused=(), end_ms=10_000, **options):
    """Return what n1, which boots at 100 ms, saw of n2. statuses: each by its time."""
    diary = Diary("n1")
    diary.boot(100, **options)
    for at_ms, status in {200: "alive", **dict(statuses)}.items():
        diary.learn(at_ms, "n2", 1, status)
    for at_ms in heartbeats:
        diary.write("heartbeat", at_ms, peer="n2")
    diary.write("slept", end_ms, slept_ns=0)
    (life,) = Reading.of(evidence([diary]).traces["n1"]).lives
    ((_, spans),) = life.spans()
    troubles = in_ns(*silent, *excused)
    return Observed(
        life=life,
        target="n2",
        spans=spans,
        silent=in_ns(*silent),
        cut_off=troubles,
        disturbed=troubles,
    )


def test_figures_sum_up_detections_and_mistakes():
    statuses = {1300: "suspected", 1500: "dead", 2000: "alive", 3700: "suspected", 4000: "alive"}
    statuses |= {5000: "suspected", 5100: "dead", 5400: "alive", 7000: "suspected", 7100: "alive"}
    quality = Quality()
    quality.add(observe(statuses, silent=[(1000, 1900), (3000, 3900)]))
    watched_s = 0.8 + 1 + 1 + 1.6 + 2.9 + 0.5
    assert quality.figures() == {
        "detections": 2,
        "detection_ms": 500,
        "longest_detection_ms": 700,
        "mistakes": 2,
        "mistake_ms": 250,
        "watched_s": round(watched_s, 1),
        "mistakes_per_hour": round(2 * 3600 / watched_s, 2),
        "query_accuracy": round(1 - 0.5 / watched_s, 6),
    }


@pytest.mark.parametrize(
    ("silence", "times_ms"),
    [
        ((200, 2000), [1800]),
        ((1000, 10_000), [1000]),
        ((150, 3000), []),
        ((2000, 3000), []),
        ((1000, 1999), []),
        ((1000, 10_001), []),
    ],
)
def test_a_detection_needs_a_live_member_and_an_observer_until_the_end(silence, times_ms):
    observed = observe({2000: "suspected"}, silent=[silence])
    assert [*observed.detection_times()] == [it * MS for it in times_ms]


def test_the_bound_applies_to_the_longest_wait_between_signs_within_the_silence():
    observed = observe({6000: "suspected"}, [500, 2500, 3000, 8000], silent=[(2000, 7000)])
    assert not [*observed.find_undetected(3000 * MS)]
    (late,) = observed.find_undetected(2999 * MS)
    assert "for 3.00 s or longer, still listed it as alive: after 2.999 s" in late.explanation


@pytest.mark.parametrize("window", [2, 3, 100])
@pytest.mark.parametrize("phi", [3, 8])
def test_an_estimate_tolerates_what_the_latest_intervals_make_likely(window, phi):
    """The interval from 630 to 2000 is an outage, and leaves the statistics alone."""
    heartbeats = [300, 410, 505, 630, 2000, 2090]
    options = {"window": window, "least_deviation_ns": 9 * MS, "end_ms": 5000}
    observed = observe((), heartbeats, silent=[(2100, 5000)], **options)

    def tolerate(*intervals):
        latest = intervals[-window:]
        return NormalDist(fmean(latest), max(pstdev(latest), 9)).inv_cdf(1 - 10**-phi)

    assert tolerate(100, 110, 95) > 125
    (row,) = by_threshold([observed], [phi]).values()
    assert (row["mistakes"], row["an hour"]) == (1, 3600 / 1.8)
    assert row["mistake"] == pytest.approx(1370 - tolerate(100, 110, 95, 125), abs=0.051)
    assert row["detection"] == pytest.approx(tolerate(100, 110, 95, 125, 90) - 10, abs=0.051)


def test_a_fault_excuses_a_late_heartbeat():
    observed = observe((), [300, 400, 3000], excused=[(1000, 2000)], end_ms=3050)
    assert by_threshold([observed], [3])["3"]["mistakes"] == 0


@pytest.mark.parametrize(
    ("time", "earliest", "latest"),
    [(0, 3788, 4010), (1600, 5396, 5534), (4900, 8698, 8801), (7000, 10781, 10920)],
)
def test_a_clock_is_bounded_by_the_nearest_views_and_its_drift(time, earliest, latest):
    clock = Clock([1000, 5000], [(5000, 1200), (8900, 5100)])
    assert clock.at(time) == (earliest, latest)


def test_a_partition_troubles_its_links_and_a_kill_everybody_until_the_aftermath_ends():
    cut = fault("partition", ["n1", "n2"], 1000, 2000, {"n2": ["n1"]})
    outages = Outages.of(evidence([], cut, fault("kill", ["n4"], 7000, 8000)).faults, 20_000 * MS)
    of_cut, of_kill = ((a, b + AFTERMATH_NS) for a, b in in_ns((1000, 2000), (7000, 8000)))
    assert outages.silent == {"n4": in_ns((7000, 8000))}
    assert outages.of_pair("n1", "n2") == outages.of_pair("n2", "n1") == [of_cut]
    assert (outages.of_pair("n1", "n3"), outages.of_pair("n1", "n4")) == ([], [of_kill])
    assert (outages.of_anybody("n2"), outages.of_anybody("n3")) == ([of_cut, of_kill], [of_kill])
