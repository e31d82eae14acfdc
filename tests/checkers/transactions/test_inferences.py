"""What is inferred from the reads of registers, against definitions that try each pair."""

import random
import sys
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))
sys.path.insert(0, str(Path(__file__).parent.parent))

import brute_force
from brute_force import micro_of
from histories import one_by_one, together, txn
from timed_operations import OUTCOMES, at, draw_spans, end_of, evidence_of

from splitbrain.checkers.transactions import rw_register, search
from splitbrain.checkers.transactions.accesses import split_register_transactions
from splitbrain.checkers.transactions.cycles import is_acyclic
from splitbrain.checkers.transactions.registers import Registers, find_sources
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome


def infer(history):
    accesses = split_register_transactions(history)
    return Registers(accesses, find_sources(accesses))


def draw(rng, count, values=None):
    """Return transactions whose reads return null, or anything that was written to their key."""
    shapes = [
        [[rng.choice("rw"), rng.choice("xyz"), 10 * n + i] for i in range(rng.randint(1, 4))]
        for n in range(count)
    ]
    for step in (it for steps in shapes for it in steps if values):
        step[2] = rng.choice(values)
    written = [step for steps in shapes for step in steps if step[0] == "w"]
    rows = []
    for span, steps in zip(draw_spans(rng, count), shapes, strict=True):
        for step in (it for it in steps if it[0] == "r"):
            step[2] = rng.choice([None, *(value for _, key, value in written if key == step[1])])
        asked = [[f, key, None if f == "r" else value] for f, key, value in steps]
        outcome = rng.choice(OUTCOMES)
        rows.append(
            at(*span, "txn", asked, steps if outcome is Outcome.OK else None, outcome=outcome)
        )
    return rows


def list_reads(rows):
    """Return each read as (row, key, value, whether it is its row's first access to the key)."""
    return [
        (row, key, value, all(it[1] != key for it in operation.result[:index]))
        for row, operation in enumerate(rows)
        for index, (f, key, value) in enumerate(operation.result or ())
        if f == "r"
    ]


def list_writers(rows, key):
    """Return by row what those transactions wrote to a key that may have taken effect."""
    written = {
        row: [value for f, k, value in micro_of(it) if (f, k) == ("w", key)]
        for row, it in enumerate(rows)
        if it.may_take_effect
    }
    return {row: values for row, values in written.items() if values}


@pytest.mark.parametrize("seed", range(15))
def test_each_read_is_paired_with_the_writers_that_it_must_not_miss(seed):
    rows = draw(random.Random(seed), 12)
    registers, reads = infer(evidence_of(rows).history), list_reads(rows)
    sources = [
        next((row for row, own in list_writers(rows, key).items() if value in own), -1)
        for _, key, value, _ in reads
    ]
    assert registers.sources.writer.tolist() == sources
    seen, seen_earlier, ended = set(), set(), set()
    for n, (row, key, value, is_first) in enumerate(reads):
        others = list_writers(rows, key).keys() - {row, sources[n]}
        if sources[n] != row and (value is None or sources[n] >= 0):
            partners = [m for m, it in enumerate(reads) if it[0] == row and sources[m] in others]
            seen |= {(n, sources[m]) for m in partners}
            seen_earlier |= {(n, sources[m]) for m in partners if m < n}
        over = [it for it in list_writers(rows, key) if end_of(rows[it]) < rows[row].invoke_index]
        last = max(over, key=lambda it: end_of(rows[it]), default=None)
        ended |= {(n, last)} if is_first and last in others else set()
    for pairs, expected in (
        (registers.find_writers_seen_by_transaction(), seen),
        (registers.find_writers_read_earlier(), seen_earlier),
        (registers.find_writers_ended_earlier(), ended),
    ):
        assert set(zip(*pairs, strict=True)) == expected


@pytest.mark.parametrize("seed", range(15))
def test_an_ambiguous_read_may_have_seen_the_last_write_of_any_other_transaction(seed):
    rows = draw(random.Random(seed), 12, [None, 1, 2] if seed % 2 else [1, 2, 3])
    expected = []
    for row, key, value, is_first in list_reads(rows):
        writers = list_writers(rows, key)
        initial = [-1] * (value is None)
        if is_first and len(initial) + sum(it.count(value) for it in writers.values()) > 1:
            sources = [it for it, own in writers.items() if own[-1] == value and it != row]
            expected.append((row, initial + sources))
    finder = search.OrderSearch(infer(evidence_of(rows).history), "serializable", has_time=True)
    assert [(row, sources) for row, _, sources in finder._find_possible_sources()] == expected


@pytest.mark.parametrize(
    ("reads", "writers", "is_decided"), [(6, 2, True), (7, 2, False), (1, 64, True), (1, 65, False)]
)
def test_the_search_tries_up_to_64_combinations_of_sources(reads, writers, is_decided):
    history = together(*[txn(("r", "x", 1))] * reads, *[txn(("w", "x", 1))] * writers)
    assert RwRegister().check(from_history(history)).valid is is_decided


@pytest.mark.parametrize("seed", range(10))
def test_writes_of_a_key_follow_each_other_in_the_order_of_their_versions(seed):
    rng = random.Random(seed)
    versions = rng.sample([None, None, *range(-3, 9)], 12)
    rows = [replace(it, version=versions.pop()) for it in draw(rng, 12)]
    expected = []
    for key in "xyz":
        writers = list_writers(rows, key)
        versioned = sorted((rows[it].version, it) for it in writers if rows[it].version is not None)
        expected += [(a, b, ["w", key, writers[b][0]]) for (_, a), (_, b) in pairwise(versioned)]
    registers = infer(evidence_of(rows).history)
    found = [(a, b, registers.accesses.get_append(it)) for a, b, it in registers.consecutive_writes]
    assert sorted(found) == sorted(expected)


def run_serially(rng, count, order=None):
    """Return overlapping transactions that took effect in the order of their starts, or another."""
    spans, state, rows = draw_spans(rng, count, 30 if order else 1), {}, []
    for version, n in enumerate(order or range(count)):
        steps = []
        for key in rng.sample("xyz", 2):
            steps += [["r", key, state.get(key)]] * (rng.random() < 0.6)
            if rng.random() < 0.5:
                state[key] = n
                steps.append(["w", key, n])
        rows.append(at(*spans[n], "txn", steps, steps, version=version if order else None))
    return evidence_of(rows).history


@pytest.mark.parametrize("seed", range(10))
def test_the_guess_is_right_if_transactions_ran_in_turn_or_have_versions(seed):
    rng = random.Random(seed)
    for history in (run_serially(rng, 15), run_serially(rng, 15, rng.sample(range(15), 15))):
        for by_invocation in (False, True):
            guess = infer(history).build_guessed_graph(has_time=False, by_invocation=by_invocation)
            assert is_acyclic(guess)


def test_a_write_is_guessed_to_be_no_later_than_its_first_reader():
    rows = [(0, 20, "w", 1), (1, 21, "w", 2), (2, 3, "r", 2), (4, 5, "r", 1), (6, 7, "r", 1)]
    history = evidence_of(
        at(a, b, "txn", [[f, "x", v]], [[f, "x", v]]) for a, b, f, v in rows
    ).history
    assert is_acyclic(infer(history).build_guessed_graph(has_time=True))
    assert not is_acyclic(infer(history).build_guessed_graph(has_time=True, by_invocation=True))


KEPT = {"": brute_force.never, "process": brute_force.in_process, "realtime": brute_force.in_time}


def holds(rows, order):
    """Return whether transactions have an order, apart from their reads of what others wrote."""
    writes = [step for row in rows for step in row.argument if step[0] == "w"]

    def keep(steps):
        return steps and [it for it in steps if it[2] is None or ["w", *it[1:]] in writes]

    history = History.of(replace(row, result=keep(row.result)) for row in rows)
    test = brute_force.snapshot_isolated if order.are_snapshots else brute_force.serializable
    return test(history, KEPT[order.kept])


@pytest.mark.parametrize("level", search.ORDERS)
def test_the_search_alone_decides_a_level_with_a_proof_that_needs_each_transaction(level):
    order, rng, seen = search.ORDERS[level], random.Random(level), []
    while len(seen) < 14:
        rows = draw(rng, 4)
        if end_of(rows[0]) < rows[3].invoke_index:
            rows[3] = replace(rows[3], process=0, session=0)
        registers = infer(evidence_of(rows).history)
        if any(registers.find_direct_anomalies()) or not len(registers.external_reads):
            continue
        found, undecided = search.OrderSearch(registers, level, has_time=True).decide_levels(
            [], [level]
        )
        assert (not found, [*undecided]) == (holds(rows, order), [])
        seen.append(not found)
        for anomaly in found:
            proof = anomaly.operations
            assert not holds(proof, order)
            assert all(holds([it for it in proof if it != gone], order) for gone in proof)
            kind = "snapshot" if order.are_snapshots else "serial"
            assert anomaly.name == f"no-{kind}-order-{order.kept}".rstrip("-")
            assert f"no {kind} order of these {len(proof)} transactions" in anomaly.explanation
            assert (f" that keeps {order.kept} order " in anomaly.explanation) is bool(order.kept)
    assert {*seen} == {True, False}


def test_the_required_level_has_the_larger_budget(monkeypatch):
    for name, work in (("WORK", 0), ("WORK_EACH", 40), ("OTHER_WORK_EACH", 1)):
        monkeypatch.setattr(search, name, work)
    registers = infer(one_by_one(*(txn(("w", "x", n)) for n in range(3))))
    for required in search.ORDERS:
        finder = search.OrderSearch(registers, required, has_time=True)
        assert finder.has_strongest_order() is (required == "strict-serializable")


@pytest.mark.parametrize("initial", [None, 0])
def test_repeated_values_need_no_search_if_the_order_of_the_ends_explains_them(initial):
    txns = [txn(("r", "x", initial)), *[txn(("w", "x", 1)), txn(("r", "x", 1))] * 2]
    history = one_by_one(*txns)
    assert rw_register._is_serial(history, initial)
    assert not rw_register._is_serial(history, 7)
    assert not rw_register._is_serial(one_by_one(*txns[::-1]), initial)
    assert not rw_register._is_serial(History.of(replace(it, version=1) for it in history), initial)


@pytest.mark.parametrize("level", ["read-uncommitted", "read-committed", "read-atomic", "causal"])
def test_a_proved_weak_level_leaves_the_stronger_ones_undecided(level):
    verdict = RwRegister(level).check(
        from_history(one_by_one(txn(("w", "x", 1)), txn(("r", "x", 1))))
    )
    names = [*RwRegister.known_levels]
    assert (verdict.reasons, verdict.stats["still_holds"]) == ((), [level])
    assert verdict.stats["undecided"] == names[names.index(level) + 1 :]
