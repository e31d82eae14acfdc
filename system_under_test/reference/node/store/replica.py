"""The cells that a node holds: those of its own keys, and hints for other nodes.

A *cell* is the state of one key (cell.py). A *hint* is a cell that this node keeps for an
unreachable replica, its *owner*. A *tombstone* is a cell whose versions are all deletes. It is
removed only after a grace period, and once all other replicas have confirmed it, since one that
missed the delete would bring the value back.

So a tombstone goes through three stages. At first it is in both `tombstones` and `unconfirmed`.
When the last replica has confirmed it, it is *leaving*: it is only in `tombstones`, and replicas no
longer compare it. After the grace period it is deleted, which the log and the trace call "bury".

Each consistency level has its own cells, so a `CellKey` is (level, key), and a `HintKey` is
(owner, level, key). Keys are held as JSON text.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ..canonical import Json, parse
from .cell import EMPTY, Cell, digest
from .clocks import Dot
from .config import Level
from .hash_tree import NOT_COMPARED, HashTree
from .outbox import StoreOutbox
from .policy import Policy
from .storage import CellKey, HintKey, Stored


class Replica:
    """The cells of this node, in memory and on the disk."""

    def __init__(self, outbox: StoreOutbox, policy: Policy, stored: Stored) -> None:
        self._outbox = outbox
        self._policy = policy
        self._placement = policy.placement()
        self._replica_count = policy.replica_count()
        self._me = outbox.options.node
        self.cells: dict[CellKey, Cell] = dict(stored.cells)
        self.hints: dict[HintKey, Cell] = dict(stored.hints)
        """The hints by owner, level and key."""
        # A key is compared with its replicas, or with nobody if this node is not one of them.
        self.tree = HashTree(lambda key: self.replicas(key) if self.holds(key) else ())
        """The hashes by which the replicas of a key compare their cells."""
        self.tombstones: dict[CellKey, int] = {}
        """When each tombstone was stored, or read from the disk."""
        self._oldest_tombstone_ns = outbox.now_ns
        """A lower bound on the times in `tombstones`, so that they need not be scanned often."""
        self.unconfirmed: dict[CellKey, set[str]] = {}
        """By tombstone, the replicas that have not confirmed it yet. The entry is removed when the
        last of them confirms it."""
        self._hint_actors: dict[HintKey, str] = {}
        """The names that `actor_for` has chosen, with the same keys as `hints`."""

        for cell_key, cell in self.cells.items():
            _, key = cell_key
            self.tree.put(cell_key, digest(key, cell))
            if cell.is_tombstone:
                self._add_tombstone(cell_key)

    def trace_all(self) -> None:
        """Write the content of the disk to the trace."""
        for (level, key), cell in sorted(self.cells.items()):
            self._trace(level, key, cell, owner=None)
        for (owner, level, key), cell in sorted(self.hints.items()):
            self._trace(level, key, cell, owner)

    # -- placement of keys

    def order(self, key: str) -> tuple[str, ...]:
        """Return all nodes in the order of preference for a key."""
        return self._placement.order(key)

    def replicas(self, key: str) -> tuple[str, ...]:
        """Return the preference list of a key, the primary first."""
        return self._placement.order(key)[: self._replica_count]

    def holds(self, key: str) -> bool:
        """Return whether this node is a replica of a key."""
        return self._me in self.replicas(key)

    # -- cells

    def cell(self, level: Level, key: str) -> Cell:
        """Return the cell of a key, an empty one if there is none."""
        return self.cells.get((level, key), EMPTY)

    def store(self, level: Level, key: str, cell: Cell) -> Cell:
        """Merge a cell into this node's own, durably, and return the result."""
        cell_key = level, key
        before = self.cells.get(cell_key, EMPTY)
        merged_cell = self._policy.merge_cells(cell_key, before, cell)
        if merged_cell == before:
            return before

        self.cells[cell_key] = merged_cell
        self.tree.put(cell_key, digest(key, merged_cell))
        if self._policy.persists:
            self._outbox.persist(["cell", str(level), key, merged_cell.to_json()])
        self._trace(level, key, merged_cell, owner=None)

        # The cell has changed, so earlier confirmations no longer count.
        self.unconfirmed.pop(cell_key, None)
        if merged_cell.is_tombstone:
            self._add_tombstone(cell_key)
        else:
            self.tombstones.pop(cell_key, None)
        return merged_cell

    def read_with_hints(self, level: Level, key: str) -> Cell:
        """Return this node's own cell of a key, merged with its hints for others."""
        cell = self.cell(level, key)
        for owner in self.replicas(key):
            hint = self.hints.get((owner, level, key))
            if hint is not None:
                cell = self._policy.merge_cells((level, key), cell, hint)
        return cell

    # -- hints

    def store_hint(self, owner: str, level: Level, key: str, cell: Cell) -> Cell:
        """Merge a cell into the hint for another node, durably."""
        hint_key = owner, level, key
        before = self.hints.get(hint_key, EMPTY)
        merged_cell = self._policy.merge_cells((level, key), before, cell)
        if merged_cell == before:
            return before
        self.hints[hint_key] = merged_cell
        self._outbox.persist(["hint", owner, str(level), key, merged_cell.to_json()])
        self._trace(level, key, merged_cell, owner)
        return merged_cell

    def actor_for(self, owner: str, level: Level, key: str) -> str:
        """Return the name under which this node creates versions in a hint, such as "n4~17".

        The id of a write consists of the name of its creator (the *actor*) and a number. A vector
        clock that has the number 5 for an actor claims that the cell has seen all of that actor's
        writes up to 5. After this node has delivered a hint to its owner, it forgets the writes in
        it. A later hint under the same name would falsely claim to have seen them, so each hint
        gets a new name.
        """
        hint_key = owner, level, key
        if hint_key not in self.hints or hint_key not in self._hint_actors:
            self._hint_actors[hint_key] = f"{self._me}~{self._outbox.next_number()}"
        return self._hint_actors[hint_key]

    def drop_hint(self, owner: str, level: Level, key: str) -> None:
        del self.hints[owner, level, key]
        self._hint_actors.pop((owner, level, key), None)
        self._outbox.persist(["unhint", owner, str(level), key])
        self._outbox.trace("handed-off", level=str(level), key=parse(key), **{"for": owner})

    # -- tombstones

    def is_leaving(self, cell_key: CellKey) -> bool:
        """Return whether a cell is a tombstone that all other replicas have confirmed.

        Such cells are no longer compared, since another replica may have deleted its copy already.
        """
        return cell_key in self.tombstones and cell_key not in self.unconfirmed

    def confirm(self, cell_key: CellKey, node: str) -> None:
        """Record that another replica has the same tombstone, or no cell at all."""
        if awaited_replicas := self.unconfirmed.get(cell_key):
            awaited_replicas.discard(node)
            if not awaited_replicas:
                del self.unconfirmed[cell_key]
                self.tree.put(cell_key, NOT_COMPARED)

    def delete_tombstones(self) -> None:
        """Delete the confirmed tombstones whose grace period is over."""
        if not self._is_grace_over(self._oldest_tombstone_ns):
            return  # even the oldest tombstone is within its grace period

        now_ns = self._outbox.now_ns
        self._oldest_tombstone_ns = min(self.tombstones.values(), default=now_ns)
        expired = [
            (cell_key, since_ns)
            for cell_key, since_ns in self.tombstones.items()
            if self._is_grace_over(since_ns)
        ]
        # The policy decides whether confirmation is required, so that a planted bug can skip it.
        for cell_key, since_ns in expired:
            confirmed = self.is_leaving(cell_key)
            if self._policy.may_delete_tombstone(now_ns - since_ns, confirmed=confirmed):
                self._bury(cell_key)

    def _bury(self, cell_key: CellKey) -> None:
        """Remove a tombstone from the memory and from the disk."""
        level, key = cell_key
        self.tree.remove(cell_key)
        self.cells.pop(cell_key, None)
        self.tombstones.pop(cell_key, None)
        self.unconfirmed.pop(cell_key, None)
        self._outbox.persist(["bury", str(level), key])
        self._outbox.trace("buried", level=str(level), key=parse(key))

    def _is_grace_over(self, since_ns: int) -> bool:
        """Return whether a tombstone from this time may be deleted once all replicas have it."""
        # With `confirmed=True`, the policy judges the age alone.
        return self._policy.may_delete_tombstone(self._outbox.now_ns - since_ns, confirmed=True)

    def _add_tombstone(self, cell_key: CellKey) -> None:
        self.tombstones[cell_key] = self._outbox.now_ns
        _, key = cell_key
        if others := set(self.replicas(key)) - {self._me}:
            self.unconfirmed[cell_key] = others

    # -- admin requests and trace

    def dump_cells(self, is_wanted: Callable[[str], bool]) -> list[Json]:
        """Return the cells of some keys, sorted by level and the text of their keys."""
        cell_keys = sorted((level, key) for level, key in self.cells if is_wanted(key))
        return [self._dump_cell(level, key, self.cells[level, key]) for level, key in cell_keys]

    def dump(self) -> dict[str, Json]:
        """Return the hints, and the hash ring that assigns keys to nodes."""
        options = self._outbox.options
        return {
            "hints": [
                {"for": owner} | self._dump_cell(level, key, cell)
                for (owner, level, key), cell in sorted(self.hints.items())
            ],
            "ring": {
                "bits": options.ring_bits,
                "vnodes": options.vnodes,
                "n": options.replicas,
                "points": [list(point) for point in self._placement.points()],
            },
        }

    def _dump_cell(self, level: Level, key: str, cell: Cell) -> dict[str, Json]:
        replicas: Sequence[str] = self.replicas(key)
        conflict = str(self._policy.conflict(key)) if level is Level.EVENTUAL else None
        head: dict[str, Json] = {
            "level": str(level),
            "key": parse(key),
            "conflict": conflict,
            "replicas": list(replicas),
        }
        return head | cell.dump()

    def _trace(self, level: Level, key: str, cell: Cell, owner: str | None) -> None:
        """Trace a cell of this node or, if `owner` is given, a hint for that node."""
        self._outbox.trace(
            "stored",
            level=str(level),
            key=parse(key),
            seen=cell.seen.to_json(),
            versions=[[*version.dot, version.stamp] for version in cell.versions],
            **{"for": owner},
        )


def list_dots(cell: Cell) -> list[Json]:
    """Return the dots of a cell's versions, which are the ids of the writes that made them."""
    dots: list[Dot] = [version.dot for version in cell.versions]
    return [list(dot) for dot in dots]
