"""The values that operations carry: JSON, compared by type and content.

1, True and 1.0 are three different values, 2**70 is exact, and NaN is not a value; -0.0 and 0.0 are
equal. Two values have the same canonical text only if they are equal, so these texts serve as
dictionary keys and as codes of columns.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import msgspec

type_names = "null, a boolean, a number, a string, a list or an object"

if TYPE_CHECKING:
    # The items are `Any` because lists and dictionaries are invariant: a type checker would reject
    # a `list[int]` where a `list[Value]` is expected.
    Value = None | bool | int | float | str | list[Any] | dict[str, Any]
    """A JSON value; integers of any size are exact."""
else:
    Value = Any  # msgspec resolves no recursive types

_SCALARS = (int, str, type(None), bool)
_encode = msgspec.json.Encoder(order="deterministic").encode
_decode = msgspec.json.decode
_NEGATIVE_ZERO = b"-0.0"

DEPTH_LIMIT = 64


def require_value(value: object, *, depth: int = 0) -> Value:
    """Return `value` if it is a JSON value that can be written and read back unchanged.

    Tuples become lists, and instances of subclasses (enumerations, numpy.float64) become instances
    of their built-in type.
    Raises: ValueError for NaN, infinities, other types, keys that are not strings, and nesting
    deeper than `DEPTH_LIMIT`.
    """
    if type(value) in _SCALARS:
        return value  # type: ignore[return-value]
    if depth > DEPTH_LIMIT:
        raise ValueError(f"a value is nested deeper than {DEPTH_LIMIT}")
    if isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"{value} is not a JSON number")
        return float(value)
    if isinstance(value, (list, tuple)):
        return [
            item if type(item) in _SCALARS else require_value(item, depth=depth + 1)
            for item in value
        ]
    if isinstance(value, Mapping):
        return _require_object(value, depth)
    if isinstance(value, int):
        return int(value)
    if isinstance(value, str):
        return str.__str__(value)  # str() of an enumeration's member may be its name
    raise ValueError(f"{type(value).__name__} is not {type_names}")


def _require_object(value: Mapping[object, object], depth: int) -> Value:
    validated: dict[str, Value] = {}
    for key, item in value.items():
        if not isinstance(key, str):
            message = f"key {key!r} of an object is not a string"
            raise ValueError(message)  # noqa: TRY004 - every invalid value raises ValueError
        validated[key] = require_value(item, depth=depth + 1)
    return validated


def canonical(value: Value) -> str:
    """Return the text that is equal for equal values and for no others: sorted keys, no spaces."""
    if type(value) is int:
        return str(value)
    text = _encode(value)
    if _NEGATIVE_ZERO in text:  # also matches -0.05 and some strings, which does no harm
        text = _encode(_normalize_zeros(value))
    return text.decode()


def _normalize_zeros(value: Value) -> Value:
    if isinstance(value, float):
        return value + 0.0  # -0.0 + 0.0 is 0.0
    if isinstance(value, (list, tuple)):
        return [_normalize_zeros(item) for item in value]
    if isinstance(value, dict):
        return {key: _normalize_zeros(item) for key, item in value.items()}
    return value


def from_canonical(text: str) -> Value:
    """Parse a value from its canonical text."""
    value: Value = _decode(text)
    return value


def convert_if_valid[T](value: object, kind: type[T]) -> T | None:
    """Convert stored JSON to a type. Return None if it is missing or has another form."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError:
        return None


def same(left: Value, right: Value) -> bool:
    """Return whether two values are equal in type and content."""
    if type(left) is type(right) and type(left) in _SCALARS:
        return left == right
    return canonical(left) == canonical(right)


SHOWN = 60
"""The default number of characters after which a text or value is cut off in messages."""


def quoted(text: str, limit: int = SHOWN) -> str:
    r"""Return the beginning of a text with non-printable characters escaped."""
    shown = text if len(text) <= limit else text[: limit - 1] + "…"
    return "".join(char if char.isprintable() else _escape(char) for char in shown)


def quoted_value(value: Value, limit: int = SHOWN) -> str:
    """Return the beginning of a value as JSON, printable and on one line."""
    if isinstance(value, str):
        # Cut the string first, to avoid encoding text that will not be shown.
        return quoted(canonical(value[:limit]), limit)
    return quoted(canonical(value), limit)


def _escape(char: str) -> str:
    return char.encode("unicode_escape").decode("ascii")
