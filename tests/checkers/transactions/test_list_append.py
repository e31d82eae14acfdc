"""Test the checker list-append: examples, and levels against their definitions."""

import random
import sys
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

sys.path.insert(0, str(Path(__file__).parent))

from brute_force import levels_that_hold, random_history
from histories import changed, disguised, merged, one_by_one, together, txn

from splitbrain.checkers.transactions.levels import LEVELS
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status, Verdict


def judge(history: History, consistency: str = "strict-serializable") -> Verdict:
    return ListAppend(consistency).check(from_history(history))


DIRTY = txn(("append", "x", 1), ("append", "y", 1))
EXAMPLES = {
    "G0": together(
        DIRTY,
        txn(("append", "x", 2), ("append", "y", 2)),
        txn(("r", "x", [1, 2]), ("r", "y", [2, 1])),
    ),
    "G1a": together(txn(("append", "x", 1), outcome="fail"), txn(("r", "x", [1]))),
    "G1b": together(txn(("append", "x", 1), ("append", "x", 2)), txn(("r", "x", [1]))),
    "G1c": together(
        txn(("append", "x", 1), ("r", "y", [1])), txn(("append", "y", 1), ("r", "x", [1]))
    ),
    "dirty-update": together(
        txn(("append", "x", 1), outcome="fail"),
        txn(("append", "x", 2)),
        txn(("r", "x", [1, 2])),
    ),
    "incompatible-order": together(
        txn(("append", "x", 1)),
        txn(("append", "x", 2)),
        txn(("r", "x", [1, 2])),
        txn(("r", "x", [2])),
    ),
    "future-read": together(txn(("r", "x", [1]), ("append", "x", 1))),
    "duplicate-elements": together(txn(("append", "x", 1)), txn(("r", "x", [1, 1]))),
    "phantom-element": together(txn(("append", "x", 1)), txn(("r", "x", [1, 7]))),
    "internal": together(txn(("append", "x", 1), ("r", "x", []))),
    "fractured-read": together(DIRTY, txn(("r", "y", []), ("r", "x", [1]))),
    "G-single-item": together(
        txn(("append", "x", 1)),
        txn(("r", "x", [1]), ("append", "y", 1)),
        txn(("r", "x", []), ("r", "y", [1])),
    ),
    "G-monotonic": together(
        txn(("append", "x", 1)),
        txn(("r", "x", [1]), ("append", "y", 1)),
        txn(("r", "y", [1]), ("r", "x", [])),
    ),
    "lost-update": together(
        txn(("r", "x", []), ("append", "x", 1)), txn(("r", "x", []), ("append", "x", 2))
    ),
    "G-nonadjacent-item": together(
        txn(("append", "x", 1)),
        txn(("append", "y", 1)),
        txn(("r", "x", [1]), ("r", "y", [])),
        txn(("r", "x", []), ("r", "y", [1])),
    ),
    "G2-item": together(
        txn(("r", "x", []), ("append", "y", 1)), txn(("r", "y", []), ("append", "x", 1))
    ),
    "G0-process": one_by_one(
        txn(("append", "x", 1), process=0),
        txn(("append", "x", 2), process=0),
        txn(("r", "x", [2, 1])),
    ),
    "G1c-process": together(txn(("append", "x", 1), ("append", "y", 1))),
    "G-single-item-process": one_by_one(
        txn(("append", "x", 1), process=0), txn(("r", "x", []), process=0)
    ),
    "G0-realtime": one_by_one(
        txn(("append", "x", 1)), txn(("append", "x", 2)), txn(("r", "x", [2, 1]))
    ),
    "G1c-realtime": one_by_one(txn(("r", "x", [1])), txn(("append", "x", 1))),
    "G-single-item-realtime": one_by_one(txn(("append", "x", 1)), txn(("r", "x", []))),
}
EXAMPLES["G1c-process"] = one_by_one(
    txn(("r", "x", [1]), process=0), txn(("append", "x", 1), process=0)
)
"""A history with each anomaly."""

WEAKEST = {
    "read-uncommitted": ("G0", "duplicate-elements", "phantom-element"),
    "read-committed": ("G1a", "G1b", "G1c", "dirty-update", "incompatible-order", "future-read"),
    "monotonic-view": ("G-monotonic",),
    "read-atomic": ("internal", "fractured-read"),
    "consistent-view": ("G-single-item", "lost-update"),
    "snapshot-isolation": ("G-nonadjacent-item",),
    "repeatable-read": ("G2-item",),
    "strong-session-snapshot-isolation": (*("G0-process", "G1c-process", "G-single-item-process"),),
    "strong-snapshot-isolation": ("G0-realtime", "G1c-realtime", "G-single-item-realtime"),
}
"""The weakest level that an anomaly rules out."""


@pytest.mark.thorough(after=4)
@pytest.mark.parametrize("name", EXAMPLES)
def test_anomaly_rules_out_its_levels(name):
    verdict = judge(EXAMPLES[name])
    assert verdict.status is Status.INVALID
    assert name in [anomaly.name for anomaly in verdict.anomalies]
    level = next(level for level, names in WEAKEST.items() if name in names)
    assert verdict.stats["ruled_out"][0] == level
    weaker = list(LEVELS)[: list(LEVELS).index(level)]
    for other in weaker:
        assert judge(EXAMPLES[name], other).status is Status.VALID


@pytest.mark.thorough
@given(st.randoms(use_true_random=False))
@settings(max_examples=scaled(200), deadline=None)
def test_levels_match_definitions(rng: random.Random):
    history = random_history(rng)
    if not any(item.outcome is Outcome.OK for item in history):
        assert judge(history).status is Status.UNKNOWN
        return
    holds = levels_that_hold(history)
    if rng.random() < 0.5:  # many clients return null for a list without elements
        history = changed(history, lambda f, key, value: [f, key, value or None])
    stats = judge(disguised(history, random.Random(repr([*history])))).stats
    for level in set(LEVELS) - {"read-uncommitted", "repeatable-read"} - set(stats["undecided"]):
        assert (level not in stats["ruled_out"]) == (level in holds), level


@pytest.mark.thorough
@given(st.randoms(use_true_random=False))
@settings(max_examples=scaled(200), deadline=None)
def test_element_with_two_writers_is_ambiguous(rng: random.Random):
    history = merged(random_history(rng), *rng.sample(range(1, 6), 2))
    if not any(item.outcome is Outcome.OK for item in history):
        return
    stats = judge(disguised(history, random.Random(repr([*history])))).stats
    if stats["ruled_out"]:
        assert not set(stats["ruled_out"]) & levels_that_hold(history)


@pytest.mark.parametrize("element", ["a", 1.5, [1], 2**70])
def test_no_read_returned_a_list(element):
    steps = txn(("append", "x", element)), txn(("r", "x", None))
    assert judge(together(*steps)).valid
    assert judge(one_by_one(*steps)).status is Status.INVALID


def test_undecided_order_of_blind_appends():
    """Snapshot isolation allows no two overlapping appends to a key, and their order is unknown."""
    history = together(
        txn(("append", "x", 1), ("r", "z", [])),
        txn(("r", "x", []), ("append", "z", 2), ("append", "y", 3)),
        txn(("r", "x", []), ("append", "y", 4)),
        txn(("append", "z", 5), ("append", "y", 6), ("r", "y", [6])),
    )
    assert "snapshot-isolation" in levels_that_hold(history)
    verdict = judge(history, "snapshot-isolation")
    assert verdict.status is Status.UNKNOWN
    assert "the order of writes, which no read shows" in verdict.reasons[0]
    assert judge(history, "read-atomic").status is Status.VALID


def test_duplicate_append_makes_verdict_unknown():
    verdict = judge(together(txn(("append", "x", 1)), txn(("append", "x", 1))))
    assert verdict.status is Status.UNKNOWN
    assert "append the same element" in verdict.reasons[0]


def test_ambiguous_key_does_not_hide_anomalies():
    twice = [txn(("append", "x", 1)), txn(("append", "x", 1))]
    for odd in (twice, [*twice, txn(("r", "x", [1, 1]))], [txn(("r", "x", 5))]):
        assert judge(together(*odd)).status is Status.UNKNOWN
        assert judge(together(*odd, txn(("r", "y", [7])))).status is Status.INVALID
    assert judge(together(*twice, txn(("r", "x", [1, 7])))).status is Status.INVALID


def test_realtime_levels_need_times():
    history = EXAMPLES["G-single-item-realtime"]
    evidence = from_history(history, realtime=False)
    assert ListAppend("serializable").check(evidence).valid
    verdict = ListAppend().check(evidence)
    assert verdict.status is Status.UNKNOWN
    assert "requires real-time order" in verdict.reasons[0]


def test_unknown_level_is_rejected():
    with pytest.raises(UsageError, match="did you mean serializable"):
        ListAppend("serialisable")


@pytest.mark.parametrize("keys", ["xyz", "yzx", "zxy"])
def test_an_unseen_append_follows_the_last_version_of_any_key(keys):
    shared, missed, seen = keys
    history = together(
        txn(*(("r", key, []) for key in "xyz")),  # numbers the keys
        txn(("append", shared, 1), ("append", missed, 1)),
        txn(("append", shared, 2), ("append", seen, 1)),
        txn(("r", shared, [1])),
        txn(("r", seen, [1]), ("r", missed, [])),
    )
    assert "G-monotonic" in [anomaly.name for anomaly in judge(history).anomalies]
