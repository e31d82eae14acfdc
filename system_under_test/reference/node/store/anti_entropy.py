"""Anti-entropy: compares replicas by hash trees, and repairs differences (Dynamo 4.7).

One node sends the root of its tree (hash_tree.py); if the roots differ the other sends its leaves;
if leaves differ, both send all their cells in these. Of a large leaf they compare the slices, and
send the cells of those that differ. Only keys that both nodes replicate are compared.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence

from .cell import EMPTY
from .hash_tree import LEAVES, slices_of
from .messages import Cells, Leaves, Root, Slices
from .outbox import StoreOutbox
from .peers import Peers
from .replica import Replica

CELLS_IN_LEAF = 16
"""Maximum number of cells in a leaf that is sent whole."""

LEAVES_AT_A_TIME = 8
"""Maximum number of leaves repaired in one exchange."""


class AntiEntropy:
    """Anti-entropy of one node."""

    def __init__(self, outbox: StoreOutbox, replica: Replica, peers: Peers) -> None:
        self._outbox = outbox
        self._replica = replica
        self._tree = replica.tree
        self._peers = peers
        self._turn = 0
        self.due_ns: int | None = None
        if outbox.options.anti_entropy_ns is not None:
            self.due_ns = outbox.now_ns + outbox.options.anti_entropy_ns

    def on_time(self) -> None:
        """Start a comparison with the next online node, when it is due."""
        interval_ns = self._outbox.options.anti_entropy_ns
        if interval_ns is None or self.due_ns is None or self._outbox.now_ns < self.due_ns:
            return
        self.due_ns = self._outbox.now_ns + interval_ns
        online = [node for node in self._outbox.options.others if self._peers.is_online(node)]
        if online:
            self._turn += 1
            node = online[self._turn % len(online)]
            self._outbox.send(node, Root(root=self.root(node)))

    def on_root(self, sender: str, message: Root) -> None:
        """Answer with the leaves if the roots differ."""
        leaves = self._tree.leaves(sender)
        if root_of(leaves) == message.root:
            self._confirm(sender, range(LEAVES))
        else:
            self._outbox.send(sender, Leaves(leaves=tuple(leaves)))

    def on_leaves(self, sender: str, message: Leaves) -> None:
        """Exchange the cells of the leaves that differ; of a large leaf compare slices first."""
        own = self._tree.leaves(sender)
        differing = self._differing(sender, range(LEAVES), own, message.leaves)
        if not differing:
            return
        # Start at another leaf each time: one that keeps changing must not block those after it.
        first = self._turn % len(differing)
        small = []
        for leaf in (differing[first:] + differing[:first])[:LEAVES_AT_A_TIME]:
            if self._tree.size(leaf) <= CELLS_IN_LEAF:
                small.append(leaf)
            else:
                slices = self._tree.slices(sender, leaf)
                self._outbox.send(sender, Slices(leaf=leaf, slices=tuple(slices)))
        if small:
            self._send_cells(sender, small, answer=True)

    def on_slices(self, sender: str, message: Slices) -> None:
        """Exchange the cells of the slices that differ."""
        if message.leaf >= LEAVES:
            return
        own = self._tree.slices(sender, message.leaf)
        if differing := self._differing(sender, slices_of(message.leaf), own, message.slices):
            self._send_cells(sender, differing, answer=True)

    def on_cells(self, sender: str, message: Cells) -> None:
        """Merge the other node's cells, and send this node's if it asked for them."""
        theirs = {(level, key): cell for level, key, cell in message.cells}
        for (level, key), cell in theirs.items():
            own = self._replica.cell(level, key)
            if own is EMPTY and cell.is_tombstone:
                continue  # no tombstone is needed here: this replica may have deleted its own
            if self._replica.holds(key):
                self._replica.store(level, key, cell)
        for cell_key in self._tree.among(sender, set(message.leaves), self._replica.unconfirmed):
            own = self._replica.cells[cell_key]
            if theirs.get(cell_key, own) == own:
                self._replica.confirm(cell_key, sender)
        if message.answer:
            self._send_cells(sender, message.leaves, answer=False)

    def root(self, node: str) -> int:
        """Return the root hash of all cells that this node and another both replicate."""
        return root_of(self._tree.leaves(node))

    def _send_cells(self, node: str, buckets: Sequence[int], *, answer: bool) -> None:
        keys = self._tree.keys(node, set(buckets))
        cells = tuple((*cell_key, self._replica.cells[cell_key]) for cell_key in keys)
        self._outbox.send(node, Cells(leaves=tuple(buckets), cells=cells, answer=answer))

    def _differing(
        self, node: str, buckets: range, own: Sequence[int], theirs: Sequence[int]
    ) -> list[int]:
        """Return the buckets whose hashes differ, and confirm the tombstones in the others."""
        if len(theirs) != len(own):
            return []
        equal = {bucket for at, bucket in enumerate(buckets) if own[at] == theirs[at]}
        self._confirm(node, equal)
        return [bucket for bucket in buckets if bucket not in equal]

    def _confirm(self, node: str, buckets: Collection[int]) -> None:
        """Record that a node has the same tombstones in these buckets."""
        for cell_key in self._tree.among(node, buckets, self._replica.unconfirmed):
            self._replica.confirm(cell_key, node)


def root_of(leaves: Sequence[int]) -> int:
    """Return the hash of all leaves."""
    content = b"".join(leaf.to_bytes(8, "big") for leaf in leaves)
    return int.from_bytes(hashlib.blake2b(content, digest_size=8).digest(), "big")
