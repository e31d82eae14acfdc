"""Transactions over registers: infer their order where each value is written once.

A read shows which write it saw. The order of writes is known only where it follows from that: if T3
saw T2, and read from T1 a key that T2 wrote too, then T2 precedes T1. Levels differ in what counts
as seen (Biswas and Enea, OOPSLA 2019; Moldrup and Pavlogiannis, "AWDIT", PLDI 2025).

The *source* of a read is the write whose value it returned; `find_sources` finds them. Each method
`Registers.find_writers_*` returns, for one level, `Pairs` of a read and such a transaction T2.
`Registers.build_graph` turns the pairs into a graph (see `cycles`), in which a cycle violates the
level.

A read is an index in `Accesses.reads`, an *entry* is the index of a write in `Accesses.appends`,
and a transaction is its row in the history. `Accesses` also serves transactions over lists, so it
calls writes appends, and stores a read as a list that is empty for null.

For example, T1 writes x=1, T2 writes x=2 and y=2, and T3 reads y=2 and then x=1. The source of the
second read is T1, and its pair is T2. That gives a WW (write-write) edge from T2 to T1. A WR edge
leads from a source to its reader, and an RW edge from a reader to a writer that it missed.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.registers.causal_order.ancestry import Ancestry
from splitbrain.checkers.registers.causal_order.clocks import Clocks, compute_clocks
from splitbrain.checkers.registers.causal_order.program_order import build_program
from splitbrain.checkers.registers.causal_order.write_index import WriteIndex
from splitbrain.checkers.shared.positions import compute_positions
from splitbrain.checkers.transactions.accesses import Accesses
from splitbrain.checkers.transactions.cycles import (
    RW,
    WR,
    WW,
    Edges,
    GraphBuilder,
    number_components,
)
from splitbrain.checkers.transactions.dependencies import encode_write_proof
from splitbrain.checkers.transactions.levels import build_anomaly
from splitbrain.checkers.transactions.versions import index_by_code, number_pairs
from splitbrain.core.arrays import index_in, invert_order, mark_last, take_or
from splitbrain.core.columns import Booleans, Integers, expand_ranges, order_by
from splitbrain.core.verdict import Anomaly

MAX_ANOMALIES = 100
"""Limit on the anomalies of one name."""

Pairs = tuple[Integers, Integers]
"""Reads, and for each a transaction that also wrote its key and that its reader had seen."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """The write that each read saw. Arrays are by read, except those that list reads or writes."""

    entry: Integers
    """The write's index in `Accesses.appends`; -1 for none, or if the source is ambiguous."""
    writer: Integers
    """The write's transaction; -1 for none."""
    aborted_entry: Integers
    """The write's index among the writes of aborted transactions; -1 for none."""
    is_ambiguous: Booleans
    """Whether the source is ambiguous. Either several writes wrote this value, or the read returned
    null, which is the initial value but was also written."""
    ambiguous_reads: Integers
    """The indexes of some of the reads in `is_ambiguous`: those that are their transaction's first
    access to the key."""
    is_initial: Booleans
    """The read returned the initial null."""
    is_clear_first_access: Booleans
    """Whether the reader had not accessed the key before, and the source is known."""
    self_contradicting_reads: Integers
    """The indexes of the reads that contradict their own transaction's previous read or write of
    the same key."""
    repeated_writes: Integers
    """Indexes of writes whose value another write also wrote to the same key."""


class _ValueCodes(NamedTuple):
    """Numbers below `limit`. A read has that of a write if their keys and values are equal."""

    writes: Integers
    aborted_writes: Integers
    reads: Integers
    limit: int


def find_sources(accesses: Accesses) -> Sources:
    """Find the write that each read saw."""
    writes = accesses.appends
    codes = _number_values(accesses)
    entry_by_code, repeated = index_by_code(codes.writes, codes.limit)
    entry = entry_by_code[codes.reads]
    aborted = index_by_code(codes.aborted_writes, codes.limit)[0][codes.reads]
    is_first, contradicting_reads = _compare_within_transactions(accesses, codes)

    # A source is ambiguous if the value was written twice, or is a null that was also written.
    is_null = accesses.reads.length == 0
    is_repeated_code = np.zeros(codes.limit, np.bool_)
    is_repeated_code[codes.writes[repeated]] = True
    is_ambiguous = is_repeated_code[codes.reads] | (is_null & (entry >= 0))
    entry[is_ambiguous] = -1
    return Sources(
        entry=entry,
        writer=take_or(writes.txn, entry, default=-1),
        aborted_entry=aborted,
        is_ambiguous=is_ambiguous,
        ambiguous_reads=np.flatnonzero(is_first & is_ambiguous),
        is_initial=is_null & ~is_ambiguous,
        is_clear_first_access=is_first & ~is_ambiguous,
        self_contradicting_reads=contradicting_reads,
        repeated_writes=repeated,
    )


def _number_values(accesses: Accesses) -> _ValueCodes:
    reads = accesses.reads
    writes = accesses.appends
    aborted = accesses.aborted_appends

    # A read of null has the length 0. It can match a write only if null was written.
    element = np.zeros(len(reads.txn), np.int64)
    if accesses.null_element is None:
        matchable = np.flatnonzero(reads.length > 0)
    else:
        matchable = np.arange(len(reads.txn))
        element[:] = accesses.null_element
    element[reads.length > 0] = reads.elements

    codes, count = number_pairs(
        np.concatenate([writes.key, aborted.key, reads.key[matchable]]),
        np.concatenate([writes.element, aborted.element, element[matchable]]),
    )
    write_codes, aborted_codes, matchable_codes = np.split(
        codes, [len(writes.key), len(writes.key) + len(aborted.key)]
    )

    # The other reads share one more number, which no write has.
    read_codes = np.full(len(reads.txn), count, np.int64)
    read_codes[matchable] = matchable_codes
    return _ValueCodes(write_codes, aborted_codes, read_codes, limit=count + 1)


def _compare_within_transactions(
    accesses: Accesses, codes: _ValueCodes
) -> tuple[Booleans, Integers]:
    """Compare each read with its transaction's previous read or write of the same key.

    Return a mask of the reads that have no such access, and a list of those that contradict it.
    """
    reads = accesses.reads
    writes = accesses.appends
    txn = np.concatenate([writes.txn, reads.txn])
    key = np.concatenate([writes.key, reads.key])
    order = order_by((np.concatenate([writes.index, reads.index]), key, txn))
    sorted_codes = np.concatenate([codes.writes, codes.reads])[order]
    has_previous = np.append(False, (np.diff(txn[order]) == 0) & (np.diff(key[order]) == 0))
    differs = np.append(False, np.diff(sorted_codes) != 0)

    # In the concatenated arrays, the reads come after all writes.
    write_count = len(writes.txn)
    is_read = order >= write_count
    is_first = np.zeros(len(reads.txn), np.bool_)
    is_first[order[is_read & ~has_previous] - write_count] = True
    return is_first, np.sort(order[is_read & has_previous & differs] - write_count)


class Registers:
    """The order of transactions that follows from the reads of one history.

    external_reads: the reads whose source is in another transaction.
    program: the session of each transaction, and its position in that session.
    """

    def __init__(self, accesses: Accesses, sources: Sources) -> None:
        self.accesses = accesses
        self.sources = sources
        reads = accesses.reads
        writes = accesses.appends
        self.external_reads = np.flatnonzero((sources.writer >= 0) & (sources.writer != reads.txn))

        # Each process is a session. An operation with an unknown outcome is its last, so that none
        # is detached.
        _, session = np.unique(accesses.history.process, return_inverse=True)
        self.program = build_program(session, unknown=np.zeros(len(session), np.bool_))

        # Two sorted tables list the keys that each transaction wrote. The first is by transaction
        # and key (see `_encode`), and comes with the first entry for each of its items.
        self._write_codes, self._first_entry = np.unique(
            self._encode(writes.txn, writes.key), return_index=True
        )

        # The second is by key and session.
        self._write_index = WriteIndex(*self._list_writes(), session, self.program.position)

    def _encode(self, txn: Integers, key: Integers | int) -> Integers:
        """Pack each pair of a transaction and a key into one number, which `divmod` unpacks."""
        return txn * self.accesses.key_limit + key

    def _list_writes(self) -> tuple[Integers, Integers]:
        """Return two columns with each transaction and each key that it wrote, sorted."""
        return np.divmod(self._write_codes, self.accesses.key_limit)

    def find_direct_anomalies(self) -> Iterator[Anomaly]:
        """Yield the anomalies that a single read shows, whatever the order of transactions."""
        reads = self.accesses.reads
        writes = self.accesses.appends
        sources = self.sources
        lacks_source = (sources.entry < 0) & ~sources.is_initial & ~sources.is_ambiguous
        for read in np.flatnonzero(lacks_source & (sources.aborted_entry < 0))[:MAX_ANOMALIES]:
            text = "{0} read {value} in key {key}, which was never written"
            yield self.build_anomaly("thin-air-read", text, int(read))
        for read in np.flatnonzero(lacks_source & (sources.aborted_entry >= 0))[:MAX_ANOMALIES]:
            writer = self.accesses.aborted_appends.txn[sources.aborted_entry[read]]
            text = "{0} read {value} in key {key}, which {1} wrote, and {1} was aborted"
            yield self.build_anomaly("G1a", text, int(read), writer)
        for read in sources.self_contradicting_reads[:MAX_ANOMALIES]:
            text = "{0} read {value} in key {key}, after it had read or written another value there"
            yield self.build_anomaly("internal", text, read)

        self_reads = np.flatnonzero(sources.writer == reads.txn)
        is_before_write = writes.index[sources.entry[self_reads]] > reads.index[self_reads]
        for read in self_reads[is_before_write][:MAX_ANOMALIES]:
            text = "{0} read {value} in key {key} before it wrote that itself"
            yield self.build_anomaly("future-read", text, read)

        is_intermediate = ~self.is_last_write[sources.entry[self.external_reads]]
        for read in self.external_reads[is_intermediate][:MAX_ANOMALIES]:
            text = "{0} read {value} in key {key}, which {1} wrote and then replaced itself"
            yield self.build_anomaly("G1b", text, read, sources.writer[read])

    def build_anomaly(self, name: str, text: str, read: int, *others: int) -> Anomaly:
        """Return an anomaly about a read.

        text: a template, in which {key} and {value} are those of the read, {0} is its transaction,
        and {1} and so on are the transactions in `others`.
        """
        _, key, value = self.accesses.get_read(int(read))
        txns = (self.accesses.reads.txn[read], *others)
        return build_anomaly(self.accesses.history, name, text, txns, key=key, value=value)

    def find_write_entries(self, txn: Integers, key: Integers) -> Integers:
        """Return the indexes in `Accesses.appends` of transactions' writes to keys, -1 for none."""
        at = index_in(self._write_codes, self._encode(txn, key))
        return take_or(self._first_entry, at, default=-1)

    def list_written_keys(self, txns: Integers) -> tuple[Integers, Integers]:
        """Return pairs of one of these sorted transactions and a key that it wrote, sorted."""
        first = np.searchsorted(self._write_codes, self._encode(txns, key=0))
        last = np.searchsorted(self._write_codes, self._encode(txns + 1, key=0))
        codes = self._write_codes[expand_ranges(first, last - first)]
        return np.divmod(codes, self.accesses.key_limit)

    def effective_writes(self) -> tuple[Integers, Integers]:
        """Return the transactions that certainly took effect and their keys, for each write."""
        took_effect = self.accesses.committed.copy()
        took_effect[self.sources.writer[self.external_reads]] = True
        txn, key = self._list_writes()
        return txn[took_effect[txn]], key[took_effect[txn]]

    @property
    def is_last_write(self) -> Booleans:
        """By index in `Accesses.appends`, whether its transaction did not write the key again."""
        writes = self.accesses.appends
        return mark_last(writes.txn, writes.key)

    @property
    def consecutive_writes(self) -> Integers:
        """Pairs of transactions that wrote consecutive versions of a key.

        Each row has the two transactions, and the index in `Accesses.appends` of the second one's
        write.

        Only transactions with a *version* count: the position that the system itself gave them in
        its total order, such as a revision or an index in a log.
        """
        version = self.accesses.history.version
        txn, key = self._list_writes()
        versioned = np.flatnonzero(version.present[txn] & ~self.accesses.aborted[txn])
        order = versioned[order_by((version.items[txn[versioned]], key[versioned]))]
        txn = txn[order]
        key = key[order]
        follows = (np.diff(key) == 0) & (np.diff(version.items[txn]) != 0)
        return np.stack(
            [txn[:-1][follows], txn[1:][follows], self._first_entry[order][1:][follows]], 1
        )

    def find_writers_read_earlier(self) -> Pairs:
        """For read committed: pair each read with the sources of its reader's earlier reads."""
        reads = self.accesses.reads
        read, other = self._pair_reads()
        earlier = reads.index[other] < reads.index[read]
        return self._keep_writers(read[earlier], self.sources.writer[other[earlier]])

    def find_writers_seen_by_transaction(self) -> Pairs:
        """Pair each read with the sources of all other reads of its transaction."""
        read, other = self._pair_reads()
        return self._keep_writers(read, self.sources.writer[other])

    def find_writers_seen_by_session(self) -> Pairs:
        """For read atomic: return what the transaction saw, and its session's last writers."""
        pairs = self.find_writers_seen_by_transaction()
        reads = np.flatnonzero(self.sources.is_clear_first_access)
        txn = self.accesses.reads.txn[reads]
        found, writer = self._write_index.find_last(
            self.accesses.reads.key[reads], self.program.session[txn], 0, self.program.position[txn]
        )
        session_pairs = self._drop_own_writers(reads[found], writer)
        read, writer = map(np.concatenate, zip(pairs, session_pairs, strict=True))
        return read, writer

    def find_writers_seen_causally(self) -> Pairs:
        """For causal consistency: return the last writer of the key in each session's causal past.

        Transactions in a cycle have no causal past and need none: the cycle is reported already.
        """
        if self.program.has_many_chains:  # too many sessions for vector clocks
            return self._find_writers_without_clocks()

        past = self._compute_clocks()
        reads = self.accesses.reads
        read = np.flatnonzero(self.sources.is_clear_first_access & ~np.isin(reads.txn, past.cyclic))
        # What precedes the source of a read needs no further edge.
        found, writer = self._write_index.find_missed(
            past, reads.txn[read], reads.key[read], self.sources.writer[read]
        )
        return self._drop_own_writers(read[found], writer)

    def _compute_clocks(self) -> Clocks:
        """Return vector clocks: for each transaction, how much of each session precedes it."""
        reader = self.accesses.reads.txn[self.external_reads]
        observed = self.collect_observed_edges()
        observed.add_process_order(self.accesses)
        topological_rank = number_components(observed.build())
        return compute_clocks(
            self.program, reader, self.sources.writer[self.external_reads], topological_rank
        )

    def _find_writers_without_clocks(self) -> Pairs:
        """Find the causally seen writers if there are too many sessions for vector clocks.

        There may be very many pairs, so only some are returned. No violation is lost: if the edges
        of all pairs would form a cycle, then so do the edges of the returned ones.
        """
        reads = self.accesses.reads
        sources = self.sources

        # A transaction follows the previous one of its session, and the sources of its reads.
        previous = self.program.previous
        follows = np.flatnonzero(previous >= 0)
        tail = np.append(previous[follows], sources.writer[self.external_reads])
        head = np.append(follows, reads.txn[self.external_reads])
        before, after, _ = self.consecutive_writes.T
        _, ended = compute_positions(self.accesses.history)
        # `Ancestry` finds what precedes a transaction along `edges`. It sorts the transactions for
        # that: in an order that also respects `others`, and is otherwise close to `hint`.
        ancestry = Ancestry(edges=(tail, head), hint=ended, others=(before, after))

        has_known_source = sources.is_initial | (sources.writer >= 0)
        first_reads = np.flatnonzero(sources.is_clear_first_access & has_known_source)
        first_reads = first_reads[sources.writer[first_reads] != reads.txn[first_reads]]
        readers_and_keys = reads.txn[first_reads], reads.key[first_reads]
        writes = self._list_writes()
        # For each read, find the writers of its key that precede the reader but not the source.
        index, txn = ancestry.find_missed(writes, readers_and_keys, sources.writer[first_reads])
        return first_reads[index], txn

    def find_writers_ended_earlier(self) -> Pairs:
        """For real-time levels: return the key's last writer that ended before the reader began."""
        history = self.accesses.history
        txn, key = self._list_writes()
        is_committed = self.accesses.committed[txn]
        txn = txn[is_committed]
        key = key[is_committed]

        # Sort the writes by key and completion, packed into one number. For each read, take the
        # last write before its invocation, unless that belongs to an earlier key.
        moments_per_key = int(history.invoke_index.max()) + 2
        completion = np.minimum(history.complete_index[txn], moments_per_key - 1)
        moment = key * moments_per_key + completion
        order = np.argsort(moment)
        moment = moment[order]
        txn = txn[order]
        reads = np.flatnonzero(self.sources.is_clear_first_access)
        key_start = self.accesses.reads.key[reads] * moments_per_key
        invoked = history.invoke_index[self.accesses.reads.txn[reads]]
        last_write = np.searchsorted(moment, key_start + invoked) - 1
        exists = last_write >= 0
        exists[exists] = moment[last_write[exists]] >= key_start[exists]
        return self._keep_writers(reads[exists], txn[last_write[exists]])

    def build_graph(self, pairs: Pairs, *, sessions: bool = True, in_time: bool = False) -> Edges:
        """Return the graph of observed edges and of the edges that follow from `pairs`.

        With `in_time`, the real-time order is added. Otherwise, with `sessions`, the order within
        each session is added.

        The last argument of `edges.add` is the proof of each edge: the read that shows it.
        """
        reads = self.accesses.reads
        sources = self.sources
        edges = self.collect_observed_edges()

        # A writer that the reader had seen precedes the read's source. If the read returned the
        # initial value, the reader must instead precede that writer.
        read, writer = pairs
        has_source = ~sources.is_initial[read]
        edges.add(WW, writer[has_source], sources.writer[read[has_source]], read[has_source])
        edges.add(RW, reads.txn[read[~has_source]], writer[~has_source], read[~has_source])
        if in_time:
            may_have_committed = ~self.accesses.aborted
            committed = self.accesses.committed
            rows = np.flatnonzero(may_have_committed)
            edges.add_realtime(self.accesses.history, rows, np.flatnonzero(committed))
        elif sessions:
            edges.add_process_order(self.accesses)
        return edges.build()

    def collect_observed_edges(self) -> GraphBuilder:
        """Return the edges of reads, and those of writes with versions."""
        edges = GraphBuilder(len(self.accesses.history))
        external = self.external_reads
        reads = self.accesses.reads
        edges.add(WR, self.sources.writer[external], reads.txn[external], external)
        before, after, entry = self.consecutive_writes.T
        edges.add(WW, before, after, encode_write_proof(entry))
        return edges

    def build_guessed_graph(self, *, has_time: bool, by_invocation: bool = False) -> Edges:
        """Return the edges for a likely order of the writes, which is a guess.

        One order that explains all reads is enough, so a graph without a cycle saves the caller a
        search. A cycle proves no anomaly, since the guess may be wrong.
        """
        reads = self.accesses.reads
        txn, key = self.effective_writes()
        code = self._encode(txn, key)
        order = order_by((self._estimate_moments(txn, key, by_invocation=by_invocation), key))
        txn = txn[order]
        key = key[order]
        edges = self.collect_observed_edges()

        # Each write precedes the next one of its key.
        is_same_key = np.diff(key) == 0
        edges.add(WW, txn[:-1][is_same_key], txn[1:][is_same_key])

        # Each reader precedes the write that replaced what it read.
        read, next_write = self._find_next_writes(code, order, key)
        edges.add(RW, reads.txn[read], txn[next_write], read)
        return edges.build_with_orders(self.accesses, has_time=has_time)

    def _estimate_moments(self, txn: Integers, key: Integers, *, by_invocation: bool) -> Integers:
        """Guess when each of the `effective_writes` took effect, relative to others of its key.

        Take a write together with its readers. If one of them ended before another began, the value
        was current from their earliest end to their latest start. If they all overlap, they can all
        have taken effect between their latest start and their earliest end (Gibbons and Korach,
        1997). In both cases the guess is the beginning of that interval.

        by_invocation: guess the start of the writing transaction instead.
        """
        history = self.accesses.history
        reader = self.accesses.reads.txn[self.external_reads]
        source_write = self._find_source_writes(self._encode(txn, key), self.external_reads)
        first_end = history.complete_index[txn]
        last_start = history.invoke_index[txn]
        np.minimum.at(first_end, source_write, history.complete_index[reader])
        np.maximum.at(last_start, source_write, history.invoke_index[reader])
        moment: Integers = (
            history.invoke_index[txn] if by_invocation else np.minimum(first_end, last_start)
        )

        # Where the system gave versions to all writes of a key, use these instead.
        has_versions = ~np.isin(key, key[~history.version.present[txn]])
        moment[has_versions] = history.version.items[txn[has_versions]]
        return moment

    def _find_source_writes(self, code: Integers, read: Integers) -> Integers:
        """Return the index of each read's source among the sorted codes of some writes."""
        source_code = self._encode(self.sources.writer[read], self.accesses.reads.key[read])
        return np.searchsorted(code, source_code)

    def _find_next_writes(
        self, code: Integers, order: Integers, key_by_rank: Integers
    ) -> tuple[Integers, Integers]:
        """Return the reads whose value was replaced, and the rank of the write that replaced it.

        code: the sorted codes of the writes.
        order: the guessed order of these writes, key by key. A rank is an index in it.
        """
        sources = self.sources
        read_key = self.accesses.reads.key
        rank = invert_order(order)

        # The first write of a key replaces its initial value, and each other one its predecessor.
        is_explained = (sources.writer >= 0) | sources.is_initial
        read = np.flatnonzero(sources.is_clear_first_access & is_explained)
        next_rank = np.searchsorted(key_by_rank, read_key[read])
        has_source = sources.writer[read] >= 0
        next_rank[has_source] = rank[self._find_source_writes(code, read[has_source])] + 1

        exists = next_rank < len(order)
        read = read[exists]
        next_rank = next_rank[exists]
        is_same_key = key_by_rank[next_rank] == read_key[read]
        return read[is_same_key], next_rank[is_same_key]

    def _pair_reads(self) -> tuple[Integers, Integers]:
        """Return pairs of reads of one transaction, the second of which is in `external_reads`."""
        reads = self.accesses.reads
        external = self.external_reads[np.argsort(reads.txn[self.external_reads], kind="stable")]
        has_source = (self.sources.entry >= 0) | self.sources.is_initial
        read = np.flatnonzero(has_source & (self.sources.writer != reads.txn))

        # The partners of a read are the slice of `external` that has its transaction.
        first_partner = np.searchsorted(reads.txn[external], reads.txn[read])
        partners = (
            np.searchsorted(reads.txn[external], reads.txn[read], side="right") - first_partner
        )
        pair = np.repeat(np.arange(len(read)), partners)
        return read[pair], external[expand_ranges(first_partner, partners)]

    def _keep_writers(self, read: Integers, txn: Integers) -> Pairs:
        """Keep the pairs in which the transaction wrote the read's key and is not its source."""
        kept = index_in(self._write_codes, self._encode(txn, self.accesses.reads.key[read])) >= 0
        return self._drop_own_writers(read[kept], txn[kept])

    def _drop_own_writers(self, read: Integers, txn: Integers) -> Pairs:
        """Drop the pairs in which the transaction is the read's source, or made the read."""
        kept = (txn != self.sources.writer[read]) & (txn != self.accesses.reads.txn[read])
        return read[kept], txn[kept]
