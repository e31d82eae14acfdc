"""Reads a key from R of its replicas, or writes it to W of them, on behalf of coordinator.py.

A *cell* is a replica's state of one key. `query` sends `Get` to all replicas, which answer with
their cells in `Got`. `write` sends them a cell in `Put`, which they merge into their own and answer
with `PutAck`. Each calls back once, at its quorum or its timeout. It stays open after the quorum,
to bring the remaining replicas up to date:

- A query ends with *read repair*: replicas that gave an old cell get the merge of all answers.
- A write that a replica has not acknowledged by the deadline is kept as a *hint* for that replica,
  its *owner*. handoff.py delivers it later.

With *sloppy* quorums, which only the consistency level EVENTUAL has, hints count towards W. Suppose
that the replicas are n1, n2 and n3, W is 2, and only n1 is online among them. Then n4 and n5 are
asked to keep hints, as *stand-ins* for n2 and n3. Any two answers of n1, n4 and n5 are a quorum.

The design is that of Dynamo (DeCandia et al. 2007). `Policy` makes the decisions that planted bugs
change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from ..canonical import parse
from .cell import EMPTY, Cell
from .config import Level
from .handoff import HintedHandoff
from .messages import Get, Got, Put, PutAck, Request
from .outbox import StoreOutbox
from .peers import Peers
from .policy import Policy
from .replica import Replica
from .storage import CellKey


@dataclass(slots=True, kw_only=True)
class Pending:
    """A request to the replicas of a key."""

    id: int
    level: Level
    key: str
    needed: int
    """How many replicas must answer."""
    deadline_ns: int
    on_quorum: Callable[[Any], None]
    """Called once enough replicas have answered."""
    on_timeout: Callable[[Any], None]
    """Called if the request times out before that."""
    has_called_back: bool = False
    """Only one of the two callbacks is ever called, once, with this request as its argument."""

    def report_quorum(self) -> None:
        if not self.has_called_back:
            self.has_called_back = True
            self.on_quorum(self)

    def report_timeout(self) -> None:
        if not self.has_called_back:
            self.has_called_back = True
            self.on_timeout(self)


@dataclass(slots=True, kw_only=True)
class Query(Pending):
    """A query for cells."""

    targets: tuple[str, ...]
    cells: dict[str, Cell] = field(default_factory=dict)
    """The answers by node."""


@dataclass(slots=True, kw_only=True)
class ReplicaWrite(Pending):
    """A cell that is being written to the replicas of its key."""

    cell: Cell
    replicas: tuple[str, ...]
    ask_stand_ins_ns: int
    """When stand-ins are asked in place of the replicas that have not answered."""
    is_sloppy: bool
    targets: set[str] = field(default_factory=set)
    """Replicas that it was sent to."""
    acks: set[str] = field(default_factory=set)
    """Replicas that have it durably."""
    asked_stand_ins: dict[str, str] = field(default_factory=dict)
    """For each stand-in that was asked to keep the cell, the replica that it stands in for."""
    hint_holders: dict[str, str] = field(default_factory=dict)
    """The entries of `asked_stand_ins` that have acknowledged the cell."""

    @property
    def unacked_replicas(self) -> list[str]:
        return [node for node in self.replicas if node not in self.acks]


class Quorums:
    """The open queries and writes of one node. It also answers those of other nodes."""

    def __init__(
        self,
        outbox: StoreOutbox,
        policy: Policy,
        replica: Replica,
        peers: Peers,
        handoff: HintedHandoff,
    ) -> None:
        self._outbox = outbox
        self._policy = policy
        self._replica = replica
        self._peers = peers
        self._handoff = handoff
        self._me = outbox.options.node
        self._queries: dict[int, Query] = {}
        self._writes: dict[int, ReplicaWrite] = {}

    def stop(self) -> None:
        for pending in [*self._queries.values(), *self._writes.values()]:
            pending.report_timeout()

    # -- queries

    def query(
        self,
        request: Request,
        on_quorum: Callable[[Query], None],
        on_timeout: Callable[[Query], None],
    ) -> None:
        """Ask the replicas of a key for their cells; call `on_quorum` once R have answered."""
        options = self._outbox.options
        query = Query(
            id=self._outbox.next_number(),
            level=request.level,
            key=request.key,
            targets=self._choose_read_targets(request),
            needed=options.read_quorum,
            deadline_ns=self._outbox.now_ns + options.timeout_ns,
            on_quorum=on_quorum,
            on_timeout=on_timeout,
        )
        self._queries[query.id] = query

        for node in query.targets:
            if node != self._me:
                self._outbox.send(node, Get(id=query.id, level=request.level, key=request.key))
        if self._me in query.targets:
            self._add_query_answer(
                self._me, query, self._read_local_cell(request.level, request.key)
            )

    def _choose_read_targets(self, request: Request) -> tuple[str, ...]:
        """Return the replicas; with sloppy quorums also the stand-ins of offline ones."""
        replicas = self._replica.replicas(request.key)
        if request.level is Level.STRONG or not self._outbox.options.sloppy:
            return replicas
        offline_count = sum(not self._peers.is_online(node) for node in replicas)
        stand_ins = self._list_possible_stand_ins(request.key, replicas)
        return (*replicas, *stand_ins[:offline_count])

    def _list_possible_stand_ins(self, key: str, replicas: Sequence[str]) -> list[str]:
        """Return the online nodes that are not replicas of a key, in the order of preference."""
        return [
            node
            for node in self._replica.order(key)
            if node not in replicas and self._peers.is_online(node)
        ]

    def _read_local_cell(self, level: Level, key: str) -> Cell:
        if level is Level.EVENTUAL and self._outbox.options.sloppy:
            return self._replica.read_with_hints(level, key)
        return self._replica.cell(level, key)

    def on_get(self, sender: str, message: Get) -> None:
        cell = self._read_local_cell(message.level, message.key)
        self._outbox.send(sender, Got(id=message.id, cell=cell))

    def on_got(self, sender: str, message: Got) -> None:
        query = self._queries.get(message.id)
        if query is not None and sender not in query.cells:
            self._add_query_answer(sender, query, message.cell)

    def _add_query_answer(self, node: str, query: Query, cell: Cell) -> None:
        query.cells[node] = cell
        if len(query.cells) >= query.needed:
            query.report_quorum()
        if len(query.cells) == len(query.targets):
            self._end_query(query)

    def _end_query(self, query: Query) -> None:
        self._queries.pop(query.id, None)
        if self._outbox.options.read_repair:
            self._repair(query)

    def _repair(self, query: Query) -> None:
        """Send replicas the versions that they lack (Dynamo 5)."""
        level = query.level
        key = query.key
        replicas = self._replica.replicas(key)
        replica_cells = {node: cell for node, cell in query.cells.items() if node in replicas}

        # Merge all answers, including those after the quorum, which may be newer.
        combined = EMPTY
        for cell in query.cells.values():
            combined = self._policy.merge_cells((level, key), combined, cell)
        repaired = self._policy.choose_repair(
            list(replica_cells.values()), combined, lambda: (self._me, self._outbox.next_number())
        )
        if repaired is None:
            return  # all replicas that answered are up to date

        stale = [node for node, cell in replica_cells.items() if cell != repaired]
        if stale:
            self._outbox.trace("repaired", level=str(level), key=parse(key), nodes=[*stale])
        for node in stale:
            if node == self._me:
                self._replica.store(level, key, repaired)
            else:
                put = Put(
                    id=self._outbox.next_number(), level=level, key=key, cell=repaired, owner=None
                )
                self._outbox.send(node, put)

    # -- writing to replicas

    def write(
        self,
        cell_key: CellKey,
        cell: Cell,
        on_quorum: Callable[[ReplicaWrite], None],
        on_timeout: Callable[[ReplicaWrite], None],
        *,
        stands_in_for: str | None = None,
    ) -> None:
        """Send a cell to the replicas of its key; call `on_quorum` once W of them have it.

        stands_in_for: the replica for which this node has already stored the cell as a hint.
        """
        options = self._outbox.options
        level, key = cell_key
        replicas = self._replica.replicas(key)
        write = ReplicaWrite(
            id=self._outbox.next_number(),
            level=level,
            key=key,
            cell=cell,
            replicas=replicas,
            needed=options.write_quorum,
            deadline_ns=self._outbox.now_ns + options.timeout_ns,
            ask_stand_ins_ns=self._outbox.now_ns + options.hint_ns,
            is_sloppy=options.sloppy and level is Level.EVENTUAL,
            on_quorum=on_quorum,
            on_timeout=on_timeout,
        )
        if stands_in_for is not None:
            write.asked_stand_ins[self._me] = stands_in_for
            write.hint_holders[self._me] = stands_in_for
        self._writes[write.id] = write

        # A coordinator that is a replica stores the cell first, and sends out the merged result.
        if self._me in replicas:
            write.cell = self._replica.store(level, key, cell)
            write.targets.add(self._me)
            write.acks.add(self._me)
        for node in self._policy.write_targets(replicas):
            if node != self._me:
                write.targets.add(node)
                self._send_put(write, node, owner=None)

        if write.is_sloppy:
            # Offline replicas get a stand-in at once. Slow ones get theirs later, in `on_time`.
            offline_replicas = [
                node for node in write.unacked_replicas if not self._peers.is_online(node)
            ]
            self._ask_stand_ins(write, offline_replicas)
        self._count_acknowledgements(write)

    def _send_put(self, write: ReplicaWrite, node: str, owner: str | None) -> None:
        """Send the cell to a replica or, if `owner` is given, to a stand-in for that owner."""
        message = Put(id=write.id, level=write.level, key=write.key, cell=write.cell, owner=owner)
        self._outbox.send(node, message)

    def _ask_stand_ins(self, write: ReplicaWrite, owners: Sequence[str]) -> None:
        """For each of these replicas that has no stand-in yet, ask a node to keep a hint."""
        owners = [owner for owner in owners if owner not in write.asked_stand_ins.values()]
        candidates = self._list_possible_stand_ins(write.key, write.replicas)
        unused = [node for node in candidates if node not in write.asked_stand_ins]
        for owner, node in zip(owners, unused, strict=False):
            write.asked_stand_ins[node] = owner
            if node == self._me:
                self._replica.store_hint(owner, write.level, write.key, write.cell)
                write.hint_holders[node] = owner
            else:
                self._send_put(write, node, owner)

    def on_put(self, sender: str, message: Put) -> None:
        """Merge a cell, or keep it as a hint for another node."""
        if message.owner is None:
            self._replica.store(message.level, message.key, message.cell)
        else:
            self._replica.store_hint(message.owner, message.level, message.key, message.cell)
        self._outbox.send(sender, PutAck(id=message.id))

    def on_put_ack(self, sender: str, message: PutAck) -> None:
        """Handle the acknowledgement of a write or a handoff. That of a read repair is ignored."""
        write = self._writes.get(message.id)
        if write is None:
            self._handoff.on_put_ack(message)
            return

        if sender in write.asked_stand_ins:
            write.hint_holders[sender] = write.asked_stand_ins[sender]
        elif sender in write.replicas:
            write.acks.add(sender)
        self._count_acknowledgements(write)

    def _count_acknowledgements(self, write: ReplicaWrite) -> None:
        """Answer a write once it has its quorum, and forget it once all replicas have it."""
        # A replica counts once, whether it has acknowledged, or its stand-in, or both.
        reached = write.acks.union(write.hint_holders.values() if write.is_sloppy else ())
        if len(reached) >= write.needed:
            write.report_quorum()
        if not write.unacked_replicas:
            self._writes.pop(write.id, None)

    # -- time

    def on_time(self) -> None:
        """Time out old queries and writes, and ask stand-ins for slow replicas."""
        now_ns = self._outbox.now_ns
        expired = [query for query in self._queries.values() if now_ns >= query.deadline_ns]
        for query in expired:
            query.report_timeout()
            self._end_query(query)

        for write in list(self._writes.values()):
            if write.is_sloppy and now_ns >= write.ask_stand_ins_ns:
                self._ask_stand_ins(write, write.unacked_replicas)
                self._count_acknowledgements(write)
            if now_ns >= write.deadline_ns:
                self._expire_write(write)

    def _expire_write(self, write: ReplicaWrite) -> None:
        """End a write at its deadline, and keep hints for the replicas that lack it."""
        write.report_timeout()
        self._writes.pop(write.id, None)
        if not self._outbox.options.hinted_handoff:
            return
        for owner in write.unacked_replicas:
            if owner not in write.hint_holders.values():
                self._replica.store_hint(owner, write.level, write.key, write.cell)

    @property
    def open(self) -> int:
        """Return the number of unfinished reads and writes, which may still leave hints."""
        return len(self._queries) + len(self._writes)

    def next_ns(self) -> int | None:
        """Return when `on_time` must run next; None if nothing is waiting."""
        times = [query.deadline_ns for query in self._queries.values()]
        times += [write.deadline_ns for write in self._writes.values()]
        times += [
            write.ask_stand_ins_ns
            for write in self._writes.values()
            if write.is_sloppy and write.ask_stand_ins_ns > self._outbox.now_ns
        ]
        return min(times, default=None)
