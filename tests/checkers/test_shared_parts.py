"""Small parts that several checkers share, each against its rule."""

import base64
from dataclasses import replace
from itertools import product
from random import Random

import numpy as np
import pytest
from timed_operations import at, evidence_of, starts

from splitbrain.checkers.shared import minimize, numbering, observations, positions, shapes
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.numbers import rank_numbers
from splitbrain.checkers.shared.other_form import (
    describe_other_form,
    format_other_form_hint,
    normalize_form,
)
from splitbrain.checkers.shared.users_verdict import normalize_verdict
from splitbrain.core.columns import build_coded_column, build_column
from splitbrain.core.operation import Outcome
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly, invalid, valid


@pytest.mark.parametrize(("index", "edges"), [*product(range(-2, 4), range(4))])
def test_a_users_cycle_points_at_operations_and_has_an_edge_for_each_step_or_none(index, edges):
    rows = (at(0, 1, "read"), at(2, 3, "read"))
    cycle = ((1, "one"), (index, "other"))
    anomaly = Anomaly(name="x", explanation="", operations=rows, cycle=cycle, edges=("ww",) * edges)
    if index in (0, 1) and edges in (0, 2):
        assert normalize_verdict(invalid([anomaly]), None).anomalies == (anomaly,)
    else:
        with pytest.raises(ValueError, match="`cycle`"):
            normalize_verdict(invalid([anomaly]), None)


@pytest.mark.parametrize(
    ("written", "read", "words"),
    [
        (1, "1", "as a number and read as a string"),
        (1, 1.0, "as a number and read as a number with a fraction"),
        (None, "nil", "as null and read as a string"),
        (True, "b'True'", "as a boolean and read as a string"),
        (7, [7], "as a number and read as a list"),
        ("ab", [97, 98], "as a string and read as a list"),
        ("a", [97, 0], "as a string and read as a list"),
        ([1], [[1]], "the same in another notation"),
        ("a", "a\0", "only in the space around it"),
        (" a", "a", "only in the space around it"),
        ("a", ":a", "the same in another notation"),
        ("a", "b'a'", "the same in another notation"),
        ("abc", base64.b64encode(b"abc").decode(), "the same in base64"),
        ("abc", "YW Jj", None),
        (7, [7, 7], None),
        (7, [], None),
        (1, 1.5, None),
        (1, 1, None),
        ("a", [97, 256], None),
        ("a", [97, -1], None),
        ("a", [97, 255], None),
    ],
)
def test_a_value_in_another_form_is_recognised_and_the_difference_is_named(written, read, words):
    text = describe_other_form(read, ["other", written])
    assert text is None if words is None else text.endswith(words)


def test_four_layers_of_json_are_removed_from_texts_of_up_to_ten_thousand_characters():
    value = "a"
    for layers in range(1, 7):
        value = canonical(value)
        assert (normalize_form(value) == "a") is (layers <= 4)
    assert [normalize_form("a".ljust(size)) == "a" for size in (10_000, 10_001)] == [True, False]


def test_a_hint_looks_at_what_was_written_to_the_key_or_else_at_the_keys():
    rows = [
        at(0, 1, "write", 1, key=5),
        at(2, 3, "cas", [2, 3], key=5),
        at(4, 5, "write", 4, key=6),
    ]
    history = evidence_of([*rows, at(6, 7, "write", None, key=5), at(8, 9, "write", 9)]).history

    def hint(key, value):
        return format_other_form_hint(history, at(10, 11, "read", key=key), value)

    assert [bool(hint(5, it)) for it in ("1", "2", "3", "4", "nil")] == [
        True,
        False,
        True,
        False,
        True,
    ]
    assert [hint(it, 0).endswith(", as a key") for it in ("5", "6", "7")] == [True, True, False]


@pytest.mark.parametrize("argument", [None, "ab", [], [1], [1, 2], [1, 2, 3]], ids=str)
def test_only_a_pair_is_the_argument_of_a_compare_and_set(argument):
    assert observations.is_well_formed(at(0, 1, "cas", argument)) is (argument == [1, 2])
    assert all(observations.is_well_formed(at(0, 1, f, argument)) for f in ("add", "write"))
    if argument != [1, 2]:
        with pytest.raises(ValueError, match="old, new"):
            observations.split_cas_argument(argument)


@pytest.mark.parametrize("seed", range(40))
def test_values_have_one_number_in_all_columns_on_every_route(seed, monkeypatch):
    monkeypatch.setattr(numbering, "_AT_ONCE", 3)
    rng = Random(seed)
    pool = [None, 0, 1, -1, *rng.choice([[5], [-(2**63), 2**63 - 1], [2**63], ["1", True]])]
    initial = rng.choice([*pool, 77, -(2**63) - 1])
    singles = [rng.choices(pool, k=rng.randint(1, 7)) for _ in range(2)]
    pairs = [rng.choices(pool[seed % 2 :], k=2) for _ in range(3)]
    build = rng.choice([build_column, build_coded_column])
    columns = [build([*pool, *it]).take(np.arange(len(it)) + len(pool)) for it in singles]
    found = numbering.number_values(columns, build(pairs), initial)
    values = [None, initial, *singles[0], *singles[1], *(it[n] for n in (0, 1) for it in pairs)]
    numbers = [0, found.initial, *np.concatenate([*found.singles, found.old, found.new]).tolist()]
    texts = [*map(canonical, values)]
    assert len({*zip(texts, numbers, strict=True)}) == len({*texts}) == len({*numbers})
    assert 0 <= min(numbers) <= max(numbers) < found.limit
    assert not found.malformed.any()
    for column, own in zip(columns, singles, strict=True):
        own_texts = [*map(canonical, own)]
        assert sorted(numbering.list_distinct_texts(column)) == sorted({*own_texts} - {"null"})
        numbers, limit = numbering.number_column(column)
        assert (numbers == 0).tolist() == [it is None for it in own]
        assert len({*numbers}) == len({*own_texts})
        assert 0 <= numbers.min() <= numbers.max() < limit
        for value in (*pool, initial):
            assert numbering.mask_equal(column, value).tolist() == [
                it == canonical(value) for it in own_texts
            ]


@pytest.mark.parametrize("build", [build_column, build_coded_column])
@pytest.mark.parametrize("odd", [None, [], [1], [1, 2, 3], 5], ids=str)
def test_only_what_is_no_pair_is_malformed(build, odd):
    found = numbering.number_values([], build([[None if odd == 5 else 1, 2], odd, [3, 4]]))
    assert found.malformed.tolist() == [False, True, False]


def test_numbers_of_all_kinds_are_ranked_and_other_values_are_told_from_null():
    ranks = rank_numbers(build_column([2, "1.5M", None, 2.0, "x", -1, True]))
    assert ranks.rank.tolist() == [2, 1, 0, 2, 0, 0, 0]
    assert np.flatnonzero(ranks.is_number).tolist() == [0, 1, 3, 5]
    assert np.flatnonzero(ranks.is_other).tolist() == [4, 6]


@pytest.mark.parametrize(("step", "limit"), [(1, 2**62), (1000, 100), (2**50, 2**62)])
def test_windows_keep_the_order_within_a_key_between_their_first_and_last_position(
    step, limit, monkeypatch
):
    monkeypatch.setattr(positions, "_LIMIT", limit)
    spans = [(3, 6, "a"), (4, 5, "b"), (7, 8, "a"), (9, 12, "b"), (10, 11, "c")]
    rows = [
        replace(at(a, b, "read", key=key), invoke_index=a * step, complete_index=b * step)
        for a, b, key in spans
    ]
    rows[2] = replace(rows[2], outcome=Outcome.INFO)
    windows = positions.KeyWindows.of(evidence_of(rows).history)
    first = windows.first(windows.key)
    times = np.concatenate([windows.begun, windows.ended]) - np.tile(first, 2)
    assert np.argsort(times).tolist() == [0, 1, 6, 5, 2, 3, 4, 9, 8, 7]
    assert (times.min(), times.max(), windows.ended[2]) == (
        1,
        windows.span - 1,
        windows.last(windows.key)[2],
    )
    assert windows.span <= 12


class Needs(HistoryChecker):
    """Finds an anomaly as long as the operations 2 and 6 are there, but blames only the first."""

    name = "needs"

    def judge(self, history, evidence):
        found = tuple(it for it in history if it.invoke_index in (2, 6))
        anomaly = Anomaly(name="x", explanation="", operations=found[:1])
        return invalid([anomaly]) if len(found) == 2 else valid()


@pytest.mark.parametrize(("limit", "kept"), [(3, [2, 6, 10, 14]), (4, [2, 6]), (9, [2, 6])])
@pytest.mark.parametrize("key", [None, "a"])
def test_from_a_long_history_only_other_keys_are_removed(limit, kept, key, monkeypatch):
    monkeypatch.setattr(minimize, "OPERATION_LIMIT", limit)
    rows = [at(2 * n, 2 * n + 1, "write", n, key=key if n % 2 else "b") for n in range(8)]
    evidence = evidence_of(rows)
    found = minimize.minimize(Needs(), evidence, Needs().check(evidence).anomalies[0], lambda: True)
    assert (starts(found.history), found.is_minimal) == (kept, limit > 3)
    assert found.facts == {"minimum_ok": 0}


@pytest.mark.parametrize("limit", [3, 5])
def test_minimizing_ends_at_its_limit_of_calls(limit, monkeypatch):
    monkeypatch.setattr(minimize, "CALL_LIMIT", limit)
    evidence = evidence_of(at(2 * n, 2 * n + 1, "write", n) for n in range(20))
    found = minimize.minimize(Needs(), evidence, Needs().check(evidence).anomalies[0], lambda: True)
    assert (found.calls, found.is_minimal) == (limit, False)


def is_number(value):
    return value is None or type(value) in (int, float) or value == "1.5M"


def list_items(value):
    """Return the items of a list or a set, or None for any other value."""
    items = value.get("#set") if isinstance(value, dict) else value
    return items if isinstance(items, list) else None


def is_flat(items):
    is_keyed = len(items) == 2 and items[0] is None
    return not is_keyed and not any(isinstance(it, list | dict) for it in items)


FORMS = {
    shapes.NOT_NULL: lambda it: it is not None,
    shapes.NUMBER: is_number,
    shapes.SCALAR: lambda it: not isinstance(it, list | dict) or it in ([], {}, {"#set": []}),
    shapes.COLLECTION: lambda it: it is None or list_items(it) is not None,
    shapes.SCALARS: lambda it: (
        it is None or (list_items(it) is not None and is_flat(list_items(it)))
    ),
    shapes.NUMBERS: lambda it: (
        isinstance(it, list | dict)
        and all(map(is_number, it.values() if isinstance(it, dict) else it))
    ),
}


@pytest.mark.parametrize("form", FORMS, ids=lambda form: form.name)
def test_a_form_fits_exactly_the_values_that_its_name_says(form):
    singles = [0, -12, 1e30, "1.5M", "[", True, [], [1], {}, {"a": 1}]
    lists = [[*it] for size in range(3) for it in product(singles, repeat=size)]
    maps = [dict(zip("ab", it, strict=False)) for it in lists]
    for value in [
        None,
        [None, 1],
        [None, 1, 2],
        *singles,
        *lists,
        *maps,
        *({"#set": it} for it in lists),
    ]:
        assert bool(form.fits(canonical(value))) is FORMS[form](value), value
