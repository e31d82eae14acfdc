"""Rules for operations that consist of several sends and polls, as Kafka's transactions do.

Kafka promises little about them. Their sends may interleave with those of others (G0, skipped
offsets), and a poll may return a part of them. But one producer's sends to a log stay in order, and
with `read_committed` nobody polls a value before its transaction commits, which is after all of
that transaction's own polls.

Each send and poll is a row of the history. Consecutive rows with the same `version` form one
transaction, and a row without a version is a transaction by itself.

Three things are reported:

- `int-nonmonotonic-send`: a transaction sends a and then b to one log, and b gets the lower offset.
- `precommitted-read`: a transaction polls its own send too early.
- `G1c`: a cycle, as when T1 polls b and then sends a, while T2 polls a and then sends b.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.data_types.log.violation import Violation
from splitbrain.checkers.registers.causal_order.graphs import label_components
from splitbrain.core.arrays import fill_forward, index_in, pair_neighbours
from splitbrain.core.columns import Integers

CYCLE_NAMES = ("G1c", "G1c-realtime")
"""The anomaly names for a cycle without real-time edges, and for a cycle that needs them."""


class _Edges(NamedTuple):
    """Edges as two columns of nodes. Each tail happened before its head."""

    tail: Integers
    head: Integers


@dataclass(frozen=True, slots=True)
class Transactions:
    """Checks the transactions of a record."""

    record: Record
    """The history as arrays. `key` (the number of the log), `begin` and `end` have an item for each
    row. `sent` and `polled` have a `row`, an `offset` and a `value` for each message."""
    first_row: Integers
    """By row, the first row of its transaction."""
    is_read_committed: bool

    @classmethod
    def of(cls, record: Record, *, is_read_committed: bool) -> Transactions:
        version = record.history.version
        # A row starts a transaction unless it has the same version as the row before it.
        starts_transaction = ~version.present
        starts_transaction[:1] = True
        starts_transaction[1:] |= (np.diff(version.items) != 0) | ~version.present[:-1]
        # Carry each starting row forward: five rows with starts at 0 and 3 give [0, 0, 0, 3, 3].
        first_row = fill_forward(np.arange(len(starts_transaction)), starts_transaction)
        return cls(record, first_row, is_read_committed)

    def find_violations(self, proofs: int) -> Iterator[Violation]:
        """Yield all violations.

        proofs: how many cycles of each name in `CYCLE_NAMES` are reported with all their steps.
        Each further cycle is reported with only one of its sends and the matching poll.
        """
        yield from self._nonmonotonic_sends()
        record = self.record
        first_row = self.first_row
        sends = np.flatnonzero(record.history.is_f("send"))

        # The remaining rules need a transaction that both sends and polls.
        if not np.isin(first_row[sends], first_row[record.poll_rows]).any():
            return

        # With `read_committed` a transaction must not poll its own sends. Without, it may, but only
        # after it has sent them.
        send, poll = self._find_deliveries(sends)
        is_own = first_row[send] == first_row[poll]
        is_too_early = self.is_read_committed | (poll < send)
        for at in np.flatnonzero(is_own & is_too_early).tolist():
            yield Violation("precommitted-read", (int(send[at]), int(poll[at])))
        yield from self._find_cycles(send[~is_own], poll[~is_own], proofs)

    def _nonmonotonic_sends(self) -> Iterator[Violation]:
        """Yield consecutive sends of one transaction to one log whose offsets decrease."""
        sent = self.record.sent
        earlier, later = pair_neighbours(self.record.key[sent.row], self.first_row[sent.row])
        for at in np.flatnonzero(sent.offset[later] < sent.offset[earlier]).tolist():
            pair = [earlier[at], later[at]]
            rows = tuple(sent.row[pair].tolist())
            yield Violation("int-nonmonotonic-send", rows, tuple(sent.offset[pair].tolist()))

    def _find_deliveries(self, sends: Integers) -> tuple[Integers, Integers]:
        """Return pairs of a send and a poll that certainly returned its value.

        Pairs that `Rules` reports, as a future read or one of a failed write, are left out.
        """
        record = self.record
        polled = self.record.polled
        if self.is_read_committed:
            sends = sends[record.history.may_take_effect[sends]]

        # A mark packs a log and a value into one number. A polled value can be traced to its send
        # only if exactly one send has that mark.
        marks, first_send, times = np.unique(
            record.pack_log_and_value(sends), return_index=True, return_counts=True
        )
        unique_marks = marks[times == 1]
        unique_sends = sends[first_send[times == 1]]

        # Pack the polled values in the same way as `Record.pack_log_and_value` packs the sent ones.
        polled_marks = record.key[polled.row] * record.value_limit + polled.value
        mark_index = index_in(unique_marks, polled_marks)
        has_send = mark_index >= 0
        send = unique_sends[mark_index[has_send]]
        poll = polled.row[has_send]
        is_possible = record.begin[send] < record.end[poll]
        return send[is_possible], poll[is_possible]

    def _find_cycles(self, send: Integers, poll: Integers, proofs: int) -> Iterator[Violation]:
        """Yield one cycle for each strongly connected component of the "happened before" graph.

        send, poll: the rows of each *delivery*, which is a send and a poll of its value. The rows
        of a violation are such pairs too.
        """
        # With `read_committed` all rows of a transaction share one node of the graph. Otherwise
        # each row is a node by itself.
        row_count = len(self.first_row)
        node = self.first_row if self.is_read_committed else np.arange(row_count)
        deliveries = _Edges(node[send], node[poll])
        without_time = [deliveries, self._link_rows_of_transactions(node)]
        with_time = [*without_time, *self._link_in_real_time(node)]

        # Search without real time first. A component that has such a cycle is not reported again.
        reported_nodes: Integers = np.zeros(0, np.int64)
        for name, edges in zip(CYCLE_NAMES, (without_time, with_time), strict=True):
            # The second half of the nodes are the moments that `_link_in_real_time` adds.
            graph = _Edges(*map(np.concatenate, zip(*edges, strict=True)))
            component = label_components(graph.tail, graph.head, 2 * row_count)
            send_component = component[deliveries.tail]
            is_on_cycle = send_component == component[deliveries.head]
            is_reported = np.isin(send_component, component[reported_nodes])
            on_cycle = np.flatnonzero(is_on_cycle & ~is_reported)
            reported_nodes = deliveries.tail[on_cycle]

            _, first_of_component = np.unique(send_component[on_cycle], return_index=True)
            for number, delivery in enumerate(np.sort(on_cycle[first_of_component]).tolist()):
                cycle = _trace_cycle(graph, deliveries, delivery) if number < proofs else [delivery]
                rows: list[int] = []
                for step in cycle:
                    rows += [int(send[step]), int(poll[step])]
                yield Violation(name, tuple(rows))

    def _link_rows_of_transactions(self, node: Integers) -> _Edges:
        """Return an edge from each row to the next row of its transaction.

        node: for each row, its node in the graph.
        """
        later_rows = np.flatnonzero(self.first_row != np.arange(len(node)))
        return _Edges(node[later_rows - 1], node[later_rows])

    def _link_in_real_time(self, node: Integers) -> list[_Edges]:
        """Return edges that lead from each successful row to all that began after its end.

        They pass through a chain of further nodes, one for the moment at which each row began.
        A row leads to the first moment after its end, and a moment to its row and the next moment.
        That takes three edges for each row, instead of one for each pair of rows.
        """
        record = self.record
        row_count = len(node)
        moment_node = row_count + np.arange(row_count)
        next_row = np.searchsorted(record.begin, record.end)
        has_next = (next_row < row_count) & record.history.took_effect
        return [
            _Edges(node[has_next], moment_node[next_row[has_next]]),
            _Edges(moment_node[:-1], moment_node[1:]),
            _Edges(moment_node, node),
        ]


def _find_shortest_path(graph: _Edges, start: int, end: int) -> list[int]:
    from scipy.sparse import csgraph, csr_array  # noqa: PLC0415 - slow to import

    node_count = int(max(graph.tail.max(), graph.head.max())) + 1
    matrix = csr_array((np.ones(len(graph.tail)), (graph.tail, graph.head)), (node_count,) * 2)
    _, predecessor = csgraph.breadth_first_order(matrix, start)
    path = [end]
    while predecessor[path[-1]] >= 0:
        path.append(int(predecessor[path[-1]]))
    return path[::-1]


def _trace_cycle(graph: _Edges, deliveries: _Edges, delivery: int) -> list[int]:
    """Return a delivery, and those on a shortest path from its poll back to its send."""
    start, end = int(deliveries.head[delivery]), int(deliveries.tail[delivery])
    path = _find_shortest_path(graph, start, end)
    cycle = [delivery]
    for tail, head in pairwise(path):
        matching = np.flatnonzero((deliveries.tail == tail) & (deliveries.head == head))
        if len(matching):
            cycle.append(int(matching[0]))
    return cycle
