"""The check during a run finds each violation at the first completion that proves it."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import pytest
from disguise import disguised
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.registers.linearizability.register_route import (
    Judgement,
    judge_by_clusters,
)
from splitbrain.checkers.registers.linearizability.stream import RegisterStream
from splitbrain.checkers.registers.models import model_named
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


def events(operations: Sequence[Operation]) -> Iterator[tuple[int, Operation]]:
    """Yield invocations and completions in order, each with its index."""
    recorded = []
    for item in operations:
        recorded.append((item.invoke_index, begun(item)))
        if item.complete_index is not None:
            recorded.append((item.complete_index, item))
    return iter(sorted(recorded, key=lambda event: event[0]))


def begun(item: Operation) -> Operation:
    return replace(item, outcome=Outcome.INFO, complete_index=None, result=None, applied=True)


def prefix(operations: Sequence[Operation], end: int) -> list[Operation]:
    """Return the history as it was known at an index."""
    return [
        item if item.complete_index is not None and item.complete_index <= end else begun(item)
        for item in operations
        if item.invoke_index <= end
    ]


def judgements(operations: Sequence[Operation]) -> set[int]:
    """Return the result of the check of all keys at once."""
    history = History.of(operations)
    judged = judge_by_clusters(history, model_named("cas-register", history), None)
    return set(judged.judgement.tolist())


@st.composite
def histories(draw: st.DrawFn, functions: tuple[str, ...]) -> list[Operation]:
    """Generate reads and writes of two registers, most of them linearizable."""
    count = draw(st.integers(2, 12))
    width = draw(st.sampled_from([1, 2, 6]))
    positions = list(range(2 * count))
    for start in range(0, 2 * count, 2 * width):
        part = draw(st.permutations(positions[start : start + 2 * width]))
        positions[start : start + 2 * width] = part
    spans = sorted((sorted(positions[2 * i : 2 * i + 2]) for i in range(count)), key=sum)
    now: dict[int, Any] = {1: None, 2: None}
    known: dict[int, list[Any]] = {1: [None], 2: [None]}
    rows = []
    for number, (begin, end) in enumerate(spans):
        key = draw(st.sampled_from([1, 1, 1, 2]))
        f = draw(st.sampled_from(functions))
        outcome = draw(st.sampled_from([Outcome.OK] * 8 + [Outcome.INFO, Outcome.FAIL]))
        is_wrong = draw(st.integers(0, 9)) == 0
        argument, result, applied = None, None, True
        if f == "read":
            result = draw(st.sampled_from(known[key])) if is_wrong else now[key]
        else:
            expected = draw(st.sampled_from([now[key], *known[key]]))
            applied = f == "write" or expected == now[key]
            left = expected if f == "cas" and draw(st.integers(0, 9)) == 0 else number
            argument = left if f == "write" else [expected, left]
            known[key].append(left)
        is_ok = outcome is Outcome.OK
        if f != "cas" and is_ok and draw(st.integers(0, 9)) == 0:
            applied = False
        if f != "read" and applied and (outcome is not Outcome.FAIL) and not is_wrong:
            now[key] = left
        rows.append(
            Operation(
                process=number,
                session=number,
                key=key,
                f=f,
                outcome=outcome,
                invoke_index=begin,
                complete_index=end,
                argument=argument,
                result=result if is_ok else None,
                applied=applied if is_ok else True,
            )
        )
    return disguised(rows)[0]


def follows(operations: Sequence[Operation], seen: Counter[bool]) -> None:
    """A violation is reported at the completion that first makes the history illegal."""
    stream = RegisterStream()
    for index, event in events(operations):
        is_broken = Judgement.ILLEGAL in judgements(prefix(operations, index))
        assert (stream.feed([event]) is not None) is is_broken, (index, operations)
        if is_broken:
            seen[True] += 1
            return
    seen[False] += 1


@pytest.mark.thorough
def test_violation_is_reported_at_the_earliest_completion():
    seen: Counter[bool] = Counter()

    @settings(max_examples=150)
    @given(histories(("read", "read", "write")))
    def run(operations):
        follows(operations, seen)

    run()
    assert seen[True]
    assert seen[False]


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_many_violations_are_reported_at_the_earliest_completion():
    seen: Counter[bool] = Counter()

    @settings(max_examples=scaled(2_000))
    @given(histories(("read", "read", "write")))
    def run(operations):
        follows(operations, seen)

    run()
    assert min(seen[True], seen[False]) > 100


@pytest.mark.thorough
@settings(max_examples=scaled(150))
@given(histories(("read", "write", "cas")))
def test_cas_causes_no_false_alarms(operations):
    if RegisterStream().feed([event for _, event in events(operations)]) is not None:
        assert Judgement.ILLEGAL in judgements(operations)


def test_memory_does_not_grow_with_the_operations():
    stream, most = RegisterStream(), 0
    for number in range(5000):
        at = 10 * number
        write = operation("write", at, at + 8, argument=number)
        read = operation("read", at + 1, at + 9, result=number)
        assert stream.feed(event for _, event in events([write, read])) is None
        most = max(most, sum(len(key.clusters) for key in stream._keys.values()))
    assert most <= 3
    stale = operation("read", 60_000, 60_001, result=4000)
    assert stream.feed(event for _, event in events([stale])) is not None
    assert stream.violation is not None
    assert stream.violation.operations == (stale,)


def test_unsupported_keys_are_not_followed():
    for other in (
        operation("write", 10, 11, argument=1),
        operation("append", 10, 11, argument=1),
        operation("cas", 10, 11, argument=1),
    ):
        stream = RegisterStream()
        rows = [
            operation("write", 0, 1, argument=1),
            operation("read", 2, 3, result=1),
            other,
            operation("write", 12, 13, argument=2),
            operation("read", 14, 15, result=1),
        ]
        assert stream.feed(event for _, event in events(rows)) is None


def test_observed_write_is_a_violation_once_it_fails():
    stream = RegisterStream()
    rows = [
        operation("write", 0, 50, argument=1, outcome=Outcome.FAIL),
        operation("read", 1, 2, result=1),
        operation("write", 3, 4, argument=2),
        operation("read", 5, 6, result=2),
        operation("read", 7, 8, result=2),
    ]
    recorded = list(events(rows))
    assert stream.feed(event for _, event in recorded[:-1]) is None
    assert stream.feed([recorded[-1][1]]) is not None


def operation(f, begin, end, argument=None, result=None, outcome=Outcome.OK):
    return Operation(
        process=begin,
        session=begin,
        f=f,
        outcome=outcome,
        invoke_index=begin,
        complete_index=end,
        argument=argument,
        result=result,
    )
