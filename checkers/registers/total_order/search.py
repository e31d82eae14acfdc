"""Search for a total order of all operations that explains all reads.

This is NP-complete (Gibbons and Korach 1997), so the search has a budget. A state is the progress
of each session and the value of each key. A read that returned its key's current value is executed
at once, since it changes nothing. So the search only has to choose the next write, among those
whose predecessors in causal order have been executed.

The search is depth-first. An *entry* is the index of an operation in `Accesses`. A value is
identified by the entry that wrote it, or by -1 if it is initial. A *detached* entry has an unknown
outcome, and may take effect at any time after the earlier operations of its session.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import Past

_State = tuple[tuple[int, ...], int, tuple[int, ...]]
"""How many entries each session has executed, a bit for each detached entry that was executed, and
the value of each key."""


_STATE_BYTES = 150
"""An estimate of a state's memory beyond its tuples: its slots in `visited` and `pending`, and the
integers that it contains."""

_MEMORY_MB = 256
"""Limit on the memory of the visited states."""


class OutOfBudgetError(Exception):
    """The search exceeded its limit on steps or memory, which the message names."""


class Search:
    """Searches for an order.

    past: the operations (`accesses`), their order in each session (`program`), and the other
    `edges` of causal order, such as from a write to its reads.
    budget: limit on steps.
    """

    def __init__(self, past: Past, budget: int) -> None:
        accesses = past.accesses
        program = past.program
        self._budget = self._steps_left = budget

        # These lists have an item for each entry. A compare-and-set both reads and writes.
        keys = np.unique(accesses.key, return_inverse=True)[1]
        self._key = keys.tolist()
        self._key_count = int(keys.max()) + 1
        self._source = accesses.source.tolist()
        """For an entry that reads, the value that it returned: the entry of its write, or -1."""
        self._reads = accesses.reads.tolist()
        self._writes = accesses.writes.tolist()

        self._session: list[int] = program.session.tolist()
        self._position: list[int] = program.position.tolist()
        self._sessions: list[list[int]] = [[] for _ in range(accesses.session_count)]
        """For each session, its entries in order, without the detached ones."""
        for entry in program.order.tolist():
            self._sessions[self._session[entry]].append(entry)
        self._detached = np.flatnonzero(program.detached).tolist()
        self._bit = {entry: 1 << number for number, entry in enumerate(self._detached)}

        self._predecessors: dict[int, list[int]] = {}
        """For an entry, those that must precede it for another reason than its session's order."""
        later_entries, earlier_entries = past.edges
        for later, earlier in zip(later_entries.tolist(), earlier_entries.tolist(), strict=True):
            self._predecessors.setdefault(later, []).append(earlier)

    def run(self) -> bool:
        """Return whether there is an order.

        Raises: OutOfBudgetError.
        """
        no_progress = (0,) * len(self._sessions)
        initial_values = (-1,) * self._key_count
        start = self._execute_reads((no_progress, 0, initial_values))

        progress, _, values = start
        state_bytes = sum(map(sys.getsizeof, (start, progress, values))) + _STATE_BYTES
        max_states = _MEMORY_MB * 2**20 // state_bytes

        visited = {start}
        pending = [start]
        while pending:
            state = pending.pop()
            if self._is_done(state):
                return True
            for after_write in self._try_writes(state):
                following = self._execute_reads(after_write)
                if following not in visited:
                    if len(visited) >= max_states:
                        raise OutOfBudgetError(f"at {_MEMORY_MB} MB of states")
                    visited.add(following)
                    pending.append(following)
        return False

    def _is_done(self, state: _State) -> bool:
        progress, detached_done, _ = state
        ended = all(
            position == len(entries)
            for position, entries in zip(progress, self._sessions, strict=True)
        )
        all_detached_bits = (1 << len(self._detached)) - 1
        return ended and detached_done == all_detached_bits

    def _count_step(self) -> None:
        self._steps_left -= 1
        if self._steps_left < 0:
            raise OutOfBudgetError(f"after {self._budget} steps")

    def _execute_reads(self, state: _State) -> _State:
        """Execute each session's next reads, as long as they returned their key's current value."""
        old_progress, detached_done, values = state
        progress = list(old_progress)
        for session, entries in enumerate(self._sessions):
            while progress[session] < len(entries):
                entry = entries[progress[session]]
                if self._writes[entry] or self._source[entry] != values[self._key[entry]]:
                    break
                self._count_step()
                progress[session] += 1
        return tuple(progress), detached_done, values

    def _try_writes(self, state: _State) -> Iterator[_State]:
        """Yield the states that one write leads to."""
        progress, detached_done, values = state
        for session, entries in enumerate(self._sessions):
            position = progress[session]
            if position < len(entries) and self._can_write(entries[position], state):
                moved = list(progress)
                moved[session] += 1
                yield tuple(moved), detached_done, self._apply_write(entries[position], values)

        for entry in self._detached:
            # The position of a detached entry is the number of entries before it in its session.
            was_invoked = progress[self._session[entry]] >= self._position[entry]
            if (
                was_invoked
                and not detached_done & self._bit[entry]
                and self._can_write(entry, state)
            ):
                yield progress, detached_done | self._bit[entry], self._apply_write(entry, values)

    def _can_write(self, entry: int, state: _State) -> bool:
        """Return whether an entry is a write that may be executed in this state."""
        self._count_step()
        if not self._writes[entry]:
            return False
        _, _, values = state

        # A compare-and-set also reads, and needs the value that it read (its *source*).
        if self._reads[entry] and self._source[entry] != values[self._key[entry]]:
            return False
        return all(
            self._is_executed(earlier, state) for earlier in self._predecessors.get(entry, ())
        )

    def _is_executed(self, entry: int, state: _State) -> bool:
        progress, detached_done, _ = state
        if entry in self._bit:
            return bool(detached_done & self._bit[entry])
        return progress[self._session[entry]] > self._position[entry]

    def _apply_write(self, entry: int, values: tuple[int, ...]) -> tuple[int, ...]:
        key = self._key[entry]
        return (*values[:key], entry, *values[key + 1 :])
