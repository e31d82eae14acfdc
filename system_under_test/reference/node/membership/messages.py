"""The messages, client requests and log records of the membership protocol.

Nodes exchange *claims*, each of which states the status of one member. A claim carries the member's
*incarnation*, a counter that the member increases to override all earlier claims about itself. A
node's log holds its claims about itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Annotated

from ..canonical import Json, canonical_text, parse
from ..codec import Codec, value
from ..protocol import replay_records, require_operation, require_text


class Status(StrEnum):
    """The status of a member. Within an incarnation, each overrides those listed before it."""

    ALIVE = "alive"
    SUSPECTED = "suspected"
    DEAD = "dead"
    LEFT = "left"


_RANKS = {status: rank for rank, status in enumerate(Status)}


@value
class Member:
    """A claim about a member.

    Only the member itself increases its incarnation; other nodes may only claim that the known
    incarnation is suspected or dead.
    """

    name: str
    incarnation: int
    status: Status
    metadata: str
    """Canonical JSON, chosen by the member."""

    def outweighs(self, other: Member) -> bool:
        """Return whether this claim replaces another one about the same member.

        The greater incarnation wins, and within an incarnation the status that `Status` lists
        later. This follows section 4.2 of the SWIM paper, except that a dead member may return here
        with a greater incarnation.
        """
        mine = _RANKS[self.status]
        theirs = _RANKS[other.status]
        return (self.incarnation, mine) > (other.incarnation, theirs)

    def with_status(self, status: Status) -> Member:
        return Member(self.name, self.incarnation, status, self.metadata)

    def describe(self) -> dict[str, Json]:
        """Return the form for clients and traces, without the name."""
        return {
            "status": str(self.status),
            "incarnation": self.incarnation,
            "metadata": parse(self.metadata),
        }

    def to_json(self) -> Json:
        return [self.name, self.incarnation, str(self.status), parse(self.metadata)]

    @classmethod
    def from_json(cls, item: Json) -> Member:
        """Decode a member. Raises: ValueError when it is invalid."""
        match item:
            case [str(name), int(incarnation), str(status), metadata] if incarnation > 0:
                return cls(name, incarnation, Status(status), canonical_text(metadata))
        raise ValueError(f"invalid member: {str(item)[:200]}")


def _require_sender(members: tuple[Member, ...]) -> None:
    if not members:
        raise ValueError("the sender is missing")


@value
class Heartbeat:
    """A heartbeat with claims about members. The first claim is about the sender itself."""

    members: Annotated[tuple[Member, ...], _require_sender]


@value
class Ping:
    """A probe of the target; other nodes forward it on behalf of the origin."""

    origin: str
    target: str
    number: int
    """Chosen by the origin, and returned in the `Ack`."""


@value
class Ack:
    """The target's answer, which returns to the origin along the path of the `Ping`."""

    origin: str
    target: str
    number: int


Message = Heartbeat | Ping | Ack
MESSAGES = Codec(Message)


OPERATIONS = ("view", "update", "leave", "join")
MAX_METADATA_BYTES = 4096
"""Maximum length of a member's metadata, as canonical text: every node forwards it."""


@value
class Request:
    """A client's request."""

    f: str
    metadata: str = "null"
    """Canonical JSON, for an update."""


def parse_request(value: Mapping[str, Json]) -> Request:
    """Decode a request.

    Raises: RequestError for an unknown operation or invalid metadata.
    """
    f = require_operation(value, OPERATIONS)
    if f != "update":
        return Request(f)
    return Request(f, require_text(value.get("argument"), MAX_METADATA_BYTES))


def replay(records: Iterable[Json]) -> Member | None:
    """Return the last claim in a log; None for a new log.

    Raises: NodeError for an invalid record.
    """
    claims: list[Member] = []
    replay_records(records, lambda record: claims.append(Member.from_json(record)))
    return claims[-1] if claims else None
