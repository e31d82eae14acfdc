"""The messages between brokers, and clients' requests.

A subscription's *epoch* increases whenever its subscriber resumes it, so that outdated messages can
be ignored. Its *cursor* has, for each broker, the position up to which it needs no messages. A
function in an `Annotated` type validates the field when it is decoded.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, TypeAlias

from ..canonical import Json, compact_text
from ..codec import Codec, from_object, named_value
from ..protocol import bad_request, require_operation
from .filters import filter_of, require_topic
from .subscriptions import Subscription


@named_value
class Published:
    """A message that a broker accepted.

    `publisher` and `sequence` identify the request, so that the broker recognises a retry of it.
    """

    position: int
    """The message's offset among all that this broker accepted, from 1."""
    topic: str
    value: Json
    publisher: str
    sequence: int


@named_value
class Beat:
    """A heartbeat."""

    last: int
    """The position of the sender's last message."""
    known: int
    """The position of the receiver's last message, as far as the sender knows."""
    subscriptions: str
    """The digest of the sender's subscription table."""


@named_value
class Subscriptions:
    """Subscriptions that the receiver may not know, or only in an older version."""

    subscriptions: tuple[Subscription, ...]


@named_value
class Deliver:
    """Messages for a subscriber that is connected to the receiving broker."""

    subscription: str
    epoch: int
    after: int
    """The position of the last message that was sent before these and is not acknowledged yet, or 0
    if there is none. The receiving broker ignores this delivery unless it has already pushed that
    message to the subscriber."""
    messages: tuple[Published, ...]


@named_value
class Delivered:
    """Tells a broker that a subscriber needs none of its messages up to `position` any more."""

    subscription: str
    epoch: int
    position: int


Message = Beat | Subscriptions | Deliver | Delivered
MESSAGES = Codec(Message)


MAX_VALUE = 65_536
"""Maximum length of a published value, in characters of JSON."""


def _require_short(value: Json) -> None:
    if len(compact_text(value)) > MAX_VALUE:
        raise ValueError(f"a value has at most {MAX_VALUE} characters as JSON")


Topic: TypeAlias = Annotated[str, require_topic]
Filter: TypeAlias = Annotated[str, filter_of]
Payload: TypeAlias = Annotated["Json", _require_short]


@named_value
class Publish:
    """Publish a message."""

    topic: Topic
    value: Payload
    publisher: str
    sequence: int


@named_value
class Subscribe:
    """Start a subscription with this filter."""

    name: str
    filter: Filter
    epoch: int


@named_value
class Unsubscribe:
    """End a subscription."""

    name: str
    epoch: int


@named_value
class Wanted:
    """A subscription that its subscriber resumes; see `Subscription` for the fields."""

    name: str
    filter: Filter
    epoch: int
    cursor: Mapping[str, int]

    @classmethod
    def from_json(cls, value: Mapping[str, Json]) -> Wanted:
        return from_object(cls, value)


@named_value
class Listen:
    """Push messages to this client from now on, starting after the cursors."""

    subscriptions: tuple[Wanted, ...]


@named_value
class Acknowledge:
    """Acknowledge a broker's pushed messages up to this position."""

    name: str
    epoch: int
    broker: str
    position: int


@named_value
class Subscribers:
    """Return the subscriptions that match a topic."""

    topic: Topic


Request = Publish | Subscribe | Unsubscribe | Listen | Acknowledge | Subscribers


REQUESTS = Codec(Request, "f", ignores_unknown=True)


def parse_request(value: Mapping[str, Json]) -> Request:
    """Decode a request. Raises: RequestError."""
    require_operation(value, REQUESTS.names)
    try:
        request: Request = REQUESTS.decode(value)
    except ValueError as error:
        raise bad_request(detail=str(error)) from error
    return request
