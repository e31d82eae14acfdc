"""Test the checker rw-register: examples, and levels against their definitions."""

import random
import sys
from dataclasses import replace
from itertools import permutations
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

sys.path.insert(0, str(Path(__file__).parent))

from brute_force import as_registers, micro_of, possible, random_history, register_levels_that_hold
from histories import changed, disguised, merged, one_by_one, together, txn

from splitbrain.checkers.registers.causal_order import program_order
from splitbrain.checkers.transactions.levels import DECIDED_BY_READS, REGISTER_LEVELS
from splitbrain.checkers.transactions.registers import Registers
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.checkers.transactions.search import ORDERS
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status, Verdict


def judge(history: History, consistency: str = "strict-serializable") -> Verdict:
    return RwRegister(consistency).check(from_history(history))


EXAMPLES = {
    "G1a": ("read-committed", together(txn(("w", "x", 1), outcome="fail"), txn(("r", "x", 1)))),
    "G1b": ("read-committed", together(txn(("w", "x", 1), ("w", "x", 2)), txn(("r", "x", 1)))),
    "G1c": (
        "read-committed",
        together(txn(("w", "x", 1), ("r", "y", 1)), txn(("w", "y", 1), ("r", "x", 1))),
    ),
    "future-read": ("read-committed", together(txn(("r", "x", 1), ("w", "x", 1)))),
    "thin-air-read": ("read-uncommitted", together(txn(("r", "x", 1)))),
    "non-monotonic-read": (
        "read-committed",
        together(txn(("w", "x", 1), ("w", "y", 1)), txn(("r", "x", 1), ("r", "y", None))),
    ),
    "internal": ("read-atomic", together(txn(("w", "x", 1)), txn(("w", "x", 2), ("r", "x", 1)))),
    "fractured-read": (
        "read-atomic",
        together(txn(("w", "x", 1), ("w", "y", 1)), txn(("r", "y", None), ("r", "x", 1))),
    ),
    "stale-read": (
        "causal",
        together(
            txn(("w", "x", 1)),
            txn(("r", "x", 1), ("w", "y", 1)),
            txn(("r", "y", 1), ("r", "x", None)),
        ),
    ),
    "lost-update": (
        "consistent-view",
        together(txn(("r", "x", None), ("w", "x", 1)), txn(("r", "x", None), ("w", "x", 2))),
    ),
    "G2-item": (
        "serializable",
        together(
            txn(("w", "x", 1), ("w", "y", 1)),
            txn(("r", "x", 1), ("r", "y", 1), ("w", "x", 2)),
            txn(("r", "x", 1), ("r", "y", 1), ("w", "y", 2)),
        ),
    ),
    "no-serial-order": (
        "serializable",
        together(
            txn(("w", "x", 1), ("w", "y", 1)),
            txn(("r", "y", 1), ("w", "x", 2)),
            txn(("r", "x", 1), ("w", "y", 2)),
            txn(("r", "x", 2), ("r", "y", 2)),
        ),
    ),
    "G-single-item-realtime": (
        "strong-snapshot-isolation",
        one_by_one(txn(("w", "x", 1)), txn(("r", "x", None))),
    ),
}
"""For each anomaly, the weakest level that it rules out and an example."""


@pytest.mark.thorough(after=4)
@pytest.mark.parametrize("name", EXAMPLES)
def test_anomaly_rules_out_its_levels(name):
    level, history = EXAMPLES[name]
    verdict = judge(history)
    assert verdict.status is Status.INVALID
    assert name in [anomaly.name for anomaly in verdict.anomalies]
    assert verdict.stats["ruled_out"][0] == level


@pytest.mark.thorough
@given(st.randoms(use_true_random=False))
@settings(max_examples=scaled(200), deadline=None)
def test_levels_match_definitions(rng: random.Random):
    history = as_registers(random_history(rng))
    if not any(item.outcome is Outcome.OK for item in history):
        assert judge(history).status is Status.UNKNOWN
        return
    stats = judge(disguised(history, random.Random(repr([*history])))).stats
    assert set(stats["undecided"]) <= {"read-uncommitted", "consistent-view"}
    holds = register_levels_that_hold(history)
    for level in set(REGISTER_LEVELS) - set(stats["undecided"]):
        assert (level not in stats["ruled_out"]) == (level in holds), level
    for level in {"read-uncommitted", *DECIDED_BY_READS} - set(stats["undecided"]):
        alone = judge(history, level)
        assert alone.valid is (level in holds)
        assert set(alone.stats["still_holds"]) <= holds


@pytest.mark.thorough
@given(st.randoms(use_true_random=False))
@settings(max_examples=scaled(200), deadline=None)
def test_null_and_duplicate_values_are_ambiguous(rng: random.Random):
    """The source of a null, and of a value that was written twice, is ambiguous."""
    one, other = rng.sample(range(1, 6), 2)
    history = merged(as_registers(random_history(rng)), one, rng.choice([None, None, other]))
    if not any(item.outcome is Outcome.OK for item in history):
        return
    stats = judge(disguised(history, random.Random(repr([*history])))).stats
    holds = register_levels_that_hold(history)
    for level in ORDERS:
        assert level in stats["undecided"] or (level not in stats["ruled_out"]) == (level in holds)


@pytest.mark.parametrize("level", DECIDED_BY_READS)
def test_a_level_of_reads_is_decided_alone(level):
    """The history is causal, but not serializable."""
    history = together(txn(("r", "x", None), ("w", "x", 1)), txn(("r", "x", None), ("w", "x", 2)))
    verdict = judge(history, level)
    assert verdict.valid
    assert not verdict.reasons
    assert verdict.stats["still_holds"] == [level]
    assert "serializable" in verdict.stats["undecided"]


def test_read_committed_is_decided_alone_despite_unrepeatable_reads(monkeypatch):
    monkeypatch.setattr(Registers, "find_writers_seen_causally", None)
    history = together(txn(("w", "x", 1)), txn(("r", "x", None), ("r", "x", 1)))
    verdict = judge(history, "read-committed")
    assert verdict.valid
    assert verdict.stats["still_holds"] == ["read-committed"]
    assert verdict.stats["ruled_out"] == [*REGISTER_LEVELS][2:]


@pytest.mark.parametrize("name", ["G1a", "G1b", "G1c", "future-read", "non-monotonic-read"])
def test_read_uncommitted_allows_dirty_reads(name):
    history = EXAMPLES[name][1]
    assert judge(history, "read-uncommitted").valid
    verdict = judge(history)
    assert verdict.stats["still_holds"] == ["read-uncommitted"]
    assert "levels that hold: read-uncommitted" in verdict.reasons


def test_read_uncommitted_is_unknown_if_writes_may_be_dirty():
    history = together(
        txn(("w", "x", 1), ("r", "y", 2), ("w", "y", 1)),
        txn(("w", "y", 2), ("r", "x", 1), ("w", "x", 2)),
    )
    verdict = judge(history, "read-uncommitted")
    assert verdict.status is Status.UNKNOWN
    assert "depends on the order of writes" in verdict.reasons[0]


def test_inferred_order_does_not_rule_out_read_committed():
    """Two readers each saw the write of one transaction, then an older one of the other."""
    history = together(
        txn(("w", "x", 1), ("w", "y", 1)),
        txn(("w", "x", 2), ("w", "y", 2)),
        txn(("r", "x", 1), ("r", "y", 2)),
        txn(("r", "y", 1), ("r", "x", 2)),
    )
    assert judge(history, "read-committed").valid is (
        "read-committed" in register_levels_that_hold(history)
    )
    assert judge(history, "read-atomic").status is Status.INVALID


def test_no_serial_order():
    """Long fork of the final writes of two keys, each seen by one reader alone."""
    history = together(
        txn(("w", "x", 1), ("w", "y", 1)),
        txn(("w", "x", 2)),
        txn(("w", "y", 2)),
        txn(("r", "x", 2), ("r", "y", 1)),
        txn(("r", "x", 1), ("r", "y", 2)),
    )
    assert judge(history, "causal").status is Status.VALID
    (anomaly,) = judge(history, "serializable").anomalies
    assert anomaly.name == "no-snapshot-order"
    assert len(anomaly.operations) == 5


def test_versions_order_writes():
    """A transaction that depends on the second version must not read the first one."""
    history = together(
        txn(("w", "x", 1)),
        txn(("w", "x", 2)),
        txn(("r", "x", 2), ("w", "y", 1)),
        txn(("r", "y", 1), ("r", "x", 1)),
    )
    assert judge(history).valid
    versioned = [replace(o, version=index) for index, o in enumerate(history, start=1)]
    verdict = judge(History.of(versioned))
    assert [anomaly.name for anomaly in verdict.anomalies] == ["stale-read", "G-single-item"]
    other = [replace(o, version=index) for o, index in zip(history, (2, 1, 3, 4), strict=True)]
    assert judge(History.of(other)).valid


@pytest.fixture(scope="module")
def judged_from_null() -> list[tuple[History, Verdict]]:
    rng = random.Random(7)
    histories = [as_registers(random_history(rng)) for _ in range(60)]
    return [(history, judge(history)) for history in histories]


@pytest.mark.thorough
@pytest.mark.parametrize("initial", [0, 2**70, -0.0, "", False, []])
def test_initial_value_of_registers(initial, judged_from_null):
    """Exchanging null and the initial value does not change the levels that hold."""

    def swapped(value):
        return initial if value is None else None if value == 3 else value

    broken = 0
    for history, expected in judged_from_null:
        other = changed(history, lambda f, key, value: [f, key, swapped(value)])
        verdict = RwRegister().check(from_history(other, initial=initial))
        assert verdict.stats == expected.stats
        broken += verdict.status is Status.INVALID
    assert broken


def test_duplicate_value_does_not_hide_anomalies_of_other_keys():
    twice = [txn(("w", "x", 1)), txn(("w", "x", 1))]
    assert judge(together(*twice, txn(("r", "y", 7)))).status is Status.INVALID
    assert judge(
        together(*twice, *[txn(("r", "y", None), ("w", "y", n)) for n in (1, 2)])
    ).valid is (False)


def test_duplicate_value_makes_verdict_unknown():
    verdict = judge(together(*[txn(("r", "x", 1))] * 10, *[txn(("w", "x", 1))] * 2))
    assert verdict.status is Status.UNKNOWN
    assert "write the same value" in verdict.reasons[0]


def adya(history: History) -> Verdict:
    return RwRegister("read-committed", adya=True).check(from_history(history))


@pytest.mark.parametrize("name", ["G1a", "G1b", "G1c", "future-read", "non-monotonic-read"])
def test_read_committed_of_adya_allows_reads_that_go_back(name):
    found = {anomaly.name for anomaly in adya(EXAMPLES[name][1]).anomalies}
    assert found == {name} - {"non-monotonic-read"}


def reads_only_what_is_committed(order) -> bool:
    """Return whether each read shows the initial value, an own write, or an earlier last write."""
    installed = set()
    for item in order:
        own, last = set(), {}
        for f, key, value in micro_of(item):
            if f == "w":
                own.add((key, value))
                last[key] = value
            elif value is not None and (key, value) not in installed | own:
                return False
        installed |= last.items()
    return True


@pytest.mark.thorough
def test_read_committed_of_adya_matches_its_definition():
    seen = set()
    for seed in range(scaled(500)):
        history = as_registers(random_history(random.Random(seed)))
        if any(item.outcome is Outcome.OK for item in history):
            orders = (order for txns in possible(history) for order in permutations(txns))
            holds = any(map(reads_only_what_is_committed, orders))
            assert adya(history).status is (Status.VALID if holds else Status.INVALID), seed
            seen.add(holds)
    assert seen == {True, False}


@pytest.mark.parametrize("order", [*permutations(range(4))][::5])
@pytest.mark.parametrize(("seen", "is_causal"), [(None, False), (1, False), (2, True)])
def test_a_stale_read_is_found_without_clocks_in_any_order(monkeypatch, order, seen, is_causal):
    monkeypatch.setattr(program_order, "WIDE", 0)
    chain = [
        txn(("w", "x", 1), ("w", "z", 1)),
        txn(("r", "z", 1), ("w", "x", 2)),
        txn(("r", "x", 2), ("w", "y", 1)),
        txn(("r", "y", 1), ("r", "x", seen)),
    ]
    verdict = judge(together(*(chain[at] for at in order)), "causal")
    assert verdict.status is (Status.VALID if is_causal else Status.INVALID)
