"""Operations as columns: when they began and ended, by key, and which client executed them.

A *position* is an integer that stands for a moment: positions have the order of the events in the
journal, and say nothing about durations. A *window* is the range of positions that `KeyWindows`
reserves for one key.

For example, an operation on key 0 runs from index 10 to 12 of the journal, and one on key 1 from 11
to 13. Their positions are 1 to 3, and 2 to 4. With one free position at each end, a window then has
six positions: key 0 gets 0 to 5, and key 1 gets 6 to 11. In its window, the second operation runs
from 8 to 10.
"""

from dataclasses import dataclass
from typing import Self

import numpy as np

from splitbrain.checkers.shared.numbering import number_values
from splitbrain.core.columns import Booleans, Codes, Integers, order_by
from splitbrain.core.history import INFO_CODE, OPEN, History

_SPARSE = 1 << 40
"""Indexes that span more than this are replaced by their ranks, to keep positions small."""
_LIMIT = 2**62
"""A group and a value are packed into one integer only below this limit, to avoid overflow."""
_MARGINS = 2
"""A window has one free position before its operations, and one after them."""


class Columns:
    """Base class of dataclasses with slots whose fields are columns of equal length."""

    __slots__: tuple[str, ...] = ()

    def take(self, rows: Integers | Booleans | slice) -> Self:
        return type(self)(**{name: getattr(self, name)[rows] for name in self.__slots__})


def running_maximum(values: Integers | Codes, group: Integers) -> Integers:
    """Return the running maximum of the values, restarted where the group changes.

    For example, the values [3, 1, 2, 0] in the groups [7, 7, 8, 8] give [3, 3, 2, 2].
    """
    if not len(values):
        return np.zeros(0, np.int64)

    # Shift each group above all earlier ones, so that a single running maximum restarts with it. If
    # the shifted values could overflow, use their ranks.
    groups_before = np.cumsum(np.diff(group, prepend=group[:1]) != 0)
    least = int(values.min())
    value_range = int(values.max()) - least + 1
    group_count = int(groups_before[-1]) + 1
    if value_range * group_count >= _LIMIT:
        distinct, ranks = np.unique(values.astype(np.int64), return_inverse=True)
        return distinct[running_maximum(ranks, group)]
    shift = groups_before * value_range - least
    maximum: Integers = np.maximum.accumulate(values + shift) - shift
    return maximum


def compute_positions(history: History) -> tuple[Integers, Integers]:
    """Return the positions at which the operations began and ended. The first position is 1.

    An operation with an unknown outcome may take effect at any later time, so it ends at `OPEN`.
    """
    begun = history.invoke_index
    ended = history.complete_index
    has_known_end = (ended != OPEN) & (history.outcome != INFO_CODE)
    if not len(begun):
        return begun, ended

    all_indexes = np.concatenate([begun, ended[has_known_end]])
    first = int(all_indexes.min())
    last = int(all_indexes.max())
    if last - first < _SPARSE:
        return begun - first + 1, np.where(has_known_end, ended - first + 1, OPEN)

    sorted_indexes = np.unique(all_indexes)
    ended = np.where(has_known_end, np.searchsorted(sorted_indexes, ended) + 1, OPEN)
    return np.searchsorted(sorted_indexes, begun) + 1, ended


def _rank_together(begun: Integers, ended: Integers) -> tuple[Integers, Integers]:
    """Replace the positions in two arrays with 1, 2, 3 and so on, keeping their order."""
    ranks = np.unique(np.concatenate([begun, ended]), return_inverse=True)[1] + 1
    return ranks[: len(begun)], ranks[len(begun) :]


@dataclass(frozen=True, slots=True)
class KeyWindows:
    """Start and end of operations, by row, in the window of their key.

    All positions of a key are before those of the next key. So sorting by position also sorts by
    key, operations of different keys are never compared, and one pass checks all keys.
    """

    key: Integers
    """For each row, the number of its key, which is also the number of its window."""
    begun: Integers
    ended: Integers
    span: int
    """Length of a window. Its first position is before all operations of the key, and its last one
    after them; operations with an unknown outcome end there."""

    @classmethod
    def of(cls, history: History, key: Integers | None = None) -> KeyWindows:
        """Build the windows of a history. key: the number of each row's key, if known."""
        if key is None:
            # Give each distinct key a small number. `number_values` can handle several columns at
            # once, but only the column of keys is passed here.
            key = number_values([history.key]).singles[0]
        begun, ended = compute_positions(history)
        if not len(begun):
            return cls(key, begun, ended, span=_MARGINS)

        # `OPEN` is huge, and must not count towards the span. Such ends are filled in last.
        is_open = ended == OPEN
        ended = np.where(is_open, begun, ended)

        # If the windows of all keys could overflow, shorten them by replacing positions with ranks.
        key_count = int(key.max()) + 1
        if (int(ended.max()) + _MARGINS) * key_count >= _LIMIT:
            begun, ended = _rank_together(begun, ended)

        span = int(ended.max()) + _MARGINS
        ended = np.where(is_open, span - 1, ended)
        return cls(key, key * span + begun, key * span + ended, span)

    @classmethod
    def for_single_key(cls, begun: Integers, ended: Integers) -> KeyWindows:
        """Put all operations into the window of key 0, given their positions.

        This is for operations on several keys: adding `first(key)` moves a time into a key's
        window.
        """
        is_open = ended == OPEN
        span = int(np.where(is_open, begun, ended).max(initial=0)) + _MARGINS
        return cls(np.zeros(len(begun), np.int64), begun, np.where(is_open, span - 1, ended), span)

    def first(self, key: Integers) -> Integers:
        """Return the position before all operations of a key."""
        return key * self.span

    def last(self, key: Integers) -> Integers:
        """Return the position after all operations of a key."""
        return key * self.span + self.span - 1


@dataclass(frozen=True, slots=True)
class Clients:
    """The client of each operation.

    A *client* is the part of a session that uses one connection. An operation with an unknown
    outcome ends the connection, so the session's later operations belong to a new client. This
    matters because the old client's locks may have been freed, and a new consumer of a log may
    start at any offset.
    """

    number: Integers
    """By row, the client's number."""
    crash: Integers
    """For each client, the row after which its connection was lost, or -1 if there is none."""

    @classmethod
    def of(cls, history: History, lost: Integers | None = None) -> Clients:
        """Number the clients of a history. lost: further rows after which a new client begins."""
        size = len(history)
        if not size:
            return cls(np.zeros(0, np.int64), np.zeros(0, np.int64))
        ends_client = history.outcome == INFO_CODE
        if lost is not None:
            ends_client[lost] = True

        # Sorted by session and then by row, the operations of each client are side by side.
        sorted_rows = order_by((np.arange(size), history.session))
        sorted_ends_client = ends_client[sorted_rows]
        changes_session = np.diff(history.session[sorted_rows]) != 0
        begins_client = np.append(True, changes_session | sorted_ends_client[:-1])
        sorted_clients = np.cumsum(begins_client) - 1

        client_by_row = np.empty(size, np.int64)
        client_by_row[sorted_rows] = sorted_clients

        client_count = int(sorted_clients[-1]) + 1
        crash_rows = np.flatnonzero(ends_client)
        crash_row_by_client = np.full(client_count, -1)
        crash_row_by_client[client_by_row[crash_rows]] = crash_rows
        return cls(number=client_by_row, crash=crash_row_by_client)
