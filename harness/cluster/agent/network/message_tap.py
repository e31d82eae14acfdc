"""The tap: sees each TCP segment that enters or leaves this node, and may stop it. No I/O.

The problem: a fault must strike at one message, on a connection that may be open already, and must
not change who is connected to whom.

The method: the tap works on packets, and passes them on unchanged. It follows each connection's
sequence numbers, so it knows which bytes are new, and how to reset both ends.

A *trap* waits for the message that its pattern names. When it has *caught* that, the tap holds the
connection's packets back. To *strike* is to drop them, and to reset the connection. If a trap is to
kill this node's processes, the tap stops them at once and holds all packets, and the controller
kills them before it lets the trap strike. Their peers then get what Linux would send: the end of
the stream, or a reset if data was left unread. The controller also chooses among the traps of
several nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from . import tcp_segments
from .conversation import Conversation, Turn, has_words, list_words
from .listener import Endpoint
from .tcp_segments import ACK, FIN, PSH, RST, SYN, Segment, measure_distance

MOST_RECORDED = 5000
"""The most messages that one node records."""
POLL_MARK = 0x0C
"""The IP header's type of service on the harness's own connections, which the tap does not read.
RFC 2474 leaves this value to local use."""
_MOST_CONNECTIONS = 20_000
_UNRECORDED = ("writes", "beginning", "counted_by")


@dataclass(eq=False)
class Connection:
    """What the tap knows of a connection."""

    client: Endpoint
    server: Endpoint
    conversation: Conversation = field(default_factory=Conversation)
    passed: dict[Endpoint, int] = field(default_factory=dict)
    """For each end, the sequence number up to which its segments were passed on."""
    read: dict[Endpoint, int] = field(default_factory=dict)
    """Likewise, up to which they were read. A held segment is read only once."""
    is_own_poll: bool = False
    is_broken: bool = False
    is_closed: bool = False
    """Whether it is broken, and the other node or client has got an orderly close."""


@dataclass(eq=False)
class Trap:
    """A fault that waits for its message.

    wanted: the fields of a `MessageTrap`, and whether it "strikes_itself", without the controller.
    """

    wanted: Mapping[str, Any]
    armed_ns: int
    is_armed: bool = True
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)
    """For each client and server, how many of their messages have matched."""
    caught: dict[str, Any] | None = None
    holds: Connection | None = None

    def takes(self, layer: str, turn: Turn, pair: tuple[str, str]) -> bool:
        """Count a message if it matches, and return whether it is the one to catch."""
        wanted = self.wanted
        is_new = turn.at_ns >= self.armed_ns
        if wanted["counts_writes"] and turn.writes:
            turn = turn.writes[-1]
        is_candidate = (
            self.is_armed
            and is_new
            and turn.is_reply == wanted["is_reply"]
            and layer not in turn.counted_by
            and pair[0] in wanted["clients"]
            and pair[1] in wanted["servers"]
        )
        request, reply = (turn.request, turn.text) if turn.is_reply else (turn.text, "")
        texts = {"request": request, "reply": reply, "after": turn.after}
        if not is_candidate or not all(
            has_words(wanted[it], list_words(texts[it])) for it in texts
        ):
            return False
        turn.counted_by.add(layer)
        self.counts[pair] += 1
        return bool(self.counts[pair] >= wanted["nth"])  # another trap may have got the nth


@dataclass(eq=False)
class Tap:
    """Decides what happens to the packets of one node."""

    node: str
    names: Mapping[str, str]
    """By its addresses, the name of each node. Under "" is that of all other addresses."""
    send: Callable[[bytes], None]
    now_ns: Callable[[], int]
    is_listening: Callable[[int], bool]
    stop_processes: Callable[[], None]
    mtu: int
    clients: Collection[str] = ()
    """If there are any, the connections of all other addresses that are no node's are not read."""
    traps: dict[str, Trap] = field(default_factory=dict)
    replied_ns: int | None = None
    """When this node last sent new data to a client that is no node."""
    _recordings: dict[str, list[tuple[Connection, Turn]]] = field(default_factory=dict)
    _connections: dict[frozenset[Endpoint], Connection] = field(default_factory=dict)
    _held: list[Segment] = field(default_factory=list)

    def handle(self, packet: bytes) -> None:
        """Pass a packet on, hold it or drop it."""
        segment = tcp_segments.parse(packet)
        if segment is None:
            self.send(packet)
            return

        connection = self._find_connection(segment)
        if connection.is_broken:  # this end has missed its reset, or has not read it yet
            is_from_peer = not self._is_own(segment.source)
            is_bare = not (segment.payload or segment.flags & FIN)
            if not (segment.flags & RST or (connection.is_closed and is_from_peer and is_bare)):
                ends = segment.destination, segment.source
                self.send(tcp_segments.build_reset(*ends, segment.acknowledged))
        elif self._is_held(connection):
            self._held.append(segment)
        else:
            self._follow(connection, segment)

    def arm(self, layer: str, wanted: Mapping[str, Any]) -> None:
        self.traps.setdefault(layer, Trap(wanted, self.now_ns()))

    def strike(self, layer: str) -> None:
        """Break the connection that a trap holds. What killed processes have sent since is lost."""
        trap = self.traps[layer]
        if trap.holds is None:
            return
        kills = trap.wanted["kills"]
        sent = [it for it in self._held if kills and self._is_own(it.source)]
        reset = {self._find_connection(it) for it in sent if it.flags & RST}
        for connection in {trap.holds, *(self._find_connection(it) for it in sent if it.payload)}:
            connection.is_broken = True
            connection.is_closed = kills and connection not in reset
            ends, passed = (connection.client, connection.server), connection.passed
            own, peer = ends if self._is_own(connection.client) else ends[::-1]
            self.send(tcp_segments.build_reset(peer, own, passed[peer]))
            if connection.is_closed:
                self.send(tcp_segments.build_close(own, peer, passed[own], passed[peer]))
            else:
                self.send(tcp_segments.build_reset(own, peer, passed[own]))
        trap.holds = None
        self._release()

    def record(self, layer: str) -> None:
        """Begin to record the messages of the connections that this node has accepted."""
        self._recordings.setdefault(layer, [])

    def list_recorded(self, layer: str) -> list[dict[str, Any]]:
        """Return the messages. A request of several writes is followed by each of them."""
        return [
            self._describe(connection, message)
            for connection, turn in self._recordings.get(layer, ())
            for message in (turn, *(turn.writes if len(turn.writes) > 1 else ()))
        ]

    def remove(self, layer: str) -> None:
        """End a recording or a trap. What that holds is passed on."""
        self._recordings.pop(layer, None)
        self.traps.pop(layer, None)
        self._release()

    def _find_connection(self, segment: Segment) -> Connection:
        ends = segment.source, segment.destination
        key = frozenset(ends)
        is_opening = segment.flags & (SYN | ACK) == SYN
        if is_opening or key not in self._connections:
            own = ends[not self._is_own(segment.source)]
            is_from_client = is_opening or self.is_listening(own.port) == (own == ends[1])
            connection = Connection(*(ends if is_from_client else ends[::-1]))
            connection.is_own_poll = is_opening and segment.packet[1] == POLL_MARK
            self._connections.pop(key, None)
            self._connections[key] = connection
            if len(self._connections) > _MOST_CONNECTIONS:
                del self._connections[next(iter(self._connections))]
        connection = self._connections[key]
        connection.passed.setdefault(segment.source, segment.sequence)
        if segment.flags & ACK:
            connection.passed.setdefault(segment.destination, segment.acknowledged)
        return connection

    def _is_own(self, end: Endpoint) -> bool:
        return self.names.get(end.address) == self.node

    def _is_of_system(self, connection: Connection) -> bool:
        client = connection.client.address
        is_known = not self.clients or client in self.clients or client in self.names
        return is_known and connection.server.address in self.names and not connection.is_own_poll

    def _is_held(self, connection: Connection) -> bool:
        return any(
            trap.holds is connection or (trap.holds and trap.wanted["kills"])
            for trap in self.traps.values()
        )

    def _follow(self, connection: Connection, segment: Segment) -> None:
        """Read what is new in a segment, and pass it on unless a trap catches it."""
        read = connection.read.get(segment.source, connection.passed[segment.source])
        piece = segment.payload[max(0, measure_distance(segment.sequence, read)) :]
        if piece and self._is_of_system(connection) and not segment.flags & RST:
            connection.read[segment.source] = segment.end
            layer = self._read_piece(connection, piece, segment)
            if layer is not None:
                self._hold(layer, connection, segment)
                return
            if segment.destination.address not in self.names:
                self.replied_ns = self.now_ns()
        self._pass_on(connection, segment)

    def _pass_on(self, connection: Connection, segment: Segment) -> None:
        if measure_distance(connection.passed[segment.source], segment.end) > 0:
            connection.passed[segment.source] = segment.end
        self.send(segment.packet)
        if segment.flags & RST:
            self._connections.pop(frozenset((connection.client, connection.server)), None)

    def _read_piece(self, connection: Connection, piece: bytes, segment: Segment) -> str | None:
        """Add bytes to their message, and return the layer whose trap catches that, if any."""
        earlier = connection.conversation.turn
        turn = connection.conversation.add(
            piece,
            self.now_ns(),
            is_reply=segment.source == connection.server,
            # Linux also sets that flag on some full segments within a long write.
            ends_write=bool(segment.flags & PSH) and len(segment.packet) < self.mtu,
        )
        if turn is not earlier and self._is_own(connection.server):
            for messages in self._recordings.values():
                if len(messages) < MOST_RECORDED:
                    messages.append((connection, turn))

        pair = self._name_pair(connection)
        is_at_client = self._is_own(connection.client)
        takers = [
            layer
            for layer, trap in self.traps.items()
            if trap.wanted["is_at_client"] == is_at_client and trap.takes(layer, turn, pair)
        ]
        return takers[0] if takers else None

    def _hold(self, layer: str, connection: Connection, segment: Segment) -> None:
        trap = self.traps[layer]
        assert connection.conversation.turn is not None
        message = self._describe(connection, connection.conversation.turn)
        trap.caught = {"message": message, "struck_ns": self.now_ns()}
        trap.is_armed = False
        trap.holds = connection
        self._held.append(segment)
        if trap.wanted["kills"]:
            self.stop_processes()
        elif trap.wanted["strikes_itself"]:
            self.strike(layer)

    def _release(self) -> None:
        """Handle the held packets again, since some may be free now."""
        held, self._held = self._held, []
        for segment in held:
            self.handle(segment.packet)

    def _name_pair(self, connection: Connection) -> tuple[str, str]:
        client = self.names.get(connection.client.address, self.names[""])
        return client, self.names[connection.server.address]

    def _describe(self, connection: Connection, turn: Turn) -> dict[str, Any]:
        """Return the fields of a `Message`."""
        client, server = self._name_pair(connection)
        ports = {"client_port": connection.client.port, "server_port": connection.server.port}
        fields = {name: value for name, value in vars(turn).items() if name not in _UNRECORDED}
        return {"client": client, "server": server, **ports, **fields}
