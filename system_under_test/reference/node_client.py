"""A client of reference nodes over TCP, which sends JSON frames, one request at a time."""

import secrets
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property

from splitbrain.core.client import (
    Answer,
    ClientCore,
    Directions,
    ListeningCore,
    NoReply,
    Reply,
    Request,
    Response,
    Sink,
    Unreachable,
)
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implements
from splitbrain.core.simulated import AskAll
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.every_node import LEADER_LIMIT_S, ask_every_node
from splitbrain.system_under_test.reference.connection import Connection, describe_error
from splitbrain.system_under_test.reference.listener import Listener

ADMIN_TIMEOUT_S = 1.0
DUMP_TIMEOUT_S = 30.0
"""The dump of a long run has megabytes."""


@dataclass(slots=True, kw_only=True)
class NodeClient:
    """Sends the requests of a `ClientCore` over TCP; connections are opened on demand.

    The core is a client's logic without any I/O. For each operation it returns a *conversation*: a
    generator that yields requests, is sent their responses, and returns the operation's reply.
    """

    core: ClientCore
    addresses: Mapping[str, str]
    port: int
    _connections: dict[str, Connection] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)
    """Held whenever the core is called, since the listener calls it from its own thread."""
    _listener: Listener | None = None
    _node: str = ""
    _stays_at_node: bool = False

    def open(self, node: str, session: int) -> None:
        """Prepare to talk to `node`; the first operation makes the connection."""
        self._node = node
        self.core.open(node, session)

    def follow_directions(self, directions: Directions) -> None:
        self._stays_at_node = Directions.STAY in directions
        if Directions.RECONNECT in directions:
            self._disconnect()

    def listen(self, sink: Sink) -> None:
        """Pass pushed messages to `sink`, if the core listens at all."""
        if implements(self.core, ListeningCore):
            self._listener = Listener(self.core, self._lock, self._connect, sink)

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        listener = self._listener
        if listener is not None and listener.failure is not None:
            raise listener.failure
        reply = self._converse(f, key, argument, time.monotonic() + timeout_s)
        if listener is not None:
            listener.update()
        return reply

    def _converse(self, f: str, key: Value, argument: Value, deadline_s: float) -> Reply:
        """Send each request that the core yields, until it returns the operation's reply."""
        try:
            with self._lock:
                conversation = self.core.exchange(f, key, argument)
                request = next(conversation)
            while True:
                response = self._ask(request, deadline_s)
                with self._lock:
                    request = conversation.send(response)
        except StopIteration as done:
            reply: Reply = done.value
            return reply

    def close(self) -> None:
        if self._listener is not None:
            self._listener.close()
        self._disconnect()

    def _disconnect(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()

    def _ask(self, request: Request, deadline_s: float) -> Response:
        """Send one request. Only a failure to connect proves that it had no effect."""
        if request.after_s:
            time.sleep(max(0.0, min(request.after_s, deadline_s - time.monotonic())))
        if request.within_s is not None:
            deadline_s = min(deadline_s, time.monotonic() + request.within_s)

        node = request.node
        if self._stays_at_node and node != self._node:
            return Unreachable(f"this client stays at {self._node}")
        connection = self._connections.get(node)
        if connection is None:
            try:
                connection = self._connect(node, deadline_s)
            except OSError as error:
                return Unreachable(f"cannot connect to {node}: {describe_error(error)}")
            self._connections[node] = connection

        try:
            return Answer(connection.ask(request.request, deadline_s))
        except (OSError, ValueError) as error:
            connection.close()
            del self._connections[node]
            return NoReply(f"{node}: {describe_error(error)}")

    def _connect(self, node: str, deadline_s: float) -> Connection:
        return Connection.to(self.addresses[node], self.port, deadline_s)


@cache
def _draw_admin_token() -> str:
    """Return one secret for all systems of this process.

    An upgrade installs the nodes through a second system, but the first one goes on asking them.
    """
    return secrets.token_hex(16)


class AsksNodes:
    """The part of a system that sends admin requests to its nodes.

    They go over TCP to the port of the nodes, unless `ask_by` sets another transport, as the
    simulator does. So a system evaluates the answers in one place for both.
    """

    port: int
    _asker: AskAll | None = None

    @cached_property
    def admin_token(self) -> str:
        """A random secret, which real nodes require with each admin request.

        Without it, any other program that can reach a node could send such requests.
        """
        return _draw_admin_token()

    def ask_by(self, ask: AskAll) -> None:
        """Use another transport for admin requests."""
        self._asker = ask

    def ask_all(
        self,
        topology: Topology,
        question: str,
        *,
        enough: Callable[[Mapping[str, Value]], bool] | None = None,
        timeout_s: float | None = None,
    ) -> Mapping[str, Mapping[str, Value]]:
        """Ask every node the same question; nodes that do not answer are left out.

        enough: returns whether one node's answer settles the question. After such an answer, the
            other nodes get only a little more time.
        timeout_s: by default `LEADER_LIMIT_S` if `enough` is given. Otherwise it is
            `DUMP_TIMEOUT_S` for the question `dump`, and `ADMIN_TIMEOUT_S` for all others.
        """
        if self._asker is not None:
            return self._asker(question)

        default_s = DUMP_TIMEOUT_S if question == "dump" else ADMIN_TIMEOUT_S
        limit_s = timeout_s or (default_s if enough is None else LEADER_LIMIT_S)

        def ask(node: str) -> Mapping[str, Value]:
            deadline_s = time.monotonic() + limit_s * topology.pace
            connection = Connection.to(topology.addresses[node], self.port, deadline_s)
            try:
                return connection.ask({"admin": question, "token": self.admin_token}, deadline_s)
            finally:
                connection.close()

        return ask_every_node(topology, ask, limit_s=limit_s, enough=enough)
