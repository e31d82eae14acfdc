"""Finds all writes that are lost, given the few examples that checkers describe.

A checker describes only a few anomalies of each name, and counts the others. The page marks every
lost write, so the others are found again here. That is done cautiously: a write is marked if a
checker lists it, or if it is missing in the same way as one that a checker described. The
*proof* of an anomaly is the few operations that it cites, in the order of the history.

Three kinds of number occur. A *row* is an operation's position in the history. A *write* is the
position of a written value in `Written.row`; a transaction may have several. A *time* is an index
in the journal. Each `_select` function returns a mask with an entry for each write.

    row 0  add 7           write 0     Written.row    = [0, 2]
    row 1  read -> [7]                 Written.first  = [1, NEVER_READ]
    row 2  add 8           write 1     Written.write  = [0, 0]
    row 3  read -> [7]                 Written.reader = [1, 3]

Here write 0 has two *sightings*, in rows 1 and 3. Write 1 is lost, so the mask is [False, True].
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf

import numpy as np

from splitbrain.core.arrays import invert_order
from splitbrain.core.columns import Booleans, Integers, mark_present_rows
from splitbrain.core.history import OK_CODE, OPEN, History
from splitbrain.core.value import Value
from splitbrain.core.verdict import LOST_WRITES, Anomaly, Verdict

ELEMENTS = ("lost-element", "lost-item", "lost-message")
"""Elements that are missing when their set or queue is read for the last time."""
READS = ("read", "dequeue", "drain")
NEVER_READ = -1
_NO_RANK = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class Written:
    """The values that operations wrote, and the operations that returned them.

    `row` and `first` have an entry for each written value. `write` and `reader` have an entry for
    each sighting, in which an operation returned one of these values.
    """

    history: History
    row: Integers
    """The row of each write."""
    first: Integers
    """For each write, the row of the reader that ended first, or `NEVER_READ`."""
    write: Integers
    """For each sighting, the write whose value was returned."""
    reader: Integers
    """For each sighting, the row of the operation that returned the value."""
    final: int = 0
    """When the final phase began, as an index in the journal; 0 if there was none."""

    def find_presence_times(self) -> Integers:
        """Return for each write when it was first acknowledged or read; `OPEN` means never."""
        # `NEVER_READ` is -1, so as an index it selects the `OPEN` that is appended here.
        end_times = np.append(self.history.complete_index, OPEN)
        acknowledged = np.where(self.history.took_effect[self.row], end_times[self.row], OPEN)
        presence_times: Integers = np.minimum(acknowledged, end_times[self.first])
        return presence_times

    def find_effect_times(self) -> Integers:
        """Return for each row the earliest time at which its operation can have taken effect.

        That is its start. A read also took effect after the start of every write that it saw.
        """
        start_times = self.history.invoke_index
        is_by_read = self.history.is_f("read")[self.reader]
        seen_rows = self.row[self.write[is_by_read]]
        effect_times = start_times.copy()
        np.maximum.at(effect_times, self.reader[is_by_read], start_times[seen_rows])
        return effect_times


def lost(written: Written, verdicts: Mapping[str, Verdict]) -> Booleans:
    """Return the mask of the writes that are lost. verdicts: by the name of their checker.

    Each verdict may contribute in three ways: the lost elements of sets and queues, all lost writes
    at once, and the victims of the anomalies that it describes.
    """
    is_lost = np.zeros(len(written.row), np.bool_)
    for checker, verdict in verdicts.items():
        elements = [anomaly for anomaly in verdict.anomalies if anomaly.name in ELEMENTS]
        if elements:
            is_lost |= _select_lost_elements(written, verdict, elements)

        if any(anomaly.name == "lost-write" for anomaly in verdict.anomalies):
            # A checker may list the start times of all lost writes in its statistics.
            listed_times = verdict.stats.get(LOST_WRITES)
            if isinstance(listed_times, list):
                is_lost |= _select_by_start(written, listed_times)
            elif checker == "log":
                is_lost |= _select_missing_in_logs(written)

        for anomaly in verdict.anomalies:
            # The victim is the proof's last write, or for a lost update the one before that.
            if anomaly.name == "lost-write":
                is_lost |= _select_one_write(written, anomaly, position=-1)
                is_lost |= _select_skipped(written, anomaly)
            elif anomaly.name == "lost-update" and checker != "list-append":
                # In a list, both appends of a lost update remain, so no value is gone there.
                is_lost |= _select_one_write(written, anomaly, position=-2)
    return is_lost


def _select_by_start(written: Written, listed_times: Sequence[Value]) -> Booleans:
    """Select the writes of the operations that began at these times."""
    start_times = [time for time in listed_times if isinstance(time, int)]
    return np.isin(written.history.invoke_index[written.row], start_times)


def counted_elements(verdicts: Mapping[str, Verdict]) -> Value:
    """Return how many lost elements a checker has counted; None if none has."""
    for verdict in verdicts.values():
        for item in verdict.anomalies:
            if item.name in ELEMENTS:
                return _get_lost_count(verdict, item.name)
    return None


def _get_lost_count(verdict: Verdict, name: str) -> Value:
    """Return a checker's statistic "lost", or else how many anomalies of this name it found."""
    counts = verdict.stats.get("found")  # either one number, or a number for each name
    return verdict.stats.get("lost", counts.get(name) if isinstance(counts, dict) else counts)


def disappearance(written: Written, anomaly: Anomaly) -> tuple[int, int, int] | None:
    """Return the rows of a lost write, of its last sighting, and of the first read after that."""
    write = _find_lost_write(written, anomaly)
    if write is None:
        return None

    history = written.history
    write_row = int(written.row[write])
    sighting_rows = np.append(written.reader[written.write == write], write_row)
    last_seen_row = max(sighting_rows[history.took_effect[sighting_rows]], default=write_row)

    keys = history.key.codes().items
    is_read_of_key = history.is_f("read") & history.took_effect & (keys == keys[write_row])
    is_later_read = is_read_of_key & (history.invoke_index > history.complete_index[last_seen_row])
    if not is_later_read.any():
        return None
    return write_row, int(last_seen_row), int(is_later_read.argmax())


def _find_lost_write(written: Written, anomaly: Anomaly) -> int | None:
    """Return the write that an anomaly is about, which the last read of its proof lacks."""
    read_rows = _find_proof_rows(written.history, anomaly, ("read",))
    if not read_rows:
        return None
    is_missing = np.ones(len(written.row), np.bool_)
    is_missing[written.write[written.reader == read_rows[-1]]] = False

    proof_rows = _find_proof_rows(written.history, anomaly)
    written_in_proof = np.flatnonzero(is_missing & np.isin(written.row, proof_rows))
    if len(written_in_proof):
        return int(written_in_proof[-1])

    # The proof includes no such write. Take a missing value that its first read saw first.
    first_seen_in_proof = np.flatnonzero(is_missing & (written.first == read_rows[0]))
    return int(first_seen_in_proof[0]) if len(first_seen_in_proof) else None


def _select_lost_elements(
    written: Written, verdict: Verdict, anomalies: Sequence[Anomaly]
) -> Booleans:
    """Return the mask of the lost elements of a set or queue.

    First select every element that the last read of its key lacks. If their number differs from the
    checker's count, select only those missing from the reads that the anomalies cite. A dequeue
    that found nothing counts as a read of an empty queue.
    """
    history = written.history
    if history.is_f("remove").any():
        # An element may be missing because it was removed, so mark only the described ones.
        is_described: Booleans = np.any(
            [_select_one_write(written, anomaly, position=0) for anomaly in anomalies], axis=0
        )
        return is_described

    is_empty = history.is_f("dequeue") & ~(history.applied & mark_present_rows(history.result))
    is_read = history.is_f("read") | history.is_f("drain") | is_empty
    is_missing = _select_missing(written, np.flatnonzero(is_read & (history.outcome == OK_CODE)))
    if is_missing.sum() == _get_lost_count(verdict, anomalies[0].name):
        return is_missing

    read_rows = [
        row for anomaly in anomalies for row in _find_proof_rows(history, anomaly, READS)[-1:]
    ]
    return _select_missing(written, np.array(read_rows, np.int64))


def _select_missing(written: Written, read_rows: Integers) -> Booleans:
    """Select the values that were present before their decisive read, and never seen from then on.

    The decisive read of a value is the last one of `read_rows` that has its key. An element that
    was taken out of a queue is not missing.
    """
    history = written.history

    # The rank of an operation is its place in the order in which operations took effect.
    effect_times = written.find_effect_times()
    row_by_rank = np.argsort(effect_times, kind="stable")
    rank_by_row = invert_order(row_by_rank)

    # Each key has an integer code, and null has -1. Add 1, so that all can serve as indexes.
    keys = history.key.codes().items.astype(np.int64) + 1
    key_count = int(keys.max()) + 1
    last_rank_by_key = _find_last_ranks(rank_by_row[read_rows], keys[read_rows], key_count)

    # From here on, each array has an entry for each write.
    decisive_rank = last_rank_by_key[keys[written.row]]
    last_seen_rank = _find_last_ranks(rank_by_row[written.reader], written.write, len(written.row))
    has_decisive_read = decisive_rank != _NO_RANK
    was_present = written.find_presence_times() < effect_times[row_by_rank[decisive_rank]]
    is_gone = last_seen_rank < decisive_rank
    # A value was taken out if the first operation to return it was not a plain read.
    is_dequeued = (written.first != NEVER_READ) & ~history.is_f("read")[written.first]
    is_missing: Booleans = has_decisive_read & was_present & is_gone & ~is_dequeued
    return is_missing


def _find_last_ranks(ranks: Integers, groups: Integers, group_count: int) -> Integers:
    """Return the highest rank in each group, or `_NO_RANK`. `ranks[i]` belongs to `groups[i]`."""
    last_ranks = np.full(group_count, _NO_RANK)
    np.maximum.at(last_ranks, groups, ranks)
    return last_ranks


def _select_one_write(written: Written, anomaly: Anomaly, position: int) -> Booleans:
    """Select what one of a proof's writing operations wrote. The position -1 is the last one."""
    write_rows = [row for row in _find_proof_rows(written.history, anomaly) if row in written.row]

    # This slice is `[write_rows[position]]`, but raises no IndexError if there are too few writes.
    is_chosen: Booleans = np.isin(written.row, write_rows[position:][:1])
    return is_chosen


def _select_missing_in_logs(written: Written) -> Booleans:
    """Return the messages that the final phase did not find in logs that it read completely.

    A log is a key that holds messages, as in Kafka. `send` appends a message and returns its
    offset. `poll` takes an offset, and returns messages from there on.
    """
    history = written.history
    keys = written.history.key.codes().items
    is_final_poll = (
        history.is_f("poll") & history.took_effect & (history.invoke_index > written.final)
    )
    poll_rows = np.flatnonzero(is_final_poll).tolist() if written.final else []

    # A log was read completely if one poll began at offset 0, and one found nothing more.
    keys_from_start = {keys[row] for row in poll_rows if history.argument.value(row) == 0}
    keys_to_end = {keys[row] for row in poll_rows if history.result.value(row) == []}
    is_missing: Booleans = np.isin(keys[written.row], [*keys_from_start & keys_to_end])

    polled_writes = written.write[is_final_poll[written.reader]]
    is_missing[polled_writes] = False
    return is_missing & (written.find_presence_times() < written.final)


def _select_skipped(written: Written, anomaly: Anomaly) -> Booleans:
    """Select the messages of a log that were skipped like the one of an anomaly.

    A message was skipped if it was present before some polls, and they passed its offset without
    returning anything at it. The checker names only the first such message.

    For example, sends got the offsets 4 to 8, and later polls return only 4 and 7. Then 5 and 6
    were skipped. 8 was not, since the polls did not get that far.
    """
    history = written.history
    is_skipped = np.zeros(len(written.row), np.bool_)
    poll_rows = _find_proof_rows(history, anomaly, ("poll",))

    # The result of a send is the offset of its message.
    first_offset = anomaly.operations[0].result if poll_rows else None
    if not isinstance(first_offset, int):
        return is_skipped  # the proof is not an acknowledged send that is followed by polls

    # Prefer the polls of the final phase, which read the log from its beginning.
    keys = history.key.codes().items
    is_on_log = keys == keys[poll_rows[0]]
    if written.final:
        is_final_poll = is_on_log & history.is_f("poll") & (history.invoke_index > written.final)
        if is_final_poll.any():
            poll_rows = np.flatnonzero(is_final_poll).tolist()
            first_offset = 0

    was_polled = np.zeros(len(written.row), np.bool_)
    was_polled[written.write[np.isin(written.reader, poll_rows)]] = True
    was_present = written.find_presence_times() < history.invoke_index[poll_rows[0]]

    polled_offsets = _collect_offsets(history, poll_rows)
    last_offset = max(polled_offsets, default=inf)
    for write in np.flatnonzero(was_present & ~was_polled & is_on_log[written.row]).tolist():
        offset = history.result.value(int(written.row[write]))
        if isinstance(offset, int) and first_offset <= offset < last_offset:
            is_skipped[write] = offset not in polled_offsets
    return is_skipped


def _collect_offsets(history: History, poll_rows: Sequence[int]) -> set[int]:
    """Return the offsets that polls returned. A result is a list of [offset, value] pairs."""
    results = [history.result.value(row) for row in poll_rows]
    pairs = [pair for result in results if isinstance(result, list) for pair in result]
    offsets = [pair[0] for pair in pairs if isinstance(pair, list) and pair]
    return {offset for offset in offsets if isinstance(offset, int)}


def _find_proof_rows(
    history: History, anomaly: Anomaly, functions: Sequence[str] = ()
) -> list[int]:
    """Return the rows of an anomaly's operations. functions: only those with one of these names."""
    indexes = [item.invoke_index for item in anomaly.operations]
    rows: list[int] = np.flatnonzero(np.isin(history.invoke_index, indexes)).tolist()
    return [row for row in rows if not functions or history.f.value(row) in functions]
