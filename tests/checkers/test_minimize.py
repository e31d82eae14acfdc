"""A minimal history is a subset with the same anomaly, from which nothing can be removed."""

import dataclasses
from collections.abc import Sequence
from itertools import combinations, permutations

import numpy as np
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.shared.effects import Effects
from splitbrain.checkers.shared.minimize import CALL_LIMIT, minimize
from splitbrain.core.evidence import Evidence, Need, from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import same
from splitbrain.core.verdict import Anomaly, Status, invalid, valid
from splitbrain.util.delta_debugging import reduced

# Two dumb judges by definition. Both allow each unknown operation to have happened or not; one
# keeps "ended before the other began", the other the order of each session alone.


SETTERS = ("write", "cas", "append", "add", "enqueue")


def replays(order: Sequence[Operation]) -> bool:
    now: dict[object, object] = {}
    for item in order:
        held = now.get(item.key)
        if item.f == "read":
            if not same(item.result, held):
                return False
        elif item.f == "write":
            now[item.key] = item.argument
        elif item.f in ("append", "enqueue"):
            now[item.key] = [*(held or []), item.argument]
        elif item.f == "add":
            now[item.key] = sorted({*(held or []), item.argument})
        elif item.f == "dequeue":
            first, *now[item.key] = held or [None]
            if not same(item.result, first):
                return False
        else:
            old, new = item.argument
            if same(old, held) is not item.applied:
                return False
            now[item.key] = new if item.applied else held
    return True


def before_in_time(one: Operation, other: Operation) -> bool:
    return (
        one.outcome is Outcome.OK
        and one.complete_index is not None
        and one.complete_index < other.invoke_index
    )


def before_in_session(one: Operation, other: Operation) -> bool:
    return one.session == other.session and one.invoke_index < other.invoke_index


def explained(operations, precedes) -> bool:
    known = [item for item in operations if item.outcome is Outcome.OK]
    unknown = [item for item in operations if item.outcome is Outcome.INFO and item.f in SETTERS]
    return any(
        not any(precedes(later, one) for index, one in enumerate(order) for later in order[index:])
        and replays(order)
        for count in range(len(unknown) + 1)
        for chosen in combinations(unknown, count)
        for order in permutations([*known, *chosen])
    )


class Brute:
    """Reports thin-air reads and histories without an order under different names."""

    needs = frozenset({Need.HISTORY})

    def __init__(self, name, precedes):
        self.name, self.precedes = name, precedes

    def check(self, evidence):
        operations = list(evidence.history)
        if explained(operations, self.precedes):
            return valid()
        made_up = any(
            item.outcome is Outcome.OK and not all(value in left for value in seen_by(item))
            for left in [{left_by(other) for other in operations}]
            for item in operations
        )
        return invalid([Anomaly(name="phantom" if made_up else "disorder", explanation="no order")])


def left_by(item):
    if item.f == "cas":
        return item.argument[1] if item.applied else None
    return item.argument if item.f in SETTERS else None


def seen_by(item):
    if item.result is None:
        return ()
    return item.result if isinstance(item.result, list) else (item.result,)


TIMED = Brute("linearizable", before_in_time)
SESSIONS = Brute("sessions", before_in_session)


@st.composite
def histories(draw, functions=("read", "write", "cas"), least=2, most=6):
    """Generate sequential operations of up to three sessions with few values."""
    sessions = draw(st.lists(st.integers(0, 2), min_size=least, max_size=most))
    events = draw(st.permutations([s for s in sessions for _ in range(2)]))
    begun: dict[int, int] = {}
    spans = []
    for index, session in enumerate(events):
        if session in begun:
            spans.append((begun.pop(session), index, session))
        else:
            begun[session] = index
    retired: dict[int, int] = {}
    rows = []
    for start, end, session in sorted(spans):
        f = draw(st.sampled_from(functions))
        outcome = draw(st.sampled_from([Outcome.OK] * 6 + [Outcome.INFO, Outcome.FAIL]))
        process = retired.get(session, session)
        small = st.integers(1, 3)
        argument, result, applied = None, None, True
        if f == "read":
            lists = st.lists(small, min_size=1, max_size=2, unique=True)
            lists = lists.map(sorted) if "add" in functions else lists
            result = draw(st.none() | (small if "write" in functions else lists))
        elif f == "dequeue":
            result = draw(st.none() | small)
        elif f == "cas":
            argument, applied = [draw(small), draw(small)], draw(st.booleans())
        else:
            argument = draw(small)
        if outcome is Outcome.INFO:
            retired[session] = process + 10
        rows.append(
            Operation(
                process=process,
                session=session,
                f=f,
                key=draw(st.sampled_from(["x", "x", "y"])),
                argument=argument,
                result=result if outcome is Outcome.OK else None,
                applied=applied if outcome is Outcome.OK else True,
                outcome=outcome,
                invoke_index=start,
                complete_index=end,
            )
        )
    return rows


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    ("judge", "is_timely", "functions"),
    [
        (TIMED, True, ("read", "write", "cas")),
        (TIMED, False, ("read", "write", "cas")),
        (SESSIONS, False, ("read", "write", "cas")),
        (TIMED, True, ("read", "append")),
        (SESSIONS, False, ("read", "append")),
        (TIMED, True, ("read", "add")),
        (SESSIONS, False, ("read", "add")),
        (TIMED, True, ("enqueue", "dequeue")),
        (SESSIONS, False, ("enqueue", "dequeue")),
    ],
)
@given(data=st.data())
@settings(max_examples=scaled(60))
def test_subset_of_a_valid_history_is_valid(judge, is_timely, functions, data):
    rows = data.draw(histories(functions))
    assume(explained(rows, judge.precedes))
    dropped = data.draw(st.sets(st.integers(0, len(rows) - 1)))
    gone = Effects(rows, is_timely=is_timely).include_dependents(range(len(rows)), dropped)
    assert gone >= dropped
    rest = [item for number, item in enumerate(rows) if number not in gone]
    assert explained(rest, judge.precedes)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("judge", [TIMED, SESSIONS])
@pytest.mark.parametrize(
    "functions",
    [("read", "write", "cas"), ("read", "append"), ("read", "add"), ("enqueue", "dequeue")],
    ids="-".join,
)
@given(data=st.data())
@settings(max_examples=scaled(60))
def test_minimal_history_is_a_subset_without_removable_operations(judge, functions, data):
    rows = data.draw(histories(functions))
    history = History.of(rows)
    verdict = judge.check(from_history(history))
    assume(verdict.status is Status.INVALID)
    least = minimize(judge, from_history(history), verdict.anomalies[0], lambda: True)
    assert least is not None
    assert least.is_minimal
    kept = list(least.history)
    assert [item for item in rows if item in kept] == kept
    assert judge.check(from_history(least.history)).anomalies[0].name == least.anomaly
    effects = Effects(kept, is_timely=judge is TIMED)
    for number in range(len(kept)):
        gone = effects.include_dependents(range(len(kept)), [number])
        rest = History.of(item for index, item in enumerate(kept) if index not in gone)
        verdict = judge.check(from_history(rest))
        assert all(anomaly.name != least.anomaly for anomaly in verdict.anomalies)


def reads_and_writes(steps):
    """Build a sequential history of steps such as `w1` and `r1`, each in its own session."""
    return History.of(
        Operation(
            process=number,
            session=number,
            f="write" if step[0] == "w" else "read",
            argument=int(step[1:]) if step[0] == "w" else None,
            result=int(step[1:]) if step[0] == "r" else None,
            outcome=Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
        )
        for number, step in enumerate(steps.split())
    )


def written(history):
    return " ".join(
        f"w{item.argument}" if item.f == "write" else f"r{item.result}" for item in history
    )


@pytest.mark.parametrize(
    ("steps", "least"),
    [
        ("w1 r1 w2 r2 w3 r3 r2 w4 r4", "w2 w3 r2"),
        ("w1 r1 w2 r2 r9 w3 r3", "r9"),
    ],
)
def test_proof_remains_after_minimizing(steps, least):
    history = reads_and_writes(steps)
    found = Linearizable().check(from_history(history)).anomalies[0]
    minimum = minimize(Linearizable(), from_history(history), found, lambda: True)
    assert minimum is not None
    assert minimum.anomaly == found.name
    assert written(minimum.history) == least


def test_minimizing_creates_no_thin_air_reads():
    """One read is thin air, and another would be without its writer."""
    history = reads_and_writes("w1 r1 r9")
    phantom = TIMED.check(from_history(history)).anomalies[0]
    minimum = minimize(TIMED, from_history(history), phantom, lambda: True)
    assert minimum is not None
    assert written(minimum.history) == "r9"


def test_anomaly_without_operations_is_minimized():
    history = reads_and_writes("w1 r1 w2 r2 w3 r2")
    wordless = Anomaly(name="disorder", explanation="it cannot be")
    minimum = minimize(TIMED, from_history(history), wordless, lambda: True)
    assert minimum is not None
    assert written(minimum.history) == "w2 w3 r2"


def test_proof_without_its_writers_gets_them():
    history = reads_and_writes("w1 r1 w2 r2 r1")
    reads = tuple(item for item in history if item.f == "read")[1:]
    shown = Anomaly(name="disorder", explanation="it cannot be", operations=reads)
    minimum = minimize(TIMED, from_history(history), shown, lambda: True)
    assert minimum is not None
    assert written(minimum.history) == "w1 w2 r1"


class Counting:
    """Reports an anomaly if two operations have the same f."""

    name, needs = "counting", frozenset({Need.HISTORY})

    def __init__(self):
        self.calls = 0

    def check(self, evidence):
        self.calls += 1
        if len(evidence.history) < 2:
            return valid()
        return invalid([Anomaly(name="pair", explanation="there are two")])


def test_unsupported_operation_makes_its_key_unknown():
    rows = [
        dataclasses.replace(item, f="juggle", key=number % 3)
        for number, item in enumerate(reads_and_writes("w1 w2 w3 w4 w5 w6"))
    ]
    pair = Anomaly(name="pair", explanation="there are two")
    minimum = minimize(Counting(), from_history(History.of(rows)), pair, lambda: True)
    assert minimum is not None
    assert [item.key for item in minimum.history] == [2, 2]


def test_timeout_returns_the_smallest_history_so_far():
    history = reads_and_writes(" ".join(f"w{number}" for number in range(1, 30)))
    pair = Anomaly(name="pair", explanation="there are two")
    clock = iter(range(1000))
    checker = Counting()
    minimum = minimize(checker, from_history(history), pair, lambda: next(clock) < 5)
    assert minimum is not None
    assert not minimum.is_minimal
    assert minimum.calls == checker.calls <= 8


@pytest.mark.thorough
def test_checker_calls_are_limited():
    class Never(Counting):
        def check(self, evidence):
            self.calls += 1
            if len(evidence.history) < 3000:
                return valid()
            return invalid([Anomaly(name="pair", explanation="none can go")])

    history = reads_and_writes(" ".join(f"w{number}" for number in range(1, 3001)))
    checker = Never()
    pair = Anomaly(name="pair", explanation="none can go")
    minimum = minimize(checker, from_history(history), pair, lambda: True)
    assert minimum is not None
    assert not minimum.is_minimal
    assert checker.calls <= CALL_LIMIT


def test_valid_history_is_not_minimized():
    history = reads_and_writes("w1 r1")
    assert minimize(TIMED, from_history(history), Anomaly(name="a", explanation="b"), bool) is None


def test_checker_that_needs_more_than_a_history_is_not_called():
    class Traces(Counting):
        needs = frozenset({Need.HISTORY, Need.TRACES})

    pair = Anomaly(name="pair", explanation="there are two")
    checker = Traces()
    evidence = Evidence(history=reads_and_writes("w1 w2 w3"))
    assert minimize(checker, evidence, pair, lambda: True) is None
    assert checker.calls == 0


@given(needed=st.sets(st.integers(0, 40), min_size=1, max_size=5), total=st.integers(41, 80))
def test_delta_debugging_keeps_exactly_the_necessary_items(needed, total):
    calls = 0

    def without(kept, positions):
        nonlocal calls
        calls += 1
        rest = tuple(item for index, item in enumerate(kept) if index not in positions)
        return rest if needed <= set(rest) else None

    assert set(reduced(range(total), without, lambda: True)) == needed
    assert calls < 6 * (len(needed) + 1) * np.log2(total)
