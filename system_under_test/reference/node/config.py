"""The configuration of a node: one JSON object, validated before anything starts.

The options of a protocol are a dataclass. The fields declared with `option` may be set in a
configuration: each declares its name, its default and its parser in one place.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from pathlib import Path
from typing import Any, Generic, TypeVar, cast

from .canonical import Json, parse
from .errors import NodeError, UnknownNameError

T = TypeVar("T")
T2 = TypeVar("T2")
T_co = TypeVar("T_co", covariant=True)
E = TypeVar("E", bound=StrEnum)

_MS = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Config(Generic[T_co]):
    """The protocol's options, and the settings of the shell, which performs the node's I/O."""

    options: T_co
    addresses: Mapping[str, tuple[str, int]]
    data: Path
    """The directory of the node's log."""
    trace: Path
    """The file of the node's trace."""
    sync_trace: bool
    """Trace records are synced to the disk before their effects are carried out."""
    admin_token: str | None = field(repr=False)
    """A secret that admin requests must carry, for nodes that strangers can reach; or None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeOptions:
    """The options of every node."""

    node: str
    members: tuple[str, ...]
    """All nodes, including this one."""

    @property
    def others(self) -> tuple[str, ...]:
        return tuple(member for member in self.members if member != self.node)

    @property
    def majority(self) -> int:
        return len(self.members) // 2 + 1


def option(name: str, default: Json, read: Callable[[Json], T]) -> T:
    """Declare a field of a dataclass as an option.

    read: parses the JSON value. For a bad one it raises a ValueError that only names the expected
        format, such as "true or false". `read_config` adds the field's name.
    """
    return field(default=read(default), metadata={"name": name, "default": default, "read": read})


def option_defaults(kind: type[Any]) -> Mapping[str, Json]:
    """Return the options that a dataclass declares, with their defaults."""
    declared = (declaration.metadata for declaration in fields(kind) if declaration.metadata)
    return {declaration["name"]: declaration["default"] for declaration in declared}


def read_config(
    text: str | bytes, kind: Callable[..., T], known_bugs: Collection[str]
) -> Config[T]:
    """Parse a configuration.

    kind: the dataclass of its options, a subclass of `NodeOptions`.

    All times are multiplied by the field `pace`; the defaults suit ordinary hardware.
    Raises: NodeError, naming the field that is missing, unknown or invalid.
    """
    content = _parse_object(text)
    known_fields: set[str] = set()

    def read_field(name: str, read: Callable[[Json], T2], default: Json = None) -> T2:
        known_fields.add(name)
        value = content.get(name, default)
        try:
            return read(value)
        except ValueError as error:
            raise wrong(field=name, expected=f"{error}, not {value!r}") from None

    addresses = read_field("peers", _parse_addresses)
    node = read_field("node", _parse_name)
    if node not in addresses:
        raise NodeError(
            f"configuration: the node {node!r} is not among the peers {sorted(addresses)}"
        )

    pace = read_field("pace", _parse_pace, 1)
    values: dict[str, Any] = {}
    for option_field in fields(cast("type[Any]", kind)):
        metadata = option_field.metadata
        if metadata:  # the field was declared with `option`
            value = read_field(metadata["name"], metadata["read"], metadata["default"])
            is_time = option_field.name.endswith("_ns")
            values[option_field.name] = _scale_time(value, pace) if is_time else value
    for bug in values["bugs"]:
        if bug not in known_bugs:
            raise UnknownNameError(bug, "bug", known_bugs)

    config = Config(
        options=kind(node=node, members=tuple(sorted(addresses)), **values),
        addresses=addresses,
        data=Path(read_field("data", _parse_name)),
        trace=Path(read_field("trace", _parse_name)),
        sync_trace=read_field("sync_trace", truth, default=False),
        admin_token=read_field("admin_token", nullable(_parse_name)),
    )

    unknown_fields = content.keys() - known_fields
    if unknown_fields:
        raise UnknownNameError(min(unknown_fields), "field", known_fields)
    return config


def _parse_object(text: str | bytes) -> Mapping[str, Json]:
    try:
        value = parse(text)
    except ValueError as error:
        raise NodeError(f"the configuration is not JSON: {error}") from error
    if not isinstance(value, dict):
        raise NodeError("the configuration is not a JSON object")
    return value


def _scale_time(time_ns: Any, pace: float) -> object:  # noqa: ANN401 - one or several
    """Multiply a time, or each of a tuple of times, by the pace. None stays None."""
    if isinstance(time_ns, tuple):
        return tuple(_scale_time(item, pace) for item in time_ns)
    return max(1, round(time_ns * pace)) if isinstance(time_ns, int) else time_ns


def wrong(*, field: str, expected: str) -> NodeError:
    """Return the error for an invalid field."""
    return NodeError(f"configuration: {field} must be {expected}")


# -- parsers of the shell's fields


def _parse_name(value: Json) -> str:
    if isinstance(value, str) and value:
        return value
    raise ValueError("a non-empty string")


def _parse_pace(value: Json) -> float:
    if type(value) in (int, float) and 0 < cast("float", value) < 1000:
        return cast("float", value)
    raise ValueError("a number above 0")


def _parse_addresses(value: Json) -> Mapping[str, tuple[str, int]]:
    if not isinstance(value, dict) or not value:
        raise ValueError('an object of "node": ["host", port]')
    addresses = {}
    for node, address in value.items():
        match address:
            # `bool` is a subclass of `int`, so JSON's `true` would otherwise pass as port 1.
            case [str(host), int(port)] if 0 < port < 1 << 16 and port is not True:
                addresses[node] = host, port
            case _:
                raise wrong(field=f"peers.{node}", expected='["host", port]')
    return addresses


# -- parsers of options


def integer(least: int, most: int | None = None) -> Callable[[Json], int]:
    """Return a parser of integers in this range."""

    def read(value: Json) -> int:
        if type(value) is not int or value < least or (most is not None and value > most):
            range_text = f", {least} or more" if most is None else f" from {least} to {most}"
            raise ValueError(f"an integer{range_text}")
        return value

    return read


def truth(value: Json) -> bool:
    """Parse true or false."""
    if not isinstance(value, bool):
        raise ValueError("true or false")  # noqa: TRY004 - as all parsers do
    return value


def one_of(kind: type[E]) -> Callable[[Json], E]:
    """Return a parser of the members of an enumeration."""

    def read(value: Json) -> E:
        if value not in list(kind):
            raise ValueError(f"one of {', '.join(kind)}")
        return kind(value)

    return read


def names(value: Json) -> tuple[str, ...]:
    """Parse a list of names."""
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise ValueError("a list of names")
    return tuple(map(str, value))


def milliseconds(value: Json) -> int:
    """Parse a time in milliseconds; return nanoseconds."""
    return integer(1)(value) * _MS


def timeouts(value: Json) -> tuple[int, int]:
    """Parse the minimum and maximum of random times in milliseconds; return nanoseconds."""
    match value:
        case [int(low), int(high)] if 0 < low <= high and bool not in (type(low), type(high)):
            return low * _MS, high * _MS
    raise ValueError("[least, greatest] in milliseconds")


def nullable(read: Callable[[Json], T]) -> Callable[[Json], T | None]:
    """Return a parser that accepts null as None, and everything else as `read` does."""

    def read_unless_null(value: Json) -> T | None:
        try:
            return None if value is None else read(value)
        except ValueError as error:
            raise ValueError(f"{error}, or null") from None

    return read_unless_null
