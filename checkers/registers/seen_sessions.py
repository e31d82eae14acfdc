"""Find how far each session has seen into the others, for the guarantees that cross sessions.

For example, session A writes x=1, y=2 and z=3, at the *positions* 0, 1 and 2. Session B reads z=3
and then y=2. From its first read on, B must not miss the two entries of A before z=3. The second
read alone would demand only one, so the count is a running maximum for each pair of sessions.

An *entry* is the index of an operation. `accesses.session` and `program.position` have its session
and its position there. For a read, `accesses.source` has the entry that wrote its value, or a
negative number if none did.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.shared.positions import running_maximum
from splitbrain.core.columns import Integers, expand_ranges, order_by

PAIRS_AT_ONCE = 1 << 20
"""Pairs of a read and another session that are examined at a time."""


class Link(NamedTuple):
    """A write of one session, and the read by which another session saw it."""

    write: int
    reader: int


@dataclass(frozen=True, slots=True)
class SessionLists:
    """A list of sessions for each read. List i is `sessions[start[i] : start[i] + length[i]]`."""

    sessions: Integers
    start: Integers
    length: Integers

    def choose_shorter(self, other: SessionLists) -> SessionLists:
        """Return for each read the shorter of its two lists.

        A caller that needs only the sessions which are in both lists can go through either one.
        """
        # The result appends `other.sessions` to ours, which shifts the starts of its lists.
        start = np.where(other.length < self.length, len(self.sessions) + other.start, self.start)
        length = np.minimum(self.length, other.length)
        return SessionLists(np.append(self.sessions, other.sessions), start, length)

    def pair_with(self, reads: Integers) -> Iterator[tuple[Integers, Integers]]:
        """Yield all pairs of a read and a session in its list, about `PAIRS_AT_ONCE` at a time."""
        batch_by_read = np.cumsum(self.length) // PAIRS_AT_ONCE
        batch_starts = np.flatnonzero(np.diff(batch_by_read)) + 1
        for batch in np.split(np.arange(len(reads)), batch_starts):
            sessions = self.sessions[expand_ranges(self.start[batch], self.length[batch])]
            yield np.repeat(reads[batch], self.length[batch]), sessions


class SeenSessions:
    """How much of each session another one must have seen, by what it read directly.

    A session that saw a write must also see what the writer's session did before it.

    `_readers` has the entries that read a write. They are sorted by their own session, the session
    of that write, and their position. The other arrays are parallel to it. In the module's example:

        _readers   _session_pairs  _packed_positions  _seen_counts
        read z=3   (B, A)          (B, A, 0)          2
        read y=2   (B, A)          (B, A, 1)          2

    Each tuple is *packed* into one integer, as `first * limit + second`, which sorts like the
    tuple. So one binary search finds a position within a pair of sessions.
    """

    def __init__(self, past: Past) -> None:
        accesses = past.accesses
        program = past.program
        self._accesses = accesses
        self._program = program

        # `program.order` lists entries by session and position, and the sort below is stable.
        readers = program.order[accesses.source[program.order] >= 0]
        pair = self._pack_sessions(readers, accesses.session[accesses.source[readers]])
        order = order_by((pair,))
        self._readers = readers[order]
        self._session_pairs = pair[order]
        self._packed_positions = (
            self._session_pairs * program.position_limit + program.position[self._readers]
        )

        write_position = program.position[accesses.source[self._readers]]
        seen_counts = running_maximum(write_position, group=self._session_pairs)
        self._seen_counts = np.append(seen_counts, 0)  # index -1 means that nothing was seen

    def list_sessions(self, reads: Integers) -> SessionLists:
        """List for each read the sessions from which its own session ever read."""
        accesses = self._accesses
        distinct_pairs = np.unique(self._session_pairs)
        reader_session, writer_session = np.divmod(distinct_pairs, accesses.session_count)
        start = np.searchsorted(reader_session, accesses.session[reads])
        end = np.searchsorted(reader_session, accesses.session[reads], side="right")
        return SessionLists(writer_session, start, end - start)

    def _pack_sessions(self, reads: Integers, session: Integers) -> Integers:
        """Pack the session of each read with the given session of a writer."""
        return self._accesses.session[reads] * self._accesses.session_count + session

    def _find_last_reader(self, reads: Integers, session: Integers) -> Integers:
        """Find for each read the last earlier entry of its session that read from `session`.

        Return the index of that entry in `_readers`, or -1 if there is none.
        """
        start = self._pack_sessions(reads, session) * self._program.position_limit
        return find_last_in_range(self._packed_positions, start, self._program.position[reads])

    def count_seen_entries(self, reads: Integers, session: Integers) -> Integers:
        """Return for each read how many operations of the given session it must not miss.

        That is the position of the latest write of that session which the reader's own session had
        read before, or 0 if it had read none.
        """
        counts: Integers = self._seen_counts[self._find_last_reader(reads, session)]
        return counts

    def find_link(self, read: int, known_by: int) -> Link:
        """Return the link that obliges `read` to reflect the entry `known_by`.

        Its write follows `known_by` in the session of `known_by`. Its reader returned that write,
        and precedes `read` in the session of `read`.
        """
        source = self._accesses.source
        position = self._program.position
        index = int(self._find_last_reader(np.array([read]), self._accesses.session[[known_by]])[0])

        # Go back through the reads from that session, to one whose write came after `known_by`.
        while True:
            reader = int(self._readers[index])
            write = int(source[reader])
            if position[write] > position[known_by]:
                return Link(write=write, reader=reader)
            index -= 1


def find_last_in_range(numbers: Integers, start: Integers, count: Integers) -> Integers:
    """Return the last index with `start <= numbers[index] < start + count` in each range, or -1."""
    last = np.searchsorted(numbers, start + count) - 1
    # `numbers` is sorted. The appended -1 keeps the index -1 valid even if `numbers` is empty.
    return np.where(np.append(numbers, -1)[last] >= start, last, -1)
