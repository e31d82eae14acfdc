"""Append-only logs in etcd, read through watches the way Kubernetes reads its objects.

A client watches from the revision after the last that it saw. If that one is compacted, it lists
the keys instead, and watches from the revision of the list.

A *revision* is etcd's counter of changes. A *watch* streams all changes of some keys from a
revision on. A *compaction* discards old revisions, which then cannot be watched any more.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, cast

from splitbrain.core.client import Fail, Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.databases.etcd.client import (
    FAILURES,
    RANGE,
    TXN,
    EtcdClient,
    EtcdError,
    Gateway,
    decode_value,
    element_key,
    element_range,
    encode_value,
    error_of,
    revision,
)
from splitbrain.user_code.tracebacks import client_error_text

WATCH = "/v3/watch"
MOST_WATCHES = 8
"""How many watches a client keeps open."""

KeyValue = Mapping[str, Any]


class CompactedError(Exception):
    """The revision that a watch would deliver next is compacted."""


class Watch:
    """An open watch of the entries of a log, from the revision `start` on."""

    def __init__(self, gateway: Gateway, key: Value, start: int) -> None:
        self.gateway = gateway
        request = {**element_range(key), "start_revision": max(1, start)}  # 0 would mean now
        self._lines = gateway.stream(WATCH, {"create_request": request})

    def until(self, last: int) -> Sequence[KeyValue]:
        """Wait until the watch has delivered the revision `last`, and return the new entries.

        The final response may contain later entries, which are returned too.

        Raises: CompactedError, or as `Gateway.post`.
        """
        pairs: list[KeyValue] = []
        for line in self._lines:
            answer = json.loads(line)
            if "result" not in answer:
                raise error_of(answer)
            result = answer["result"]
            if result.get("compact_revision"):
                raise CompactedError
            if result.get("canceled"):
                raise EtcdError(f"the watch was cancelled: {result.get('cancel_reason')}")
            pairs += (event["kv"] for event in result.get("events", ()))
            if pairs and _offset(pairs[-1]) >= last:
                return pairs
        raise EtcdError("the watch ended")


class Logs(EtcdClient):
    """Logs: an entry is a key under the prefix of its log, and its offset is its revision.

    In the same transaction as the entry, `send` writes a marker key that is named after the log.
    The marker's revision is thus the offset of the last entry, which tells `poll` when to stop
    waiting. The marker is always read linearizably. The parameter `key` is the name of a log.
    """

    def __init__(self, addresses: Mapping[str, str], *, serializable: bool) -> None:
        super().__init__(addresses, serializable=serializable)
        self._has_last_read_failed = False
        self._next_offsets: dict[str, int] = {}
        self._watches: dict[str, Watch] = {}

    def send(self, gateway: Gateway, key: Value, value: Value) -> Reply:
        """Append a value, and return its offset.

        A write that times out has an unknown outcome, which ends the client's session. So if the
        last read failed, this first tests the node with another read, whose failure is only a
        refusal.
        """
        if self._has_last_read_failed and isinstance(
            failed := self._read_last_offset(gateway, key), Fail
        ):
            return failed
        names = (element_key(key, value), encode_value(key))
        puts = [{"requestPut": {"key": name, "value": encode_value(value)}} for name in names]
        return Ok(revision(self.change(gateway, TXN, {"success": puts})))

    def poll(self, gateway: Gateway, key: Value, offset: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        name = encode_value(key)
        last = self._read_last_offset(gateway, key)
        if isinstance(last, Fail):
            return last
        start = self._next_offsets.get(name, 0) if offset is None else cast("int", offset)
        # An open watch can only continue where it is, so another start needs a new watch.
        if start != self._next_offsets.get(name):
            self._cancel(name)
        try:
            watch = self._get_or_open_watch(key, start)
            pairs = watch.until(last) if last >= start else ()
            self._next_offsets[name] = _offset(pairs[-1]) + 1 if pairs else start
        except CompactedError:
            self._cancel(name)
            answer = gateway.post(RANGE, {**element_range(key), "min_mod_revision": start})
            pairs = sorted(answer.get("kvs", ()), key=_offset)
            self._next_offsets[name] = revision(answer) + 1
        return Ok([[_offset(pair), decode_value(pair["value"])] for pair in pairs])

    def close(self) -> None:
        for name in [*self._watches]:
            self._cancel(name)
        super().close()

    def _read_last_offset(self, gateway: Gateway, key: Value) -> int | Fail:
        """Return the offset of a log's last entry, -1 if there is none, or why it is not known."""
        try:
            answer = gateway.post(RANGE, {"key": encode_value(key)})
        except FAILURES as error:
            self._has_last_read_failed = True
            # Close only the connection for requests. The watches stay open, so that they also cover
            # the time in which their node catches up.
            super().close()
            return Fail(client_error_text(error))
        self._has_last_read_failed = False
        return max(map(_offset, answer.get("kvs", ())), default=-1)

    def _get_or_open_watch(self, key: Value, start: int) -> Watch:
        """Return the open watch of a log, or a new one in place of the least recently used."""
        name = encode_value(key)
        # Inserting the watch again keeps the dictionary in the order of last use.
        watch = self._watches.pop(name, None)
        self._watches[name] = watch = watch or Watch(self.connect(self._limit_s), key, start)
        if len(self._watches) > MOST_WATCHES:
            self._cancel(next(iter(self._watches)))
        watch.gateway.limit(self._limit_s)
        return watch

    def _cancel(self, name: str) -> None:
        if name in self._watches:
            self._watches.pop(name).gateway.close()


def _offset(pair: KeyValue) -> int:
    return int(pair["mod_revision"])
