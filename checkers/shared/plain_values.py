"""Converts the evidence and statistics of checkers to JSON, also values of numpy and pandas."""

import datetime as dt
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import numpy as np

from splitbrain.core.value import Value, canonical, require_value

_DEPTH_LIMIT = 16


def plain_value(item: object, within: tuple[object, ...] = ()) -> Value:
    """Return a JSON value; the parts that have no such form become text. within: its containers."""
    with suppress(TypeError, ValueError):
        value = require_value(item)
        canonical(value)
        return value

    # Cut off values that are nested too deeply or contain themselves.
    if len(within) > _DEPTH_LIMIT or any(item is outer for outer in within):
        return "..."
    within = (*within, item)
    converted = _convert_to_builtin(item)
    if converted is not item:
        return plain_value(converted, within)
    if isinstance(item, Mapping):
        parts = {
            plain_text(plain_value(key)): plain_value(member, within)
            for key, member in item.items()
        }

        # Keys such as 1 and "1" collide as text. Then the whole mapping becomes text below.
        if len(parts) == len(item):
            return parts
    if isinstance(item, list | tuple):
        return [plain_value(part, within) for part in item]
    return plain_text(repr(item))


def plain_values(items: object) -> tuple[Value, ...]:
    """Return the items of a sequence or the rows of a frame; a dictionary is one item."""
    converted = _convert_to_builtin(items)
    is_single = isinstance(converted, Mapping) or not hasattr(converted, "__iter__")
    return tuple(map(plain_value, [converted] if is_single else converted))


def _convert_to_builtin(item: object) -> Any:  # noqa: ANN401
    """Return a value of numpy or pandas as one of Python, and anything else unchanged."""
    if pandas := sys.modules.get("pandas"):  # slow to import, and without it there are none
        if item is pandas.NA or item is pandas.NaT:
            return None
        if isinstance(item, pandas.DataFrame):
            return item.to_dict("records")
        if isinstance(item, pandas.Series) and item.index.is_unique:
            return item.to_dict()
    if isinstance(item, dt.date | dt.timedelta | np.datetime64 | np.timedelta64):
        return str(item)
    convert = getattr(item, "tolist", None) or getattr(item, "item", None)
    with suppress(TypeError, ValueError):
        item = convert() if convert else item
    return item


def plain_text(text: object) -> str:
    """Return a string that can be encoded as UTF-8."""
    return str(text).encode("utf-8", "backslashreplace").decode()
