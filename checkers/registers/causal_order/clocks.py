"""Vector clocks that say how much of each session precedes an operation.

The order is that of Bouajjani, Enea, Guerraoui and Hamza 2017. An *entry* is the index of an
operation in the arrays that describe the history.

An operation with an unknown outcome may take effect after later operations of its session. Such an
entry is *detached*: it follows the earlier entries of its session, but precedes only those that saw
its value. All other entries are *attached*. A vector clock has one component for each *chain*, a
totally ordered set of entries. Each session is a chain, and detached entries get additional chains.

For example, session 0 writes 1 and 2, and session 1 reads 2 and then writes 3:

    entry      chain  position  clock
    write(1)   0      0         [0, 0]
    write(2)   0      1         [1, 0]
    read 2     1      0         [2, 0]   two entries of chain 0 precede the read
    write(3)   1      1         [2, 1]

A clock is stored only where a session learns something from another chain. The entries in between
share it, which keeps the time linear in the number of operations.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.registers.causal_order.clock_events import (
    START_EVENT,
    Events,
    build_events,
)
from splitbrain.checkers.registers.causal_order.program_order import NONE, Program
from splitbrain.core.columns import Booleans, Integers

CLOCK_LIMIT_BYTES = 4 * 2**30
"""Limit on the memory of a history's clocks."""


class ClocksTooLarge(Exception):  # noqa: N818 - a limit, not an error
    """The clocks of this many sessions would not fit into memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Clocks:
    """The causal past of each entry.

    chain, position: for each entry, the number of its chain and its index within that chain. For a
    detached entry this differs from `Program.position`, which counts within the session.
    """

    rows: NDArray[np.int32]
    """The stored clocks, one in each row. Each column counts the preceding entries of one chain."""
    row: Integers
    """The row of each entry."""
    chain: Integers
    position: Integers
    cyclic: Integers
    """Entries that are in a cycle or depend on one, and so have no valid clock."""

    @property
    def chain_count(self) -> int:
        return int(self.rows.shape[1])

    def get_vectors(self, entries: Integers) -> NDArray[np.int32]:
        """Return the clocks of these entries, each without the entry itself."""
        clocks = self.rows[self.row[entries]]
        # Several entries share a stored clock, so fill in the count for each entry's own chain.
        clocks[np.arange(len(entries)), self.chain[entries]] = self.position[entries]
        return clocks

    def follows(self, later: Integers, earlier: Integers) -> Booleans:
        """Return, pair by pair, whether the earlier entry precedes the later one."""
        chain = self.chain[earlier]
        position = self.position[earlier]
        follows: Booleans = np.where(
            self.chain[later] == chain,
            position < self.position[later],
            self.rows[self.row[later], chain] > position,
        )
        return follows


def compute_clocks(program: Program, target: Integers, source: Integers, hint: Integers) -> Clocks:
    """Return the clocks of program order together with the edges "source precedes target".

    program: for each entry its `session`, its `position` there, and whether it is `detached`.

    hint: a sort key for each entry, which decides the order of processing. The computation is
    fastest if every entry sorts after the entries that precede it.

    Raises: ClocksTooLarge.
    """
    # An edge within a session either repeats program order or contradicts it.
    within_session = ~program.detached[target] & ~program.detached[source]
    within_session &= program.session[target] == program.session[source]
    backwards = within_session & (program.position[source] >= program.position[target])
    crossing = np.flatnonzero(~within_session)
    useful = crossing[_find_useful_edges(program, target[crossing], source[crossing])]

    builder = _ClockBuilder(program, build_events(program, target[useful], source[useful]))
    builder.run(hint)
    return builder.build(target[backwards])


def _find_useful_edges(program: Program, target: Integers, source: Integers) -> Booleans:
    """Return which edges are not implied by an earlier edge between the same two sessions.

    For example, once session A has seen the fifth entry of session B, it learns nothing by seeing
    the third. Edges of detached entries are always kept.
    """
    is_useful = np.ones(len(target), np.bool_)
    attached = np.flatnonzero(~program.detached[target] & ~program.detached[source])
    target = target[attached]
    source = source[attached]

    # Sort the edges by their pair of sessions, and then by target. An edge is useful if its source
    # is later than the sources of all earlier edges of the pair. Adding `pair * limit` makes the
    # positions of each pair exceed those of all earlier pairs, so one running maximum serves all.
    pair = program.session[target] * program.session_count + program.session[source]
    order = np.argsort(pair * program.position_limit + program.position[target], kind="stable")
    source_position = (pair * program.position_limit + program.position[source])[order]
    latest_before = np.maximum.accumulate(np.concatenate([[-1], source_position[:-1]]))
    is_useful[attached[order]] = source_position > latest_before
    return is_useful


class _ClockBuilder:
    """Computes the clock of each event, after those of the two events that it depends on.

    In an *event*, an entry (the *target*) learns of another (the *source*), as a read learns of the
    write whose value it returned. The new clock is the maximum of two others: the one that the
    target had from its *previous* event, and that of the source. A detached entry also has a first
    event with the source `NONE`, in which it branches off its session.

    Event 0 is `START_EVENT`, whose clock is all zeros. Event n is at index n - 1 of
    `events.target`, `events.source` and `events.previous`. `events.last_by_entry` has the event
    that produces the final clock of each entry.

    `run` computes the clocks, and `build` returns them.
    """

    def __init__(self, program: Program, events: Events) -> None:
        self._program = program
        self._events = events

        # The chain of each entry, and its position there. A detached entry gets them only once its
        # clock is known.
        self._chain = np.where(program.detached, NONE, program.session)
        self._position = np.where(program.detached, NONE, program.position)
        self._chain_count = program.session_count
        self._detached_chains: dict[int, list[int]] = {}
        """For each session, the chains of its detached entries."""
        self._chain_lengths: dict[int, int] = {}

        # Each row is a clock, with a column for each chain. Some columns are reserved for the
        # chains of detached entries, and more are allocated if needed.
        spare_columns = min(int(program.detached.sum()), program.session_count + 8)
        self._rows = self._allocate(max(1, program.session_count + spare_columns))
        self._rows_used = 1
        self._event_rows = [0] + [NONE] * len(events.target)
        """For each event, the row of its clock once it is processed. `START_EVENT` has row 0."""

        has_source = events.source != NONE
        source_event = np.where(has_source, events.last_by_entry[events.source], START_EVENT)
        self._source_event = _list_by_event(source_event)
        self._previous_event = _list_by_event(events.previous)
        self._waiting: dict[int, list[int]] = {}
        """For each unprocessed event, the events that wait for it."""

    def _allocate(self, columns: int) -> NDArray[np.int32]:
        row_count = len(self._events.target) + 1
        needed = row_count * columns * 4  # bytes, as 32-bit integers
        if needed > CLOCK_LIMIT_BYTES:
            raise ClocksTooLarge(f"the clocks of {columns} sessions need {needed / 2**30:.1f} GB")
        return np.zeros((row_count, columns), np.int32)

    def run(self, hint: Integers) -> None:
        """Process all events, in the order of their targets' hints where dependencies allow."""
        indexes = np.argsort(hint[self._events.target], kind="stable")
        remaining: Sequence[int] = (indexes + 1).tolist()
        if not self._program.detached.any():
            remaining = self._run_attached(remaining)
        for event in remaining:
            self._process(event)

    def _run_attached(self, order: Sequence[int]) -> Sequence[int]:
        """Process the events whose dependencies are ready, and return the remaining events.

        This is a fast version of `_process` and `_merge_clocks` for histories without detached
        entries.
        """
        # For each event: the chain of its source, and how many entries that has up to the source.
        source_chains = _list_by_event(self._chain[self._events.source])
        source_counts = _list_by_event(self._position[self._events.source] + 1)
        previous = self._previous_event
        source_event = self._source_event
        event_rows = self._event_rows
        rows = self._rows

        # `flat` gives fast access to single components, and `views` caches a view of each row.
        flat = memoryview(rows.reshape(-1))
        width = rows.shape[1]
        used = self._rows_used
        maximum = np.maximum
        views = [rows[0]]
        waiting: list[int] = []
        for event in order:
            previous_row = event_rows[previous[event]]
            source_row = event_rows[source_event[event]]
            if previous_row < 0 or source_row < 0:
                waiting.append(event)
                continue

            source_chain = source_chains[event]
            source_count = source_counts[event]
            if flat[previous_row * width + source_chain] >= source_count:
                # The session already knows the source, so the event shares the previous clock.
                event_rows[event] = previous_row
                continue

            # Store the maximum of both clocks in a new row, and count the source itself in it.
            view = rows[used]
            views.append(view)
            maximum(views[previous_row], views[source_row], out=view)
            cell = used * width + source_chain
            if flat[cell] < source_count:  # noqa: PLR1730 - max() takes twice as long
                flat[cell] = source_count
            event_rows[event] = used
            used += 1
        self._rows_used = used
        return waiting

    def _process(self, event: int) -> None:
        """Process an event, and those that waited for it, or let it wait itself."""
        pending = [event]
        while pending:
            current = pending.pop()
            previous_event = self._previous_event[current]
            source_event = self._source_event[current]
            previous_row = self._event_rows[previous_event]
            source_row = self._event_rows[source_event]
            if previous_row == NONE:
                self._waiting.setdefault(previous_event, []).append(current)
            elif source_row == NONE:
                self._waiting.setdefault(source_event, []).append(current)
            else:
                self._merge_clocks(current, previous_row, source_row)
                pending += self._waiting.pop(current, [])

    def _merge_clocks(self, event: int, previous_row: int, source_row: int) -> None:
        """Store the clock of an event: the maximum of two clocks, including the source itself."""
        source = int(self._events.source[event - 1])
        target = int(self._events.target[event - 1])
        row = self._rows[self._rows_used]
        np.maximum(self._rows[previous_row], self._rows[source_row], out=row)
        if source == NONE:
            # A detached entry follows the entries of its session before it.
            row[self._program.session[target]] = self._program.position[target]
        else:
            chain = int(self._chain[source])
            row[chain] = max(int(row[chain]), int(self._position[source]) + 1)

        self._event_rows[event] = self._rows_used
        self._rows_used += 1

        # After its last event, the clock of a detached entry is complete, and decides its chain.
        if event == self._events.last_by_entry[target] and self._program.detached[target]:
            self._add_to_chain(target, self._rows_used - 1)

    def _add_to_chain(self, entry: int, row: int) -> None:
        """Put a detached entry into a chain of its session, after an entry that precedes it."""
        chains = self._detached_chains.setdefault(int(self._program.session[entry]), [])

        # Reuse a chain if the entry's clock covers all of it. Otherwise start a new chain.
        for chain in chains:
            if self._rows[row, chain] >= self._chain_lengths[chain]:
                break
        else:
            chain = self._chain_count
            self._chain_count += 1
            chains.append(chain)
            self._chain_lengths[chain] = 0
            if chain >= self._rows.shape[1]:
                before = self._rows
                self._rows = self._allocate(2 * chain)
                self._rows[:, : before.shape[1]] = before

        self._chain[entry] = chain
        self._position[entry] = self._chain_lengths[chain]
        self._chain_lengths[chain] += 1

    def build(self, backwards: Integers) -> Clocks:
        """Return the clocks.

        backwards: entries that are preceded by a later one of their session.
        """
        event_rows = np.array(self._event_rows, np.int64)

        # An event that was never processed is in a cycle, or depends on one.
        waiting = self._events.target[np.flatnonzero(event_rows[1:] < 0)]
        return Clocks(
            rows=self._rows[: self._rows_used, : max(1, self._chain_count)],
            row=np.maximum(event_rows, 0)[self._events.last_by_entry],
            chain=self._chain,
            position=self._position,
            cyclic=np.unique(np.concatenate([waiting, backwards])),
        )


def _list_by_event(column: Integers) -> list[int]:
    """Return a list that is indexed by the numbers of events, and faster to index than an array."""
    return [0, *column.tolist()]
