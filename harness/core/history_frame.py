"""Reads operations from a user's pandas frame, for `History.from_frame`.

Each row is an operation, and each column is named like a field of `Operation`. Every cell is
checked, because pandas converts silently: integers with one empty cell among them become floats,
which round large numbers.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

import numpy as np

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.operation import Operation, Outcome, tidy_word
from splitbrain.core.value import quoted, require_value

if TYPE_CHECKING:
    import pandas as pd

REQUIRED = ("process", "f", "outcome", "invoke_index", "complete_index")
OPTIONAL = (
    "session",
    "key",
    "argument",
    "result",
    "applied",
    "version",
    "node",
    "start_ns",
    "end_ns",
    "error",
)
_INTEGERS = (
    "process",
    "session",
    "invoke_index",
    "complete_index",
    "version",
    "start_ns",
    "end_ns",
)
_TYPES: Mapping[str, tuple[type, str]] = {
    **dict.fromkeys(_INTEGERS, (int, "is not an integer")),
    **dict.fromkeys(("f", "outcome", "node", "error"), (str, "is not a string")),
    "applied": (bool, "is neither true nor false"),
}
"""The type of each column, with the error for other types; key, argument and result hold any."""
_NEVER_EMPTY = ("process", "f", "outcome", "invoke_index")
_INT64 = range(-(2**63), 2**63)


def operations_of(frame: pd.DataFrame) -> list[Operation]:
    """Return the operations of a frame, one per row; docs/guides/histories.md lists its columns.

    Raises: MalformedHistoryError naming the column, and the row counted from 0.
    """
    names = [str(name) for name in frame.columns]
    _validate_column_names(names)

    columns = [_read_column(name, frame[name]) for name in names]
    rows = zip(*columns, strict=True)
    return [_build_operation(dict(zip(names, row, strict=True))) for row in rows]


def _validate_column_names(names: Sequence[str]) -> None:
    duplicate = next((name for name in names if names.count(name) > 1), None)
    if duplicate is not None:
        _reject_frame(f"duplicate column {quoted(duplicate)!r}")
    missing = [name for name in REQUIRED if name not in names]
    if missing:
        _reject_frame(f"there is no column {' and no '.join(map(repr, missing))}")
    unknown = [name for name in names if name not in (*REQUIRED, *OPTIONAL)]
    if unknown:
        allowed = ", ".join((*REQUIRED, *OPTIONAL))
        _reject_frame(f"unknown column {quoted(unknown[0])!r}; the columns are {allowed}")


def _read_column(name: str, column: pd.Series) -> list[Any]:
    """Return the values of a column; refuse cells that are not of its type."""
    is_float = column.dtype.kind == "f"  # floats may have rounded large integers
    is_text = type(column.dtype).__name__ == "StringDtype"  # its missing values are NaN
    values = []
    for row, cell in enumerate(column.tolist()):
        value = cell.item() if isinstance(cell, np.generic) else cell
        is_missing_marker = type(value).__name__ in ("NAType", "NaTType")
        is_missing_text = is_text and type(value) is float
        if is_missing_marker or is_missing_text:
            value = None
        try:
            values.append(_validate_cell(name, value, is_float=is_float))
        except ValueError as error:
            _reject_frame(f"column {name!r}, row {row}: {quoted(str(error), 200)}")
    return values


def _validate_cell(name: str, cell: Any, *, is_float: bool) -> Any:  # noqa: ANN401
    """Return the value of a cell. Raises: ValueError saying what is wrong with it."""
    expected_type, type_error = _TYPES.get(name, (object, ""))
    shown = quoted(repr(cell))
    needs_integer = expected_type is int
    if needs_integer and is_float:
        raise ValueError("the column has floats: use the type 'Int64', which allows missing values")
    if name in _NEVER_EMPTY and cell in (None, ""):
        raise ValueError("the cell is empty")
    # The remaining columns may have empty cells, except for `applied`. There, None fails the type
    # check below.
    if cell is None and name != "applied":
        return None

    is_boolean_for_integer = needs_integer and isinstance(cell, bool)
    has_right_type = isinstance(cell, expected_type) and not is_boolean_for_integer
    if not has_right_type:
        raise ValueError(f"{shown} {type_error}")
    if needs_integer and cell not in _INT64:
        raise ValueError(f"{shown} has more than 64 bits")
    if name == "outcome" and tidy_word(str(cell)) not in {*Outcome}:
        raise ValueError(f"{shown} is not an outcome: use ok, fail or info")

    try:
        return require_value(cell)
    except ValueError as error:
        hint = ": use the type 'Int64' or object, which allow missing values" if is_float else ""
        raise ValueError(f"{error}{hint}") from None


def _build_operation(fields: dict[str, Any]) -> Operation:
    fields["outcome"] = Outcome(tidy_word(fields["outcome"]))
    if fields.get("session") is None:
        fields["session"] = fields["process"]
    fields["start_ns"] = fields.get("start_ns") or 0
    # Only a successful operation can be "not applied", so the cell is ignored for the others.
    fields["applied"] = fields.get("applied", True) or fields["outcome"] is not Outcome.OK
    return Operation(**fields)


def _reject_frame(message: str) -> NoReturn:
    raise MalformedHistoryError(message, path="frame")
