"""Reads and writes at the levels STRONG and EVENTUAL, which need a quorum of replicas.

Each key has N replicas. The node that executes a request is its coordinator. It has two building
blocks from quorums.py: a `Query` collects the state of a key from R replicas, and a `ReplicaWrite`
stores a state on W of them. Each calls back once, at its quorum or its timeout.

Terms:

- A *cell* is a replica's state of one key. It has the newest version, or all concurrent versions
  (*siblings*), and the set of writes that the replica has seen.
- A *dot* (actor, number) identifies a write. The *actor* is the node that created it.
- A *stamp* is the timestamp that decides which version is the newest.
- A request carries its session's *context*: the writes that it has seen (`seen`), and the greatest
  stamp among them (`least`).
- With *sloppy* quorums, a *stand-in* accepts a write in place of an unreachable replica, the
  *owner*. It keeps the write as a *hint*, and hands that off when the owner is back.

STRONG is the ABD algorithm with multiple writers (Attiya, Bar-Noy, Dolev 1995; Lynch and Shvartsman
1997). Since R+W>N, every query sees every write that has reached W replicas. A write first queries,
and takes a greater stamp than it finds. A read queries, and writes its result back unless W
replicas have it, so that a later read returns nothing older. Hence the order of (stamp, dot) is a
linearization.

EVENTUAL follows Dynamo (DeCandia et al. 2007, section 4). A write is coordinated by a replica of
its key, and other nodes forward it there. A replica knows all versions of the key that it ever
created, which keeps its vector clock exact. With sloppy quorums, a node that reaches no replica
coordinates the write as a stand-in, under a separate actor name.

`take` starts each request, which then continues in callbacks:

    read:   Quorums.query -> _on_read_quorum -> [Quorums.write] -> _answer_read
    write:  [Quorums.query -> _on_stamp_quorum] -> _write -> Quorums.write -> _answer_write

The steps in brackets are not always needed.

The error "unavailable" tells a client that its request had no effect. After "timeout", the outcome
is unknown: a read or a repair may still spread the write. Decisions that planted bugs change are
delegated to `Policy`.
"""

from __future__ import annotations

from collections.abc import Sequence

from ..canonical import Json, canonical_text, parse
from .cell import Cell, Version, in_order
from .clocks import Dot, Seen
from .config import Conflict, Level, Timestamps
from .messages import Request, context_to_json
from .outbox import Requester, StoreOutbox
from .peers import Peers
from .policy import Policy
from .quorums import Query, Quorums, ReplicaWrite
from .replica import Replica, list_dots
from .storage import CellKey


class Coordinator:
    """Turns the requests of clients into queries and writes of replicas, and answers them."""

    def __init__(
        self, outbox: StoreOutbox, policy: Policy, replica: Replica, peers: Peers, quorums: Quorums
    ) -> None:
        self._outbox = outbox
        self._policy = policy
        self._replica = replica
        self._peers = peers
        self._quorums = quorums
        self._me = outbox.options.node

    # -- requests

    def choose_delegate(self, request: Request) -> str | None:
        """Return the replica to forward a write to, or None if this node must coordinate it.

        At EVENTUAL, a node that does not replicate the key coordinates only as a stand-in.
        """
        if request.level is Level.STRONG or self._replica.holds(request.key):
            return None
        replicas = self._replica.replicas(request.key)
        for node in replicas:
            if self._peers.is_online(node):
                return node
        return None if self._outbox.options.sloppy else replicas[0]

    def take(self, requester: Requester, request: Request) -> None:
        """Start a read or a write. Some writes first query a quorum for the greatest stamp."""
        options = self._outbox.options
        if request.level is Level.STRONG and not options.quorums_meet:
            self._outbox.refuse(requester, "weak-quorum", "strong needs r + w > n")
        elif request.is_read:
            self._quorums.query(
                request,
                on_quorum=lambda query: self._on_read_quorum(requester, request, query),
                on_timeout=lambda query: self._on_read_timeout(requester, request, query),
            )
        elif request.level is Level.STRONG or self._needs_stamp_query(request.key):
            self._quorums.query(
                request,
                on_quorum=lambda query: self._on_stamp_quorum(requester, request, query),
                on_timeout=lambda _: self._outbox.refuse(requester, "unavailable"),
            )
        else:
            self._write(requester, request, self._read_clock_stamp(request))

    def _needs_stamp_query(self, key: str) -> bool:
        """Return whether a key uses last-write-wins (LWW) with stamps that come from a quorum."""
        if self._policy.conflict(key) is not Conflict.LWW:
            return False
        return self._outbox.options.timestamps is Timestamps.QUORUM

    def _read_clock_stamp(self, request: Request) -> int:
        """Return the stamp of a write from the wall clock, without asking other replicas."""
        wall_ns = max(0, self._outbox.wall_ns)
        if self._outbox.options.timestamps is Timestamps.WALL:
            return wall_ns
        # Stay above every stamp that the session has seen, even if this clock is behind.
        return max(wall_ns, request.least + 1)

    # -- reads

    def _on_read_quorum(self, requester: Requester, request: Request, query: Query) -> None:
        """Answer a read that has its quorum. At STRONG, W replicas must have the result first."""
        merged = self._policy.combine_answers(request.cell_key, list(query.cells.values()))
        if request.level is Level.STRONG and self._needs_write_back(query, merged):
            self._quorums.write(
                request.cell_key,
                merged,
                on_quorum=lambda _: self._answer_read(requester, request, merged, query),
                on_timeout=lambda _: self._outbox.refuse(requester, "unavailable"),
            )
        else:
            self._answer_read(requester, request, merged, query)

    def _needs_write_back(self, query: Query, merged: Cell) -> bool:
        """Return whether a read found a version that fewer than W replicas are known to have."""
        newest = merged.newest
        if newest is None or not self._policy.writes_back:
            return False
        up_to_date_count = sum(cell.newest == newest for cell in query.cells.values())
        return up_to_date_count < self._outbox.options.write_quorum

    def _on_read_timeout(self, requester: Requester, request: Request, query: Query) -> None:
        may_be_stale = request.level is Level.EVENTUAL and self._outbox.options.stale_reads
        if may_be_stale and query.cells:
            merged = self._policy.combine_answers(request.cell_key, list(query.cells.values()))
            self._answer_read(requester, request, merged, query)
        else:
            self._outbox.refuse(requester, "unavailable")

    def _answer_read(
        self, requester: Requester, request: Request, cell: Cell, query: Query
    ) -> None:
        # The new context has only the writes in `cell.seen`, and not those that the session saw
        # earlier. This read may be stale, and the session's next write must replace only the
        # versions that the read returned.
        self._outbox.answer_read(
            requester,
            request,
            self._resolve_value(request.cell_key, cell),
            list_dots(cell),
            nodes=[*query.cells],
            needed=query.needed,
            context=context_to_json(cell.seen, max(request.least, cell.stamp)),
        )

    def _resolve_value(self, cell_key: CellKey, cell: Cell) -> Json:
        """Return what a client reads: the newest value, the union of siblings, or their list."""
        live_texts = sorted(version.text for version in cell.versions if not version.deleted)
        if self._policy.keeps_newest(cell_key):
            return parse(live_texts[0]) if live_texts else None
        _, key = cell_key
        if self._policy.conflict(key) is Conflict.MERGE:
            return unite_lists([parse(text) for text in live_texts])
        return [parse(text) for text in live_texts]

    # -- writes

    def _on_stamp_quorum(self, requester: Requester, request: Request, query: Query) -> None:
        """Write with a stamp above all those that the quorum and the session have seen."""
        merged = self._policy.combine_answers(request.cell_key, list(query.cells.values()))
        self._write(requester, request, max(merged.stamp, request.least) + 1)

    def _write(self, requester: Requester, request: Request, stamp: int) -> None:
        """Create the version of a write, and send the resulting cell to the replicas."""
        level, key = request.cell_key
        replicas = self._replica.replicas(key)
        stands_in_for: str | None = None
        if level is Level.EVENTUAL and self._me not in replicas:
            stands_in_for = replicas[0]
            version, cell = self._write_to_hint(request, stamp, stands_in_for)
        else:
            version = self._make_version(request, stamp, actor=self._me)
            cell = self._add_version((level, key), self._replica.cell(level, key), version)

        self._quorums.write(
            (level, key),
            cell,
            on_quorum=lambda write: self._answer_write(requester, request, version, write),
            on_timeout=lambda _: self._outbox.refuse(requester, "timeout"),
            stands_in_for=stands_in_for,
        )

    def _write_to_hint(self, request: Request, stamp: int, owner: str) -> tuple[Version, Cell]:
        """Add a write to this node's hint for `owner`, and return the version and the new hint."""
        level, key = request.cell_key
        actor = self._replica.actor_for(owner, level, key)
        version = self._make_version(request, stamp, actor)
        old_hint = self._replica.hints.get((owner, level, key), Cell())
        new_hint = self._add_version((level, key), old_hint, version)
        return version, self._replica.store_hint(owner, level, key, new_hint)

    def _make_version(self, request: Request, stamp: int, actor: str) -> Version:
        return Version(
            dot=(actor, self._outbox.next_number()),
            stamp=stamp,
            context=request.seen,
            text=request.text,
            deleted=request.deletes,
        )

    def _add_version(self, cell_key: CellKey, base: Cell, version: Version) -> Cell:
        """Return the cell that results from writing a version on top of `base`.

        The version replaces the siblings that its writer had seen. `up_to` also marks all earlier
        writes of the same actor as seen. This node has indeed seen them, since it created them.

        For example, if `base` has the siblings x and y, and the writer of z had read only x, the
        result has y and z.
        """
        if self._policy.keeps_newest(cell_key):
            return Cell((version,), version.context.up_to(version.dot))
        kept = [
            sibling
            for sibling in base.versions
            if not self._policy.overwrites(version.context, sibling.dot)
        ]
        seen = base.seen.union(version.context).up_to(version.dot)
        return Cell(in_order([*kept, version]), seen)

    def _answer_write(
        self, requester: Requester, request: Request, version: Version, write: ReplicaWrite
    ) -> None:
        seen = self._extend_context(request.cell_key, request.seen, version.dot)
        self._outbox.answer_write(
            requester,
            request.cell_key,
            version,
            targets=write.targets,
            acks=write.acks,
            hints=dict(sorted(write.hint_holders.items())),
            needed=write.needed,
            context=context_to_json(seen, max(request.least, version.stamp)),
        )

    def _extend_context(self, cell_key: CellKey, seen: Seen, dot: Dot) -> Seen:
        """Return what a session has seen after its own write.

        If the key keeps siblings, only this one write is added. Adding the actor's earlier writes
        too would let the session's next write replace siblings that it has never read.
        """
        return seen.up_to(dot) if self._policy.keeps_newest(cell_key) else seen.with_dot(dot)


def unite_lists(values: Sequence[Json]) -> Json:
    """Return the union of lists, sorted by the JSON text of the items.

    This is what an application would do with a shopping cart (Dynamo 4.4). If any of the values is
    not a list, the last value is returned instead.
    """
    if not values:
        return None
    if not all(isinstance(value, list) for value in values):
        return values[-1]
    texts = {canonical_text(item) for value in values for item in value}  # type: ignore[union-attr]
    return [parse(text) for text in sorted(texts)]
