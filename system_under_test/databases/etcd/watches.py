"""etcd's client for the workload `watch`: it changes keys, and records what watches deliver.

etcd pushes events at any time, but a history consists of operations that begin and end. So the
operation `watch` only opens a stream, and each `receive` returns what has arrived on it since.
`update` puts and deletes *items*, which are numbered keys under one prefix, and `compact` discards
old revisions.

Streams are used as etcd's own client uses them. One connection carries many watches, each for a
range of items. Each watch remembers the revision after its last event or progress notification.
When the stream breaks, the next `receive` connects to the next member and resumes every watch from
there. A watch that a compaction has cancelled resumes at the oldest revision that is left.

A *revision* is etcd's counter of changes. A *progress notification* says that a watch has delivered
all events up to a revision; clients request one if an operation's `progress` is set.
"""

import base64
import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from itertools import count
from typing import Any, cast

from splitbrain.core.client import Fail, Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.databases.etcd.client import (
    FAILURES,
    TXN,
    EtcdClient,
    Gateway,
    decode_value,
    encode_value,
    revision,
)
from splitbrain.system_under_test.databases.etcd.logs import WATCH
from splitbrain.user_code.tracebacks import client_error_text

COMPACT = "/v3/kv/compaction"
_WAIT_S = 0.002
"""How long a read of the socket waits before it concludes that nothing more has arrived."""
_MAX_READS = 8
"""How often one operation reads from the socket, at most."""
_WATCH_IDS = count(1)


@dataclass(slots=True)
class _Watch:
    items: tuple[int, int]
    """The first item of its range, and the one after the last."""
    start: int
    """The revision from which it was requested."""
    next_revision: int = 0
    """The revision from which a new stream would continue it."""
    is_active: bool = False
    """Whether etcd has confirmed the watch and not cancelled it. Progress notifications apply only
    to active watches."""


class _Stream:
    """A connection with some watches. It is over once it breaks, or etcd cancels them all."""

    def __init__(self, gateway: Gateway, node: str, key: Value, watches: Iterable[_Watch]) -> None:
        self.gateway = gateway
        self.node = node
        self.watches = {next(_WATCH_IDS): watch for watch in watches}
        self._open_watches = len(self.watches)
        self._batches = gateway.converse(WATCH)
        for watch_id, watch in self.watches.items():
            first, end = (_item_key(key, item) for item in watch.items)
            request = {"key": first, "range_end": end, "start_revision": watch.start}
            gateway.say({"create_request": {**request, "watch_id": watch_id}})

    @property
    def is_over(self) -> bool:
        return self._open_watches <= 0

    def ask_for_progress(self) -> None:
        with suppress(OSError):  # the next `read` notices a broken connection
            self.gateway.say({"progress_request": {}})

    def read(self) -> list[Value]:
        """Return the responses that have arrived."""
        responses: list[Value] = []
        self.gateway.limit(_WAIT_S)
        try:
            for _ in range(_MAX_READS):
                lines = next(self._batches, None)
                if lines is None:
                    break
                for line in lines:
                    responses += self._apply_message(json.loads(line)["result"])
        except (*FAILURES, KeyError):  # KeyError: etcd sent an error instead of a result
            self._open_watches = 0  # the stream is over, and the next `receive` resumes it
        return responses

    def _apply_message(self, result: Mapping[str, Any]) -> Sequence[Value]:
        """Apply a message of etcd to the watches, and return what the history records of it."""
        watch_id = int(result.get("watch_id", 0))
        if result.get("canceled"):
            self._note_cancellation(watch_id, result)
            return ()
        if result.get("created"):
            self.watches[watch_id].is_active = True
            return ()
        if events := [*map(_event, result.get("events", ()))]:
            last_revision, _item, _value = events[-1]
            return [self._advance_watch(watch_id, last_revision, events=events)]

        # Any other message is a progress notification, which applies to the whole stream.
        reached = revision(result)
        active = (watch_id for watch_id, watch in self.watches.items() if watch.is_active)
        return [self._advance_watch(watch_id, reached, progress=reached) for watch_id in active]

    def _note_cancellation(self, watch_id: int, result: Mapping[str, Any]) -> None:
        self._open_watches -= 1
        if watch := self.watches.get(watch_id):
            watch.is_active = False
            oldest_revision_left = int(result.get("compact_revision", 0))
            watch.next_revision = max(watch.next_revision, oldest_revision_left)

    def _advance_watch(self, watch_id: int, reached: int, **content: Any) -> Value:  # noqa: ANN401
        """Move a watch past the revision `reached`, and return the response for the history."""
        watch = self.watches[watch_id]
        watch.next_revision = reached + 1
        about = {
            "watch": watch_id,
            "node": self.node,
            "items": [*watch.items],
            "start": watch.start,
        }
        return {**about, **content}


class Watches(EtcdClient):
    """Items, each a key under the prefix of its collection, and streams that watch them.

    A stream's error is returned as `Fail`, since raising it would close all other streams too.
    """

    def __init__(self, addresses: Mapping[str, str], *, serializable: bool) -> None:
        super().__init__(addresses, serializable=serializable)
        self._streams: dict[Value, _Stream] = {}
        self._compacted_at: int | None = None

    def update(self, gateway: Gateway, key: Value, argument: Value) -> Reply:
        """Put and delete items in one transaction; return the changes that cause an event."""
        changes = cast("list[tuple[int, Value]]", argument)
        requests = [
            {"requestDeleteRange": {"key": _item_key(key, item)}}
            if value is None
            else {"requestPut": {"key": _item_key(key, item), "value": encode_value(value)}}
            for item, value in changes
        ]
        answer = self.change(gateway, TXN, {"success": requests})
        done: list[Value] = [
            [*change]
            for change, response in zip(changes, answer["responses"], strict=True)
            if "response_put" in response or response["response_delete_range"].get("deleted")
        ]
        return Ok(done, version=revision(answer))

    def compact(self, gateway: Gateway, _: Value, kept: Value) -> Reply:
        """Let etcd discard the revisions that are more than `kept` before the present one."""
        oldest = self._compacted_at = max(1, gateway.present_revision() - cast("int", kept))
        # A new `Gateway` logs in as root, unlike the client's own.
        with closing(Gateway(self.address, self._limit_s)) as as_root:
            self.change(as_root, COMPACT, {"revision": oldest})
        return Ok(oldest)

    def watch(self, _: Gateway, key: Value, argument: Value) -> Reply:
        """Open a stream with one watch for every `width` items; return their first revision.

        The argument's `start` is an offset from the node's current revision, such as -5. If it is
        None, the watches start at this client's last compaction, or else at the current revision.
        """
        request = cast("dict[str, Any]", argument)
        first, end = request["items"]
        width = request["width"]
        try:
            gateway, present = self._connect_to(self.node)
            start = self._choose_start_revision(present, request["start"])
            watches = (_Watch((low, low + width), start) for low in range(first, end, width))
            self._replace_stream(request, _Stream(gateway, self.node, key, watches))
        except FAILURES as error:
            return Fail(client_error_text(error))
        return Ok(start)

    def _choose_start_revision(self, present_revision: int, offset: int | None) -> int:
        if offset is None:
            return self._compacted_at or present_revision
        return max(1, present_revision + offset)

    def receive(self, _: Gateway, key: Value, argument: Value) -> Reply:
        """Return the responses that a stream has received, or resume it if it has ended."""
        request = cast("dict[str, Any]", argument)
        stream = self._streams.get(request["stream"])
        if stream is None:
            return Fail("the stream is not open")
        if not stream.is_over:
            if request["progress"]:
                stream.ask_for_progress()
            return Ok(stream.read())
        return self._resume_at_next_node(stream, key, request)

    def _resume_at_next_node(
        self, stream: _Stream, key: Value, request: Mapping[str, Any]
    ) -> Reply:
        nodes = [*self.addresses]
        # Note the node in the old stream, so that the next attempt moves on if this one fails.
        stream.node = node = nodes[(nodes.index(stream.node) + 1) % len(nodes)]
        resumed = (
            replace(watch, start=max(watch.start, watch.next_revision), is_active=False)
            for watch in stream.watches.values()
        )
        try:
            gateway, _ = self._connect_to(node)
            self._replace_stream(request, _Stream(gateway, node, key, resumed))
        except FAILURES as error:
            return Fail(client_error_text(error))
        return Ok([])

    def close(self) -> None:
        while self._streams:
            self._streams.popitem()[1].gateway.close()
        super().close()

    def _connect_to(self, node: str) -> tuple[Gateway, int]:
        """Connect to a node, which may be cut off from the others, and ask for its revision."""
        gateway = self._gateway(node, self._limit_s / 4)
        try:
            return gateway, gateway.present_revision()
        except BaseException:
            gateway.close()
            raise

    def _replace_stream(self, request: Mapping[str, Any], stream: _Stream) -> None:
        if old := self._streams.get(request["stream"]):
            old.gateway.close()
        self._streams[request["stream"]] = stream
        if request["progress"]:
            stream.ask_for_progress()


def _item_key(key: Value, item: int) -> str:
    return base64.b64encode(f"{encode_value(key)}/{item:09}".encode()).decode()


def _event(event: Mapping[str, Any]) -> list[Any]:
    """Return an event as `[revision, item, value]`; the value of a deletion is None."""
    pair = event["kv"]
    item = int(base64.b64decode(pair["key"]).rpartition(b"/")[2])
    value = None if event.get("type") == "DELETE" else decode_value(pair["value"])
    return [int(pair["mod_revision"]), item, value]
