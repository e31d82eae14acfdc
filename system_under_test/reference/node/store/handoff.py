"""Hinted handoff: delivers the writes that this node has kept for unreachable replicas.

Such a write is a *hint*, and the replica that it is meant for is its *owner*. Once the owner is
online, the hint's *cell* (the state of its key) is sent in an ordinary `Put`. It is resent until
the owner acknowledges it, and is then deleted. If another write has joined the hint meanwhile, the
hint stays and is sent again. See section 4.6 of the Dynamo paper (DeCandia et al. 2007).
"""

from __future__ import annotations

from typing import NamedTuple

from .cell import Cell
from .messages import Put, PutAck
from .outbox import StoreOutbox
from .peers import Peers
from .policy import Policy
from .replica import Replica
from .storage import HintKey

HANDOFF_RETRY_NS = 500_000_000
"""Time after which a hint is resent."""

MAX_HANDOFFS = 32
"""Maximum number of hints sent at a time."""


class _Handoff(NamedTuple):
    """A hint as it was when it was sent to its owner."""

    hint_key: HintKey
    cell: Cell


class HintedHandoff:
    """Sends the hints of one node to their owners."""

    def __init__(self, outbox: StoreOutbox, policy: Policy, replica: Replica, peers: Peers) -> None:
        self._outbox = outbox
        self._policy = policy
        self._replica = replica
        self._peers = peers
        self._handoffs: dict[int, _Handoff] = {}
        """The hints in flight, by the id of their `Put`."""
        self._hint_sent_ns: dict[HintKey, int] = {}
        """When each hint was last sent, by owner, level and key."""

    def hand_off(self) -> None:
        """Send hints to those of their owners that are online (Dynamo 4.6)."""
        for hint_key in self._list_due_hints()[:MAX_HANDOFFS]:
            self._send_hint(hint_key)

        if not self._replica.hints:
            self._handoffs.clear()
            self._hint_sent_ns.clear()

    def on_put_ack(self, message: PutAck) -> None:
        """Finish the handoff that this message acknowledges, if there is one."""
        handoff = self._handoffs.pop(message.id, None)
        if handoff is not None:
            self._on_handed_off(handoff)

    def _list_due_hints(self) -> list[HintKey]:
        """Return the hints whose owner is online, unless they were sent only recently."""
        due_hints = []
        for hint_key in self._replica.hints:
            owner, _, _ = hint_key
            if not self._peers.is_online(owner):
                continue
            # The default makes a hint that was never sent due at once.
            last_sent_ns = self._hint_sent_ns.get(hint_key, -HANDOFF_RETRY_NS)
            if self._outbox.now_ns - last_sent_ns >= HANDOFF_RETRY_NS:
                due_hints.append(hint_key)
        return due_hints

    def _send_hint(self, hint_key: HintKey) -> None:
        owner, level, key = hint_key
        cell = self._replica.hints[hint_key]
        handoff = _Handoff(hint_key, cell)
        put_id = self._outbox.next_number()
        self._hint_sent_ns[hint_key] = self._outbox.now_ns
        self._handoffs[put_id] = handoff
        self._outbox.send(owner, Put(id=put_id, level=level, key=key, cell=cell, owner=None))

        # Only a planted bug drops a hint before its owner has acknowledged it.
        if self._policy.drops_hint:
            self._on_handed_off(handoff)

    def _on_handed_off(self, handoff: _Handoff) -> None:
        """Delete a hint, unless it has changed since it was sent."""
        if self._replica.hints.get(handoff.hint_key) == handoff.cell:
            self._replica.drop_hint(*handoff.hint_key)
            self._hint_sent_ns.pop(handoff.hint_key, None)
