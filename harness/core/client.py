"""The client interface: how one process talks to the system under test, with and without I/O.

There are two interfaces. A `Client` does its own I/O, as most do. A `ClientCore` only yields the
requests that it wants sent, so that the same code runs over sockets and in the simulator. Both end
each operation with `Ok`, `Fail` or `Info`.
"""

from collections.abc import Callable, Coroutine, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntFlag
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

import msgspec

from splitbrain.core.value import Value

if TYPE_CHECKING:
    from splitbrain.core.host import Topology


@dataclass(frozen=True, slots=True)
class Ok:
    """The operation happened."""

    value: Value = None
    """The result."""
    version: int | None = None
    """The operation's position in the system's own order, see `Operation`."""
    applied: bool = True
    """False if a precondition did not hold, see `Operation`."""
    context: Value = None
    """What the session must pass to its next operation, such as a causal context."""
    served_by: str | None = None
    """The node that answered, if it is not the one that was asked."""


@dataclass(frozen=True, slots=True)
class Fail:
    """The operation certainly did not happen and never will.

    Begin `error` with "does not exist: " if the node says so of the stream, queue or table.
    """

    error: str
    # A redirect, such as that from a follower to its leader, is normal. Reports therefore do not
    # quote its error as a hint at what went wrong.
    is_redirect: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """Whether the node only sent the client to another one. Reports do not show that as a clue."""


@dataclass(frozen=True, slots=True)
class Info:
    """The outcome is unknown: the operation may or may not have happened.

    Always safe if in doubt.
    """

    error: str


Reply = Ok | Fail | Info
ABSENT_ERROR_PREFIX = "does not exist: "
"""The prefix of an error which says that the stream, queue or table is missing."""


class Client(Protocol):
    """The connection of one process to the system; used by one thread at a time.

    An exception that escapes `invoke` counts as Info; the client returns Fail only for errors that
    it knows to be definite. Clients must not retry on their own: an operation that is sent twice
    may happen twice.
    """

    def open(self, node: str, session: int) -> None:
        """Prepare to talk to `node`; may connect lazily.

        After an exception it is called again later.
        """

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        """Perform one operation and return its outcome within `timeout_s` seconds."""

    def close(self) -> None:
        """Close all connections; never raises."""


class AsyncClient(Protocol):
    """A `Client` whose methods may be `async`. All of them are called in one event loop."""

    def open(self, node: str, session: int) -> Coroutine[Any, Any, None] | None:
        """Prepare to talk to `node`."""

    def invoke(
        self, f: str, key: Value, argument: Value, timeout_s: float
    ) -> Coroutine[Any, Any, Reply] | Reply:
        """Perform one operation. After `timeout_s` it is cancelled, and its outcome is unknown."""

    def close(self) -> Coroutine[Any, Any, None] | None:
        """Close all connections."""


class CancelledOperationError(Exception):
    """The coroutine of an operation was cancelled, so it may or may not have happened."""


class OperationTimeoutError(CancelledOperationError, TimeoutError):
    """The coroutine of an operation was cancelled because its time was up."""


ClientFactory = Callable[[], Client | AsyncClient]
"""Creates a client for each process."""


def with_addresses(factory: ClientFactory, topology: Topology) -> ClientFactory:
    """Return a factory that copies the topology's `addresses` and `addresses_of` to each client.

    A client that already has an attribute of such a name keeps its own.
    """

    def create() -> Client | AsyncClient:
        client = factory()
        for name in ("addresses", "addresses_of"):
            if not hasattr(client, name):
                with suppress(TypeError):  # a client with slots takes no new attributes
                    vars(client)[name] = getattr(topology, name)
        return client

    return create


Sink = Callable[[str, Value, Value], None]
"""Receives a pushed message: f, key, value."""


@runtime_checkable
class Streaming(Protocol):
    """Optional interface of a client that receives pushed messages."""

    def listen(self, sink: Sink) -> None:
        """Pass each pushed message to `sink`, from any thread, until `close`."""


class Directions(IntFlag):
    """What a test wants of its client, beyond the next operation."""

    NONE = 0
    RECONNECT = 1
    """Drop the connections, but keep the session. It applies once."""
    STAY = 2
    """Talk only to the own node, until other directions come."""


class Directable(Protocol):
    """Optional interface of a client that can follow a test's directions."""

    def follow_directions(self, directions: Directions) -> None:
        """Prepare for the next operation."""


class Request(msgspec.Struct, frozen=True, gc=False):
    """A request to a node, whose answer is awaited."""

    node: str
    request: Mapping[str, Value]
    after_s: float = 0.0
    """Delay before sending."""
    within_s: float | None = None
    """Time limit for the answer; None: as long as the operation may take."""


class Answer(msgspec.Struct, frozen=True, gc=False):
    """The node answered."""

    body: Mapping[str, Value]


class Unreachable(msgspec.Struct, frozen=True, gc=False):
    """Nothing was sent: the node certainly did nothing and never will."""

    reason: str


class NoReply(msgspec.Struct, frozen=True, gc=False):
    """The request was sent and no answer came: its outcome is unknown."""

    reason: str


Response = Answer | Unreachable | NoReply

Conversation = Generator[Request, Response, Reply]
"""One operation: yields requests, is sent their responses, returns the reply."""


class ClientCore(Protocol):
    """A client of one process, without I/O. It waits only between a request and its response.

    A driver carries out the requests: over sockets on real clusters, in virtual time in the
    simulator.
    """

    def open(self, node: str, session: int) -> None:
        """Prepare to talk to `node`."""

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        """Perform one operation."""


class Pushed(msgspec.Struct, frozen=True, gc=False):
    """The node sent another message for a request that stays open."""

    body: Mapping[str, Value]


class Observation(msgspec.Struct, frozen=True, gc=False):
    """What a client learned from a pushed message, for the history."""

    f: str
    key: Value = None
    value: Value = None


class ListeningCore(Protocol):
    """Optional interface of a client core that receives pushed messages.

    Besides the requests of its operations, the core keeps one *standing* request open, such as a
    subscription, on which the node pushes messages. The driver calls `standing` after each
    operation and whenever the open request has ended. If the result differs from the request that
    is open, the driver closes that one and sends the new one. So the core alone decides where to
    listen and when to try another node. A driver may call from several threads, but never from two
    at once.
    """

    def standing(self) -> Request | None:
        """Return the request that is to be open now, or None."""

    def pushed(self, body: Mapping[str, Value]) -> Sequence[Observation | Request]:
        """Handle a pushed message; return the observations and the requests to send back.

        Answers to these requests are ignored. The observations are in the history before anything
        is sent.
        """

    def ended(self, response: Response) -> Sequence[Observation]:
        """Handle the end of the open request, answered or not; return the observations."""


ClientCoreFactory = Callable[[], ClientCore]
"""Creates a client core for each process."""
