"""Messages between nodes: value classes, and their JSON encoding, derived from their annotations.

| annotation | JSON |
|---|---|
| `int` | a non-negative integer that fits into 64 bits |
| `str`, `bool`, `Json` | the same value |
| `Mapping[str, X]` | an object whose values are decoded as X |
| an enumeration | its value |
| `tuple[X, ...]` | an array |
| `tuple[X, Y]`, and a dataclass or named tuple in a message | an array, one item per field |
| `X | None` | null, or as X |
| `Annotated[X, check]` | as X; `check` raises ValueError for an invalid value |
| a class with `to_json` and `from_json` | what these return and accept |
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, is_dataclass
from enum import StrEnum
from functools import cache, partial
from types import NoneType
from typing import (
    Annotated,
    Any,
    NamedTuple,
    TypeVar,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

from .canonical import Json
from .wire import WireError

T = TypeVar("T")
Decode = Callable[[Any], Any]
Encode = Callable[[Any], Any]


# Type checkers treat classes with the next two decorators as frozen. They are not frozen at run
# time, for speed: a frozen dataclass takes four times as long to create, and a named tuple three
# times as long.


@dataclass_transform(frozen_default=True)
def value(kind: type[T]) -> type[T]:
    """Turn a class into a value class: two instances are equal when their fields are."""
    return dataclass(slots=True, unsafe_hash=True)(kind)


@dataclass_transform(frozen_default=True, kw_only_default=True)
def named_value(kind: type[T]) -> type[T]:
    """Turn a class into a value class with keyword-only fields."""
    return dataclass(slots=True, unsafe_hash=True, kw_only=True)(kind)


class _MessageEncoding(NamedTuple):
    """How the messages of one class are encoded."""

    type_name: str
    field_names: Sequence[str]
    field_encoders: Sequence[tuple[str, Encode]]
    """The name and the encoder of each field whose value is not JSON already."""


def _to_kebab_case(class_name: str) -> str:
    """Convert a name such as "PreVote" to "pre-vote"."""
    return re.sub(r"(?<!^)(?=[A-Z])", "-", class_name).lower()


class Codec:
    """Encodes messages as JSON objects; the field `type` has the name of the class in kebab case.

    kinds: the union of the message classes.
    tag: the name of the field with the type.
    ignores_unknown: whether `decode` ignores extra fields, instead of refusing the message.
    """

    def __init__(self, kinds: object, tag: str = "type", *, ignores_unknown: bool = False) -> None:
        self._tag = tag
        self._ignores_unknown = ignores_unknown
        self._decoders: dict[str, tuple[type[Any], Mapping[str, Decode]]] = {}
        """By type name: the class, and the decoder of each field."""
        self._encoders: dict[type[Any], _MessageEncoding] = {}

        for kind in get_args(kinds):
            name = _to_kebab_case(kind.__name__)
            hints = _get_field_types(kind)
            self._decoders[name] = kind, {field: decoder(hint) for field, hint in hints.items()}
            encoders = [(field, encoder(hint)) for field, hint in hints.items()]
            conversions = [(field, encode) for field, encode in encoders if encode is not None]
            self._encoders[kind] = _MessageEncoding(name, tuple(hints), conversions)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(self._decoders)

    def encode(self, message: object) -> dict[str, Json]:
        name, fields, encoders = self._encoders[type(message)]
        encoded = {self._tag: name, **{field: getattr(message, field) for field in fields}}
        for field, encode in encoders:
            encoded[field] = encode(encoded[field])
        return encoded

    def decode(self, encoded: Mapping[str, Json]) -> Any:  # noqa: ANN401 - one of the classes
        """Decode a message. Raises: WireError when it is invalid."""
        name = encoded.get(self._tag)
        if not isinstance(name, str) or name not in self._decoders:
            raise WireError(f"unknown message type {name!r}")
        kind, fields = self._decoders[name]
        field_count_with_tag = len(fields) + 1
        if len(encoded) != field_count_with_tag and not self._ignores_unknown:
            raise WireError(f"wrong fields in a message of type {name!r}: {sorted(encoded)}")
        return _decode_fields(kind, fields, encoded)


def from_object(kind: type[T], encoded: Mapping[str, Json]) -> T:
    """Decode an object with the fields of a class. Raises: WireError when it is invalid."""
    decoders = {name: decoder(hint) for name, hint in _get_field_types(kind).items()}
    return _decode_fields(kind, decoders, encoded)


def _decode_fields(kind: type[T], fields: Mapping[str, Decode], encoded: Mapping[str, Json]) -> T:
    field = ""  # an error names the field that was being decoded
    try:
        values = {}
        for field, decode in fields.items():
            values[field] = decode(encoded[field])
        return kind(**values)
    except KeyError as error:
        raise WireError(f"the field {field!r} is missing") from error
    except ValueError as error:
        raise WireError(f"the field {field!r}: {error}") from error


def _get_field_types(kind: Any) -> Mapping[str, Any]:  # noqa: ANN401 - a class
    """Return the annotation of each field, with `object` standing for any JSON value."""
    return get_type_hints(kind, localns={"Json": object}, include_extras=True)


def to_json(item: Any) -> Json:  # noqa: ANN401 - of any class in the table
    """Return the JSON form of a part of a message."""
    kind: Any = type(item)
    encoded: Json = (encoder(kind) or _identity)(item)
    return encoded


def from_json(kind: type[T], encoded: Json) -> T:
    """Decode what `to_json` returned. Raises: ValueError when it is invalid."""
    annotation: Any = kind
    decoded: T = decoder(annotation)(encoded)
    return decoded


@cache
def encoder(kind: Any) -> Encode | None:  # noqa: ANN401 - an annotation
    """Return the function that encodes values of a type; None: they are JSON already."""
    arguments = get_args(kind)
    if hasattr(kind, "to_json"):
        return operator.methodcaller("to_json")
    if get_origin(kind) is Annotated:
        return encoder(arguments[0])
    if is_dataclass(kind):
        return _make_dataclass_encoder(_get_field_types(kind))
    if get_origin(kind) is not tuple:
        return None
    if arguments[-1] is Ellipsis:
        encode = encoder(arguments[0])
        return None if encode is None else lambda items: [encode(item) for item in items]
    encoders = [encoder(argument) or _identity for argument in arguments]
    return lambda row: [encode(item) for encode, item in zip(encoders, row, strict=True)]


def _make_dataclass_encoder(field_types: Mapping[str, Any]) -> Encode:
    """Return a function that encodes a dataclass as an array, with one item for each field."""
    encoders = {name: encoder(hint) for name, hint in field_types.items()}

    def encode_fields(instance: object) -> list[Json]:
        row = []
        for name, encode in encoders.items():
            content = getattr(instance, name)
            row.append(content if encode is None else encode(content))
        return row

    return encode_fields


@cache
def decoder(kind: Any) -> Decode:  # noqa: ANN401, PLR0911 - one return for each kind of annotation
    """Return the function that decodes values of a type. It raises ValueError for invalid ones."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if kind is object:
        return _identity
    if hasattr(kind, "from_json"):
        return kind.from_json  # type: ignore[no-any-return]
    if NoneType in arguments:  # X | None
        decode = decoder(arguments[0])
        return lambda item: None if item is None else decode(item)
    if origin is Annotated:
        inner_type, check, *_ = arguments
        return _add_check(decoder(inner_type), check)
    if origin is Mapping:
        _key_type, value_type = arguments
        return _make_mapping_decoder(decoder(value_type))
    if origin is tuple and arguments[-1] is Ellipsis:
        decode = decoder(arguments[0])
        return lambda items: tuple([decode(item) for item in _require(list, items)])
    if origin is tuple:
        return _make_row_decoder(lambda *items: items, arguments)
    if isinstance(kind, type) and issubclass(kind, StrEnum):
        return kind
    if is_dataclass(kind) or hasattr(kind, "_fields"):  # named tuples have `_fields`
        names, hints = zip(*_get_field_types(kind).items(), strict=True)
        return _make_row_decoder(lambda *items: kind(**dict(zip(names, items, strict=True))), hints)
    return natural if kind is int else partial(_require, kind)


def natural(item: Json) -> int:
    """Return `item` if it is an unsigned 64-bit integer. Raises: ValueError otherwise."""
    if type(item) is int and 0 <= item < 1 << 64:
        return item
    raise ValueError(f"{str(item)[:80]} is not a natural number")


def _identity(item: Json) -> Json:
    return item


def _require(kind: type[T], item: object) -> T:
    if isinstance(item, kind):
        return item
    raise ValueError(f"{str(item)[:80]} is not of type {kind.__name__}")


def _add_check(decode: Decode, check: Callable[[Any], object]) -> Decode:
    """Return a decoder that also passes the decoded value to `check`."""

    def decode_and_check(item: Json) -> object:
        decoded = decode(item)
        check(decoded)
        return decoded

    return decode_and_check


def _make_mapping_decoder(decode: Decode) -> Decode:
    if decode is _identity:
        return partial(_require, dict)
    return lambda item: {key: decode(content) for key, content in _require(dict, item).items()}


def _make_row_decoder(build: Callable[..., object], kinds: Sequence[Any]) -> Decode:
    """Return a decoder of arrays with one item of each type, which are passed to `build`."""
    decoders = [decoder(kind) for kind in kinds]

    def decode_row(items: Json) -> object:
        if not isinstance(items, list) or len(items) != len(decoders):
            raise ValueError(f"{str(items)[:80]} is not an array of {len(decoders)}")
        return build(*[decode(item) for decode, item in zip(decoders, items, strict=True)])

    return decode_row
