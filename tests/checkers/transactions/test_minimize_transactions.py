"""Test that histories of transactions are minimized to those that prove the anomaly."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from histories import one_by_one, txn

from splitbrain.checkers.shared.minimize import minimize
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.core.evidence import from_history


def test_lost_update_is_minimized_to_two_transactions():
    history = one_by_one(
        *(txn(("append", "x", number)) for number in range(1, 6)),
        txn(("r", "x", [1, 2, 3, 4, 5]), ("append", "x", 6)),
        txn(("r", "x", [1, 2, 3, 4, 5]), ("append", "x", 7)),
        txn(("r", "y", [])),
    )
    checker = ListAppend("snapshot-isolation")
    evidence = from_history(history)
    (anomaly,) = (a for a in checker.check(evidence).anomalies if a.name == "lost-update")
    minimum = minimize(checker, evidence, anomaly, lambda: True)
    assert minimum is not None
    assert minimum.is_minimal
    assert [item.result for item in minimum.history] == [
        [["r", "x", []], ["append", "x", 6]],
        [["r", "x", []], ["append", "x", 7]],
    ]


def test_minimizing_keeps_phantom_value():
    history = one_by_one(txn(("append", "x", 1)), txn(("r", "x", [1, 9])))
    checker = ListAppend()
    evidence = from_history(history)
    anomaly = checker.check(evidence).anomalies[0]
    assert anomaly.name == "phantom-element"
    minimum = minimize(checker, evidence, anomaly, lambda: True)
    assert minimum is not None
    assert [item.result for item in minimum.history] == [[["r", "x", [9]]]]
