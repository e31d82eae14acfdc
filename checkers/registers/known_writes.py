"""Find the reads that returned an older write than some session already knew.

All four session guarantees come down to that. A session *knows* the writes that it has read if
`covers_reads` is set, and otherwise those that it has made. A read is compared either with its own
session, or with the part of another session that it has seen (`SeenSessions`):

                            `find_missed_in_session`  `find_missed_across_sessions`
    without `covers_reads`  read your writes          monotonic writes
    with `covers_reads`     monotonic reads           writes follow reads

For example, with `covers_reads`, one session reads a key three times:

    position  version read  newest known so far
    0         5             5
    1         8             8
    2         6             8

For the read at position 2, a binary search finds the line before it. There the session knew version
8, which is newer than 6, so the read is *stale*: it *missed* that write.

The operations are parallel arrays in `past.accesses`, and an *entry* is an index into them. The
*source* of a read is the entry that wrote its value, or -1 for the initial value.

If the system's replies have usable versions for a key, such as revisions, the key is *trusted*, and
the versions say which write is newer. Otherwise a write is newer if it follows the other in causal
order (`Past`), which combines the order of each session with the edges from sources to their reads.
"""

from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from splitbrain.checkers.registers.causal_order.ancestry import Ancestry
from splitbrain.checkers.registers.causal_order.causal_past import Past, pick_closest_pairs
from splitbrain.checkers.registers.seen_sessions import (
    Link,
    SeenSessions,
    SessionLists,
    find_last_in_range,
)
from splitbrain.checkers.registers.version_order import Versions
from splitbrain.checkers.shared.positions import running_maximum
from splitbrain.core.columns import Integers, order_by


@dataclass(frozen=True, slots=True, kw_only=True)
class Missed:
    """A read, and a newer write of its key that it should have seen."""

    read: int
    write: int
    known_by: int
    """The entry that made or read the write."""
    link: Link | None = None
    """For guarantees across sessions, how the session of `read` learned of `known_by`."""


class KnownWrites:
    """An index of the writes that each session knows, because it made them or read them.

    A *record* says that one entry made or read one write. Records are sorted by key, session and
    position, and those of one key and session are a *group*. With a running maximum over each
    group, one binary search shows whether a session knew a newer write than a read returned.

    That maximum is of the *recency* of the writes: the rank of the version if the key is trusted,
    and else the *causal rank*, the index in a topological sort of causal order. A newer write
    always has a higher recency. Without versions, a concurrent write may have one too, so
    `_record_ancestry` must confirm that the write is newer.
    """

    def __init__(self, past: Past, versions: Versions, *, covers_reads: bool) -> None:
        self.past = past
        self.versions = versions
        accesses = past.accesses
        program = past.program
        self._position_limit = program.position_limit

        entries = np.flatnonzero((accesses.source >= 0) if covers_reads else accesses.writes)

        # A detached entry has an unknown outcome, and may take effect after the later operations of
        # its session. So those operations are allowed to miss it.
        entries = entries[~program.detached[entries]]

        # Sort the records. Key, session and position are packed into one integer, like digits: with
        # 10 sessions of up to 100 positions, key 3, session 2 and position 7 give 3207.
        group = self._pack_group(accesses.session[entries], accesses.key[entries])
        packed_positions = group * self._position_limit + program.position[entries]
        order = np.argsort(packed_positions, kind="stable")
        self._entry_by_record = entries[order]
        self._packed_positions = packed_positions[order]
        group = group[order]
        self._write_by_record = (
            accesses.source[self._entry_by_record] if covers_reads else self._entry_by_record
        )
        self._group_by_record = group

        recency = np.where(versions.trusted[accesses.key], versions.rank, past.ancestry.rank)
        self._recency_by_entry = np.append(recency, -1)  # index -1 is the initial value
        self._max_recency_by_record = running_maximum(
            self._recency_by_entry[self._write_by_record], group
        )

    @cached_property
    def _record_ancestry(self) -> Ancestry:
        """A reachability index of causal order, with one extra node for each record.

        It answers in one query whether any write of a group, up to some record, is newer than a
        given source. A record's node follows the node of the previous record in its group, and the
        direct predecessors of its write, but not that write itself. So it follows exactly the
        entries that are strictly older than one of the group's writes so far.
        """
        past = self.past
        record_node = len(self.past.accesses) + np.arange(len(self._entry_by_record))
        continues_group = np.diff(self._group_by_record, prepend=-1) == 0
        previous_record = np.where(continues_group, record_node - 1, -1)
        graph = past.build_graph()
        write = self._write_by_record

        # The edges of causal order, and then three edges into each record's node. A write has a
        # source if it also read, as a compare-and-set does.
        edge_from = np.concatenate(
            [graph.tail, previous_record, past.previous[write], past.accesses.source[write]]
        )
        edge_to = np.concatenate([graph.head, record_node, record_node, record_node])
        exists = edge_from >= 0  # a missing predecessor is negative
        edges = edge_from[exists], edge_to[exists]

        # `Ancestry` takes a hint for its topological sort. Doubling the ranks of the entries leaves
        # a free place after each entry, which the node of its record gets.
        entry_place = 2 * past.ancestry.rank
        record_place = entry_place[self._entry_by_record] + 1
        return Ancestry(edges, hint=np.append(entry_place, record_place))

    def _pack_group(self, session: Integers, key: Integers) -> Integers:
        group: Integers = key * self.past.accesses.session_count + session
        return group

    def find_missed_in_session(self) -> tuple[int, list[Missed]]:
        """Return how many reads missed a write known to their own session, and some of them."""
        accesses = self.past.accesses
        reads = np.flatnonzero(accesses.reads)
        read, record = self._find_stale_reads(
            reads, accesses.session[reads], self.past.program.position[reads]
        )
        return len(read), self._pick_examples(read, record)

    def find_missed_across_sessions(self) -> tuple[int, list[Missed]]:
        """Return how many reads missed a write known to another session, and some of them.

        Only sessions from which the reader's session had read before are considered.
        """
        seen = SeenSessions(self.past)
        all_reads = np.flatnonzero(self.past.accesses.reads)

        # Pairing every read with every session would be too slow. A session matters only if it is
        # in both of these lists, so it is enough to go through the shorter one.
        better_informed = self._list_better_informed_sessions(all_reads)
        candidates = better_informed.choose_shorter(seen.list_sessions(all_reads))

        # Check the pairs of a read and a session in batches. Of each session, only the part counts
        # that precedes the latest write which the reader has seen from it.
        batches = [
            self._find_stale_reads(reads, sessions, seen.count_seen_entries(reads, sessions))
            for reads, sessions in candidates.pair_with(all_reads)
        ]
        stale_reads = np.concatenate([batch_reads for batch_reads, _ in batches])
        records = np.concatenate([batch_records for _, batch_records in batches])
        examples = [
            replace(missed, link=seen.find_link(missed.read, missed.known_by))
            for missed in self._pick_examples(stale_reads, records)
        ]
        return len(stale_reads), examples

    def _list_better_informed_sessions(self, reads: Integers) -> SessionLists:
        """List for each read the sessions that may have known a newer write than it returned.

        Sort the records of the read's key by causal rank. The list has the sessions of a range of
        them: from the first whose write is more recent than the read's source, up to the read.

        For example, the sessions a, b, c and d knew the versions 5, 8, 6 and 9, in that order. A
        read of version 6 between c and d gets the list [b, c]. `_find_stale_reads` rules out c.
        """
        accesses = self.past.accesses
        causal_rank = self.past.ancestry.rank
        records = order_by(
            (causal_rank[self._entry_by_record], accesses.key[self._entry_by_record])
        )
        entries = self._entry_by_record[records]

        # Adding these offsets packs the key into a recency or a causal rank.
        limit = len(accesses.history) + 1
        record_offset = accesses.key[entries] * limit
        read_offset = accesses.key[reads] * limit

        write_recency = self._recency_by_entry[self._write_by_record[records]]
        recency_so_far = record_offset + running_maximum(write_recency, group=record_offset)
        source_recency = read_offset + self._recency_by_entry[accesses.source[reads]]
        start = np.searchsorted(recency_so_far, source_recency, side="right")
        end = np.searchsorted(
            record_offset + causal_rank[entries], read_offset + causal_rank[reads]
        )
        return SessionLists(accesses.session[entries], start, np.maximum(0, end - start))

    def _find_stale_reads(
        self, reads: Integers, session: Integers, end_position: Integers
    ) -> tuple[Integers, Integers]:
        """Return the reads that saw an older write than `session` knew before `end_position`.

        The arguments are parallel arrays. Each stale read is returned once, together with that
        session's last record for the key before `end_position`.
        """
        accesses = self.past.accesses
        group_start = self._pack_group(session, accesses.key[reads]) * self._position_limit
        record = find_last_in_range(self._packed_positions, group_start, end_position)
        knew_key = record >= 0
        reads = reads[knew_key]
        record = record[knew_key]

        source = accesses.source[reads]
        is_stale = self._max_recency_by_record[record] > self._recency_by_entry[source]

        # Without versions, a higher recency is not enough: the write must follow the source.
        unsure = is_stale & (source >= 0) & ~self.versions.trusted[accesses.key[reads]]
        if unsure.any():
            record_node = len(accesses) + record[unsure]
            is_stale[unsure] = self._record_ancestry.follows(record_node, source[unsure])
        reads, first = np.unique(reads[is_stale], return_index=True)
        return reads, record[is_stale][first]

    def _pick_examples(self, read: Integers, record: Integers) -> list[Missed]:
        """Return the violations whose proofs are the quickest to find."""
        source = self.past.accesses.source[read]
        proof_start = np.where(source < 0, self._entry_by_record[record], source)
        chosen = pick_closest_pairs(proof_start, read)
        return [self._find_newer_write(int(record[index]), int(read[index])) for index in chosen]

    def _find_newer_write(self, record: int, read: int) -> Missed:
        """Search backwards from a record for a write that is newer than what the read returned.

        `_find_stale_reads` has shown that there is one, so the loop ends.
        """
        source = int(self.past.accesses.source[read])
        writes = self._write_by_record
        if source < 0 or self.versions.trusted[self.past.accesses.key[read]]:
            while self._recency_by_entry[writes[record]] <= self._recency_by_entry[source]:
                record -= 1
        else:
            after_source = self.past.ancestry.find_descendants(source, read)
            while int(writes[record]) not in after_source:
                record -= 1
        return Missed(
            read=read, write=int(writes[record]), known_by=int(self._entry_by_record[record])
        )
