"""Program order: the order of the operations within each session.

An *entry* is the index of an operation in `Accesses`. An operation with an unknown outcome may take
effect after later operations of its session. If there are any, its entry is *detached*: it follows
the earlier entries of its session, but the later ones do not follow it. All others are *attached*.

For example, in one session:

    entry                     detached  position  previous
    0  write(1)               no        0         none
    1  write(2), timed out    yes       1         0
    2  write(3)               no        1         0
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.core.arrays import mark_last
from splitbrain.core.columns import Booleans, Integers

WIDE = 64
"""Vector clocks with more components than this are slower than the graph search in ancestry.py."""

NONE = -1
"""Stands for an entry, chain, position or row that does not exist, or is not known yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Program:
    """The order of each session. All arrays but `order` are indexed by entry."""

    session: Integers
    """The session of each entry, numbered from 0."""
    position: Integers
    """Index of an entry in its session. For detached entries, how many operations of the session
    precede them."""
    detached: Booleans
    """Entries with an unknown outcome after which their session continued."""
    order: Integers
    """The entries that are not detached, by session and position."""
    position_limit: int
    """An upper bound on positions, for packing a session and a position into one integer."""
    session_count: int
    """The number of sessions."""

    @property
    def has_many_chains(self) -> bool:
        """Whether vector clocks may be too wide for this history.

        A clock has a component for each *chain* of entries that follow each other. Each session is
        a chain, and each detached entry may need one of its own.
        """
        return self.session_count + int(self.detached.sum()) > WIDE

    @property
    def previous(self) -> Integers:
        """The entry before each in its session, -1 for the first."""
        previous = np.full(len(self.session), NONE, np.int64)

        # An attached entry follows its left neighbour in `order`, if they share a session.
        left = self.order[:-1]
        right = self.order[1:]
        same_session = self.session[left] == self.session[right]
        previous[right[same_session]] = left[same_session]

        # A detached entry follows the last attached entry before it.
        session_starts = np.searchsorted(self.session[self.order], np.arange(self.session_count))
        detached = np.flatnonzero(self.detached & (self.position > 0))
        index_in_order = session_starts[self.session[detached]] + self.position[detached] - 1
        previous[detached] = self.order[index_in_order]
        return previous


def build_program(session: Integers, unknown: Booleans) -> Program:
    """Return the program order, given each entry's session and whether its outcome is unknown."""
    count = len(session)
    by_session = np.argsort(session, kind="stable")
    sorted_session = session[by_session]

    detached = unknown & ~mark_last(session)

    # The position of an entry is the number of attached entries before it in its session. Count
    # them across all sessions, and subtract the count at the session's first entry.
    attached = ~detached[by_session]
    session_start = np.searchsorted(sorted_session, sorted_session)
    attached_before: Integers = np.cumsum(attached) - attached
    position = np.empty(count, np.int64)
    position[by_session] = attached_before - attached_before[session_start]
    return Program(
        session=session,
        position=position,
        detached=detached,
        order=by_session[attached],
        position_limit=int(position.max()) + 2 if count else 1,
        session_count=int(session.max(initial=-1)) + 1,
    )
