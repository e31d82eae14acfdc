"""Clients of Maelstrom nodes: one class for each set of requests.

A client exchanges lines of JSON with the `bridge` on its node's host, which passes them to the
node.
"""

import itertools
import json
import socket
from collections.abc import Mapping
from typing import Any, BinaryIO, ClassVar

import msgspec

from splitbrain.core.client import Ok
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.connected_client import ConnectedClient, Meaning
from splitbrain.system_under_test.maelstrom.bridge import PORT, STRIDE, line_of
from splitbrain.system_under_test.maelstrom.services import NO_KEY

DEFINITE: Mapping[int, str] = {
    1: "node-not-found",
    10: "not-supported",
    11: "temporarily-unavailable",
    12: "malformed-request",
    14: "abort",
    20: "key-does-not-exist",
    21: "key-already-exists",
    22: "precondition-failed",
    30: "txn-conflict",
}
"""The errors after which a request did not happen. After any other the outcome is unknown."""

_LOGS_PER_REQUEST = 3
"""The most logs that one `kafka` request names: those that its client has polled most recently."""

Connection = tuple[socket.socket, BinaryIO]


class NodeError(Exception):
    """A node answered with an error."""

    def __init__(self, code: int, text: object) -> None:
        name = DEFINITE.get(code) or {0: "timeout", 13: "crash"}.get(code, "error")
        super().__init__(f"{name} ({code}): {text}" if text else f"{name} ({code})")
        self.code = code


class MalformedReplyError(Exception):
    """A node answered with something that the workload does not define."""


class NodeClient(ConnectedClient[Connection]):
    """Sends requests to a node. nodes: the id and address of each, by host, in order."""

    takes_keys = False
    converges: ClassVar[bool] = False
    """Whether nodes are only eventually consistent, and get time to agree before final reads."""

    def __init__(self, nodes: Mapping[str, tuple[str, str]]) -> None:
        self._nodes = nodes
        self._numbers = itertools.count(1)

    def connect(self, timeout_s: float) -> Connection:
        # Bridges route replies by the client's number modulo `STRIDE`, which is its node's index.
        # For example, session 0 on the third node is "c102". One is added to the session because
        # the numbers below `STRIDE` belong to the controller.
        self._id = f"c{(self.session + 1) * STRIDE + [*self._nodes].index(self.node)}"
        link = socket.create_connection((self._nodes[self.node][1], PORT), timeout_s)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.sendall(line_of({"client": self._id}))
        return link, link.makefile("rb")

    def disconnect(self, connection: Connection) -> None:
        for part in connection:
            part.close()

    def limit(self, connection: Connection, timeout_s: float) -> None:
        connection[0].settimeout(timeout_s)

    def meaning(self, error: Exception) -> Meaning:
        is_definite = isinstance(error, NodeError) and error.code in DEFINITE
        return Meaning.REFUSED if is_definite else Meaning.UNKNOWN

    def _ask(
        self,
        connection: Connection,
        kind: str,
        fields: Mapping[str, object],
        result: tuple[str, object] | None = None,
    ) -> Any:  # noqa: ANN401 - of the type in `result`
        """Send a request, and check that its reply has the type `KIND_ok`.

        result: the name and the type of the reply's field to return, if any.
        Raises: NodeError for an error reply, MalformedReplyError for any other wrong one.
        """
        link, lines = connection
        number = next(self._numbers)
        body = {"type": kind, "msg_id": number, **fields}
        node_id, _ = self._nodes[self.node]
        link.sendall(line_of({"src": self._id, "dest": node_id, "body": body}))
        reply = _read_reply(lines, number)
        try:
            if reply["in_reply_to"] and reply["type"] == "error":
                raise NodeError(msgspec.convert(reply.get("code", 0), int), reply.get("text"))
            if reply["in_reply_to"] and reply["type"] == f"{kind}_ok":
                if result is None:
                    return None
                field_name, field_type = result
                return msgspec.convert(reply[field_name], field_type)
            mistake = f"is no `{kind}_ok` in reply to {number}"
        except KeyError as error:
            mistake = f"lacks the field {error}"
        except msgspec.ValidationError as error:
            mistake = f"has a wrong type ({error})"
        raise MalformedReplyError(f"the reply {mistake}: {json.dumps(reply):.200}")


def _read_reply(lines: BinaryIO, request_number: int) -> dict[str, Any]:
    """Return the body of the reply to a request, skipping replies to earlier ones.

    A reply that names no request is returned too, so that it is reported as malformed.
    """
    for line in lines:
        body: dict[str, Any] = json.loads(line)["body"]
        if body.get("in_reply_to") in (request_number, None):
            return body
    raise ConnectionResetError("the node has ended")


class Echoes(NodeClient):
    """The workload `echo`."""

    def echo(self, connection: Connection, key: Value, text: Value) -> Ok:
        return Ok(self._ask(connection, "echo", {"echo": text}, ("echo", Any)))


class Ids(NodeClient):
    """The workload `unique-ids`."""

    def generate(self, connection: Connection, key: Value, argument: Value) -> Ok:
        return Ok(self._ask(connection, "generate", {}, ("id", Any)))


class Broadcasts(NodeClient):
    """The workload `broadcast`, in which a node may list a message twice."""

    converges = True

    def broadcast(self, connection: Connection, key: Value, message: Value) -> Ok:
        return Ok(self._ask(connection, "broadcast", {"message": message}))

    def read(self, connection: Connection, key: Value, argument: Value) -> Ok:
        # Go writes an empty slice as null.
        messages = self._ask(connection, "read", {}, ("messages", list[int | float | str] | None))
        return Ok([*dict.fromkeys(messages or ())])


class Sets(NodeClient):
    """The workload `g-set`."""

    converges = True

    def add(self, connection: Connection, key: Value, element: Value) -> Ok:
        return Ok(self._ask(connection, "add", {"element": element}))

    def read(self, connection: Connection, key: Value, argument: Value) -> Ok:
        return Ok(self._ask(connection, "read", {}, ("value", list | None)) or [])


class Counters(NodeClient):
    """The workloads `g-counter` and `pn-counter`."""

    converges = True

    def increment(self, connection: Connection, key: Value, amount: int) -> Ok:
        return Ok(self._ask(connection, "add", {"delta": amount}))

    def decrement(self, connection: Connection, key: Value, amount: int) -> Ok:
        return self.increment(connection, key, -amount)

    def read(self, connection: Connection, key: Value, argument: Value) -> Ok:
        return Ok(self._ask(connection, "read", {}, ("value", int | float)))


class Registers(NodeClient):
    """The workload `lin-kv`."""

    takes_keys = True

    def read(self, connection: Connection, key: Value, argument: Value) -> Ok:
        try:
            return Ok(self._ask(connection, "read", {"key": key}, ("value", Any)))
        except NodeError as error:
            if error.code == NO_KEY:
                # Report a successful read of null. A failed read would tell checkers nothing, so
                # they could not notice that a written key was lost.
                return Ok(None)
            raise

    def write(self, connection: Connection, key: Value, value: Value) -> Ok:
        return Ok(self._ask(connection, "write", {"key": key, "value": value}))

    def cas(self, connection: Connection, key: Value, pair: list[Value]) -> Ok:
        return Ok(self._ask(connection, "cas", {"key": key, "from": pair[0], "to": pair[1]}))


class Transactions(NodeClient):
    """The workloads `txn-list-append` and `txn-rw-register`."""

    def txn(self, connection: Connection, key: Value, txn: list[list[Value]]) -> Ok:
        completed = self._ask(connection, "txn", {"txn": txn}, ("txn", list[tuple[str, Any, Any]]))
        if [(f, key) for f, key, _ in completed] != [(f, key) for f, key, _ in txn]:
            raise MalformedReplyError(
                f"the reply has other operations: {json.dumps(completed):.200}"
            )
        return Ok([[*micro] for micro in completed])


class Logs(NodeClient):
    """The workload `kafka`. Like Kafka's consumer, it fetches several logs in one request.

    A `poll` operation is about one log only. Entries of the other logs are buffered until those are
    polled, so that the whole reply gets into the history. The client starts reading each log at its
    committed offset, and a later poll commits the offsets that earlier polls returned.
    """

    takes_keys = converges = True

    def __init__(self, nodes: Mapping[str, tuple[str, str]]) -> None:
        super().__init__(nodes)
        # By log: the next offset to fetch, and the entries that were fetched but not yet polled.
        self._next_offsets: dict[str, int] = {}
        self._fetched: dict[str, list[Any]] = {}
        self._uncommitted: list[tuple[str, int]] = []

    def send(self, connection: Connection, key: str, value: Value) -> Ok:
        fields = {"key": _log_name(key), "msg": value}
        return Ok(self._ask(connection, "send", fields, ("offset", int)))

    def committed(self, connection: Connection, key: str, argument: Value) -> Ok:
        return Ok(self._fetch_committed_offset(connection, _log_name(key)))

    def poll(self, connection: Connection, key: str, offset: int | None) -> Ok:
        """Return a log's entries from `offset`, or without one, from where this client left off."""
        log = _log_name(key)
        if offset is not None:
            return Ok(self._poll_from(connection, log, offset))

        self._commit_earlier_polls(connection)
        self._prefetch(connection, log)
        if entries := self._fetched.pop(log, []):
            self._uncommitted.append((log, self._next_offsets[log] - 1))
        return Ok(entries)

    def _poll_from(self, connection: Connection, log: str, offset: int) -> list[Any]:
        """Fetch `[offset, value]` entries from a given offset on, and commit them at once."""
        # Fetch only this log. If entries of other logs filled the reply, this log would get none,
        # and would wrongly seem to have ended.
        entries = self._fetch(connection, {log: offset}).get(log, [])
        if entries:
            last_offset, _ = entries[-1]
            self._ask(connection, "commit_offsets", {"offsets": {log: last_offset}})
        return entries

    def _commit_earlier_polls(self, connection: Connection) -> None:
        """Commit the offsets that earlier polls returned, once there are at least two of them.

        Waiting for two lets a single commit request name several logs.
        """
        if len(self._uncommitted) > 1:
            offsets = dict(self._uncommitted)
            self._uncommitted = []
            self._ask(connection, "commit_offsets", {"offsets": offsets})

    def _prefetch(self, connection: Connection, log: str) -> None:
        """Add the new entries of a log, and of other recently polled ones, to `_fetched`."""
        if log not in self._next_offsets:
            self._next_offsets[log] = max(0, self._fetch_committed_offset(connection, log) or 0)
        # Move the log to the end, which keeps the dictionary in the order of the last polls.
        self._next_offsets[log] = self._next_offsets.pop(log)

        offsets = {name: self._next_offsets[name] for name in self._with_recently_polled(log)}
        for name, entries in self._fetch(connection, offsets).items():
            self._fetched.setdefault(name, []).extend(entries)
            self._next_offsets[name] = max(offset for offset, _ in entries) + 1

    def _with_recently_polled(self, log: str) -> list[str]:
        others = (name for name in reversed(self._next_offsets) if name != log)
        return sorted((log, *itertools.islice(others, _LOGS_PER_REQUEST - 1)))

    def _fetch_committed_offset(self, connection: Connection, log: str) -> int | None:
        fields = {"keys": self._with_recently_polled(log)}
        result = ("offsets", dict[str, int | None] | None)
        return (self._ask(connection, "list_committed_offsets", fields, result) or {}).get(log)

    def _fetch(self, connection: Connection, offsets: Mapping[str, int]) -> dict[str, list[Any]]:
        result = ("msgs", dict[str, list[tuple[int, Any]] | None] | None)
        messages = self._ask(connection, "poll", {"offsets": offsets}, result) or {}
        return {log: [*map(list, messages[log])] for log in offsets if messages.get(log)}

    def only_reads(self, f: str, argument: Value) -> bool:
        return f != "send"


def _log_name(key: str) -> str:
    """Return the name by which nodes know a log: its key without any prefix that ends in "/"."""
    return key.rpartition("/")[2]


CLIENTS = (Echoes, Ids, Broadcasts, Sets, Counters, Registers, Transactions, Logs)
