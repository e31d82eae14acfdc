"""What clients of Raft know of data types: the holder of a lock, the position in a log."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import cast

from splitbrain.core.client import ClientCore, Conversation, Ok
from splitbrain.core.operation import Vocabulary
from splitbrain.core.value import Value, canonical
from splitbrain.system_under_test.reference.node.raft.operations import OPENING_BALANCES

_UNWRITTEN: Mapping[str, Value] = {"add": [], "increment": 0, "transfer": dict(OPENING_BALANCES)}
"""The result of reading an unwritten key, by an operation that identifies the data type."""


def unwritten(vocabulary: Vocabulary) -> Value:
    """Return what an unwritten key reads as, for the data type with these operations."""
    return next((empty for f, empty in _UNWRITTEN.items() if f in vocabulary), None)


@dataclass(slots=True, kw_only=True)
class TypedClient:
    """Adds the session's state to requests, and converts null to the data type's empty value.

    A lock belongs to the session that acquired it. A session polls a log from its beginning, and
    then continues after the last entry that it received.
    """

    core: ClientCore
    unwritten: Value
    """What a read of a key returns before its first write."""
    _session: int = 0
    _next_offsets: dict[str, int] = field(default_factory=dict)
    """By key, the offset at which the next poll starts."""

    def open(self, node: str, session: int) -> None:
        """Choose the node to ask first; a new session has read nothing."""
        if session != self._session:
            self._session = session
            self._next_offsets.clear()
        self.core.open(node, session)

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        if f in ("acquire", "release"):
            argument = self._session
        elif f == "poll" and argument is None:
            argument = self._next_offsets.get(canonical(key), 0)

        reply = yield from self.core.exchange(f, key, argument)
        if not isinstance(reply, Ok):
            return reply
        if f == "read" and reply.value is None:
            return replace(reply, value=self.unwritten)
        if f == "poll" and reply.value:
            last_offset, _ = cast("list[tuple[int, Value]]", reply.value)[-1]
            self._next_offsets[canonical(key)] = last_offset + 1
        return reply
