"""A form rejects the same rows in every layout of a column."""

import pytest

from splitbrain.checkers.shared import shapes
from splitbrain.checkers.shared.shapes import Form, build_transaction_form
from splitbrain.core.columns import build_coded_column, build_column
from splitbrain.core.value import canonical, from_canonical

REGISTERS = build_transaction_form("r", "w")
FORMS = [
    *(shapes.ANY_VALUE, shapes.NOT_NULL, shapes.SCALAR, shapes.NUMBER, shapes.COLLECTION),
    *(shapes.SCALARS, shapes.NUMBERS),
    Form("a pair", lambda text: isinstance(it := from_canonical(text), list) and len(it) == 2),
]
TRANSACTIONS = [[["r", 1, 2], ["w", 1, 3]], None, [["w", 1, 2], ["append", 1, 4]], [["r", 2, 2]]]


@pytest.mark.parametrize("build", [build_column, build_coded_column])
@pytest.mark.parametrize(
    ("values", "forms"),
    [
        ([5, None, -1], FORMS),
        ([[], [4], None, [4, 5], [4, 5, 6], [4, 5, 6, 7, 8]], FORMS),
        (["a", None, 1.5, {"a": 1}, [None, 5]], FORMS),
        (TRANSACTIONS, [REGISTERS, shapes.NOT_NULL, build_transaction_form("r", "append")]),
    ],
)
def test_the_misfits_of_a_column_are_the_rows_that_do_not_fit(build, values, forms):
    for form in forms:
        expected = [not form.fits(canonical(value)) for value in values]
        assert form.misfits(build(values)).tolist() == expected, form.name


def test_a_transaction_is_null_or_a_list_of_triples_with_known_names():
    for value in (None, [], [["r", 1, None], ["w", 2, 3]]):
        assert REGISTERS.fits(canonical(value))
    for value in (5, ["r12"], [["r", 1]], [["r", 1, 2, 3]], [["r", 1, 2], ["append", "r", "w"]]):
        assert not REGISTERS.fits(canonical(value))
