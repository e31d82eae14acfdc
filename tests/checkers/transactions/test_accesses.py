"""Micro-operations keep their meaning as numbers, whatever the initial value of the registers."""

import sys
from itertools import permutations, product
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

from histories import one_by_one, txn

from splitbrain.checkers.transactions import accesses
from splitbrain.checkers.transactions.accesses import (
    NotTransactionsError,
    split_register_transactions,
    split_transactions,
)

VALUES = [None, 0, 5, "a", [], [5]]


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize("initial", [*VALUES, "unused"], ids=str)
def test_only_a_read_of_the_initial_value_has_no_element(initial):
    for values in [*permutations(VALUES, 2), VALUES]:
        history = one_by_one(
            txn(*(("w", "x", it) for it in values)), txn(*(("r", "x", it) for it in values))
        )
        found = split_register_transactions(history, initial)
        reads, written = found.reads, found.appends.element.tolist()
        assert len(set(written)) == len(values)
        for number, value in enumerate(values):
            elements = reads.elements[reads.begin[number] :][: reads.length[number]].tolist()
            assert elements == ([] if value == initial else [written[number]]), values
            assert found.get_read(number) == ["r", "x", value]


@pytest.mark.parametrize("elements", [[4, 5, 6], [4, 5, "a"], ["a", [4], None]], ids=str)
def test_a_read_of_a_list_has_the_numbers_of_its_appends(elements):
    lengths = (2, 0, 1, 2)
    history = one_by_one(
        txn(*(("append", "x", it) for it in elements)),
        txn(*(("r", "x", elements[:length] or None) for length in lengths)),
    )
    found = split_transactions(history)
    reads, appended = found.reads, found.appends.element.tolist()
    assert len(set(appended)) == len(elements)
    assert [
        reads.elements[begin : begin + length].tolist()
        for begin, length in zip(reads.begin, reads.length, strict=True)
    ] == [appended[:length] for length in lengths]


def test_appends_are_sorted_by_transaction_and_aborted_ones_stay_apart():
    outcomes = ("info", "ok", "fail", "ok")
    rows = (txn(("r", "y", []), ("append", "x", n), outcome=it) for n, it in enumerate(outcomes))
    found = split_transactions(one_by_one(*rows))
    assert [found.get_append(n) for n in range(3)] == [["append", "x", n] for n in (0, 1, 3)]
    assert (found.aborted_appends.txn.tolist(), found.reads.txn.tolist()) == ([2], [1, 3])


def test_a_read_that_is_no_list_is_left_out_with_a_reason():
    found = split_transactions(one_by_one(txn(("r", "x", [1])), txn(("r", "x", 7), ("r", "y", []))))
    assert [found.get_read(n) for n in range(2)] == [["r", "x", [1]], ["r", "y", []]]
    assert found.reasons == ("operation 1 read 7, which is not a list",)


def test_the_first_foreign_micro_operation_is_named():
    history = one_by_one(txn(("r", "x", 1)), txn(("cas", "x", 1)), txn(("append", "x", 1)))
    with pytest.raises(NotTransactionsError, match=r"operation 1 has .* 'cas', not 'w' or 'r'"):
        split_register_transactions(history)


@pytest.mark.parametrize(("at_once", "count"), [*product([1, 2, 3], [1, 4, 5])])
def test_parts_have_whole_transactions_and_leave_out_none(monkeypatch, at_once, count):
    monkeypatch.setattr(accesses, "AT_ONCE", at_once)
    rows = (txn(("r", "x", []), ("append", "x", n), ("r", "y", [])) for n in range(count))
    found = split_transactions(one_by_one(*rows))
    parts = [(found.reads.txn[r], found.appends.txn[a]) for r, a in found.split_into_parts()]
    assert [row for _, appends in parts for row in appends] == [*range(count)]
    assert all(reads.tolist() == appends.repeat(2).tolist() for reads, appends in parts)
