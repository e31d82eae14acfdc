"""Test the checker for counters against every choice of changes that a read may have seen."""

import random
from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import HealthCheck, given, settings
from scaling import scaled
from sequential_search import has_order

from splitbrain.checkers.data_types.counter import Counter
from splitbrain.checkers.shared import findings
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict


def at(
    begin: int,
    end: int,
    f: str,
    result: Value = None,
    outcome: str = "ok",
    *,
    applied: bool = True,
    key: Value = "counter/a",
    argument: Value = None,
) -> Operation:
    return Operation(
        process=begin,
        session=0,
        f=f,
        key=key,
        argument=argument,
        result=result,
        outcome=Outcome(outcome),
        applied=applied,
        invoke_index=begin,
        complete_index=None if outcome == "info" and end % 2 else end,
    )


def judge(*operations: Operation, **facts: Value) -> Verdict:
    return Counter().check(from_history(History.of(operations), **facts))


def test_read_is_within_bounds() -> None:
    up, open_, read = at(0, 1, "increment"), at(2, 9, "increment"), at(3, 4, "read", 1)
    assert judge(up, open_, read).valid
    assert judge(up, open_, at(3, 4, "read", 2)).valid
    for strange in (0, 3, None, "1", True, 1.5):
        verdict = judge(up, open_, at(3, 4, "read", strange))
        assert [anomaly.name for anomaly in verdict.anomalies] == ["out-of-bounds"]


def test_failed_and_refused_changes_are_ignored() -> None:
    failed = at(0, 1, "increment", outcome="fail")
    refused = at(2, 3, "increment", applied=False)
    assert judge(failed, refused, at(4, 5, "read", 0)).valid
    assert judge(failed, refused, at(4, 5, "read", 1)).status is Status.INVALID


def test_volatile_counter_may_lose_but_not_gain() -> None:
    ups = [at(2 * n, 2 * n + 1, "increment") for n in range(3)]
    for count, status in ((0, Status.VALID), (3, Status.VALID), (4, Status.INVALID)):
        assert judge(*ups, at(8, 9, "read", count), persisted=["account"]).status is status
    assert judge(*ups, at(8, 9, "read", 0), persisted=["counter"]).status is Status.INVALID


def test_counter_without_reads_is_unknown() -> None:
    assert judge(at(0, 1, "increment")).status is Status.UNKNOWN
    assert judge(at(0, 1, "write"), at(2, 3, "read", 5)).status is Status.UNKNOWN


def test_reads_are_compared_with_each_other() -> None:
    ups = [at(n, 30 + n, "increment") for n in range(3)]
    back = judge(*ups, at(10, 11, "read", 2), at(12, 13, "read", 1))
    assert back.anomalies[0].explanation.endswith("returned 2 before")
    down = at(14, 15, "decrement")
    back = judge(*ups, down, at(10, 11, "read", 3), at(12, 13, "read", 1))
    assert "since process 10's read" in back.anomalies[0].explanation
    between = at(14, 15, "increment"), at(16, 17, "increment")
    late = judge(*ups, at(10, 11, "read", 2), *between, at(18, 19, "read", 3))
    assert "2 increments came after that" in late.anomalies[0].explanation
    assert [o.f for o in late.anomalies[0].operations] == ["read", *["increment"] * 2, "read"]


def test_increments_by_any_amount() -> None:
    ten, taken = at(0, 1, "add", argument=10), at(2, 3, "add", argument=-4)
    assert judge(ten, taken, at(4, 5, "read", 6)).valid
    for strange in (5, 7, 10):
        assert judge(ten, taken, at(4, 5, "read", strange)).status is Status.INVALID
    for amount in (0.5, 2**62, 2**63, 2**70, "0.5M"):
        added = at(0, 1, "add", argument=amount), at(2, 3, "add", argument=amount)
        double = 1 if amount == "0.5M" else amount * 2
        assert judge(*added, at(4, 5, "read", double)).valid
        assert judge(*added, at(4, 5, "read", amount)).status is Status.INVALID
    assert judge(ten, at(4, 5, "read", 2**70)).status is Status.INVALID
    assert judge(ten, at(4, 5, "read", -(2**63))).status is Status.INVALID


def test_fractions_may_be_rounded() -> None:
    tenths = [at(2 * n, 2 * n + 1, "add", argument=0.1) for n in range(3)]
    assert judge(*tenths, at(8, 9, "read", 0.1 + 0.1 + 0.1)).valid
    assert judge(*tenths, at(8, 9, "read", 0.3)).valid
    assert judge(*tenths, at(8, 9, "read", 0.31)).status is Status.INVALID


def test_malformed_change_does_not_hide_anomalies() -> None:
    odd = at(0, 1, "add", argument="x", key="a")
    verdict = judge(odd, at(2, 3, "read", "x", key="b"), at(4, 5, "read", 7, key="c"))
    assert {anomaly.operations[0].key for anomaly in verdict.anomalies} == {"b", "c"}
    verdict = judge(odd, at(2, 3, "read", 0, key="b"))
    assert verdict.status is Status.UNKNOWN
    assert "1 counter changed by something other than a number" in verdict.reasons[0]


def test_change_with_unknown_outcome_is_atomic() -> None:
    rows = at(0, 1, "add", argument=20), at(2, 3, "add", argument=7, outcome="info")
    for count, is_fine in ((20, True), (27, True), (23, False)):
        assert judge(*rows, at(4, 5, "read", count)).valid is is_fine
    many = [at(2 * n, 2 * n + 1, "add", argument=10, outcome="info") for n in range(200)]
    assert judge(*many, at(500, 501, "read", 70)).valid
    verdict = judge(*many, at(500, 501, "read", 75))
    assert "not the sum of any" in verdict.anomalies[0].explanation


def test_initial_value_of_counters() -> None:
    up, read = at(0, 1, "increment"), at(2, 3, "read", 8)
    assert judge(up, read, initial=7).valid
    assert "allow 1 to 1" in judge(up, read).anomalies[0].explanation
    assert "allow 8 to 8" in judge(up, at(2, 3, "read", 7), initial=7).anomalies[0].explanation
    assert judge(up, at(2, 3, "read", 2**70 + 1), initial=2**70).valid
    assert judge(up, at(2, 3, "read", 1.5), initial=0.5).valid
    assert not judge(up, at(2, 3, "read", 0.5), initial=0.5).valid
    little = at(0, 1, "add", argument=1e-7)
    assert judge(little, at(2, 3, "read", 1e6 + 1e-7), initial=10**6).valid


def eventual(*operations: Operation, settled: bool = True) -> Verdict:
    return Counter("eventual").check(from_history(History.of(operations), settled=settled))


def test_eventual_counter_may_lag() -> None:
    ups = [at(2 * n, 2 * n + 1, "increment") for n in range(2)]
    assert eventual(*ups, at(4, 5, "read", 1), at(6, 7, "read", 2)).valid
    late = [*ups, at(4, 5, "read", 2), at(6, 7, "read", 1)]
    assert eventual(*late).status is Status.INVALID
    assert eventual(*late, settled=False).status is Status.UNKNOWN
    assert eventual(*ups, at(4, 5, "read", 3), settled=False).status is Status.INVALID
    with pytest.raises(UsageError, match="linearizable or eventual"):
        Counter("sometimes")


# Definitions: an order that explains all reads, and the possible values of a single read.


def step(now: int, o: Operation) -> int | None:
    if o.f != "read":
        return now + amount(o)
    return now if o.outcome is Outcome.INFO or o.result == now else None


def amount(o: Operation) -> Any:
    size: Any = 1 if o.argument is None else o.argument
    return -size if o.f == "decrement" else size


def is_possible(read: Operation, others: Sequence[Operation]) -> bool:
    """Return whether a read is the sum of some choice of changes that it may have seen.

    Fractions are rounded, and only compared with the least and the greatest sum.
    """
    choices = []
    for o in others:
        ended = o.outcome is Outcome.OK and o.complete_index < read.invoke_index
        began = o.outcome is not Outcome.FAIL and o.invoke_index < read.complete_index
        choices.append([amount(o)] if ended else [0, amount(o)] if began else [0])
    sums = {sum(choice) for choice in product(*choices)}
    if any(isinstance(amount(o), float) for o in others):
        return min(sums) <= read.result <= max(sums)
    return read.result in sums


def drawn(rng: random.Random, key: int, functions: Sequence[str], amounts: Sequence[Value]) -> Any:
    """Generate operations on one counter, whose reads are roughly right."""
    size, positions = rng.randint(2, 8), rng.sample(range(50), 16)
    rows = []
    for number in range(size):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        f = rng.choice(["read", *functions])
        outcome = "ok" if f == "read" else rng.choice(["ok", "ok", "ok", "ok", "info", "fail"])
        value = rng.choice(amounts) if f != "read" else None
        rows.append(at(begin, end, f, None, outcome, key=key, argument=value))
    for index, o in enumerate(rows):
        if o.f == "read":
            seen = [p for p in rows if p.f != "read" and p.may_take_effect]
            seen = [p for p in seen if p.invoke_index < o.complete_index and rng.random() < 0.8]
            result = sum(map(amount, seen))
            rows[index] = replace(o, result=int(result) if result == int(result) else result)
    return rows


def compared(seed: int, count: int = 0) -> Status:
    """Compare the verdict on several counters with the definition for each."""
    rng = random.Random(seed)
    is_unit = rng.random() < 0.7
    units = [0.5, 1.5, 2.5] if rng.random() < 0.2 else [1, 2, 3]
    units = [2**62, 2**63 + 1, 2**70] if rng.random() < 0.2 else units
    words = (["increment"], [None, 1]) if is_unit else (["increment", "decrement"], [None, *units])
    keys = [drawn(rng, key, *words) for key in range(count or rng.randint(1, 3))]
    fine = [has_order(rows, 0, step) for rows in keys]
    verdict = judge(*(moved(o, 60 * key) for key, rows in enumerate(keys) for o in rows))
    if not any(o.f == "read" for rows in keys for o in rows):
        return verdict.status
    blamed = {o.key for anomaly in verdict.anomalies for o in anomaly.operations}
    broken = {key for key, is_fine in enumerate(fine) if not is_fine}
    if is_unit:
        assert blamed == broken, (seed, keys, verdict)
    else:
        alone = [
            all(is_possible(o, [p for p in rows if p.f != "read"]) for o in rows if o.f == "read")
            for rows in keys
        ]
        assert blamed >= {key for key, is_fine in enumerate(alone) if not is_fine}, (seed, verdict)
        assert blamed <= broken, (seed, verdict)
    return verdict.status


def moved(o: Operation, by: int) -> Operation:
    end = None if o.complete_index is None else o.complete_index + by
    return replace(o, process=o.process + by, invoke_index=o.invoke_index + by, complete_index=end)


@pytest.fixture(autouse=True)
def show_all_anomalies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(findings, "SHOWN", 10**6)


@settings(max_examples=scaled(200), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.integers(0, 2**40))
def test_verdict_matches_definitions(seed: int) -> None:
    compared(seed)


def is_right_in_the_end(rows: Sequence[Operation], sessions: int) -> bool:
    """Return whether all reads are possible, and the last read of each session is right."""
    changes = [o for o in rows if o.f != "read" and o.may_take_effect]
    settled = max((o.complete_index for o in changes if o.took_effect), default=-1)
    reads = sorted((o for o in rows if o.f == "read"), key=lambda o: o.invoke_index)
    last = {o.session: o for o in reads}
    assert len(last) <= sessions
    for o in reads:
        begun = [amount(p) for p in changes if p.invoke_index < o.complete_index]
        ups, downs = (sum(n for n in begun if n * sign > 0) for sign in (1, -1))
        if not downs <= o.result <= ups:
            return False
        if last[o.session] is o and o.invoke_index > settled and not is_possible(o, changes):
            return False
    return True


@settings(max_examples=scaled(200), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.integers(0, 2**40))
def test_last_reads_of_eventual_counters(seed: int) -> None:
    rng = random.Random(seed)
    rows = drawn(rng, 0, ["increment", "decrement"], [None, 2, 5])
    rows = [replace(o, session=rng.randrange(2)) for o in rows]
    if any(o.f == "read" for o in rows):
        assert eventual(*rows).valid is is_right_in_the_end(rows, 2), rows


@pytest.mark.slow("the same property with fewer histories is in CI")
def test_many_counters_match_definition() -> None:
    for seed in range(2000):
        compared(seed, 50)


def increment_in_turn(*answers: Value, amount: int = 1) -> list[Operation]:
    return [at(2 * n, 2 * n + 1, "add", it, argument=amount) for n, it in enumerate(answers)]


@pytest.mark.parametrize("answers", [(11, 12, 12), (10, 10, 13), (13, None, 11, 13)])
@pytest.mark.parametrize("is_read", [False, True])
def test_two_increments_that_return_the_same_count_lost_one(answers, is_read) -> None:
    read = at(20, 21, "read", 10 + len(answers))
    (lost,) = judge(*increment_in_turn(*answers), *[read] * is_read, initial=10).anomalies
    twice = max(answers, key=answers.count)
    assert (lost.name, [it.result for it in lost.operations]) == ("lost-update", [twice, twice])
    assert lost.explanation.endswith(f"both returned the count {twice}")


@pytest.mark.parametrize(
    "changes",
    [
        increment_in_turn(11, 12, 13),
        increment_in_turn(12, 12, 12),
        increment_in_turn(9, 12, 12),
        increment_in_turn(12, 12, 14),
        increment_in_turn("11", "12", "12"),
        [*increment_in_turn(11, 12), at(6, 7, "add", 12, argument=0)],
        [*increment_in_turn(11, 12, 11), at(6, 7, "add", 10, argument=-1)],
        [*increment_in_turn(11, 12), at(6, 7, "add", 12, argument=1, key="counter/b")],
        [*increment_in_turn(11, 12), at(6, 7, "add", 12, "info", argument=1)],
        [*increment_in_turn(11, 11, amount=11), at(6, 7, "add", 12, argument=12)],
    ],
)
def test_equal_answers_accuse_only_if_they_are_counts_of_one_rising_counter(changes) -> None:
    assert not judge(*changes, initial=10).anomalies


def test_counters_that_may_lag_or_restart_may_return_a_count_twice() -> None:
    changes = increment_in_turn(1, 2, 2)
    assert not judge(*changes, persisted=["account"]).anomalies
    assert not Counter("eventual").check(from_history(History.of(changes))).anomalies


@pytest.mark.parametrize(
    ("n1", "n2", "has_rounds", "status"),
    [
        ((0, 1), (1, 1), True, Status.VALID),
        ((1, 1), (1, 0), True, Status.INVALID),
        ((0,), (1, 1), True, Status.INVALID),
        ((0, 1), (1, 1), False, Status.INVALID),
        ((1, 1), (1, 1), False, Status.VALID),
    ],
)
def test_each_nodes_last_round_of_final_reads_must_be_complete(n1, n2, has_rounds, status) -> None:
    answers = [*(("n1", it) for it in n1), *(("n2", it) for it in n2)]
    reads = [
        replace(at(20 + 2 * n, 21 + 2 * n, "read", count), node=node)
        for n, (node, count) in enumerate(answers)
    ]
    evidence = Evidence(
        history=History.of([at(0, 1, "increment"), at(2, 3, "read", 0), *reads]),
        phases=((10, Phase(name="final", time_ns=0, settled=True)),),
        facts={"last_reads_ns": 1} if has_rounds else {},
    )
    assert Counter("eventual").check(evidence).status is status


@pytest.mark.parametrize(("initial", "allowed"), [(10, "13 to 18"), (0.5, "3.5 to 8.5")])
def test_an_explanation_gives_the_bounds_with_the_initial_value(initial, allowed) -> None:
    changes = at(0, 1, "add", argument=3), at(2, 9, "add", argument=5)
    (wrong,) = judge(*changes, at(4, 5, "read", 99), initial=initial).anomalies
    assert wrong.explanation.endswith(f"allow {allowed}")


@pytest.mark.parametrize("consistency", ["linearizable", "eventual"])
def test_an_impossible_sum_is_shown_with_the_changes_that_are_in_doubt(consistency) -> None:
    keys = ("counter/0", "counter/a", "counter/z")
    doubtful = [at(2 + n, 99, "add", None, "info", argument=5, key=it) for n, it in enumerate(keys)]
    read, later = at(10, 11, "read", 4), at(12, 99, "add", None, "info", argument=5)
    history = History.of([at(0, 1, "add", argument=3), *doubtful, read, later])
    (wrong,) = Counter(consistency).check(from_history(history, settled=True)).anomalies
    assert "within the bounds (3 to 8)" in wrong.explanation
    assert [it.invoke_index for it in wrong.operations] == [3, 10]
