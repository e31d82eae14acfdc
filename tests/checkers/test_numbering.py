"""Numbers stand for values: equal exactly if the values are, whatever the layout of a column."""

from itertools import combinations, product

import numpy as np
import pytest

from splitbrain.checkers.shared import numbering
from splitbrain.checkers.shared.numbering import (
    compact_integers,
    index_distinct,
    list_distinct_texts,
    mask_equal,
    number_column,
    number_values,
    select_by_json,
)
from splitbrain.core.columns import build_coded_column, build_column
from splitbrain.core.value import canonical

LEAST, MOST = -(2**63), 2**63 - 1
SINGLES = [
    [],
    [None, None],
    [7, None, 9, 7],
    [0, -3, None, 1, 2],
    [10**12, 5, None, -(10**12), 5, 0],
    [LEAST, MOST, 0],
    [1, MOST + 1, LEAST - 1],
    [1, True, 1.0, "1", None],
    [None, "a", [7, 9], ""],
]
PAIRS = [
    [],
    [[7, 9], [9, 5], [0, 7]],
    [[None, 7], [7, 0], [0, None]],
    [["a", 1], [1, True]],
    [[MOST + 1, 7]],
    [[7, 9], None],
    [[7, 9], [7], [1, 2, 3]],
    [[7, 9], [7]],
    [[7, 9], [1, 2, 3]],
    [7, 9],
]
INITIALS = [None, 0, 7, 8, True, "a", LEAST, MOST, MOST + 1, LEAST - 1]


def build_selection(values):
    """Return a column whose dictionary also has texts that no row uses."""
    unused = [41, 42, 43, 44, 45, 46, 47]
    return build_coded_column([*unused, *values]).take(np.arange(len(values)) + len(unused))


LAYOUTS = [build_column, build_coded_column, build_selection]


def require_faithful(values, numbers, limit):
    known = [(canonical(None), 0), *zip(map(canonical, values), map(int, numbers), strict=True)]
    assert all((a == b) == (m == n) for (a, m), (b, n) in combinations(set(known), 2)), known
    assert all(0 <= number < limit for _, number in known)


@pytest.mark.parametrize("build", LAYOUTS)
def test_singles_halves_of_pairs_and_the_initial_value_are_numbered_together(build):
    cases = [*product(SINGLES, PAIRS, [None]), *product(SINGLES, PAIRS[:2], INITIALS)]
    for singles, pairs, initial in cases:
        found = number_values([build(singles), build([9, 1])], build(pairs), initial)
        is_pair = np.array([isinstance(it, list) and len(it) == 2 for it in pairs], np.bool_)
        assert found.malformed.tolist() == (~is_pair).tolist()
        whole = [it for it, fits in zip(pairs, is_pair, strict=True) if fits]
        halves = np.column_stack([found.old, found.new])[is_pair].ravel()
        require_faithful(
            [*singles, 9, 1, *(half for pair in whole for half in pair), initial],
            [*found.singles[0], *found.singles[1], *halves, found.initial],
            found.limit,
        )


@pytest.mark.parametrize(("empty", "numbered_as_null"), [('""', ""), ("0", 0)])
def test_the_empty_value_may_count_as_null(empty, numbered_as_null):
    (numbers,) = number_values([build_column([numbered_as_null, None, 5])], empty=empty).singles
    assert (numbers == 0).tolist() == [True, True, False]


@pytest.mark.parametrize("build", LAYOUTS)
def test_a_single_column_is_numbered_and_searched_by_its_values(build):
    for values in SINGLES:
        column, texts = build(values), list(map(canonical, values))
        require_faithful(values, *number_column(column))
        assert sorted(list_distinct_texts(column)) == sorted({*texts} - {"null"})
        is_selected = select_by_json(column, lambda text: text != "7")
        assert is_selected.tolist() == [text not in ("7", "null") for text in texts]
        for wanted in [*INITIALS, 1, 1.0]:
            assert mask_equal(column, wanted).tolist() == [it == canonical(wanted) for it in texts]


@pytest.mark.parametrize("at_once", [1, 2, 3, 100])
def test_a_narrow_range_is_shifted_to_begin_at_one_however_it_is_read(monkeypatch, at_once):
    monkeypatch.setattr(numbering, "_AT_ONCE", at_once)
    items = np.array([-50, 90, 9, 8, 7, 12, 0])
    numbers, limit = compact_integers(items, np.array([0, 0, 1, 1, 1, 1, 0], np.bool_))
    assert (numbers.tolist(), limit) == ([0, 0, 3, 2, 1, 6, 0], 7)


def test_a_wide_range_is_numbered_in_the_order_of_appearance():
    numbers, limit = compact_integers(np.array([10**9, -4, 10**9, 6]), np.ones(4, np.bool_))
    assert (numbers.tolist(), limit) == ([1, 2, 1, 3], 4)


@pytest.mark.parametrize("items", [[], [7, 5, 7], [1, 0, 2], [4, 3, 5, 3], [-2, 3], [10**15, 2, 2]])
def test_distinct_integers_are_those_of_numpy(items):
    array = np.array(items, np.int64)
    expected = np.unique(array, return_inverse=True)
    assert [it.tolist() for it in index_distinct(array)] == [it.tolist() for it in expected]
