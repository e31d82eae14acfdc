"""The services that Maelstrom offers to nodes: three key-value stores, and timestamps.

`lin-kv` is linearizable, `seq-kv` is sequentially consistent, and `lww-kv` lets the last write win.
The two weaker stores return stale values on purpose, to expose nodes that expect more of them.
"""

import itertools
import json
import random
from collections import deque

from splitbrain.system_under_test.maelstrom.bridge import Message

# Three of Maelstrom's error codes.
NOT_SUPPORTED = 10
NO_KEY = 20
MISMATCH = 22

SEQUENTIAL_STATES = 32
"""How many of its latest states `seq-kv` may answer a read from."""

Stored = str | None
"""A value as JSON, so that any two can be compared; None if the key does not exist."""


def _serialize(value: object) -> str:
    return json.dumps(value, sort_keys=True)


def _error(code: int, text: str) -> Message:
    return {"type": "error", "code": code, "text": text}


def _apply_request(request: Message, value: Stored) -> tuple[Stored, Message]:
    """Return the value of a key after a request, and the reply."""
    kind = request.get("type")
    if kind == "write":
        return _serialize(request.get("value")), {"type": "write_ok"}
    if kind not in ("read", "cas"):
        return value, _error(NOT_SUPPORTED, f"a store has read, write and cas, not {kind}")
    if value is None and not (kind == "cas" and request.get("create_if_not_exists")):
        return value, _error(NO_KEY, "key does not exist")
    if kind == "read":
        return value, {"type": "read_ok", "value": json.loads(value or "")}
    # Only "cas" is left. The value is None here only if the request may create the missing key.
    if value not in (None, expected := _serialize(request.get("from"))):
        return value, _error(MISMATCH, f"current value {value} is not {expected}")
    return _serialize(request.get("to")), {"type": "cas_ok"}


class OrderedStore:
    """A store with one order of changes. A request that changes nothing may see an earlier state.

    states: how many of the latest states a request may see; 1 makes the store linearizable. A
        caller never sees an older state than it saw before.
    """

    def __init__(self, states: int, rng: random.Random) -> None:
        self._rng = rng
        self._values: dict[str, Stored] = {}
        self._undo: deque[tuple[str, Stored]] = deque(maxlen=states - 1)
        """The latest changes, the newest first: a key, and its value before."""
        # The number of changes so far; `_seen` has the version that each caller saw last.
        self._version = 0
        self._seen: dict[str, int] = {}

    def answer(self, caller: str, request: Message) -> Message:
        key = _serialize(request.get("key"))
        # Try the request on a state that is `lag` changes old, but no older than the caller saw.
        unseen_changes = self._version - self._seen.get(caller, 0)
        lag = self._rng.randint(0, min(unseen_changes, len(self._undo)))
        stale_value = self._read_earlier(key, lag)
        new_value, reply = _apply_request(request, stale_value)
        if new_value == stale_value:
            self._seen[caller] = self._version - lag
            return reply

        # A change must act on the newest state, so apply the request again there.
        newest_value = self._values.get(key)
        self._values[key], reply = _apply_request(request, newest_value)
        self._undo.appendleft((key, newest_value))
        self._version += 1
        self._seen[caller] = self._version
        return reply

    def _read_earlier(self, key: str, lag: int) -> Stored:
        """Return the value that a key had before the store's last `lag` changes."""
        value = self._values.get(key)
        for changed_key, value_before in itertools.islice(self._undo, lag):
            if changed_key == key:
                value = value_before
        return value


class LastWriteWins:
    """Two replicas that sometimes send each other their writes; the higher timestamp wins."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._clocks = [0, 0]
        # For each replica: the timestamp and value by key, and the keys that it has yet to send.
        self._values: tuple[dict[str, tuple[int, str]], ...] = ({}, {})
        self._unsent: tuple[set[str], ...] = (set(), set())

    def answer(self, caller: str, request: Message) -> Message:
        # Half of the time, one replica first sends its writes to the other. Then a random one
        # answers.
        source, target, replica = (self._rng.randrange(2) for _ in range(3))
        if source != target:
            self._replicate(source, target)
        key = _serialize(request.get("key"))
        _, value = self._values[replica].get(key, (0, None))
        # In this store a compare-and-set never creates a key, whatever the request asks for.
        new_value, reply = _apply_request({**request, "create_if_not_exists": False}, value)
        if new_value is not None and reply["type"] in ("write_ok", "cas_ok"):
            self._clocks[replica] += 1
            self._values[replica][key] = (self._clocks[replica], new_value)
            self._unsent[replica].add(key)
        return reply

    def _replicate(self, source: int, target: int) -> None:
        """Send one replica's new writes to the other, which keeps the later write of each key."""
        self._clocks[target] = max(self._clocks)
        for key in self._unsent[source]:
            current = self._values[target].get(key, (0, ""))
            self._values[target][key] = max(current, self._values[source][key])
        self._unsent[source].clear()


class Services:
    """All services of a run; for one thread at a time."""

    def __init__(self) -> None:
        rng = random.Random(0)  # the order of requests differs from run to run anyway
        self._timestamps = itertools.count()
        self._answers = {
            "lin-kv": OrderedStore(1, rng).answer,
            "seq-kv": OrderedStore(SEQUENTIAL_STATES, rng).answer,
            "lww-kv": LastWriteWins(rng).answer,
            "lin-tso": self._timestamp,
        }

    def reply(self, message: Message) -> Message:
        """Return the reply to a message whose `dest` is a service."""
        body = self._answers[message["dest"]](message["src"], message["body"])
        body["in_reply_to"] = message["body"].get("msg_id")
        return {"src": message["dest"], "dest": message["src"], "body": body}

    def _timestamp(self, caller: str, request: Message) -> Message:
        if request.get("type") != "ts":
            return _error(NOT_SUPPORTED, f"lin-tso has ts, not {request.get('type')}")
        return {"type": "ts_ok", "ts": next(self._timestamps)}
