"""Detect that a value was read in another form than it was written, for example 1 as "1".

This is the most frequent mistake in new clients, and looks like a value that was never written.
"""

import base64
import binascii
import json
import re
from collections.abc import Iterable, Iterator

import numpy as np

from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.columns import Booleans, CodedColumn
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, from_canonical

_COMPARED_LIMIT = 100_000
"""Limit on the different values or keys that are compared."""

_LENGTH_LIMIT = 10_000
"""`normalize_form` leaves a string unchanged if it has more characters than this."""
_PYTHON_BYTES = re.compile(r"""b(['"])(.*)\1""", re.DOTALL)
_KINDS = {
    type(None): "null",
    bool: "a boolean",
    int: "a number",
    float: "a number with a fraction",
    str: "a string",
    list: "a list",
    dict: "an object",
}
_WORDS = {"true": "true", "false": "false", "null": "null", "none": "null", "nil": "null"}
"""The JSON spelling of constants such as Python's None and Clojure's nil, by lower-case name."""


def describe_other_form(read: Value, written: Iterable[Value]) -> str | None:
    """Return how a value that was read differs from a similar one that was written, else None."""
    original_forms = {*_guess_original_forms(read)}
    for value in written:
        if normalize_form(value) in original_forms and canonical(value) != canonical(read):
            return f"{shown(value)} was written{_describe_difference(value, read)}"
    return None


def format_other_form_hint(history: History, read: Operation, value: Value) -> str:
    """Return a suffix for the explanation of a read whose value seems never to have been written.

    An example is "; 1 was written as a number and read as a string". The suffix is empty if nothing
    similar was written.
    """
    is_write = history.is_f("write") | history.is_f("cas")
    key_writes = history.take(np.flatnonzero(is_write & mask_equal(history.key, read.key)))
    if len(key_writes):
        explanation = describe_other_form(value, _list_written_values(key_writes))
        return "" if explanation is None else f"; {explanation}"

    # The key was never written, so the key itself may have been written in another form.
    explanation = describe_other_form(read.key, _list_written_keys(history, is_write))
    return "" if explanation is None else f"; {explanation}, as a key"


def _list_written_keys(history: History, is_write: Booleans) -> Iterator[Value]:
    keys = history.key.codes()
    texts = [keys.dictionary[code] for code in np.unique(keys.items[is_write]) if code >= 0]
    return map(from_canonical, texts[:_COMPARED_LIMIT])


def _list_written_values(writes: History) -> Iterator[Value]:
    """Yield the different values that writes and compare-and-sets stored."""
    arguments = writes.argument.codes()
    is_cas = writes.is_f("cas")
    yield from _list_distinct(arguments, ~is_cas)
    for argument in _list_distinct(arguments, is_cas):
        match argument:
            case [_, new]:
                yield new


def _list_distinct(column: CodedColumn, is_selected: Booleans) -> Iterator[Value]:
    """Yield each value in some rows once. A negative code stands for null."""
    for code in np.unique(column.items[is_selected])[:_COMPARED_LIMIT].tolist():
        yield from_canonical(column.dictionary[code]) if code >= 0 else None


def normalize_form(value: Value, depth: int = 0) -> str:
    """Return one string for all forms of a value: 1, 1.0, " 1" and "b'1'" all become "1".

    Strings lose their padding, Python's b'...' and the prefixes of EDN, and are then parsed as
    JSON.

    depth: how many layers of JSON were removed already. A value may have been encoded repeatedly.
    """
    if isinstance(value, str) and len(value) <= _LENGTH_LIMIT and depth < 4:
        text = value.strip(" \t\r\n\0")
        quoted = _PYTHON_BYTES.fullmatch(text)
        text = quoted[2] if quoted else text.removeprefix("~").removeprefix(":")  # EDN's keywords
        word = _WORDS.get(text.lower())
        if word is not None:
            return word
        try:
            inner = json.loads(text)
        except ValueError, RecursionError:
            return text
        return normalize_form(inner, depth + 1)
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return value if isinstance(value, str) else canonical(value)


def _guess_original_forms(value: Value) -> Iterator[str]:
    """Yield what a value that was read may have been when it was written."""
    yield normalize_form(value)
    if isinstance(value, list) and len(value) == 1:
        yield normalize_form(value[0])

    # The client may have returned the value's bytes, in base64 or as a list of numbers.
    raw = b""
    if isinstance(value, str):
        try:
            raw = base64.b64decode(value, validate=True)
        except binascii.Error, ValueError:
            return
    elif isinstance(value, list) and all(type(i) is int and 0 <= i < 256 for i in value):
        raw = bytes(value)
    if raw:
        try:
            yield normalize_form(raw.decode())
        except UnicodeDecodeError:
            return


def _describe_difference(written: Value, read: Value) -> str:
    """Describe the forms in which a value was written and read."""
    before = _KINDS[type(written)]
    after = _KINDS[type(read)]
    if before != after:
        return f" as {before} and read as {after}"
    if not (isinstance(written, str) and isinstance(read, str)):
        return f" and {shown(read)} was read, which is the same in another notation"
    if written.strip(" \t\r\n\0") == read.strip(" \t\r\n\0"):
        return f" and {shown(read)} was read, which differs only in the space around it"
    if normalize_form(written) == normalize_form(read):
        return f" and {shown(read)} was read, which is the same in another notation"
    return f" and {shown(read)} was read, which is the same in base64"
