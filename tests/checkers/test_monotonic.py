"""Compare the checkers unique-ids, monotonic and long-fork with their definitions."""

import random
import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations, permutations, product
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.data_types.monotonic import Monotonic
from splitbrain.checkers.data_types.unique_ids import UniqueIds
from splitbrain.checkers.transactions.long_fork import LongFork
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Checker, Status, Verdict


def at(begin: int, end: int, f: str, result: Any = None, **fields: Any) -> Operation:
    return Operation(
        **{
            "process": begin,
            "session": begin,
            "f": f,
            "result": result,
            "outcome": Outcome.OK,
            "invoke_index": begin,
            "complete_index": end,
            **fields,
        }
    )


def judge(checker: Checker, *operations: Operation) -> Verdict:
    return checker.check(from_history(History.of(operations)))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


# Identifiers


def test_duplicate_id() -> None:
    ids = [at(2 * n, 2 * n + 1, "generate", value) for n, value in enumerate([1, "1", 1.0, [1], 2])]
    assert judge(UniqueIds(), *ids).valid
    again = judge(UniqueIds(), *ids, at(20, 21, "generate", [1]))
    assert names(again) == ["duplicate-id"]
    assert [o.result for o in again.anomalies[0].operations] == [[1], [1]]
    failed = at(20, 21, "generate", 1, outcome=Outcome.FAIL)
    assert judge(UniqueIds(), *ids, failed).valid
    assert judge(UniqueIds(), failed).status is Status.UNKNOWN
    assert judge(UniqueIds(), *ids, at(30, 31, "read", 1)).status is Status.UNKNOWN


@given(st.lists(st.sampled_from([1, 2, 3, 4, 5, "1", None, [2], 2**70, 2.0]), max_size=8))
def test_duplicate_ids_match_definition(given_out: list[Any]) -> None:
    rows = [at(2 * n, 2 * n + 1, "generate", value) for n, value in enumerate(given_out)]
    returned = [repr(value) for value in given_out if value is not None]
    found = judge(UniqueIds(), *rows).stats.get("found", {})
    assert found == (
        {"duplicate-id": len(returned) - len(set(returned))}
        if len(set(returned)) < len(returned)
        else {}
    )


# Long forks


def group(begin: int, seen: dict[int, Any], f: str = "txn") -> Operation:
    requested = [["r", key, None] for key in seen]
    return at(begin, begin + 1, f, [["r", k, v] for k, v in seen.items()], argument=requested)


def write(begin: int, key: int, f: str = "txn") -> Operation:
    return at(begin, begin + 1, f, [["w", key, 1]], argument=[["w", key, 1]])


def test_long_fork() -> None:
    writes = write(0, 0), write(2, 1)
    one, other = group(4, {0: 1, 1: None}), group(6, {1: 1, 0: None})
    assert judge(LongFork(), *writes, one).valid
    verdict = judge(LongFork(), *writes, one, other)
    assert names(verdict) == ["long-fork"]
    assert "saw the write of key 0 and not that of 1" in verdict.anomalies[0].explanation
    assert verdict.anomalies[0].operations == (one, other)


def test_unsupported_transactions_are_unknown() -> None:
    pair = group(4, {0: 1, 1: None})
    for odd, why in (
        ([write(0, 0), write(2, 0), pair], "written twice"),
        ([at(0, 1, "txn", [["w", 0, None]]), pair], "null was written"),
        ([pair, group(6, {1: None, 2: None})], "overlap"),
        ([pair, group(6, {0: None, 1: None, 2: None})], "differ"),
        ([at(0, 1, "txn", [["r", 0, 1], ["w", 1, 1]])], "both reads and writes"),
    ):
        verdict = judge(LongFork(), *odd)
        assert verdict.status is Status.UNKNOWN
        assert why in verdict.reasons[0]
    assert "2 keys" in judge(LongFork(group_size=3), pair).reasons[0]
    assert judge(LongFork(), write(0, 0)).status is Status.UNKNOWN


def test_ambiguous_key_does_not_hide_long_fork() -> None:
    null = at(0, 1, "txn", [["w", 2, None]])
    one, other = group(4, {0: [1], 1: None, 2: None}), group(6, {0: None, 1: [], 2: None})
    assert names(judge(LongFork(), null, write(2, 0), write(8, 0), one, other)) == ["long-fork"]


def forked(seed: int, count: int = 1) -> Status:
    """Compare with the definition: of two reads, each has a write that the other misses."""
    rng = random.Random(seed)
    size = rng.randint(2, 4)
    rows, seen = [], []
    for number in range(rng.randint(1, 6) * count):
        first = size * rng.randint(0, 3 * count - 1)
        keys = rng.sample(range(first, first + size), size)
        value = rng.choice([1, 0, 0.5, False, "", [1], [], 2**70])
        found = {k: value if (k + number) % size < rng.randint(0, size) else None for k in keys}
        seen.append((first, {key for key, value in found.items() if value is not None}))
        rows.append(group(2 * number, found, rng.choice(["txn", "read"])))
    pairs = combinations(seen, 2)
    expected = {g for (g, one), (h, other) in pairs if g == h and one - other and other - one}
    verdict = judge(LongFork(), *rows)
    found: Any = verdict.stats.get("found", {})
    assert found.get("long-fork", 0) == len(expected), (seed, seen, verdict)
    return verdict.status


@pytest.mark.thorough
@settings(max_examples=scaled(300))
@given(st.integers(0, 2**40))
def test_long_forks_match_definition(seed: int) -> None:
    forked(seed)


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_many_groups_match_definition() -> None:
    for seed in range(700):
        forked(seed, 50)


# Monotonic numbers


def test_later_value_must_not_be_smaller() -> None:
    assert judge(Monotonic(), at(0, 1, "read", 1), at(2, 3, "read", 1), at(4, 5, "read", 2)).valid
    assert judge(Monotonic(), at(0, 3, "read", 2), at(1, 2, "read", 1)).valid
    back = judge(Monotonic(), at(0, 1, "read", 2, key="a"), at(2, 3, "read", 1, key="a"))
    assert names(back) == ["nonmonotonic-value"]
    assert 'returned 1 of "a"' in back.anomalies[0].explanation
    assert judge(Monotonic(), at(0, 1, "read", 2, key="a"), at(2, 3, "read", 1, key="b")).valid


def test_timestamps_must_increase() -> None:
    assert judge(Monotonic(), at(0, 1, "generate", 1), at(2, 3, "generate", 2)).valid
    for later in (1, 0):
        ids = at(0, 1, "generate", 1), at(2, 3, "generate", later)
        assert names(judge(Monotonic(), *ids)) == ["nonmonotonic-value"]


def test_order_by_version() -> None:
    rows = at(0, 9, "read", 1, version=7), at(1, 8, "read", 2, version=5)
    verdict = judge(Monotonic(), *rows)
    assert names(verdict) == ["nonmonotonic-value"]
    assert "at an earlier version" in verdict.anomalies[0].explanation


def test_session_order() -> None:
    rows = at(0, 1, "read", 2), at(2, 3, "read", 1)
    assert judge(Monotonic(order="session"), *rows).valid
    own = at(4, 5, "read", 0, session=2)
    assert names(judge(Monotonic(order="session"), *rows, own)) == ["nonmonotonic-value"]


def test_malformed_histories_are_unknown() -> None:
    assert judge(Monotonic(), at(0, 1, "read", 2), at(2, 3, "write")).status is Status.UNKNOWN
    assert judge(Monotonic(), at(0, 1, "read", "2")).status is Status.UNKNOWN
    odd = judge(Monotonic(), at(0, 1, "read", 2), at(2, 3, "read", "x"))
    assert odd.status is Status.UNKNOWN
    assert 'process 2\'s read returned "x"' in odd.reasons[0]
    back = at(4, 5, "read", 1)
    assert names(judge(Monotonic(), at(0, 1, "read", 2), at(2, 3, "read", True), back)) == [
        "nonmonotonic-value"
    ]


@pytest.mark.parametrize(
    ("first", "second"), [(2.5, 1.5), (2**63, 7), (2**70 + 1, 2**70), (2**60 + 1, 1e3), ("2.5M", 2)]
)
def test_numbers_of_any_kind_and_size_are_compared(first: Any, second: Any) -> None:
    assert judge(Monotonic(), at(0, 1, "read", second), at(2, 3, "read", first)).valid
    rows = at(0, 1, "read", first), at(2, 3, "read", second)
    assert names(judge(Monotonic(), *rows)) == ["nonmonotonic-value"]
    shown = [at(o.invoke_index, o.complete_index or 0, "read", {"a": o.result}) for o in rows]
    assert names(judge(Monotonic(), *shown)) == ["nonmonotonic-value"]


def test_generated_numbers_never_repeat() -> None:
    rows = at(0, 3, "generate", 1), at(1, 2, "generate", 1)
    verdict = judge(Monotonic(), *rows)
    assert names(verdict) == ["nonmonotonic-value"]
    assert "had returned 1 as well" in verdict.anomalies[0].explanation
    assert judge(Monotonic(order="session"), *rows).valid
    assert judge(Monotonic(), at(0, 3, "generate", 1), at(1, 2, "read", 1)).valid


def lets_grow(order: Sequence[Operation]) -> bool:
    """Return whether some order that respects real time has no decreasing number."""
    for index, o in enumerate(order):
        for later in order[index + 1 :]:
            if later.complete_index < o.invoke_index:  # type: ignore[operator]
                return False
            for key, value in o.result.items():  # type: ignore[union-attr]
                now = later.result.get(key)  # type: ignore[union-attr]
                if now is not None and (now < value or (now == value and later.f == "generate")):  # type: ignore[operator]
                    return False
    return True


def grown(seed: int) -> Status:
    """Compare with the definition: some order of all operations has no decreasing number."""
    rng = random.Random(seed)
    positions = rng.sample(range(30), 12)
    rows = []
    several = rng.random() < 0.5
    numbers: Any = rng.choice(
        [
            range(9),
            [n / 2 for n in range(9)],
            [2**63 - 2 + n for n in range(9)],
            [0, 0.5, 1, 1.0, 2, 2**64, 1e30, 10**31, 10**40],
        ]
    )
    for number in range(rng.randint(2, 5)):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        keys = rng.sample("abc", rng.randint(1, 3)) if several else ["a"]
        now = (begin + end) // 12
        seen = {key: numbers[now + rng.randint(0, 1)] for key in keys}
        f = "read" if several else rng.choice(["read", "generate"])
        rows.append(at(begin, end, f, seen))
    if not several and rng.random() < 0.5:
        rows = [replace(o, result=o.result["a"], key="a") for o in rows]
        verdict = judge(Monotonic(), *rows)
        rows = [replace(o, result={"a": o.result}) for o in rows]
    else:
        verdict = judge(Monotonic(), *rows)
    assert verdict.valid is any(map(lets_grow, permutations(rows))), (seed, rows, verdict)
    return verdict.status


@settings(max_examples=scaled(300))
@given(st.integers(0, 2**40))
def test_monotonic_numbers_match_definition(seed: int) -> None:
    grown(seed)


@pytest.mark.parametrize("below", [0, 1, 2, 5])
def test_reads_that_disagree_on_which_key_grew_first_form_a_cycle(below: int) -> None:
    older = [at(2 * n, 2 * n + 1, "read", {"x": n, "y": n}) for n in range(below)]
    one = at(20, 23, "read", {"z": 0, "x": 8, "y": 7})
    other = at(21, 22, "read", {"z": 0, "x": 7, "y": 9})
    (fork,) = judge(Monotonic(), *older, one, other).anomalies
    assert (fork.name, fork.operations) == ("long-fork", (one, other))
    assert re.search(
        r"process 20\S* read saw \S*y\S* at 7 and process 21\S* read at 9", fork.explanation
    )
    assert re.search(
        r"process 21\S* read saw \S*x\S* at 7 and process 20\S* read at 8", fork.explanation
    )
    assert judge(Monotonic(order="session"), *older, one, other).valid
    assert judge(Monotonic(), *older, one, replace(other, result={"x": 8, "y": 9})).valid


def test_a_cycle_may_pass_through_real_time() -> None:
    slow = at(0, 9, "read", {"x": 1, "y": 2})
    first, second = at(2, 3, "read", {"x": 2}), at(4, 5, "read", {"y": 1})
    (fork,) = judge(Monotonic(), slow, first, second).anomalies
    assert fork.operations == (slow, first, second)
    assert re.search(r"process 2\S* read had ended when process 4", fork.explanation)
    assert judge(Monotonic(), slow, replace(first, complete_index=6), second).valid


@pytest.mark.parametrize("order", ["realtime", "session"])
def test_keys_and_sessions_are_compared_only_within_themselves(order: str) -> None:
    groups = [(key, session) for key in "abc" for session in (1, 2, 5)]
    for one, other in permutations(groups, 2):
        rows = [
            at(2 * n, 2 * n + 1, "read", 0, key=k, session=s) for n, (k, s) in enumerate(groups)
        ]
        rows.append(at(30, 31, "read", 2, key=one[0], session=one[1]))
        rows.append(at(32, 33, "read", 1, key=other[0], session=other[1]))
        assert judge(Monotonic(order=order), *rows).valid == (
            order == "session" or one[0] != other[0]
        )


def test_versions_order_the_numbers_of_one_key() -> None:
    places = [(key, version) for key in "ab" for version in (None, 0, 4, 9)]
    for (key, version), (other_key, other_version) in product(places, places):
        high = at(0, 3, "read", 2, key=key, version=version)
        low = at(1, 2, "read", 1, key=other_key, version=other_version)
        is_earlier = None not in (version, other_version) and version < other_version
        assert judge(Monotonic(), high, low).valid != (key == other_key and is_earlier)


@pytest.mark.parametrize(("seen", "is_valid"), [(5, False), (6, True), (7, True)])
def test_a_read_must_not_be_below_an_earlier_timestamp(seen: int, is_valid: bool) -> None:
    assert judge(Monotonic(), at(0, 1, "generate", 6), at(2, 3, "read", seen)).valid is is_valid
