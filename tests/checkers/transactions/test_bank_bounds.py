"""The balances that a bank's transfers allow, also while they are under way."""

import sys
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

sys.path.insert(0, str(Path(__file__).parent.parent))

from timed_operations import OUTCOMES, at, draw_spans, end_of, evidence_of

from splitbrain.checkers.transactions.bank import Bank
from splitbrain.core.verdict import Status

OPENING = {"a": 100, "b": 200, "c": 300}


def transfer(begin, end, giver, taker, amount, **fields):
    return at(begin, end, "transfer", {"from": giver, "to": taker, "amount": amount}, **fields)


@pytest.mark.parametrize("seed", range(25))
def test_a_balance_has_the_transfers_before_its_read_and_any_of_those_during_it(seed):
    rng = Random(seed)
    rows = [
        transfer(*span, *rng.sample("abc", 2), rng.randint(1, 9), outcome=rng.choice(OUTCOMES))
        for span in draw_spans(rng, 12, 5)
    ]
    read = rows.pop(rng.randrange(3, 9))
    found = {"a": 100 + (moved := rng.randint(-9, 9)), "b": 200, "c": 300 - moved}
    expected = []
    for account, opening in OPENING.items():
        low = high = opening
        for row in (
            it for it in rows if it.may_take_effect and it.invoke_index < read.complete_index
        ):
            change = row.argument
            gain = change["amount"] * ((change["to"] == account) - (change["from"] == account))
            choices = [gain] if end_of(row) < read.invoke_index else [0, gain]
            low, high = low + min(choices), high + max(choices)
        if not low <= found[account] <= high:
            allowed = f"the transfers before and during it allow {low} to {high}"
            expected.append(f"{found[account]} in account {account}; {allowed}")
    rows.append(at(read.invoke_index, read.complete_index, "read", None, found))
    verdict = Bank(opening=OPENING).check(evidence_of(rows))
    assert [it.explanation.partition(" found ")[2] for it in verdict.anomalies] == expected
    assert (verdict.stats["reads"], verdict.stats["total"]) == (1, 600)


@pytest.mark.parametrize("account", OPENING)
def test_a_transfer_between_two_reads_must_be_in_the_second(account):
    first, other = at(0, 1, "read", None, OPENING), "b" if account == "a" else "a"
    rows = [first, transfer(2, 3, other, account, 5), at(4, 5, "read", None, OPENING)]
    found = [it.explanation for it in Bank().check(evidence_of(rows)).anomalies]
    balance = OPENING[account]
    assert len(found) == 2
    assert any(it.endswith(f"allow {balance + 5} to {balance + 5}") for it in found)
    overlapping = Bank().check(evidence_of([replace(first, complete_index=6), *rows[1:]]))
    assert overlapping.reasons == (
        "lost transfers were not checked: the initial balances are unknown",
    )


@pytest.mark.parametrize(
    ("amounts", "balance", "why"),
    [
        ([2**61 - 2**10], 0, None),
        ([1], 2**61 - 1, None),
        ([2**60, -(2**60)], 0, "the sum of all transfers exceeds"),
        ([-(2**61)], 0, "a transfer must have"),
        ([1], 2**61, "an account changed by"),
        ([1], -(2**61), "an account changed by"),
    ],
)
def test_amounts_from_two_to_the_61st_on_are_not_compared(amounts, balance, why):
    rows = [transfer(2 * n, 2 * n + 1, "a", "b", it) for n, it in enumerate(amounts)]
    rows.append(at(8, 9, "read", None, {"a": balance, "b": -balance // 2, "c": -(balance // 2)}))
    verdict = Bank(opening=dict.fromkeys("abc", 0), negative_balances=True).check(evidence_of(rows))
    assert [it.name for it in verdict.anomalies if it.name != "out-of-bounds"] == []
    assert verdict.valid is (why is not None)
    assert all(why in it for it in verdict.reasons)


@pytest.mark.parametrize(
    ("result", "status"),
    [
        ([5, 5], Status.VALID),
        ([4.5, 5.5], Status.UNKNOWN),
        ({"0": 5, "1": 5.0}, Status.UNKNOWN),
        ([4.5, "a"], Status.INVALID),
        (None, Status.INVALID),
        ([], Status.INVALID),
    ],
)
def test_only_fractions_among_numbers_leave_a_read_in_doubt(result, status):
    rows = [at(2 * n, 2 * n + 1, "read", None, it) for n, it in enumerate([result, result, [5, 5]])]
    verdict = Bank(total_amount=10).check(evidence_of(rows))
    assert verdict.status is status
    assert len(verdict.reasons) == (status is Status.UNKNOWN)


@pytest.mark.parametrize(("later_reads", "is_compared"), [(999, True), (1000, False)])
def test_the_last_thousand_reads_are_compared_with_the_transfers(later_reads, is_compared):
    results = [OPENING, *[OPENING | {"a": 95, "b": 205}] * later_reads]
    reads = [at(2 * n, 2 * n + 1, "read", None, it) for n, it in enumerate(results, 1)]
    verdict = Bank(opening=OPENING).check(evidence_of([transfer(0, 1, "a", "b", 5), *reads]))
    assert verdict.valid != is_compared
