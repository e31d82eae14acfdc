"""Test the checker for banks: an example of each anomaly, and a comparison with brute force."""

import random
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled
from sequential_search import has_order

from splitbrain.checkers.transactions.bank import Bank
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

OPENING = {"0": 5, "1": 5, "2": 5}


def read(begin: int, end: int, *balances: Any, outcome: str = "ok") -> Operation:
    names = list(OPENING)
    result = dict(zip(names, balances, strict=False)) if balances else None
    return operation(begin, end, "read", None, result, outcome)


def transfer(begin: int, end: int, giver: Any, taker: Any, amount: int, outcome: str = "ok") -> Any:
    argument = {"from": giver, "to": taker, "amount": amount}
    return operation(begin, end, "transfer", argument, None, outcome)


def operation(begin: int, end: int, f: str, argument: Any, result: Any, outcome: str) -> Operation:
    return Operation(
        process=begin,
        session=begin,
        f=f,
        argument=argument,
        result=result,
        outcome=Outcome(outcome),
        invoke_index=begin,
        complete_index=None if outcome == "info" and end % 2 else end,
    )


def judge(*operations: Operation, **parameters: Any) -> Verdict:
    return Bank(**parameters).check(from_history(History.of(operations)))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


EXAMPLES = {
    "wrong-total": [read(0, 1, 5, 5, 5), transfer(2, 5, "0", "1", 2), read(3, 4, 3, 5, 5)],
    "overdrawn": [read(0, 1, 5, 5, 5), transfer(2, 3, "0", "1", 6), read(4, 5, -1, 11, 5)],
    "wrong-accounts": [read(0, 1, 5, 5, 5), read(2, 3, 5, 5, None)],
    "out-of-bounds": [read(0, 1, 5, 5, 5), transfer(2, 3, "0", "1", 2), read(4, 5, 5, 5, 5)],
}


@pytest.mark.parametrize("name", EXAMPLES)
def test_every_anomaly_has_an_example(name: str) -> None:
    assert set(names(judge(*EXAMPLES[name]))) == {name}
    assert set(names(judge(*EXAMPLES[name][1:], opening=OPENING))) == {name}


def test_wrong_accounts() -> None:
    for strange in ([5, None, 10], ["5", 5, 5], [True, 9, 5]):
        assert names(judge(read(0, 1, 5, 5, 5), read(2, 3, *strange))) == ["wrong-accounts"]
    assert names(judge(operation(0, 1, "read", None, 7, "ok"))) == ["wrong-accounts"]
    other = operation(2, 3, "read", None, {"0": 5, "1": 5, "9": 5}, "ok")
    assert names(judge(read(0, 1, 5, 5, 5), other)) == ["wrong-accounts"]


def test_unknown_accounts_are_named_in_sorted_order() -> None:
    other = operation(2, 3, "read", None, dict.fromkeys("0zyxwvuts", 5), "ok")
    (anomaly,) = judge(read(0, 1, 5, 5, 5), other).anomalies
    assert "account s, t, u, v, w, x, y, z, not" in anomaly.explanation


def test_account_missing_from_read_has_balance_zero() -> None:
    """Some stores delete accounts with balance 0."""
    emptied = [read(0, 1, 5, 5, 5), transfer(2, 3, "2", "0", 5)]
    assert judge(*emptied, read(4, 5, 10, 5)).valid
    assert names(judge(*emptied, read(4, 5, 5, 5))) == ["wrong-total"]
    assert set(names(judge(*emptied, read(4, 5, 5, 10)))) == {"out-of-bounds"}
    back = [read(0, 1, 10, 5), transfer(2, 3, "0", "2", 5)]
    assert judge(*back, read(4, 5, 5, 5, 5)).valid
    assert set(names(judge(*back, read(4, 5, 9, 1, 5)))) == {"out-of-bounds"}


def test_large_balances() -> None:
    rich = [read(0, 1, 10**20, 5, 5), transfer(2, 3, "0", "1", 2)]
    assert judge(*rich, read(4, 5, 10**20 - 2, 7, 5)).valid
    assert set(names(judge(*rich, read(4, 5, 10**20, 5, 5)))) == {"out-of-bounds"}
    assert names(judge(*rich, read(4, 5, 10**20 - 2, 5, 5))) == ["wrong-total"]
    assert "overdrawn" in names(judge(*rich, read(4, 5, -(10**20), 2 * 10**20 + 5, 5)))
    much = judge(rich[0], transfer(2, 3, "0", "1", 10**20), read(4, 5, 0, 10**20 + 5, 5))
    assert much.valid
    assert "not checked" in much.reasons[0]


def test_fractions_are_unknown_and_do_not_hide_anomalies() -> None:
    verdict = judge(read(0, 1, 5, 5, 5), read(2, 3, 5, 4.5, 5.5))
    assert verdict.status is Status.UNKNOWN
    assert "whole numbers" in verdict.reasons[0]
    assert names(judge(read(0, 1, 5, 5, 5), read(2, 3, 5, 4.5, 5), read(4, 5, 5, 6, 5))) == [
        "wrong-total"
    ]


def test_parameters_of_jepsen() -> None:
    overdrawn = EXAMPLES["overdrawn"]
    assert judge(*overdrawn, negative_balances=True).valid
    assert names(judge(read(0, 1, 5, 5, 5), total_amount=16)) == ["wrong-total"]
    with pytest.raises(UsageError):
        Bank(opening={"0": 1.5})  # type: ignore[dict-item]


def test_transfers_may_name_accounts_by_number() -> None:
    assert judge(read(0, 1, 5, 5, 5), transfer(2, 3, 0, 1, 2), read(4, 5, 3, 7, 5)).valid
    unknown = judge(read(0, 1, 5, 5, 5), transfer(2, 3, 0, 9, 2), read(4, 5, 5, 5, 5))
    assert unknown.valid
    assert "not checked" in unknown.reasons[0]


def test_lost_transfers_need_opening_balances() -> None:
    verdict = judge(transfer(0, 1, "0", "1", 2), read(2, 3, 5, 5, 5))
    assert verdict.valid
    assert "unknown" in verdict.reasons[0]


def test_history_without_reads_is_unknown() -> None:
    assert judge(transfer(0, 1, "0", "1", 2)).status is Status.UNKNOWN


def step(now: tuple[int, ...], o: Operation) -> tuple[int, ...] | None:
    if o.f == "read":
        fits = o.outcome is Outcome.INFO or tuple(o.result.values()) == now  # type: ignore[union-attr]
        return now if fits else None
    argument: Any = o.argument
    after = list(now)
    after[int(argument["from"])] -= argument["amount"]
    after[int(argument["to"])] += argument["amount"]
    return tuple(after) if min(after) >= 0 else None


def compared(seed: int) -> Status:
    """Compare the checker with the definition for a mostly correct bank."""
    rng = random.Random(seed)
    positions = rng.sample(range(50), 16)
    rows: list[Operation] = []
    for number in range(rng.randint(2, 8)):
        begin, end = sorted(positions[2 * number : 2 * number + 2])
        if rng.random() < 0.6:
            giver, taker = rng.sample("012", 2)
            outcome = rng.choice(["ok", "ok", "ok", "info", "fail"])
            rows.append(transfer(begin, end, giver, taker, rng.randint(1, 4), outcome))
        else:
            rows.append(read(begin, end, 0, 0, 0))
    for index, o in enumerate(rows):
        if o.f == "read":
            held = [5, 5, 5]
            for other in rows:
                change: Any = other.argument
                seen = other.f == "transfer" and other.may_take_effect
                if seen and other.invoke_index < (o.complete_index or 0) and rng.random() < 0.9:
                    held[int(change["from"])] -= change["amount"]
                    held[int(change["to"])] += change["amount"] * (rng.random() < 0.97)
            rows[index] = replace(o, result=dict(zip(OPENING, held, strict=True)))
    verdict = judge(*rows, opening=OPENING)
    reads: list[Any] = [o.result for o in rows if o.f == "read"]
    fine = has_order(rows, (5, 5, 5), step)
    if verdict.status is Status.INVALID:
        assert not fine, (seed, rows, verdict)
    if any(sum(found.values()) != 15 or min(found.values()) < 0 for found in reads):
        assert verdict.status is Status.INVALID, (seed, rows, verdict)
    return verdict.status


@settings(max_examples=scaled(300))
@given(st.integers(0, 2**40))
def test_banks_match_brute_force(seed: int) -> None:
    compared(seed)
