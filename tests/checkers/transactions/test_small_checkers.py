"""The checkers bank, g2 and long-fork keep keys apart, and their explanations have true figures."""

from itertools import combinations, product

import pytest

from splitbrain.checkers.transactions import bank
from splitbrain.checkers.transactions.bank import Bank
from splitbrain.checkers.transactions.g2 import G2
from splitbrain.checkers.transactions.long_fork import LongFork
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

OPENING = {"a": 20, "b": 10, "c": 7}


def judge(checker, *rows):
    """Judge operations that ran in turn. Each has its place as its process."""
    history = History.of(
        Operation(
            **{"outcome": Outcome.OK, **row},
            process=n,
            session=n,
            invoke_index=2 * n,
            complete_index=2 * n + 1,
        )
        for n, row in enumerate(rows)
    )
    return checker.check(from_history(history))


def read(*balances):
    return {"f": "read", "result": dict(zip("abcd", balances, strict=False))}


def transfer(giver, taker, amount, outcome=Outcome.OK):
    argument = {"from": giver, "to": taker, "amount": amount}
    return {"f": "transfer", "argument": argument, "outcome": outcome}


def list_found(verdict):
    return [it.explanation.partition(" found ")[2] for it in verdict.anomalies]


def test_each_account_is_shown_once_with_the_balances_that_its_transfers_allow():
    early = (transfer("a", "b", 5), transfer("b", "c", 3, Outcome.INFO), read(15, 15, 7))
    verdict = judge(Bank(opening=OPENING), *early, read(15, 11, 11), read(15, 10, 12))
    assert list_found(verdict) == [
        "11 in account b; the transfers before and during it allow 12 to 15",
        "11 in account c; the transfers before and during it allow 7 to 10",
    ]
    assert [it.operations[0].process for it in verdict.anomalies] == [3, 3]


@pytest.mark.parametrize(
    ("balances", "found"),
    [
        ((20, 10, 9), "the total 39 instead of 37"),
        ((20, 10, 5), "the total 35 instead of 37"),
        ((38, 0, -1), "-1 in account c"),
        ((20, 10, 7, 0), "the unknown account d, not a, b, c"),
    ],
)
def test_a_wrong_read_is_described_by_what_is_wrong(balances, found):
    assert found in list_found(judge(Bank(opening=OPENING), read(*balances)))


@pytest.mark.parametrize(("later_reads", "is_compared"), [(2, True), (3, False)])
def test_only_the_last_reads_are_compared_with_the_transfers(monkeypatch, later_reads, is_compared):
    monkeypatch.setattr(bank, "READS_COMPARED", 3)
    rows = [transfer("a", "b", 5), read(20, 10, 7), *[read(15, 15, 7)] * later_reads]
    assert judge(Bank(opening=OPENING), *rows).valid != is_compared


@pytest.mark.parametrize("seen", [(20, 10, 7), (20, 7, 10)])
def test_a_read_during_a_transfer_may_see_it_or_not(seen):
    who = {"outcome": Outcome.OK, "session": 0}
    history = History.of(
        [
            Operation(**transfer("b", "c", 3) | who, process=0, invoke_index=0, complete_index=3),
            Operation(**read(*seen), **who, process=1, invoke_index=1, complete_index=2),
        ]
    )
    assert Bank(opening=OPENING).check(from_history(history)).valid


def insert(key, inner):
    return {"f": "insert", "key": key, "argument": [inner, [1, None]]}


def test_inserts_exclude_each_other_only_if_both_their_keys_are_equal():
    keys = [*product([None, "x", "y", "z"], [0, 1, 2])]
    distinct = [insert(*it) for it in keys]
    assert judge(G2(), *distinct).valid
    for one, other in combinations(range(0, len(keys), 3), 2):
        verdict = judge(G2(), *distinct, distinct[other], distinct[one], distinct[one])
        pairs = {tuple(it.process for it in found.operations) for found in verdict.anomalies}
        assert pairs == {(one, 13), (other, 12)}


@pytest.mark.parametrize("argument", [None, [1, [2, 3]], [1, [None, None]]], ids=str)
def test_malformed_inserts_exclude_nothing_and_leave_the_verdict_unknown(argument):
    wrong = {"f": "insert", "key": "x", "argument": argument}
    assert judge(G2(), insert("x", 1), wrong, wrong).status is Status.UNKNOWN


def txn(f, values):
    steps = [[f, key, value] for key, value in values.items()]
    asked = [[f, key, None if f == "r" else value] for key, value in values.items()]
    return {"f": "txn", "argument": asked, "result": steps}


@pytest.mark.parametrize("first", [0, 3, 6])
def test_a_fork_is_found_in_any_group_and_names_its_keys(first):
    writes = [txn("w", {key: 1}) for key in range(9)]
    whole = [txn("r", dict.fromkeys(range(key, key + 3), 1)) for key in (0, 3, 6)]
    assert judge(LongFork(3), *writes, *whole).valid
    one = txn("r", {first: 1, first + 1: None, first + 2: 1})
    other = txn("r", {first: 1, first + 1: 1, first + 2: None})
    (fork,) = judge(LongFork(3), *writes, *whole, one, other).anomalies
    assert f"saw the write of key {first + 2} and not that of {first + 1}" in fork.explanation


@pytest.mark.parametrize("size", [1, 3])
def test_reads_must_have_exactly_the_size_of_a_group(size):
    verdict = judge(LongFork(size), txn("r", {0: None, 1: None}))
    assert verdict.reasons == ("a read has 2 keys, not a whole group",)


def test_a_read_of_what_nobody_wrote_leaves_forks_in_doubt():
    verdict = judge(LongFork(), txn("w", {0: 1}), txn("w", {1: 2}), txn("r", {0: 2, 1: None}))
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons[0].startswith("a read returned what no successful write")
