"""The bounds, sums and proofs of the checker for counters, against their definitions."""

from fractions import Fraction
from itertools import combinations
from random import Random

import numpy as np
import pytest
from timed_operations import OUTCOMES, at, draw_spans, end_of, evidence_of, list_anomalies

from splitbrain.checkers.data_types import counter
from splitbrain.checkers.data_types.counter import Counter, reads
from splitbrain.checkers.data_types.counter.tally import extract_counters, to_exact_number
from splitbrain.checkers.shared import findings
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status


def draw(rng, amounts, *, within_bounds=False):
    """Return operations on three counters whose reads are roughly right."""
    rows = []
    for begin, end in draw_spans(rng, 45, 10):
        key = rng.randrange(3)
        if rng.random() < 0.55:
            outcome = rng.choice(OUTCOMES)
            rows.append(at(begin, end, "add", rng.choice(amounts), key=key, outcome=outcome))
            continue
        seen = [it for it in list_changes(rows, key) if end_of(it) < begin or rng.random() < 0.5]
        error = 0 if within_bounds else rng.choice([0, 0, 0, -1, 1])
        rows.append(at(begin, end, "read", None, sum(it.argument for it in seen) + error, key=key))
    return rows


def list_changes(rows, key):
    return [it for it in rows if it.f == "add" and it.key == key and it.may_take_effect]


def find_least(rows, read, earlier, sign, *, is_volatile=False):
    """Return a read's least value, given an earlier read or None. The sign -1 mirrors it."""
    changes = [(it, sign * it.argument) for it in list_changes(rows, read.key)]
    value, begun, ended = (
        (sign * earlier.result, earlier.invoke_index, end_of(earlier)) if earlier else (0, -1, -1)
    )
    ups = [(it, size) for it, size in changes if size > 0 and it.took_effect and not is_volatile]
    gained = sum(size for it, size in ups if end_of(it) < read.invoke_index)
    gained -= sum(size for it, size in ups if it.invoke_index < ended)
    lost = sum(
        size
        for it, size in changes
        if size < 0 and end_of(it) > begun and it.invoke_index < end_of(read)
    )
    return value + max(gained, 0) + lost


@pytest.mark.parametrize("seed", range(12))
def test_a_bound_is_the_tightest_that_one_earlier_read_proves(seed):
    rng = Random(seed)
    rows = draw(rng, [-3, -1, 0, 1, 2, 5])
    tally = extract_counters(evidence_of(rows).history)
    all_reads = [rows[row] for row in tally.reads.row]
    volatile, alone = (np.array([rng.random() < 0.15 for _ in all_reads]) for _ in range(2))
    bounds = reads.compute_bounds(tally, volatile, alone)
    for sign, bound, proof in (
        (1, bounds.low, bounds.read_proving_low),
        (-1, -bounds.high, bounds.read_proving_high),
    ):
        trusted = [
            it
            for it, is_left_out in zip(all_reads, volatile | alone, strict=True)
            if not is_left_out and sign * it.result >= find_least(rows, it, None, sign)
        ]
        for n, read in enumerate(all_reads):
            least = find_least(rows, read, None, sign, is_volatile=volatile[n])
            earlier = [
                it for it in trusted if it.key == read.key and end_of(it) < read.invoke_index
            ]
            proved = [find_least(rows, read, it, sign) for it in earlier if not volatile[n]]
            assert bound[n] == max([least, *proved])
            if bound[n] == least:
                assert proof[n] == reads.NO_EARLIER_READ
            else:
                assert find_least(rows, read, all_reads[proof[n]], sign) == bound[n]


def list_sums(amounts):
    return {sum(some) for n in range(len(amounts) + 1) for some in combinations(amounts, n)}


@pytest.mark.parametrize("seed", range(12))
def test_sums_are_tried_up_to_the_limit_on_uncertain_changes(seed, monkeypatch):
    monkeypatch.setattr(reads, "MAX_UNCERTAIN_CHANGES", 3)
    rows = draw(Random(seed), [-4, 2, 6] if seed % 2 else [-3, 1, 5])
    tally = extract_counters(evidence_of(rows).history)
    expected = []
    for read in (rows[row] for row in tally.reads.row):
        changes = list_changes(rows, read.key)
        begun = [it for it in changes if it.invoke_index < end_of(read)]
        rest = read.result - sum(it.argument for it in begun if end_of(it) < read.invoke_index)
        uncertain = [it.argument for it in begun if end_of(it) > read.invoke_index]
        is_no_multiple = read.result % np.gcd.reduce([it.argument for it in changes]) != 0
        expected.append(
            is_no_multiple or (len(uncertain) <= 3 and rest not in list_sums(uncertain))
        )
    assert reads.are_impossible_sums(tally.reads, tally.changes, tally.windows).tolist() == expected


@pytest.mark.parametrize("unit", [1, 10**6])
def test_small_and_large_amounts_add_up_to_their_sums_only(unit):
    for sizes in [(), (3,), (-4, -1, 7), (-2, 0, 3, 3, 8), (2,) * 11 + (25,)]:
        amounts = tuple(unit * size for size in sizes)
        found = {n for n in range(-9, 50) if reads._is_sum(amounts, n * unit)}
        assert found == list_sums(sizes)
    assert reads._is_sum((2 * unit,) * 13, unit) is (unit > 1), "too many large amounts to try"
    assert not reads._is_sum((2 * unit,) * 13, -1)
    assert not reads._is_sum((2 * unit,) * 13, 26 * unit + 1)


@pytest.mark.parametrize("seed", range(25))
def test_a_low_read_is_shown_with_the_last_read_that_proves_it(seed, monkeypatch):
    monkeypatch.setattr(findings, "SHOWN", 10**6)
    rows = draw(Random(seed), [1], within_bounds=True)

    def between(earlier, read):
        changes = list_changes(rows, read.key)
        return [
            it
            for it in changes
            if end_of(earlier) < it.invoke_index and end_of(it) < read.invoke_index
        ]

    def list_proofs(read):
        earlier = [it for it in rows if it.f == "read" and end_of(it) < read.invoke_index]
        earlier = [it for it in earlier if it.key == read.key]
        return [it for it in earlier if it.result + len(between(it, read)) > read.result]

    verdict = Counter().check(evidence_of(rows))
    broken = {it.key for it in rows if it.f == "read" and list_proofs(it)}
    assert sorted(it.operations[0].key for it in verdict.anomalies) == sorted(broken)
    assert verdict.stats["reads"] == sum(it.f == "read" for it in rows)
    assert not verdict.reasons
    for anomaly in verdict.anomalies:
        earlier, *increments, read = anomaly.operations
        assert earlier == max(list_proofs(read), key=end_of)
        assert increments == between(earlier, read)
        assert (f", and {len(increments)} increment" in anomaly.explanation) is bool(increments)


@pytest.mark.parametrize(("value", "allowed"), [(1, "3 to 4"), (5, "3 to 4")])
def test_a_read_out_of_bounds_is_shown_with_the_read_that_proves_that_bound(value, allowed):
    rows = [at(n, 30 + n, "add", size) for n, size in enumerate([3, 1])]
    rows += [at(4, 5, "read", None, 3), at(8, 9, "read", None, value)]
    ((_, proof, text),) = list_anomalies(Counter().check(evidence_of(rows)))
    assert proof == ([4, 8] if value < 3 else [8])
    assert f"allow {allowed}" in text


def test_a_proof_shows_at_most_eight_changes():
    rows = [at(n, 50 + n, "add", 2) for n in range(10)]
    (wrong,) = Counter().check(evidence_of([*rows, at(20, 21, "read", None, 3)])).anomalies
    assert [it.invoke_index for it in wrong.operations] == [*range(8), 20]


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(("error", "is_valid"), [(0.9e-6, True), (1.1e-6, False)])
def test_rounding_may_cost_a_billionth_of_the_start_and_all_amounts(sign, error, is_valid):
    rows = [at(0, 1, "add", 300.5), at(2, 3, "add", -199.5), at(4, 5, "add", 10**12, key="whole")]
    rows.append(at(6, 7, "read", None, -399 + sign * error))
    assert Counter().check(evidence_of(rows, initial=-500)).valid is is_valid
    wrong = at(8, 9, "read", None, 10**12 - 500 + sign, key="whole")
    assert not Counter().check(evidence_of([*rows, wrong], initial=-500)).valid


@pytest.mark.parametrize("size", [2**60, 2**61, 2**62, 2**63 - 1, -(2**62), 1 - 2**63])
@pytest.mark.parametrize("initial", [0, -7, -(2**62), 2**63 - 1])
def test_sums_near_the_limit_of_64_bits_are_exact(size, initial):
    rows = [at(2 * n, 2 * n + 1, "add", size) for n in range(4)]
    for value in (initial + 4 * size, initial, 0):
        evidence = evidence_of([*rows, at(10, 11, "read", None, value)], initial=initial)
        assert Counter().check(evidence).valid is (value == initial + 4 * size)


def test_a_whole_float_counts_as_an_integer_unless_its_sums_may_be_rounded():
    for number in (2.0**31 - 1, -3.0, 2.0**31, -(2.0**31), 1e20, 0.5):
        exact = to_exact_number(number)
        assert exact == number
        assert type(exact) is (int if number in (2**31 - 1, -3) else Fraction)


@pytest.mark.parametrize("amount", [1, 2, 0])
@pytest.mark.parametrize("is_kept", [True, False])
def test_notes_say_which_counters_were_checked_less(amount, is_kept):
    rows = [at(0, 1, "add", amount, key="c/1"), at(2, 3, "read", None, amount, key="c/1")]
    verdict = Counter().check(evidence_of(rows, persisted=["c"] if is_kept else ["d"]))
    notes = [counter.VOLATILE_NOTE] * (not is_kept) + [counter.ONLY_BOUNDS_NOTE] * (amount != 1)
    assert (verdict.status, [*verdict.reasons]) == (Status.VALID, notes)


def test_before_settling_only_unreachable_values_are_wrong_and_the_others_are_counted():
    rows = [at(0, 1, "add", 2), at(2, 3, "add", 2)]
    rows += [
        at(10 + 2 * n, 11 + 2 * n, "read", None, it) for n, it in enumerate([0, 2, 2, 4, 9, 9])
    ]
    verdict = Counter("eventual").check(evidence_of(rows, final=5, settled=False))
    assert [it.operations[0].result for it in verdict.anomalies] == [9, 9]
    assert verdict.reasons[0].startswith("3 last reads missed some changes")


@pytest.mark.parametrize(
    ("begin", "outcome", "status"),
    [
        (6, Outcome.OK, Status.INVALID),
        (3, Outcome.OK, Status.VALID),
        (6, Outcome.FAIL, Status.VALID),
    ],
)
def test_only_a_marked_read_after_all_changes_must_be_complete(begin, outcome, status):
    rows = [at(0, 1, "add"), at(2, 5, "add"), at(8, 9, "read", None, 0)]
    rows.append(at(begin, begin + 1, "final-read", None, 0, outcome=outcome))
    verdict = Counter("eventual").check(evidence_of(rows, settled=True))
    assert verdict.status is status
    assert (counter.NO_FINAL_READ in verdict.reasons) is (status is Status.VALID)


def test_the_first_change_that_is_no_number_is_named_and_its_counters_are_counted():
    rows = [at(2 * n, 2 * n + 1, "add", "x", key=key) for n, key in enumerate("aab")]
    (reason,) = Counter().check(evidence_of([*rows, at(8, 9, "read", None, 0, key="c")])).reasons
    assert reason.startswith("2 counters changed")
    assert "process 0's" in reason
