"""Test the checkers for accounts and echoes."""

from typing import Any

from splitbrain.checkers.data_types.accounts import Accounts
from splitbrain.checkers.data_types.echo import Echo
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict

FINAL = 1000


def operation(index: int, f: str, key: str, argument: Value, result: Value) -> Operation:
    return Operation(
        process=0,
        session=0,
        f=f,
        key=key,
        argument=argument,
        result=result,
        outcome=Outcome.OK,
        invoke_index=index,
        complete_index=index + 1,
    )


def judge(*balances: Value, early: Value = 100, settled: bool = True, **facts: Any) -> Verdict:
    """Check a bank of three accounts with these final balances."""
    rows = [
        operation(1, "transfer", "account/0.0", ["account/0.1", 5], True),
        operation(3, "read", "account/0.0", None, early),
    ]
    for index, balance in enumerate(balances):
        at = FINAL + 1 + 2 * index
        rows.append(operation(at, "read", f"account/0.{index}", None, balance))
    phases = ((FINAL, Phase(name="final", time_ns=0, settled=settled)),)
    known = {"opening_balance": 100, "persisted": ["account"], **facts}
    return Accounts(accounts=3).check(
        Evidence(history=History.of(rows), phases=phases, facts=known)
    )


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


def test_final_total_equals_opening_total() -> None:
    assert judge(95, 105, 100).valid
    for balances, expected in (((95, 100, 100), "have 295"), ((100, 105, 100), "have 305")):
        verdict = judge(*balances)
        assert names(verdict) == ["wrong-total"]
        assert expected in verdict.anomalies[0].explanation


def test_overdrawn_account() -> None:
    assert names(judge(95, 105, 100, early=-1)) == ["overdrawn"]
    assert names(judge(95, 105, 100, early=None, settled=False)) == ["wrong-accounts"]


def test_total_needs_complete_evidence() -> None:
    assert judge(95, 105).status is Status.UNKNOWN, "one account was not read"
    assert judge(0, 0, 0, settled=False).status is Status.UNKNOWN
    assert judge(0, 0, 0, opening_balance=None).status is Status.UNKNOWN
    assert judge(0, 0, 0, persisted=[]).status is Status.UNKNOWN


def test_balances_may_be_large_or_fractions() -> None:
    tenths = {"early": 0.2, "opening_balance": 0.2}
    assert judge(0.1, 0.3, 0.2, **tenths).valid
    assert "at the beginning and have" in judge(0.1, 0.2, 0.2, **tenths).anomalies[0].explanation
    large = {"early": 10**20, "opening_balance": 10**20}
    assert judge(10**20 - 1, 10**20 + 1, 10**20, **large).valid
    assert "and have 299999999999999999999 at the end" in (
        judge(10**20 - 1, 10**20, 10**20, **large).anomalies[0].explanation
    )


def test_maelstrom_echo() -> None:
    answer: Value = {":type": "echo_ok", ":echo": "hello", ":in_reply_to": 1}
    own = operation(1, "echo", "chain/0", "hello", answer)
    assert Echo().check(from_history(History.of([own]))).valid
    foreign = operation(1, "echo", "chain/0", "bye", answer)
    assert names(Echo().check(from_history(History.of([foreign])))) == ["foreign-answer"]
    other = operation(1, "write", "chain/0", 1, None)
    assert "not write" in Echo().check(from_history(History.of([other]))).reasons[0]


def test_echo_returns_payload_of_its_ping() -> None:
    own = operation(1, "ping", "chain/0", 7, 7)
    foreign = operation(3, "ping", "chain/0", 8, 7)
    assert Echo().check(from_history(History.of([own]))).valid
    assert names(Echo().check(from_history(History.of([own, foreign])))) == ["foreign-answer"]
    assert Echo().check(from_history(History.of([]))).status is Status.UNKNOWN
