"""Test the checkers comments and g2: examples, and comparisons with definitions."""

import random
from itertools import permutations
from typing import Any

import pytest
from disguise import disguised
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.transactions.comments import Comments
from splitbrain.checkers.transactions.g2 import G2
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Checker, Status, Verdict


def at(begin: int, end: int, f: str, value: Any, outcome: str = "ok", key: Any = None) -> Operation:
    return Operation(
        process=begin,
        session=begin,
        f=f,
        key=key,
        argument=None if f == "read" else value,
        result=value if f == "read" else None,
        outcome=Outcome(outcome),
        invoke_index=begin,
        complete_index=None if outcome == "info" else end,
    )


def judge(checker: Checker, *operations: Operation) -> Verdict:
    return checker.check(from_history(History.of(operations)))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


EXAMPLES = {
    "causal-reverse": [at(0, 1, "write", 1), at(2, 9, "write", 2), at(3, 4, "read", [2])],
    "failed-write-observed": [at(0, 1, "write", 1, "fail"), at(2, 3, "read", [1])],
    "phantom-element": [at(0, 1, "write", 1), at(2, 3, "read", [1, 2])],
}


@pytest.mark.parametrize("name", EXAMPLES)
def test_every_anomaly_of_comments_has_an_example(name: str) -> None:
    assert names(judge(Comments(), *EXAMPLES[name])) == [name]


def test_unseen_rows_may_be_missing() -> None:
    assert judge(Comments(), at(0, 1, "write", 1), at(2, 3, "read", [])).valid
    assert judge(
        Comments(), at(0, 3, "write", 1), at(2, 4, "write", 2), at(5, 6, "read", [2])
    ).valid
    late = at(0, 1, "write", 1, "info"), at(2, 3, "write", 2), at(4, 5, "read", [2])
    assert judge(Comments(), *late).valid


def is_reversed(rows: list[Operation]) -> bool:
    """Return whether a read saw a write but missed one that had ended before that one began."""
    writes = [o for o in rows if o.f == "write"]
    return any(
        seen.argument in o.result and one.argument not in o.result
        for o in rows
        if o.f == "read"
        for seen in writes
        for one in writes
        if seen.key == one.key == o.key
        if one.outcome is Outcome.OK and (one.complete_index or 0) < seen.invoke_index
    )  # fmt: skip


@pytest.mark.thorough
@settings(max_examples=scaled(200))
@given(st.integers(0, 2**40))
def test_comments_match_definition(seed: int) -> None:
    rng = random.Random(seed)
    positions, rows = rng.sample(range(40), 16), list[Operation]()
    for number in range(8):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        outcome, key = rng.choice(["ok", "ok", "ok", "info"]), rng.randrange(2)
        if rng.random() < 0.5:
            rows.append(at(begin, end, "write", number, outcome, key))
        else:
            known = [o.argument for o in rows if o.f == "write" and o.key == key]
            seen = [value for value in known if rng.random() < 0.8]
            rows.append(at(begin, end, "read", seen, key=key))
    verdict = judge(Comments(), *disguised(rows)[0])
    assert ("causal-reverse" in names(verdict)) == is_reversed(rows)
    assert set(names(verdict)) <= {"causal-reverse"}


def test_exclusive_inserts() -> None:
    for key in (1, None, [1], 0.5, 2**70):
        one, other = at(0, 2, "insert", [key, [None, 7]]), at(1, 3, "insert", [key, [8, None]])
        assert names(judge(G2(), one, other)) == ["G2"]
        assert judge(G2(), one, at(1, 3, "insert", ["another", [8, None]])).valid
        assert judge(G2(), one, at(1, 3, "insert", [key, [8, None]], "info")).valid
    overlapping = at(0, 2, "insert", [None, 7], key=1), at(1, 3, "insert", [8, None], key=1)
    assert names(judge(G2(), *overlapping)) == ["G2"]
    odd = at(4, 5, "insert", [1, 2])
    assert judge(G2(), odd).status is Status.UNKNOWN
    assert names(judge(G2(), *overlapping, odd)) == ["G2"]


@settings(max_examples=scaled(100))
@given(st.integers(0, 2**40))
def test_g2_matches_definition(seed: int) -> None:
    rng = random.Random(seed)
    keys = [rng.choice([0, 1, 2, 1.0, True, None, [1]]) for _ in range(4)]
    rows = [
        at(2 * n, 2 * n + 1, "insert", [key, [n, None]], rng.choice(["ok", "ok", "fail"]))
        for n, key in enumerate(keys)
    ]
    done = [repr(key) for key, o in zip(keys, rows, strict=True) if o.outcome is Outcome.OK]
    fits = any(
        all(key not in order[:n] for n, key in enumerate(order)) for order in permutations(done)
    )
    verdict = judge(G2(), *rows)
    assert (verdict.status is Status.INVALID) is not fits
