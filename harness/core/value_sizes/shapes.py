"""Describes where the arguments and results of operations contain opaque values.

An opaque value is a number that the system only stores, compares and returns.

A workload declares the shape of each argument and result that contains such values:

    "value"       a value that is stored alone
    "element"     an element of a list or set, which a system may keep in one row
    "message"     a message in a queue or log
    None          anything that is not an opaque value
    [shape]       a list of any length
    [a, b, ...]   a list of exactly these; "key" marks the key of the values beside it
    {"name": a}   an object with such fields

The first three shapes also match null and lists, so "value" covers the [old, new] of a `cas`.
The transaction [["append", 3, 17]] has the shape [[None, "key", "element"]]: only 17 is opaque.

Each shape is compiled once into a walk: a function that copies an argument or result, and passes
each opaque value in it through a callback, the `Change`. The caller's state, such as a list to
collect into, is handed on to that callback.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

VALUE = "value"
ELEMENT = "element"
MESSAGE = "message"
KEY = "key"
ARGUMENT = "argument"
RESULT = "result"

OpaqueValues = Mapping[str, Mapping[str, Any]]
"""By operation, the shapes of its "argument" and its "result"."""

OF_REGISTERS: OpaqueValues = {
    "read": {RESULT: VALUE},
    "write": {ARGUMENT: VALUE},
    "cas": {ARGUMENT: VALUE},
}
OF_SETS: OpaqueValues = {"add": {ARGUMENT: ELEMENT}, "read": {RESULT: ELEMENT}}
OF_QUEUES: OpaqueValues = {
    "enqueue": {ARGUMENT: MESSAGE},
    "dequeue": {RESULT: MESSAGE},
    "drain": {RESULT: MESSAGE},
}
OF_LOGS: OpaqueValues = {"send": {ARGUMENT: MESSAGE}, "poll": {RESULT: [[None, MESSAGE]]}}
OF_LIST_TRANSACTIONS: OpaqueValues = {
    "txn": {ARGUMENT: [[None, KEY, ELEMENT]], RESULT: [[None, KEY, ELEMENT]]}
}
OF_REGISTER_TRANSACTIONS: OpaqueValues = {
    "txn": {ARGUMENT: [[None, KEY, VALUE]], RESULT: [[None, KEY, VALUE]]}
}

LISTS = (list, tuple)
type Change = Callable[[str, Any, Any, Any], Any]
"""Gets the kind of an opaque value, its key, the value or a list of them, and the walk's state."""
type Walk = Callable[[Any, Any, Any], Any]
"""Gets a key, an argument or result, and a state; returns a copy with changed opaque values."""


def is_declaration(declaration: object) -> bool:
    """Return whether something is valid as `OpaqueValues`."""
    return isinstance(declaration, Mapping) and all(
        isinstance(f, str)
        and isinstance(parts, Mapping)
        and parts.keys() <= {ARGUMENT, RESULT}
        and all(map(_is_shape, parts.values()))
        for f, parts in declaration.items()
    )


def _is_shape(shape: object) -> bool:
    if isinstance(shape, dict):
        return all(isinstance(name, str) and _is_shape(part) for name, part in shape.items())
    if isinstance(shape, LISTS):
        return all(_is_shape(part) or (part == KEY and len(shape) > 1) for part in shape)
    return shape in (None, VALUE, ELEMENT, MESSAGE)


def walks(declared: OpaqueValues, part: str, change: Change) -> Mapping[str, Walk]:
    """Return a walk for each operation that has opaque values in `part`: ARGUMENT or RESULT."""
    return {
        f: _compile_walk(parts[part], change) for f, parts in declared.items() if parts.get(part)
    }


def _compile_walk(shape: Any, change: Change) -> Walk:  # noqa: ANN401
    """Return the walk of a shape.

    The walk leaves data that does not match the shape unchanged, so that checkers can judge it.
    """
    if not shape:
        return lambda _key, value, _state: value
    if isinstance(shape, str):
        return partial(change, shape)
    if isinstance(shape, dict):
        return partial(
            _walk_object, {name: _compile_walk(part, change) for name, part in shape.items()}
        )
    if len(shape) == 1 and _is_keyed_value(row := shape[0]):
        return _compile_row_walk(row, change)
    if len(shape) == 1:
        return partial(_walk_list, _compile_walk(shape[0], change))
    parts = [
        (at, _compile_walk(part, change))
        for at, part in enumerate(shape)
        if part not in (None, KEY)
    ]
    return partial(_walk_tuple, len(shape), shape.index(KEY) if KEY in shape else None, parts)


def _is_keyed_value(shape: object) -> bool:
    """Return whether a shape is a list with a key, and with its only opaque value at the end."""
    return (
        isinstance(shape, LISTS)
        and [part for part in shape[:-1] if part] == [KEY]
        and shape[-1] in (VALUE, ELEMENT, MESSAGE)
    )


def _compile_row_walk(shape: Sequence[Any], change: Change) -> Walk:
    """Return a fast walk for a list of rows such as [f, key, value].

    It does the work of `_walk_list` and `_walk_tuple` in one loop. That pays, because each
    transaction is walked three times: for its sizes, its argument and its result.
    """
    length = len(shape)
    key_at = shape.index(KEY)
    kind = shape[-1]

    def walk(_key: object, value: object, state: object) -> object:
        if not isinstance(value, LISTS):
            return value
        rows = [*value]
        for at, row in enumerate(value):
            if isinstance(row, LISTS) and len(row) == length:
                rows[at] = changed = [*row]
                if row[-1] is not None:
                    changed[-1] = change(kind, row[key_at], row[-1], state)
        return rows

    return walk


def _walk_object(fields: Mapping[str, Walk], key: object, value: object, state: object) -> object:
    if not isinstance(value, Mapping):
        return value
    changed = {
        name: walk(key, value[name], state) for name, walk in fields.items() if name in value
    }
    return {**value, **changed}


def _walk_list(walk: Walk, key: object, value: object, state: object) -> object:
    return [walk(key, item, state) for item in value] if isinstance(value, LISTS) else value


def _walk_tuple(  # noqa: PLR0917 - the first three are bound
    length: int,
    key_at: int | None,
    parts: list[tuple[int, Walk]],
    key: object,
    value: object,
    state: object,
) -> object:
    if not isinstance(value, LISTS) or len(value) != length:
        return value
    changed = [*value]
    for at, walk in parts:
        if value[at] is not None:
            changed[at] = walk(key if key_at is None else value[key_at], value[at], state)
    return changed
