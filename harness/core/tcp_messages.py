"""Messages on TCP connections, and the points among them at which a fault can strike, as data.

No protocol is known. The side that opened a connection is its *client*, and the other its *server*.
A *message* is what one side sends until the other answers, or until it pauses. Those of the client
are *requests*, and those of the server *replies*, even if nothing has asked for them.

A *point* names a message by some of its words, so that it can be found again in another run:

    worker/broker/BRPOP.celery                 the first request with both words
    worker/broker/BRPOP.celery/reply=body      the first reply to such a request that has "body"
    worker/broker/BRPOP/reply=no-body          the first that lacks it
    clients/db/COMMIT/after=INSERT             the request before it had "INSERT"
    clients/db/any/nth=3                       the third request, whatever it says
    clients/db/PUB/write=2                     the second *write* with that word

A client may send several writes before a reply comes, and they are then one request.
"""

import re
from enum import StrEnum

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.script import SourceLine

ANY = "any"
"""In place of words, it matches every message. In place of a node or role, it means every node."""
UNSUPPORTED = "only embedded hosts, Vagrant and Compose can see single messages"
_WORDS = r"(?:no-)?\w+(?:\.(?:no-)?\w+)*"
_POINT = re.compile(
    rf"([^/]+)/([^/]+)/({_WORDS})(?:/after=({_WORDS}))?(?:/reply=({_WORDS}))?"
    r"(?:/(nth|write)=([1-9]\d*))?",
    re.ASCII,
)


class Shape(StrEnum):
    """What happens at a message. Its connection is reset, or closed by the end that is killed."""

    REPLY_LOST = "reply-lost"
    REQUEST_LOST = "request-lost"
    KILLED_BEFORE = "killed-before"
    """The client is killed, and its request does not get out."""
    KILLED_AFTER = "killed-after"
    """The server has answered, and the client is killed before it gets the reply."""
    SERVER_KILLED = "server-killed"
    """The server is killed, and its reply does not get out."""

    @property
    def is_at_reply(self) -> bool:
        return self not in (Shape.REQUEST_LOST, Shape.KILLED_BEFORE)

    @property
    def kills_client(self) -> bool:
        return self in (Shape.KILLED_BEFORE, Shape.KILLED_AFTER)

    @property
    def kills(self) -> bool:
        return self.kills_client or self is Shape.SERVER_KILLED


class Pattern(msgspec.Struct, frozen=True):
    """The name of a point, in parts. A word that begins with "no-" must be absent."""

    client: str
    """A node, a role, `ANY`, or "clients" for the test's drivers and the workload."""
    server: str
    request: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    """Words of the previous request on the same connection."""
    reply: tuple[str, ...] = ()
    nth: int = 1
    """Counted for each pair of nodes, from the moment when the fault is armed."""
    counts_writes: bool = False
    """Whether it is tried on single writes, and not on whole requests."""

    @classmethod
    def parse(cls, name: str) -> Pattern:
        """Raises: UsageError."""
        if (parts := _POINT.fullmatch(name)) is None:
            advice = "write CLIENT/SERVER/WORD.WORD, and perhaps /after=WORD, /reply=WORD, /nth=2"
            raise UsageError(f"{name!r} is not the name of a message", advice=advice)
        client, server, *words, counter, nth = parts.groups()
        request, after, reply = (() if it in (None, ANY) else (*it.split("."),) for it in words)
        return cls(client, server, request, after, reply, int(nth or 1), counter == "write")

    def __str__(self) -> str:
        options = {"after": ".".join(self.after), "reply": ".".join(self.reply)}
        if self.counts_writes or self.nth > 1:
            options["write" if self.counts_writes else "nth"] = str(self.nth)
        given = [f"{name}={value}" for name, value in options.items() if value]
        return "/".join([self.client, self.server, ".".join(self.request) or ANY, *given])


class MessageTrap(msgspec.Struct, frozen=True, kw_only=True):
    """What a node waits for: a `Pattern` whose parties are nodes, and what its `Shape` needs."""

    clients: tuple[str, ...]
    servers: tuple[str, ...]
    request: tuple[str, ...]
    after: tuple[str, ...]
    reply: tuple[str, ...]
    nth: int
    counts_writes: bool
    is_reply: bool
    is_at_client: bool
    """Whether the node looks at the connections that it has opened, or else at those to it."""
    kills: bool


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A request or a reply."""

    client: str
    """A node, or "clients"."""
    server: str
    client_port: int
    server_port: int
    is_reply: bool
    text: str
    """What is readable of its beginning; empty if it is encrypted. It is the system's text."""
    size: int = 0
    request: str = ""
    """For a reply, the text of the last request."""
    after: str = ""
    """The text of the request before that, or before this one."""
    is_encrypted: bool = False
    write: int = 0
    """If it is only one of the several writes of a request, its number there, from 1."""
    at_ns: int = 0
    """When it began, by `time.monotonic_ns` of this machine, give or take `error_ns`."""
    error_ns: int = 0
    line: SourceLine | None = None
    """The line of Python that the test was at, for a message of the clients."""
    call_path: int = 0
    """Within a recording, it is the same if the test came to that line through the same lines."""


class Recording(msgspec.Struct, frozen=True):
    """The messages of one run, in the order of their times."""

    messages: tuple[Message, ...] = ()
    parties: dict[str, str] = {}
    """By node, what the names of points call it: its role, or else its name or `ANY`."""
    gaps: dict[str, str] = {}
    """What was not recorded and what to do, each under a name such as "n1/reboot"."""
    notes: tuple[str, ...] = ()
    """What was not recorded by the user's own choice."""
    spared: tuple[Message, ...] = ()
    """What else the test has asked, which gets no fault: its messages after `attempt()`, and its
    looks at the files and logs of nodes. Those have no server, and the time of their end."""


class Point(msgspec.Struct, frozen=True, kw_only=True):
    """A message that came in every recording."""

    name: str
    """A `Pattern`. A request and its reply may have the same; the shape tells which is meant."""
    label: str
    """Such as "worker <- broker  BRPOP celery: body"."""
    shapes: tuple[Shape, ...]
    """The faults that can strike here."""
    message: Message
    index: int
    """The position of that message in the first recording."""
    repeats: int = 1
    """For how many like messages it stands, such as polls."""
    is_handshake: bool = False
    """Whether it seems only to set up its connection."""


class Points(msgspec.Struct, frozen=True):
    """The points of some recordings, in the order of the first."""

    points: tuple[Point, ...]
    notes: tuple[str, ...]
    """What has no point or no fault, and why."""


class Hit(msgspec.Struct, frozen=True, kw_only=True):
    """The proof of a fault at a message."""

    message: Message
    struck_ns: int
    """When the message was caught, on the clock of `Message.at_ns`."""
    killed: str | None = None
    """The node whose daemons and commands were killed."""


class HitSoFar(Hit, frozen=True, kw_only=True):
    """A hit, and what has followed it by the time that the test asks."""

    has_reply_since: bool = False
    """Whether a node is known to have sent the clients data since, on any connection."""
