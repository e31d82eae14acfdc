"""Build a total order of all operations by simulation, with backtracking.

A history is sequentially consistent if its operations fit into one order that keeps the order of
each session, and in which each read returns the latest write of its key.

The operations are executed one after the other, each session in its own order: reads as soon as
possible, and writes in the order that real time suggests. Each value is written only once, so it
may be overwritten only after all its reads are done.

If the remaining operations wait for each other in a cycle, some value in that cycle was written too
early. The simulation undoes its steps back to that write, and continues with the constraint that
the waiting write comes first.

For example, session A writes 1, and session B writes 2 and then reads 1. If write(1) is executed
first, write(2) waits for the read of 1, which waits for write(2). So write(1) is undone, and is
made to wait for write(2).

An *entry* is the number of an operation, and a *value* is identified by the entry that wrote it.
The search is not exhaustive, so an order may exist even if none is found.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections import Counter
from dataclasses import dataclass
from itertools import chain

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.real_time import estimate_write_order, measure_spans
from splitbrain.core.columns import Booleans, Integers

_STEPS_PER_OPERATION = 3
"""Limit on the steps per operation, including undone ones."""

_BACKTRACK_STEPS = 10
"""Cost in steps of looking for the wrong decision."""

_NONE = -1


@dataclass(frozen=True, slots=True)
class _Wait:
    """A decision on the order of two writes to one key, which makes one of them wait.

    Both `write` and `value` are entries of writes. Normally `value` was executed first, and `write`
    waits until all reads of that value are done.
    """

    write: int
    value: int
    is_reversed: bool
    """Whether the wait is reversed: backtracking chose the other order, so `value` waits for
    `write`."""


@dataclass(frozen=True, slots=True)
class _Groups:
    """A compact list of lists: group n is `items[starts[n] : starts[n + 1]]`."""

    starts: list[int]
    items: list[int]

    @classmethod
    def of(cls, number: Integers, items: Integers, count: int) -> _Groups:
        """Return `count` groups, with each `items[i]` in the group `number[i]`."""
        order = np.argsort(number, kind="stable")
        starts = np.searchsorted(number[order], np.arange(count + 1))
        return cls(starts.tolist(), items[order].tolist())

    def __getitem__(self, number: int) -> list[int]:
        return self.items[self.starts[number] : self.starts[number + 1]]


def simulate_total_order(past: Past) -> Integers | None:
    """Return the position of each entry in a total order; None if none was found.

    past: the operations (`accesses`), and what is already known of their order: that within each
    session (`program`), and further `edges`, such as from a write to each read of its value.
    """
    order = _Schedule(past).run()
    if order is None:
        return None
    return _invert_permutation(order)


def _invert_permutation(order: Integers) -> Integers:
    position = np.empty(len(order), np.int64)
    position[order] = np.arange(len(order))
    return position


class _Schedule:
    """The state of the simulation.

    Entries are renumbered in the order of `estimate_write_order`, so that a heap of ready writes
    yields the earliest first. Only the setup and the result of `run` use the original numbers.

    `run` alternates between `_advance` and `_backtrack`. An entry goes through these stages:

    1. It is blocked while `_pending_predecessors` counts any that are not done. Predecessors are
       fixed by causal order, or added by backtracking.
    2. It is then in `_ready_reads` or `_ready_writes`.
    3. If it is a write, and the value that it would replace still has `_pending_reads`, it stays in
       `_waiting_writes` until those reads are done.
    4. Once executed, it is `_done` and in `_order`, until `_undo` takes it back.
    """

    def __init__(self, past: Past) -> None:
        accesses = past.accesses
        self._count = len(accesses)
        self._key_count = int(accesses.key.max()) + 1
        spans = measure_spans(accesses)
        self._original_entries = np.argsort(estimate_write_order(spans), kind="stable")
        new_number = _invert_permutation(self._original_entries)

        self._begin = spans.begin[self._original_entries]
        """When each entry was invoked."""
        self._visible = spans.visible[self._original_entries]
        """When each write became *visible*: the first end among it and the reads of its value."""
        self._is_write: list[bool] = accesses.writes[self._original_entries].tolist()
        self._key: list[int] = accesses.key[self._original_entries].tolist()

        self._index_predecessors(past, new_number)
        self._index_readers(past, new_number)
        self._index_sessions(past, new_number)
        self._start_simulation()

    def _index_predecessors(self, past: Past, new_number: Integers) -> None:
        """Store the fixed constraints: the order of each session, and the other causal edges."""
        previous = past.program.previous  # each entry's predecessor in its session, or -1
        with_previous = np.flatnonzero(previous >= 0)
        edge_targets, edge_sources = past.edges
        earlier = new_number[np.concatenate([previous[with_previous], edge_sources])]
        later = new_number[np.concatenate([with_previous, edge_targets])]
        self._successors = _Groups.of(earlier, later, self._count)
        self._predecessors = _Groups.of(later, earlier, self._count)
        self._pending_predecessors: list[int] = np.bincount(later, minlength=self._count).tolist()

    def _index_readers(self, past: Past, new_number: Integers) -> None:
        """Store which entries read each value.

        No entry wrote the initial values, so that of key k gets the number `_count + k`.
        """
        accesses = past.accesses
        initial_value = self._count + accesses.key
        # The `source` of a read is the entry that wrote its value, or negative if none did.
        value_read = np.where(accesses.source >= 0, new_number[accesses.source], initial_value)
        value_read = np.where(accesses.reads, value_read, _NONE)[self._original_entries]
        self._value_read: list[int] = value_read.tolist()

        readers = np.flatnonzero(value_read != _NONE)
        value_count = self._count + self._key_count
        self._readers = _Groups.of(value_read[readers], readers, value_count)
        read_counts = np.bincount(value_read[readers], minlength=value_count)
        self._pending_reads: list[int] = read_counts.tolist()

    def _index_sessions(self, past: Past, new_number: Integers) -> None:
        """Store the entries of each session in their order, for `_find_blocker`."""
        program = past.program
        self._entries_by_session = _Groups.of(
            program.session[program.order], new_number[program.order], program.session_count
        )
        self._session_by_entry: list[int] = program.session[self._original_entries].tolist()
        self._detached: Booleans = program.detached[self._original_entries]
        """The entries with an unknown outcome after which their session went on. They may take
        effect late, so they are not in `_entries_by_session`."""

    def _start_simulation(self) -> None:
        """Set up the state in which nothing is done, and each key has its initial value."""
        self._current_value = list(range(self._count, self._count + self._key_count))
        self._replaced = [_NONE] * self._count
        """For each executed write, the value that it overwrote."""
        self._done = [False] * self._count
        self._order: list[int] = []
        self._steps_left = _STEPS_PER_OPERATION * self._count + 10_000

        ready = [entry for entry, pending in enumerate(self._pending_predecessors) if not pending]
        self._ready_reads = [entry for entry in ready if not self._is_write[entry]]
        self._ready_writes = [entry for entry in ready if self._is_write[entry]]
        self._waiting_writes: dict[int, list[int]] = {}
        """For each value, the writes that wait for its reads."""

        # Backtracking adds these constraints between writes, and may withdraw them again.
        self._added_successors: dict[int, set[int]] = {}
        self._added_predecessors: dict[int, set[int]] = {}
        self._times_changed: Counter[tuple[int, int]] = Counter()
        """How often backtracking has changed the order of each pair (write, value)."""

    def run(self) -> Integers | None:
        """Return the original entries in a total order, or None if the simulation gives up."""
        while True:
            self._advance()
            if len(self._order) == self._count:
                return self._original_entries[np.array(self._order, np.int64)]
            if self._steps_left <= 0 or not self._backtrack():
                return None

    def _advance(self) -> None:
        """Execute entries until none is ready."""
        ready_reads = self._ready_reads
        ready_writes = self._ready_writes
        done_before = len(self._order)
        while ready_reads or ready_writes:
            entry = ready_reads.pop() if ready_reads else heapq.heappop(ready_writes)
            if self._done[entry] or self._pending_predecessors[entry]:
                continue  # backtracking leaves outdated items among the ready entries
            if not self._is_write[entry] or self._try_write(entry):
                self._execute(entry)
        self._steps_left -= len(self._order) - done_before

    def _try_write(self, entry: int) -> bool:
        """Write, unless the current value still has unfinished reads: then wait for these."""
        value = self._current_value[self._key[entry]]
        # A compare-and-set does not wait for its own read.
        own_reads = 1 if self._value_read[entry] == value else 0
        if self._pending_reads[value] > own_reads:
            self._waiting_writes.setdefault(value, []).append(entry)
            return False
        self._replaced[entry] = value
        self._current_value[self._key[entry]] = entry
        return True

    def _execute(self, entry: int) -> None:
        """Mark an entry as done, and add those that are ready now."""
        self._done[entry] = True
        self._order.append(entry)
        value = self._value_read[entry]
        if value >= 0:
            self._pending_reads[value] -= 1

            # Wake the waiting writes when one read is left, since that may be a waiting
            # compare-and-set itself. `_try_write` sends the others back to wait.
            if self._pending_reads[value] <= 1 and value in self._waiting_writes:
                for waiting in self._waiting_writes.pop(value):
                    heapq.heappush(self._ready_writes, waiting)

        # Unblock the successors. The slice is `self._successors[entry]` without the cost of a call.
        pending = self._pending_predecessors
        starts = self._successors.starts
        following = self._successors.items[starts[entry] : starts[entry + 1]]
        if entry in self._added_successors:
            following += self._added_successors[entry]
        for after in following:
            pending[after] -= 1
            if not pending[after]:
                if self._is_write[after]:
                    heapq.heappush(self._ready_writes, after)
                else:
                    self._ready_reads.append(after)

    def _undo(self, until: int) -> None:
        """Undo all entries back to this one, included."""
        entry = _NONE
        while entry != until:
            entry = self._order.pop()
            self._steps_left -= 1
            self._done[entry] = False
            for after in (*self._successors[entry], *self._added_successors.get(entry, ())):
                self._pending_predecessors[after] += 1
            if self._value_read[entry] >= 0:
                self._pending_reads[self._value_read[entry]] += 1
            if self._is_write[entry]:
                self._current_value[self._key[entry]] = self._replaced[entry]
                for waiting in self._waiting_writes.pop(entry, ()):
                    heapq.heappush(self._ready_writes, waiting)
                heapq.heappush(self._ready_writes, entry)
            else:
                self._ready_reads.append(entry)

    def _backtrack(self) -> bool:
        """Change the least certain decision in a cycle of waits; return False if there is none."""
        waits = self._find_cyclic_waits()
        if not waits:
            return False
        self._steps_left -= _BACKTRACK_STEPS
        weakest = min(waits, key=self._rate_confidence)
        self._times_changed[weakest.write, weakest.value] += 1
        if weakest.is_reversed:
            # Withdraw a constraint that earlier backtracking added.
            self._added_successors[weakest.write].discard(weakest.value)
            self._added_predecessors[weakest.value].discard(weakest.write)
            self._pending_predecessors[weakest.value] -= 1
            heapq.heappush(self._ready_writes, weakest.value)
            return True

        # The value was written too early. Undo it, and make it wait for the write.
        self._undo(weakest.value)
        self._added_successors.setdefault(weakest.write, set()).add(weakest.value)
        self._added_predecessors.setdefault(weakest.value, set()).add(weakest.write)
        self._pending_predecessors[weakest.value] += 1
        return True

    def _rate_confidence(self, wait: _Wait) -> tuple[int, int]:
        """Return a sort key, the least certain decision first.

        Decisions that were changed less often come first. Among those, real time decides, since
        writes that did not overlap usually took effect in that order. The later `write` began after
        `value` was visible, the more certain a normal wait is, and the less certain a reversed one.
        """
        gap = int(self._begin[wait.write] - self._visible[wait.value])
        return self._times_changed[wait.write, wait.value], -gap if wait.is_reversed else gap

    def _find_cyclic_waits(self) -> list[_Wait]:
        """Follow what each entry waits for until it repeats; return the decisions in this cycle."""
        waiting = chain(*self._waiting_writes.values(), self._added_predecessors)
        entry = next((write for write in waiting if not self._done[write]), _NONE)
        if entry == _NONE:
            return []  # the fixed constraints form a cycle, which no decision can break

        position_in_path: dict[int, int] = {}
        path: list[_Wait | None] = []
        while entry not in position_in_path:
            position_in_path[entry] = len(path)
            entry, wait = self._find_blocker(entry)
            path.append(wait)
        return [wait for wait in path[position_in_path[entry] :] if wait is not None]

    def _find_blocker(self, entry: int) -> tuple[int, _Wait | None]:
        """Return an entry that this one waits for, and the decision that causes it, if any."""
        # An entry without pending predecessors is a write that waits for a read of the current
        # value.
        if not self._pending_predecessors[entry]:
            value = self._current_value[self._key[entry]]
            readers = self._readers[value]
            self._steps_left -= len(readers)
            reader = next(other for other in readers if not self._done[other] and other != entry)

            # An initial value always comes first, so waiting for its reads is no decision.
            is_initial = value >= self._count
            if is_initial:
                return reader, None
            return reader, _Wait(write=entry, value=value, is_reversed=False)

        # Otherwise it waits for its session, for another fixed predecessor, or for a write that
        # backtracking put before it. Only the last of these is a decision.
        if not self._detached[entry]:
            first = self._find_first_pending(self._session_by_entry[entry])
            if first != entry:
                return first, None
        for before in self._predecessors[entry]:
            if not self._done[before]:
                return before, None
        before = next(other for other in self._added_predecessors[entry] if not self._done[other])
        return before, _Wait(write=before, value=entry, is_reversed=True)

    def _find_first_pending(self, session: int) -> int:
        """Return the first entry of a session that is not done. Those done form a prefix."""
        starts = self._entries_by_session.starts
        entries = self._entries_by_session.items

        def is_pending(entry: int) -> bool:
            return not self._done[entry]

        first = bisect_left(entries, True, starts[session], starts[session + 1], key=is_pending)
        return entries[first]
