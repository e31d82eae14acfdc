"""What the register checkers derive from times and versions agrees with literal definitions."""

from dataclasses import replace
from itertools import combinations, product
from random import Random

import numpy as np
import pytest
from register_histories import PLAIN, begin, end, histories, is_setter, seen, written

from splitbrain.checkers.registers.causal_order.reads_from import INITIAL, match_reads
from splitbrain.checkers.registers.real_time import (
    count_new_old_inversions,
    estimate_write_order,
    find_best_before,
    find_future_reads,
    find_stale_reads,
    measure_spans,
)
from splitbrain.checkers.registers.sequential import Sequential, _order_by_version
from splitbrain.checkers.registers.staleness import Staleness
from splitbrain.checkers.registers.staleness_delta import Zones
from splitbrain.checkers.registers.staleness_k import Lag
from splitbrain.checkers.registers.version_order import (
    _find_overtaken_reads,
    find_stale_by_version,
    verify_versions,
)
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("error")]

PHRASES = Phrases()


class Matched:
    """The entries of a history as operations, each read with the write that it returned."""

    def __init__(self, rows):
        self.history = History.of(rows)
        self.accesses = accesses = match_reads(self.history, None)
        self.entries = [rows[row] for row in accesses.row]
        self.writes = np.flatnonzero(accesses.writes).tolist()
        self.source = {int(at): int(accesses.source[at]) for at in np.flatnonzero(accesses.reads)}
        self.begin = {INITIAL: -1, **dict(enumerate(map(begin, self.entries)))}
        self.end = {INITIAL: -1, **dict(enumerate(map(end, self.entries)))}
        self.plain_reads = [read for read in self.source if read not in self.writes]
        self.measurable = [
            read for read in self.plain_reads if self.end[read] > self.begin[self.source[read]]
        ]

    def writes_of(self, entry):
        return [it for it in self.writes if self.entries[it].key == self.entries[entry].key]

    def visible(self, write):
        readers = [read for read in self.plain_reads if self.source[read] == write]
        return min(self.end[it] for it in [write, *readers])


def test_spans_keep_the_order_of_events_between_0_and_the_limit():
    for case in map(Matched, histories(40, 24)):
        spans = measure_spans(case.accesses)
        events = sorted({*case.begin.values(), *case.end.values(), np.inf})
        assert spans.limit == len(events) - 1
        for at in range(len(case.entries)):
            moments = case.begin[at], case.end[at], case.visible(at)
            assert [spans.begin[at], spans.end[at], spans.visible[at]] == [
                *map(events.index, moments)
            ]
        packed = [spans.pack(key, at) for key in range(4) for at in range(spans.limit + 1)]
        assert packed == [*range(len(packed))]


def test_the_best_candidate_before_a_read_has_the_highest_score_of_its_key():
    rng = Random(0)
    for case in map(Matched, histories(60, 20)):
        spans = measure_spans(case.accesses)
        entries = np.arange(len(case.entries))
        writes = np.array(case.writes[: rng.choice([0, 99, 99])], np.int64)
        score = np.array(rng.sample(range(len(entries)), len(entries)), np.int64)
        found = find_best_before(spans, entries, writes, spans.end[writes], score[writes])
        for at, best in enumerate(zip(*found, strict=True)):
            before = [
                it for it in writes if it in case.writes_of(at) and case.end[it] < case.begin[at]
            ]
            assert best == max(((score[it], it) for it in before), default=(-1, -1))


def test_stale_reads_future_reads_and_inversions_are_those_of_their_definitions():
    for case in map(Matched, histories(100, 40)):
        spans = measure_spans(case.accesses)
        missed = {
            read: max(between)
            for read, source in case.source.items()
            if (
                between := [
                    write
                    for write in case.writes_of(read)
                    if case.end[source] < case.begin[write] and case.end[write] < case.begin[read]
                ]
            )
        }
        assert dict(zip(*find_stale_reads(spans), strict=True)) == missed
        assert find_future_reads(spans).tolist() == [
            read for read, source in case.source.items() if case.end[read] < case.begin[source]
        ]
        inverted = {
            later
            for (earlier, new), (later, old) in product(case.source.items(), repeat=2)
            if old in case.writes_of(earlier)
            and case.end[earlier] < case.begin[later]
            and case.end[old] < case.begin[new]
        }
        assert count_new_old_inversions(spans) == len(inverted)


def test_writes_are_ordered_by_their_first_end_but_before_a_zone_that_contains_it():
    for case in map(Matched, histories(150, 60, keys=4)):
        spans = measure_spans(case.accesses)
        first_end = spans.visible
        last_start = {
            write: max(spans.begin[[write, *(r for r, s in case.source.items() if s == write)]])
            for write in case.writes
        }
        estimate = estimate_write_order(spans)
        for write in case.writes:
            zones = [
                it
                for it in case.writes_of(write)
                if first_end[it] < min(last_start[it], first_end[write])
            ]
            place = first_end[write]
            if zones:
                zone = max(zones, key=first_end.__getitem__)
                if place < last_start[zone] and last_start[write] < first_end[zone]:
                    place = first_end[zone] - 0.5
            assert estimate[write] == 2 * place


def test_a_linearizable_history_needs_no_search_for_a_sequential_order():
    for rows in histories(20, 60, PLAIN, stale=[0], wild=[0]):
        history = History.of(replace(it, version=None) for it in rows)
        assert Sequential().check(from_history(history)).stats["route"] == "a guess by real time"


def test_the_bounds_on_k_count_the_writes_between_a_read_and_its_source():
    for case in map(Matched, histories(80, 40)):
        lag = Lag.of(measure_spans(case.accesses))
        assert lag.entry.tolist() == case.measurable
        for read, least, most in zip(case.measurable, lag.k_at_least, lag.k_at_most, strict=True):
            since = case.visible(case.source[read])
            writes = case.writes_of(read)
            before = [write for write in writes if case.visible(write) < case.begin[read]]
            begun = [write for write in writes if case.begin[write] < since]
            assert least == 1 + max(0, len(before) - len(begun))
            assert most == 1 + sum(case.visible(write) > since for write in before)


@pytest.mark.parametrize("k", [1, 2])
def test_the_worst_reads_beyond_k_are_shown_with_the_writes_in_between(k):
    for case in map(Matched, histories(60, 36, keys=2, stale=[0, 0.7])):
        lag = Lag.of(measure_spans(case.accesses))
        verdict = Staleness(k=k).check(from_history(case.history))
        least = dict(zip(case.measurable, lag.k_at_least.tolist(), strict=True))
        most = max(lag.k_at_most, default=1)
        exceeding = sorted((read for read in least if least[read] > k), key=lambda it: -least[it])
        assert (
            verdict.stats.items()
            >= {
                "reads": len(least),
                "stale_reads": sum(it > 1 for it in least.values()),
                "k_at_least": max(least.values(), default=1),
                "k_at_most": most,
            }.items()
        )
        assert verdict.stats.get("found", {}).get("k-exceeded", 0) == len(exceeding)
        doubt = f"between {max(least.values(), default=1)} and {most}, so that it may exceed {k}"
        assert (doubt in str(verdict.reasons)) == (not exceeding and most > k)

        shown = [it for it in verdict.anomalies if it.name == "k-exceeded"]
        for read, anomaly in zip(exceeding[:3], shown, strict=True):
            source = case.source[read]
            between = [
                write
                for write in case.writes_of(read)
                if case.visible(source) < case.begin[write]
                and case.visible(write) < case.begin[read]
            ]
            needed = {read, source, *sorted(between, key=case.visible)[-10:]} - {INITIAL}
            listed = {*map(case.entries.index, anomaly.operations)}
            assert needed <= listed
            assert all(end(case.entries[case.source[it]]) == np.inf for it in listed - needed)
            noun = "1 write" if len(between) == 1 else f"{len(between)} writes"
            older = "the initial value"
            if source != INITIAL:
                older = f"what {PHRASES.name(case.entries[source])} set"
            assert f"{older}, although {noun} certainly came between" in anomaly.explanation


def list_zones(case):
    """Return for each value: its key, its write, its reads, and by when it was there, in ms."""
    keys = {it.key for it in case.entries}
    values = [(key, INITIAL) for key in keys] + [(case.entries[it].key, it) for it in case.writes]
    return [
        (
            key,
            write,
            [r for r in case.measurable if (case.entries[r].key, case.source[r]) == (key, write)],
            case.visible(write),
        )
        for key, write in values
    ]


def must_precede(case, zone, other, delta):
    _, write, reads, _ = other
    return zone[3] < max([case.begin[write], *(case.begin[read] - delta for read in reads)])


def test_delta_is_the_least_that_resolves_all_conflicts_and_one_of_them_is_described():
    for case in map(Matched, histories(150, 14, stale=[0.3, 0.6], wild=[0])):
        if not case.measurable:
            continue

        def find_conflicts(delta, case=case):
            return [
                (one, other)
                for one, other in combinations(list_zones(case), 2)
                if one[0] == other[0]
                and must_precede(case, one, other, delta)
                and must_precede(case, other, one, delta)
            ]

        def describe(zone, case=case):
            _, write, reads, _ = zone
            text = "the initial value"
            facts = []
            origin_ns = from_history(case.history).origin_ns
            if write != INITIAL:
                text = f"what {PHRASES.name(case.entries[write])} set"
                first = min([write, *reads], key=case.end.get)
                how = f"read by {PHRASES.name(case.entries[first])}, which ended"
                time = (case.entries[first].end_ns - origin_ns) / 1e9
                facts.append(f"was {how if first != write else 'there'} at {time:.6f} s")
            if reads:
                last = case.entries[reads[-1]]
                time = (last.start_ns - origin_ns) / 1e9
                facts.append(f"was still read by {PHRASES.name(last)}, which began at {time:.6f} s")
            return f"{text} {' and '.join(facts)}", {write, *reads[-1:]} - {INITIAL}

        delta = next(delta for delta in range(99) if not find_conflicts(delta))
        evidence = from_history(case.history)
        assert Staleness(delta_ms=delta).check(evidence).stats["delta_ms"] == delta
        if delta:
            (anomaly,) = Staleness(delta_ms=delta - 0.5).check(evidence).anomalies
            listed = {*map(case.entries.index, anomaly.operations)}
            assert any(
                all(text in anomaly.explanation and proof <= listed for text, proof in described)
                for described in (map(describe, pair) for pair in find_conflicts(delta - 0.5))
            ), anomaly.explanation


@pytest.mark.parametrize("stretch", [1, 2**36 + 1])
def test_ticks_begin_at_1_and_are_rounded_outwards_if_nanoseconds_do_not_fit(stretch):
    for rows in histories(30, 24, keys=9):
        first = rows[0].start_ns
        case = Matched(
            [
                replace(
                    it,
                    start_ns=7 + (it.start_ns - first) * stretch,
                    end_ns=7 + (it.end_ns - first) * stretch + it.process,
                )
                for it in rows
            ]
        )
        zones = Zones.of(case.accesses)
        origin = case.entries[0].start_ns
        length = max(it.end_ns if end(it) < np.inf else it.start_ns for it in case.entries) - origin
        tick = 1 if length * len({it.key for it in case.entries}) < 2**62 else 1000
        assert zones.tick_ns == tick
        for at, it in enumerate(case.entries):
            assert zones.spans.begin[at] == 1 + (it.start_ns - origin) // tick
            ended = 1 + (it.end_ns - origin + tick - 1) // tick
            assert zones.spans.end[at] == (ended if end(it) < np.inf else zones.spans.limit)
            assert (zones.spans.end[at] < zones.spans.limit) == (end(it) < np.inf)
        for ticks in (0, 1, 1022, 1023, 123_456_789):
            assert zones.to_ms(ticks) == ticks * tick / 1e6
            assert zones.from_ms(zones.to_ms(ticks)) == ticks
            assert zones.from_ms(zones.to_ms(ticks + 0.5)) == ticks


def with_odd_versions(examples, **options):
    """Yield histories in which a few versions are missing or wrong."""
    rng = Random(0)
    for rows in histories(examples, **options):
        share = rng.choice([0, 0.1, 0.3])
        yield [
            replace(it, version=rng.choice([None, *range(6)])) if rng.random() < share else it
            for it in rows
        ]


@pytest.mark.parametrize("is_unique", [True, False])
def test_versions_are_trusted_if_each_read_returned_the_last_write_up_to_its_own(is_unique):
    for rows in with_odd_versions(120, size=24, keys=7, is_unique=is_unique):
        case = Matched(rows)
        accesses = case.accesses
        versions = verify_versions(accesses)
        readers = [case.entries[it] for it in case.source] + [rows[it] for it in accesses.ambiguous]
        for key, number in {it.key: accesses.key[at] for at, it in enumerate(case.entries)}.items():
            writes = [it for it in case.entries if it.key == key and is_setter(it)]
            by_version = {it.version: written(it) for it in writes if it.version is not None}
            is_ordered = 0 < len(writes) == len(by_version)
            agrees = all(
                seen(it)
                == by_version.get(
                    max((v for v in by_version if v <= it.version - (it.f == "cas")), default=None)
                )
                for it in readers
                if it.key == key and it.version is not None
            )
            assert versions.trusted[number] == (is_ordered and agrees)
            assert (number in versions.refuted) == (is_ordered and not agrees)


def test_a_write_without_a_version_is_placed_just_before_the_first_version_that_saw_it():
    for case in map(Matched, with_odd_versions(200)):
        places = {}
        for write in case.writes:
            readers = [case.entries[r].version for r, s in case.source.items() if s == write]
            first = min((it - 0.5 for it in readers if it is not None), default=None)
            own = case.entries[write].version
            places[write] = first if own is None else own
        order = _order_by_version(case.accesses)
        assert (order is None) == (None in places.values())
        if order is not None:
            for one, other in product(places, repeat=2):
                assert (order[one] < order[other]) == (places[one] < places[other])


def test_the_first_read_of_each_key_behind_a_completed_version_is_stale():
    rng = Random(0)
    for drawn in histories(120, 36, PLAIN, keys=5, stale=[0.4], wild=[0]):
        # Each read reports the version of its value, and one write may report a wrong one.
        version = {it.argument: it.version for it in drawn if it.f == "write" and it.took_effect}
        if version and rng.random() < 0.3:
            version[rng.choice([*version])] = 0
        rows = [
            replace(it, version=version.get(it.result if it.f == "read" else it.argument, -1))
            for it in drawn
            if it.took_effect and (it.result is None or version.get(it.result) is not None)
        ]

        def list_newer(it, rows=rows):
            return [
                write
                for write in rows
                if (write.f, write.key) == ("write", it.key)
                and end(write) < begin(it)
                and write.version > it.version
            ]

        behind = [it for it in rows if list_newer(it)]
        history = History.of(rows)
        overtaken = _find_overtaken_reads(history, np.array([it.key for it in rows]))
        assert [rows[row] for row in sorted(overtaken)] == [it for it in behind if it.f == "read"]

        first_by_key = {}
        for it in behind:
            if all(other.f == "read" for other in behind if other.key == it.key):
                first_by_key.setdefault(it.key, it)
        anomalies = find_stale_by_version(history, None, PHRASES)
        for read, anomaly in zip(first_by_key.values(), anomalies, strict=True):
            newest = max(list_newer(read), key=lambda it: it.version)
            source = [it for it in rows if it.f == "write" and it.argument == read.result]
            assert anomaly.operations == (*sorted([*source, newest, read], key=begin),)
