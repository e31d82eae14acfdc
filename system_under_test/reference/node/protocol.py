"""What the protocols define and share, and the service that runs a node of any of them.

A node has two parts. Its *core* is the protocol's logic, which turns events into effects. Its
*shell* passes the events in and performs the effects, for example with TCP and a disk.
"""

from __future__ import annotations

import typing
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from .canonical import Json, canonical_text
from .codec import Codec
from .effects import Core
from .errors import NodeError, RequestError


class Recorded(typing.Protocol):
    """The durable state of a node."""

    def take(self, record: Json) -> None:
        """Apply a log record. Raises: ValueError for an invalid one."""


S = TypeVar("S", bound=Recorded)


@dataclass(frozen=True, slots=True, kw_only=True)
class Protocol:
    """A protocol that the node program can run; each has a `protocol.py` that defines it."""

    options: type[Any]
    """The dataclass of a node's options."""
    bugs: Mapping[str, type[Any]]
    """The planted bugs."""
    replay: Callable[[Iterable[Json]], Any]
    """Rebuilds a node's durable state from its log records. Raises: NodeError."""
    core: Callable[[Any, Any, int], Core]
    """Creates a node from its options, the result of `replay`, and the time."""
    messages: Codec
    """The messages between nodes."""
    decode_request: Callable[[Mapping[str, Json]], object]
    """Decodes a client's request. Raises: RequestError."""
    admin: Mapping[str, Callable[..., Mapping[str, Json]]]
    """The admin requests, such as "status" or "remove NODE", and what answers them."""
    stall_ns: Callable[[Any], int]
    """Returns, from a node's options, after what time a connection to a peer counts as stalled."""


class NodeService:
    """One node's core, with the codecs and admin handlers that a shell needs to run it."""

    def __init__(
        self, protocol: Protocol, options: object, records: Iterable[Json], now_ns: int
    ) -> None:
        """Create the node from its log records. Raises: NodeError when they are inconsistent."""
        self.core: Any = protocol.core(options, protocol.replay(records), now_ns)
        self.encode_message = protocol.messages.encode
        self.decode_message = protocol.messages.decode
        self.decode_request = protocol.decode_request
        self._admin = protocol.admin

    def admin(self, name: str) -> Mapping[str, Json]:
        """Answer an admin request. Raises: RequestError for an unknown one."""
        command, *arguments = name.split() or [""]
        for usage, handler in self._admin.items():
            # A usage such as "remove NODE" has one more word for each argument.
            if usage.split()[0] == command and usage.count(" ") == len(arguments):
                return handler(self.core, *arguments)
        raise RequestError(
            code="unknown-operation", detail=f"admin is one of {', '.join(self._admin)}"
        )


def require_operation(request: Mapping[str, Json], operations: Collection[str]) -> str:
    """Return the operation of a request. Raises: RequestError when it is none of these."""
    f = request.get("f")
    if isinstance(f, str) and f in operations:
        return f
    raise RequestError(code="unknown-operation", detail=f"f is one of {', '.join(operations)}")


def require_text(value: Json, max_bytes: int) -> str:
    """Return the canonical text of a value. Raises: RequestError when it is invalid or too long."""
    try:
        text = canonical_text(value)
    except ValueError as error:
        raise bad_request(detail=str(error)) from error
    if len(text) > max_bytes:
        raise bad_request(detail=f"longer than {max_bytes} bytes")
    return text


def bad_request(detail: str) -> RequestError:
    """Return the error for an invalid field."""
    return RequestError("bad-request", detail)


GROWTH = 2
"""A log is compacted when it has this many times as many records as are needed."""


def replay_records(records: Iterable[Json], apply: Callable[[Json], None]) -> None:
    """Apply the records of a log in order; `apply` raises ValueError for an invalid one.

    Raises: NodeError for an invalid record.
    """
    for record in records:
        try:
            apply(record)
        except ValueError as error:
            raise NodeError(f"invalid log record: {error}: {str(record)[:100]}") from error


def make_replay(kind: Callable[[], S]) -> Callable[[Iterable[Json]], S]:
    """Return a function that creates a `kind`, and applies the records of a log to it."""

    def replay(records: Iterable[Json]) -> S:
        stored = kind()
        replay_records(records, stored.take)
        return stored

    return replay


def needs_compaction(written: int, needed: int, least: int) -> bool:
    """Return whether a log has at least `least` records, and most of them are obsolete.

    `written` counts the records in the log, and `needed` those that the current state requires.
    Compaction writes the needed records to a new log, which atomically replaces the old one.
    """
    return written >= max(least, GROWTH * needed)
