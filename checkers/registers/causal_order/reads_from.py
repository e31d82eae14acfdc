"""Match the reads of registers to the writes that they read from.

A value that was written only once to its key identifies its writer. If several operations may have
written the value, a read of it is *ambiguous*. Such reads are listed separately, and do not
constrain the order of operations.

An applied compare-and-set reads the old value and writes the new one, even if both are equal. One
that was not applied counts as a read if its reply contained the current value: anything but null,
true and false.

A read of a value without a writer is a `thin-air-read`. If an operation had tried to write that
value by then, but without effect, it is a `failed-write-observed` instead. Compare-and-sets
that only produce each other's values, such as 1 to 2 and 2 to 1, do not count as writers.

The result, `Accesses`, is a set of parallel arrays. An *entry* is an index in these arrays,
while a *row* is an index in the history. The *source* of an entry is the entry whose value it read.
Keys and values are replaced by integers, equal ones by the same integer. For example:

    row  operation                               entry  source
    0    write(1), outcome unknown, never read
    1    write(2)                                0      NO_SOURCE
    2    read, returned 2                        1      0

`match_reads` first lists the *candidates*, all operations that may have read or written a value.
Those that turn out to constrain the order become the entries.
"""

from collections import Counter
from dataclasses import dataclass, field

import numpy as np

from splitbrain.checkers.registers.linearizability.register_route import find_chains
from splitbrain.checkers.shared.numbering import (
    compact_integers,
    number_column,
    number_values,
    rank_densely,
    select_by_json,
)
from splitbrain.checkers.shared.observations import split_cas_argument
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import FAIL_CODE, INFO_CODE, OK_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value

INITIAL = -1
"""The source of a read of the initial value."""

NO_SOURCE = -2
"""The source of an entry that read nothing, or nothing that is used."""

_NONE = -1
"""Stands for the number of a value, or the index of a writer, where there is none."""

_TABLE_RATIO = 8
"""A lookup table in `_find_writers` may have about this many slots for each candidate."""

FUNCTIONS = frozenset({"read", "write", "cas"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Accesses:
    """The operations that constrain anything, one entry each, sorted by invocation."""

    history: History
    row: Integers
    """Row of the history."""
    session: Integers
    """The session of each entry, numbered from 0 without gaps."""
    key: Integers
    """The integer that stands for the key of each entry."""
    writes: Booleans
    """Whether a value was written."""
    source: Integers
    """The entry whose value was read, or INITIAL, or NO_SOURCE."""
    unknown: Booleans
    """The outcome is unknown, but the value was seen, so the operation took effect at some time
    after its invocation."""
    thin_air: tuple[tuple[int, int], ...]
    """A pair of rows for each read of a value that was never written: the read, and an operation
    that tried to write that value without effect. The second is -1 if there was none."""
    ambiguous: Integers
    """Rows of reads of values that may have several writers."""
    ambiguous_key: Integers
    """For each row in `ambiguous`, the integer that stands for its key."""
    ambiguous_value: Integers
    """For each row in `ambiguous`, the integer that stands for the value that it read."""
    value: Integers
    """The number of the value that an entry wrote, -1 for none."""
    initial: int
    """The number of the initial value."""
    unused: Counter[str] = field(default_factory=Counter)
    """Number of operations that constrain nothing, by reason."""
    has_split_session: bool = False
    """Whether a session had overlapping operations, and is replaced by one session per process."""

    def __len__(self) -> int:
        return len(self.row)

    @property
    def reads(self) -> Booleans:
        """Which entries read something that is used."""
        has_source: Booleans = self.source != NO_SOURCE
        return has_source

    @property
    def session_count(self) -> int:
        return int(self.session.max()) + 1 if len(self) else 0

    def operation(self, entry: int) -> Operation:
        return self.history[int(self.row[entry])]


@dataclass(slots=True, kw_only=True)
class _Candidates:
    """The candidates, as parallel arrays.

    read, wrote: the numbers of the values that each candidate read and wrote, or `_NONE`.
    """

    row: Integers
    key: Integers
    read: Integers
    wrote: Integers
    unknown: Booleans
    attempted_by_row: Integers
    """For every row of the history, the value that it tried to write, or `_NONE`."""
    initial: int
    value_limit: int
    """An upper bound on the numbers of values."""


def match_reads(history: History, initial: Value) -> Accesses:
    """Match reads to the writes that they read from.

    initial: initial value of every key.

    Raises: ValueError for a compare-and-set whose argument is not a pair.
    """
    unused: Counter[str] = Counter()
    keys, _ = number_column(history.key)
    candidates = _list_candidates(history, keys, initial, unused)

    # Find the writer of each value read. Compare-and-sets in a cycle have no real writer.
    source, writer_counts = _find_sources(candidates)
    cyclic = _find_cyclic_updates(candidates, source)
    source[cyclic] = NO_SOURCE
    writer_counts[cyclic] = 0

    # Set aside what cannot be ordered: operations that may never have happened, and reads with
    # several possible writers or none.
    is_certain = _mask_certain(candidates, source)
    unused["unseen operations of unknown outcome"] = int((~is_certain).sum())
    ambiguous = is_certain & (writer_counts > 1)
    unwritten = is_certain & (candidates.read >= 0) & (writer_counts == 0)
    thin_air = _find_thin_air_reads(history, candidates, keys, np.flatnonzero(unwritten))
    source[ambiguous | unwritten] = NO_SOURCE

    is_write = candidates.wrote >= 0
    is_entry = is_certain & (is_write | (source != NO_SOURCE))
    _renumber_sources(source, is_entry)
    kept = np.flatnonzero(is_entry)
    rows = candidates.row[kept]
    sessions, split = _number_sessions(history, rows, candidates.unknown[kept])
    return Accesses(
        history=history,
        row=rows,
        session=sessions,
        key=candidates.key[kept],
        writes=is_write[kept],
        source=source[kept],
        unknown=candidates.unknown[kept],
        thin_air=thin_air,
        ambiguous=candidates.row[ambiguous],
        ambiguous_key=candidates.key[ambiguous],
        ambiguous_value=candidates.read[ambiguous],
        value=candidates.wrote[kept],
        initial=candidates.initial,
        unused=+unused,  # without the counts of zero
        has_split_session=split,
    )


def _renumber_sources(source: Integers, is_entry: Booleans) -> None:
    """Change sources in place from indexes of candidates to entries."""
    entry_by_candidate = np.cumsum(is_entry) - 1
    has_writer = source >= 0
    source[has_writer] = entry_by_candidate[source[has_writer]]


def _list_candidates(
    history: History, keys: Integers, initial: Value, unused: Counter[str]
) -> _Candidates:
    """Collect what each operation read and wrote, and count the other operations in `unused`."""
    is_read, is_write, is_cas = (history.is_f(name) for name in ("read", "write", "cas"))
    is_unknown = history.outcome == INFO_CODE
    not_applied = (history.outcome == OK_CODE) & ~history.applied
    is_cas_that_only_read = is_cas & not_applied & _has_returned_value(history)
    reading = (is_read & history.took_effect) | is_cas_that_only_read
    writing = is_write & history.may_take_effect
    swapping = is_cas & history.may_take_effect

    # The statistics say "refused" for operations that were not applied.
    unused["failed"] = int((history.outcome == FAIL_CODE).sum())
    unused["reads of unknown outcome"] = int((is_read & is_unknown).sum())
    shows_nothing = not_applied & ~is_cas_that_only_read
    for name, mask in (("reads", is_read), ("writes", is_write), ("compare-and-sets", is_cas)):
        unused[f"refused {name}"] = int((shows_nothing & mask).sum())

    # Replace the values by numbers, including those of writes that had no effect.
    read_rows, write_rows, cas_rows = map(np.flatnonzero, (reading, is_write, is_cas))
    single_values = history.result.take(read_rows), history.argument.take(write_rows)
    numbered = number_values(single_values, history.argument.take(cas_rows), initial)
    read_results, write_arguments = numbered.singles

    malformed_rows = cas_rows[numbered.malformed & swapping[cas_rows]]
    if len(malformed_rows):
        # `split_cas_argument` raises the error that describes the argument.
        split_cas_argument(history.argument.value(int(malformed_rows[0])))

    read = np.full(len(history), _NONE, np.int64)
    read[cas_rows] = np.where(swapping[cas_rows], numbered.old, _NONE)
    read[read_rows] = read_results

    attempted_by_row = np.full(len(history), _NONE, np.int64)
    attempted_by_row[write_rows] = write_arguments
    attempted_by_row[cas_rows] = np.where(numbered.malformed, _NONE, numbered.new)
    wrote = np.where(writing | swapping, attempted_by_row, _NONE)

    kept = np.flatnonzero(reading | writing | swapping)
    return _Candidates(
        row=kept,
        key=keys[kept],
        read=read[kept],
        wrote=wrote[kept],
        unknown=is_unknown[kept],
        attempted_by_row=attempted_by_row,
        initial=numbered.initial,
        value_limit=numbered.limit,
    )


def _has_returned_value(history: History) -> Booleans:
    """Return which operations returned a value other than null, true or false."""
    column = history.result

    # Columns of integers and of lists have a mask `present`, and hold no plain booleans. Other
    # columns have a code for each JSON text, and a negative code for null.
    present = getattr(column, "present", None)
    if present is not None:
        return np.asarray(present, np.bool_)
    return select_by_json(column, lambda text: text not in ("true", "false"))


def _find_sources(candidates: _Candidates) -> tuple[Integers, Integers]:
    """Return for each candidate the one that it read from, and the count of possible writers.

    Counts above 1 only mean "several". A candidate that read nothing gets the count 1, so that it
    is neither ambiguous nor a read of an unwritten value.
    """
    writers = np.flatnonzero(candidates.wrote >= 0)
    readers = np.flatnonzero(candidates.read >= 0)
    writer, has_several = _find_writers(candidates, writers, readers)

    # A compare-and-set such as cas(1, 1) cannot have read the value from itself.
    is_only_writer = (writer == readers) & ~has_several
    writer[is_only_writer] = _NONE

    is_initial = candidates.read[readers] == candidates.initial
    source = np.full(len(candidates.row), NO_SOURCE, np.int64)
    source[readers] = np.where(writer >= 0, writer, np.where(is_initial, INITIAL, NO_SOURCE))

    # Count the initial state, the writer that was found, and one more if there are others.
    writer_counts = np.ones(len(candidates.row), np.int64)
    writer_counts[readers] = is_initial.astype(np.int64) + (writer >= 0) + has_several
    source[writer_counts > 1] = NO_SOURCE
    return source, writer_counts


def _find_cyclic_updates(candidates: _Candidates, source: Integers) -> Integers:
    """Return compare-and-sets in a cycle, each of which expected a value written by another.

    An example is cas(1, 2) and cas(2, 1), if nothing else wrote 1 or 2. The result also includes
    those that depend on a cycle without being part of it, such as cas(2, 3).
    """
    updates = (candidates.wrote >= 0) & (source >= 0)
    if not updates.any():
        return np.zeros(0, np.int64)
    source_or_itself = np.where(updates, source, np.arange(len(source)))
    return find_chains(source_or_itself).cyclic


def _find_writers(
    candidates: _Candidates, writers: Integers, readers: Integers
) -> tuple[Integers, Booleans]:
    """Return a writer of each reader's value, -1 for none, and whether there are more."""
    # A lookup table needs a slot for each pair of a key and a value. If that is too many, first try
    # a table of the values alone.
    max_slots = _TABLE_RATIO * len(candidates.row) + 1000
    pair_slots = (int(candidates.key.max(initial=0)) + 1) * candidates.value_limit
    if candidates.value_limit <= max_slots < pair_slots:
        # Usually no value is written twice, even to different keys. Then the value alone finds the
        # writer, and it only remains to check that the reader has the same key.
        writer, has_several = _look_up(
            writers, candidates.wrote[writers], candidates.read[readers], candidates.value_limit
        )
        if not has_several.any():
            is_other_key = (writer >= 0) & (candidates.key[writer] != candidates.key[readers])
            return np.where(is_other_key, -1, writer), has_several

    # Otherwise, look up pairs of a key and a value, packed into one integer.
    key_offset = candidates.key * candidates.value_limit
    written = key_offset[writers] + candidates.wrote[writers]
    read = key_offset[readers] + candidates.read[readers]
    if pair_slots > max_slots:
        # Renumber the pairs that occur, so that they fit into a smaller table.
        both = np.concatenate([written, read])
        cells, pair_slots = compact_integers(both, np.ones(len(both), np.bool_))
        written, read = np.split(cells, [len(written)])
    return _look_up(writers, written, read, pair_slots)


def _look_up(
    writers: Integers, written: Integers, wanted: Integers, size: int
) -> tuple[Integers, Booleans]:
    """Look up the wanted numbers among the written ones, all below `size`.

    Returns a writer of each wanted number, or -1, and whether it has several writers.
    """
    table = np.full(size, -1, np.int64)
    table[written] = writers
    writer = table[wanted]
    has_several = np.zeros(len(wanted), np.bool_)

    # Fewer filled slots than writers mean that some number was written twice.
    if np.count_nonzero(table >= 0) < len(writers):
        has_several = (np.bincount(written, minlength=size) > 1)[wanted]
    return writer, has_several


def _mask_certain(candidates: _Candidates, source: Integers) -> Booleans:
    """Return which candidates certainly happened.

    One with an unknown outcome happened if its value was read by another that certainly did.
    """
    is_certain = ~candidates.unknown
    frontier = np.flatnonzero(is_certain)
    while len(frontier):
        seen_writers = source[frontier]
        seen_writers = seen_writers[seen_writers >= 0]
        frontier = np.unique(seen_writers[~is_certain[seen_writers]])
        is_certain[frontier] = True
    return is_certain


def _find_thin_air_reads(
    history: History, candidates: _Candidates, keys: Integers, unwritten: Integers
) -> tuple[tuple[int, int], ...]:
    """Return the rows that read a value never written, each with a failed write of it, or -1."""
    if not len(unwritten):
        return ()
    first_attempts: dict[tuple[int, int], int] = {}
    without_effect = ~history.may_take_effect & (candidates.attempted_by_row >= 0)
    is_update = history.is_f("write") | history.is_f("cas")
    for row in np.flatnonzero(without_effect & is_update).tolist():
        first_attempts.setdefault((int(keys[row]), int(candidates.attempted_by_row[row])), row)

    reads = []
    for candidate in unwritten.tolist():
        row = int(candidates.row[candidate])
        key_and_value = int(candidates.key[candidate]), int(candidates.read[candidate])
        attempt = first_attempts.get(key_and_value, _NONE)
        if attempt != _NONE and history.invoke_index[attempt] > history.complete_index[row]:
            attempt = _NONE  # the read had ended before the attempt began
        reads.append((row, attempt))
    return tuple(reads)


def _number_sessions(history: History, rows: Integers, unknown: Booleans) -> tuple[Integers, bool]:
    """Return the number of each row's session, and whether any session was split.

    A session whose operations overlap has no order, so each of its processes becomes a session.
    """
    session = rank_densely(history.session[rows])
    overlap = _find_overlapping_sessions(history, rows, session, unknown)
    if not len(overlap):
        return session, False

    is_split = np.isin(session, overlap)
    process = rank_densely(history.process[rows])

    # Pack the session and the process into one integer, with 0 for a session that is not split.
    mixed = session * (len(rows) + 1) + np.where(is_split, 1 + process, 0)
    return rank_densely(mixed), True


def _find_overlapping_sessions(
    history: History, rows: Integers, session: Integers, unknown: Booleans
) -> Integers:
    """Return the sessions in which an operation begins before an earlier one has ended.

    The end of an operation with an unknown outcome does not matter.
    """
    by_session = np.argsort(session, kind="stable")
    earlier, later = pair_with_last_marked(by_session, ~unknown[by_session])
    same_session = session[earlier] == session[later]
    overlaps = history.complete_index[rows[earlier]] > history.invoke_index[rows[later]]
    sessions: Integers = np.unique(session[later[same_session & overlaps]])
    return sessions


def pair_with_last_marked(items: Integers, is_marked: Booleans) -> tuple[Integers, Integers]:
    """Pair each item with the last marked item before it, if there is one.

    For example, [a, b, c, d] with a and c marked gives [a, a, c] and [b, c, d].
    """
    marked_before: Integers = np.cumsum(is_marked).astype(np.int64) - is_marked
    has_partner = marked_before > 0
    return items[is_marked][marked_before[has_partner] - 1], items[has_partner]
