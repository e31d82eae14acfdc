"""Compare the checker for members with its definitions, applied to every millisecond.

Chen, Toueg and Aguilera (2002) define statistics over all moments; the checker uses changes only.
"""

from bisect import bisect_right
from itertools import groupby, pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled
from toy_members import MS, Diary

from splitbrain.checkers.protocols.members.detection import Observed, Quality, by_threshold
from splitbrain.checkers.protocols.members.life import Reading
from splitbrain.checkers.protocols.members.outages import Clock, unite_spans, without
from splitbrain.checkers.protocols.members.rules import broken_rules
from splitbrain.core.evidence import Trace
from splitbrain.system_under_test.reference.node.membership.detector import Detector

END = 150
MOMENTS = st.integers(1, END - 1)
SPANS = st.lists(st.tuples(MOMENTS, MOMENTS).filter(lambda span: span[0] < span[1]), max_size=3)
STATUSES = st.sampled_from(["alive", "alive", "suspected", "dead", "left"])
LEAST_DEVIATION = 5


def observed(changes, heartbeats, silent, broken, asleep=()):
    """Return what n1 observed of n2. Times are in milliseconds."""
    diary = Diary("n1")
    diary.boot(0, heartbeat_ns=20 * MS, least_deviation_ns=LEAST_DEVIATION * MS, window=4)
    records = [(at, "member", status) for at, status in changes.items()]
    records += [(at, "heartbeat", None) for at in heartbeats]
    records += [(end, "slept", end - start) for start, end in asleep]
    for number, (at, event, detail) in enumerate(sorted(records, key=lambda item: item[:2]), 1):
        if event == "member":
            diary.learn(at, "n2", number, detail)
        elif event == "heartbeat":
            diary.write("heartbeat", at, peer="n2")
        else:
            diary.write("slept", at, slept_ns=detail * MS)
    diary.write("slept", END, slept_ns=0)
    (life,) = Reading.of(Trace(node="n1", records=tuple(diary.records))).lives
    spans = dict(life.spans()).get("n2", [])
    in_ns = [
        unite_spans((start * MS, end * MS) for start, end in some) for some in (silent, broken)
    ]
    return Observed(
        life=life, target="n2", spans=spans, silent=in_ns[0], cut_off=in_ns[1], disturbed=in_ns[1]
    )


def moments(spans):
    """Return every millisecond of some spans."""
    return {at for start, end in spans for at in range(start, end)}


@settings(max_examples=scaled(100))
@given(st.dictionaries(MOMENTS, STATUSES, min_size=1, max_size=8), SPANS, SPANS)
def test_quality_of_detection_matches_definition(changes, silent, broken):
    quality = Quality()
    quality.add(observed(changes, [], silent, broken))

    order = sorted(changes)
    first = order[0]
    status_at = {at: changes[order[bisect_right(order, at) - 1]] for at in range(first, END + 1)}
    suspects = {at: status_at[at] in ("suspected", "dead") for at in status_at}

    excused = moments(broken)
    trusted = [at for at in range(first, END) if status_at[at] == "alive" and at not in excused]
    assert quality.trusted_ns == len(trusted) * MS

    ends = {end for _, end in broken}
    runs = [list(run) for _, run in groupby(range(first, END), suspects.__getitem__)]
    mistakes = [
        len(run) for run in runs if suspects[run[0]] and not (excused | ends) & {*run, run[-1] + 1}
    ]
    assert sorted(quality.mistakes) == [length * MS for length in sorted(mistakes)]

    detections = []
    for start, end in ((start // MS, end // MS) for start, end in united_ms(silent)):
        if status_at.get(start) == "alive" and suspects[end]:
            lasting = next(
                at for at in range(start, end + 1) if all(map(suspects.get, range(at, end + 1)))
            )
            detections.append((lasting - start) * MS)
    assert quality.detections == detections


def united_ms(spans):
    return unite_spans((start * MS, end * MS) for start, end in spans)


@settings(max_examples=scaled(300))
@given(st.dictionaries(MOMENTS, STATUSES, max_size=3), st.sets(MOMENTS, max_size=4), SPANS, SPANS)
def test_undetected_crash_matches_definition(changes, heartbeats, silent, asleep):
    bound = 20
    asleep = unite_spans(asleep)
    dreams = moments(asleep)  # a paused node receives nothing
    changes = {0: "alive"} | {at: to for at, to in changes.items() if at not in dreams}
    heartbeats -= dreams
    found = list(observed(changes, heartbeats, silent, [], asleep).find_undetected(bound * MS))

    order = sorted(changes)
    is_late, lasted = False, 0
    quiet = moments((start // MS, end // MS) for start, end in united_ms(silent))
    for at in range(END):
        known = bisect_right(order, at)
        is_trusted = known > 0 and changes[order[known - 1]] == "alive"
        lasted = lasted + (at not in dreams) if is_trusted and at in quiet else 0
        if at + 1 in heartbeats:
            is_late, lasted = is_late or lasted > bound, 0
        is_late = is_late or lasted > bound
    assert bool(found) == is_late


@settings(max_examples=scaled(100))
@given(st.sets(MOMENTS, min_size=1, max_size=25), SPANS, SPANS, st.sampled_from([0.5, 1, 3, 8]))
def test_threshold_estimates_match_detector(heartbeats, silent, broken, threshold):
    pair = observed({}, heartbeats, silent, broken)
    row = by_threshold([pair], [threshold])[f"{threshold:g}"]

    order = [*sorted(heartbeats), END]
    detector = Detector(
        order[0] * MS, expected_ns=20 * MS, window=4, least_deviation_ns=LEAST_DEVIATION * MS
    )
    detections, mistakes = [], []
    for arrived, following in pairwise(order):
        doubted = [at for at in range(arrived, following + 1) if detector.phi(at * MS) >= threshold]
        if doubted:
            crash = next(
                (start / MS for start, _ in pair.silent if arrived <= start / MS <= following), None
            )
            excused = any(a / MS <= following and arrived <= b / MS for a, b in pair.cut_off)
            if crash is not None:
                detections.append(max(0, doubted[0] - crash))
            elif not excused:
                mistakes.append(following - doubted[0])
        detector.record_heartbeat(following * MS, counts=not doubted)
    assert row["mistakes"] == len(mistakes)
    if mistakes:
        assert row["mistake"] == pytest.approx(sum(mistakes) / len(mistakes), abs=1.1)
    assert (row["longest"] is None) == (not detections)
    if detections:
        assert row["longest"] == pytest.approx(max(detections), abs=1.1)


ACCOUNTS = st.tuples(st.integers(1, 3), st.sampled_from(["alive", "suspected", "dead", "left"]))
RANKS = ["alive", "suspected", "dead", "left"]


@settings(max_examples=scaled(100))
@given(st.lists(ACCOUNTS, max_size=6), st.lists(ACCOUNTS, max_size=5))
def test_rules_match_pairwise_definition(learned, claimed):
    observer, owner = Diary("n1"), Diary("n2")
    for diary in (observer, owner):
        diary.boot(0)
    for at, (incarnation, status) in enumerate(learned, 1):
        observer.learn(at, "n2", incarnation, status, source="n3")
    for at, (incarnation, status) in enumerate(claimed, 1):
        owner.claim(at, incarnation, status, reason="refute")
    readings = [
        Reading.of(Trace(node=diary.node, records=tuple(diary.records)))
        for diary in (observer, owner)
    ]
    found = {anomaly.name for anomaly in broken_rules(readings)}

    weights = [(incarnation, RANKS.index(status)) for incarnation, status in learned]
    went_back = any(
        later <= earlier for position, later in enumerate(weights) for earlier in weights[:position]
    )
    backwards = {"revived-member", "returned-leaver", "view-went-back"}
    assert bool(found & backwards) == went_back

    own = [incarnation for incarnation, _ in claimed]
    assert ("reused-incarnation" in found) == (own != sorted(set(own)))
    assert ("foreign-incarnation" in found) == any(number not in own for number, _ in learned)


@given(
    st.floats(0.991, 1.009),
    st.lists(st.tuples(st.integers(0, 10**10), st.integers(0, 10**8), st.floats(0, 1)), min_size=1),
    st.integers(0, 10**10),
)
def test_clock_is_within_bounds(rate, answers, time_ns):
    clock = Clock()
    for start_ns, took_ns, part in sorted(answers):
        clock.starts_ns.append(start_ns)
        shown_ns = round(7e12 + rate * (start_ns + part * took_ns))
        clock.answers.append((shown_ns, start_ns + took_ns))
    least_ns, greatest_ns = clock.at(time_ns)
    assert least_ns - 10 <= 7e12 + rate * time_ns <= greatest_ns + 10


@given(SPANS, SPANS)
def test_operations_on_spans(some, holes):
    assert moments(unite_spans(some)) == moments(some)
    for span in some:
        assert moments(without(span, unite_spans(holes))) == moments([span]) - moments(holes)
