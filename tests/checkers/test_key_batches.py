"""A long history is judged in batches of whole keys, whose figures are added."""

import pytest

from splitbrain.checkers.shared import key_batches as batching
from splitbrain.checkers.shared.key_batches import key_batches, sum_stats
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


@pytest.mark.parametrize(
    ("keys", "batches"),
    [
        ("abcdef", ["abcdef"]),
        ("abcdefg", ["abc", "def", "g"]),
        ("zy-zxy-w-", ["zyzy", "---", "xw"]),
        ("aaaaaaabcd", ["aaaaaaa", "bc", "d"]),
    ],
)
def test_batches_take_keys_by_their_first_use_until_they_are_full(monkeypatch, keys, batches):
    monkeypatch.setattr(batching, "OPERATIONS", 3)
    fields = {"process": 0, "session": 0, "f": "read", "outcome": Outcome.OK}
    history = History.of(
        Operation(
            key=key.strip("-") or None, invoke_index=2 * n, complete_index=2 * n + 1, **fields
        )
        for n, key in enumerate(keys)
    )
    assert ["".join(it.key or "-" for it in batch) for batch in key_batches(history)] == batches


def test_numbers_and_lists_are_added_at_any_depth_and_other_figures_replaced():
    first = {"reads": 3, "found": {"a": 1.5, "b": 1}, "keys": [1], "model": "x", "old": 1}
    second = {"reads": 6, "found": {"a": 2, "c": 4}, "keys": [2], "model": "y"}
    new = {"count": 1, "list": [1], "map": {"a": 1}}
    assert sum_stats(first, second | new) == {
        "reads": 9,
        "found": {"a": 3.5, "b": 1, "c": 4},
        "keys": [1, 2],
        "model": "y",
        "old": 1,
        **new,
    }
