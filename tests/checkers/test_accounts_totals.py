"""The total of a bank is exact for whole numbers, and may be rounded for fractions."""

import pytest

from splitbrain.checkers.data_types.accounts import Accounts
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status


def judge(*banks, opening=10):
    """Judge the final reads of some banks with three accounts."""
    balances = {f"account/{b}.{n}": it for b, bank in enumerate(banks) for n, it in enumerate(bank)}
    fields = {"process": 0, "session": 0, "f": "read", "outcome": Outcome.OK}
    history = History.of(
        Operation(key=key, result=it, invoke_index=2 * n, complete_index=2 * n + 1, **fields)
        for n, (key, it) in enumerate(balances.items(), 1)
    )
    phases = ((1, Phase(name="final", time_ns=0, settled=True)),)
    facts = {"opening_balance": opening}
    return Accounts(3).check(Evidence(history=history, phases=phases, facts=facts))


@pytest.mark.parametrize(
    ("opening", "balances", "is_right"),
    [
        (10, (0, 0.1, 29.9), True),
        (10, (10, 10, 10 + 2e-8), True),
        (10, (10, 10, 10 - 2e-8), True),
        (10, (10, 10, 10 + 4e-8), False),
        (10, (10, 10, 10 - 4e-8), False),
        (10**12, (10**12, 10**12, 10**12 + 1), False),
        (10**12, (10**12, 10**12, 10**12 + 0.5), True),
    ],
)
def test_only_a_fraction_may_be_off_by_a_billionth(opening, balances, is_right):
    names = [it.name for it in judge(balances, opening=opening).anomalies]
    assert names == ([] if is_right else ["wrong-total"])


def test_a_wrong_total_is_given_with_the_opening_total():
    (wrong,) = judge((10, 10, 10), (10, 10, 0.5)).anomalies
    assert "account/1.* had 30 at the beginning and have 20.5 at the end" in wrong.explanation


def test_any_balance_below_zero_is_overdrawn():
    assert [it.name for it in judge((-0.5, 0, 30.5)).anomalies] == ["overdrawn"]


def test_text_is_an_anomaly_only_among_numbers():
    assert [it.name for it in judge((10, 10, "ten")).anomalies] == ["wrong-accounts"]
    verdict = judge(("ten", "six", "two"))
    assert verdict.status is Status.UNKNOWN
    assert "returned 'ten', which is not a number" in verdict.reasons[0]


def test_banks_with_an_unread_account_are_counted_and_prove_nothing():
    verdict = judge((10, 10, 10), (1,), (1, 2), (10, 10, 10), (3,))
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("3 banks were not read completely",)
