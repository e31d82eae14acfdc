"""The shapes of operations that a checker understands, and the operations that do not fit them.

Suppose that a read returns a list where the checker expects a number. In a run whose other reads
return numbers, the system is to blame. In an imported history file, it more likely means that the
file comes from a different kind of test than the checker is for.

A `Form` is a type of values, tested on their canonical JSON. A `Shape` has the forms of one
operation's argument and result. In that JSON an EDN set is {"#set":[...]}, and an EDN decimal is a
string that ends with M. (EDN is the format of Jepsen's history files.)
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import numpy as np

from splitbrain.core.columns import Booleans, Column, IntegerColumn, RaggedColumn, TransactionColumn
from splitbrain.core.value import from_canonical


@dataclass(frozen=True, slots=True)
class Form:
    """A type of values."""

    name: str
    """Such as "a number"."""
    fits: Callable[[str], object]
    """Tests the canonical JSON of a value. Since `misfits` passes it only samples, it must treat
    all integers alike, and all lists of three or more integers. In a transaction, which is a list
    of micro-operations [f, key, value], it may look only at each f."""

    def misfits(self, column: Column) -> Booleans:
        """Return the rows whose values have another form.

        Rows are not tested one by one. Each gets the index of a sample text that has the same form,
        and only the samples are tested. For example, every integer is represented by "0". Where a
        row without a value has the index -1, "null" is placed last so that this index selects it.
        """
        if isinstance(column, IntegerColumn):
            samples = ["null", "0"]
            sample_by_row = column.present.astype(np.int64)
        elif isinstance(column, RaggedColumn):
            # Each row is a list of integers, and its length selects the sample.
            samples = ["[]", "[0]", "[0,1]", "[0,1,2]", "null"]
            list_lengths = np.diff(column.offsets)
            sample_by_row = np.where(column.present, np.minimum(list_lengths, 3), -1)
        elif isinstance(column, TransactionColumn):
            return self._find_misfit_transactions(column)
        else:
            coded = column.codes()
            samples = [*coded.dictionary, "null"]
            sample_by_row = coded.items.astype(np.int64)
        is_sample_misfit = np.array([not self.fits(text) for text in samples])
        return is_sample_misfit[sample_by_row]

    def _find_misfit_transactions(self, column: TransactionColumn) -> Booleans:
        """Test one sample of each kind of micro-operation, and mark the rows with a wrong one."""
        is_wrong_f = np.array([not self.fits(f"[[{name},0,0]]") for name in column.f.dictionary])
        is_misfit: Booleans = np.zeros(len(column), np.bool_)
        if not self.fits("null"):
            is_misfit |= ~column.present
        if is_wrong_f.any():
            row_by_step = np.repeat(np.arange(len(column)), column.count)
            is_wrong_step = is_wrong_f[column.f.items[column.indexes()]]
            is_misfit[row_by_step[is_wrong_step]] = True
        return is_misfit


def build_regex_form(name: str, pattern: str) -> Form:
    """Return the form of the values whose canonical JSON begins with a pattern."""
    return Form(name, re.compile(pattern).match)


def build_transaction_form(*names: str) -> Form:
    """Return the form of transactions that consist of these micro-operations."""

    def fits(text: str) -> bool:
        value = from_canonical(text)
        if not isinstance(value, list):
            return value is None
        return all(isinstance(item, list) and len(item) == 3 and item[0] in names for item in value)

    return Form(f"a list of [f, key, value] with f one of {', '.join(names)}", fits)


_NUMBER = r'(?:-?\d[\d.eE+-]*+|"-?\d[\d.E+-]*+M"|null)'
_STRING = r'"(?:[^"\\]|\\.)*+"'
_LIST_OR_SET_START = r'(?:\[|\{"#set":\[)'
_SCALAR_START = r"[^\[{]"
_EMPTY_COLLECTION = r'\[\]$|\{\}$|\{"#set":\[\]\}$'
_NULL_AND_VALUE = r"\[null,[^,]*$"
"""Matches a pair that begins with null, such as [null,5]."""
_NOTHING_NESTED = rf'(?:[^\[{{"]++|{_STRING})*+'
"""Matches text that has opening brackets and braces only inside strings."""

ANY_VALUE = Form("any value", lambda _: True)
NOT_NULL = build_regex_form("a value", r"(?!null$)")
"""Any value except null."""
SCALAR = build_regex_form("a single value", rf"{_SCALAR_START}|{_EMPTY_COLLECTION}")
"""Anything but a collection with elements."""
NUMBER = build_regex_form("a number", rf"{_NUMBER}$")
COLLECTION = build_regex_form("a list or a set", rf"null$|{_LIST_OR_SET_START}")
SCALARS = build_regex_form(
    "a list or a set of single values",
    rf"null$|(?!{_NULL_AND_VALUE}){_LIST_OR_SET_START}{_NOTHING_NESTED}$",
)
"""A flat collection. It excludes [null, x], which is more likely a key with its value."""
NUMBERS = build_regex_form(
    "a map or a list of numbers", rf"\{{(?:{_STRING}:{_NUMBER},?)*\}}$|\[(?:{_NUMBER},?)*\]$"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """The forms of an operation's argument and of its result."""

    argument: Form = ANY_VALUE
    result: Form = ANY_VALUE
    of_scalars: Form | None = None
    """The stricter form that the result should have if the history writes no collections. For
    example, a read that returns a list, where only numbers were written, suggests another test."""
    writes: bool = False
    """Whether the operation stores its argument, so that later operations may return it."""


Shapes = Mapping[str, Shape]
"""By the name of an operation; `EVERY_OPERATION` stands for any name."""

EVERY_OPERATION = "*"
WRITE = Shape(writes=True)
