"""Anomalies that a single key or transaction shows, without a cycle.

Transactions append unique elements to lists, one for each key, and read whole lists. So the longest
read of a key shows the order of its appends, and every other read must be a prefix of it.

G1a and G1b are Adya's aborted and intermediate reads. In a lost update, two transactions read the
same version of a key and both changed it. A fractured read sees one write of a transaction and
misses another (Bailis et al., "Scalable atomic visibility with RAMP transactions", 2014, section
3).
"""

from collections.abc import Iterator
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.shared.phrases import shown
from splitbrain.checkers.transactions.accesses import Accesses
from splitbrain.checkers.transactions.cycles import RW, RWW, WR, Step
from splitbrain.checkers.transactions.dependencies import decode_write_proof, is_write_proof
from splitbrain.checkers.transactions.levels import EdgeExplainer, build_anomaly
from splitbrain.checkers.transactions.versions import States, Versions, compute_read_states
from splitbrain.core.arrays import index_in, pair_neighbours, split_into_batches
from splitbrain.core.columns import Integers, expand_ranges
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

MAX_ANOMALIES = 100
"""Limit on the anomalies of one name."""

PAIRS_AT_ONCE = 1 << 15
"""About this many pairs of reads are compared at a time, which limits memory."""


class _ReadPairs(NamedTuple):
    """Pairs of reads by one transaction, as columns. The first read saw an append of `writer`."""

    seeing_read: Integers
    seen_position: Integers
    """Where `Versions` has the last element of `seeing_read`."""
    writer: Integers
    other_read: Integers


def find_direct_anomalies(accesses: Accesses, order: Versions, state: States) -> Iterator[Anomaly]:
    """Yield the anomalies of single keys and transactions."""
    search = _Search(accesses, order, state)
    return chain(
        search.find_incompatible_reads(),
        search.find_reordered_appends(),
        search.find_duplicates(),
        search.find_phantoms(),
        search.find_aborted_reads(),
        search.find_dirty_updates(),
        search.find_internal_anomalies(),
        search.find_future_and_intermediate_reads(),
        search.find_lost_updates(),
        search.find_fractured_reads(),
    )


def find_uncommitted_elements(accesses: Accesses, order: Versions) -> Iterator[Anomaly]:
    """Yield reads of elements that were never appended, or only by aborted transactions."""
    search = _Search(accesses, order, compute_read_states(accesses, order))
    return chain(search.find_phantoms(), search.find_aborted_reads())


class _Search:
    """Finds each kind of anomaly, with lookup tables that all kinds share.

    `accesses.reads` and `accesses.appends` are tables with the columns `txn` (a row of the
    history), `key`, and `index` (the place within the transaction). A *read* is an index into the
    first table, and an *entry* one into the second. `get_read` and `get_append` turn them back into
    [f, key, value].

    `order` lays the longest reads of all keys end to end. A *position* is an index into that. For
    example, if key 0 was read as [a, b] and key 1 as [c, d], then `order.key_start` is [0, 2, 4]:

        position  key  element  append_entry  aborted_entry
        0         0    a        1             -1
        1         0    b        0             -1
        2         1    c        -1            0              only an aborted transaction appended c
        3         1    d        -1            -1             nobody appended d

    `order.position` maps an entry back to its position, or to -1 if no read shows it.

    `state.length_before_txn` is the length of each read without its own transaction's appends. It
    is 1 for a read of [a], which saw position 0 and missed position 1.
    """

    def __init__(self, accesses: Accesses, order: Versions, state: States) -> None:
        self.accesses = accesses
        self.order = order
        self.state = state
        self.first_reads = np.flatnonzero(state.is_sound & state.is_first_read)
        """Each transaction's first read of each key, unless the read is an anomaly itself."""

        code = self._encode(accesses.appends.txn, accesses.appends.key)
        self.entry_by_slot = np.argsort(code, kind="stable")
        """The entries, sorted by transaction and key, and then in the order in which they were
        made. An index in this array is called a *slot*."""
        self.code_by_slot = code[self.entry_by_slot]
        self.is_last_slot = np.ones(len(code), np.bool_)
        """Whether a slot has its transaction's last append to its key."""
        self.is_last_slot[:-1] = self.code_by_slot[1:] != self.code_by_slot[:-1]

    def _encode(self, txn: Integers, key: Integers) -> Integers:
        """Return one number, a *code*, for each pair of a transaction and a key."""
        return txn * self.accesses.key_limit + key

    def find_incompatible_reads(self) -> Iterator[Anomaly]:
        """Yield pairs of reads neither of which is a prefix of the other."""
        reads = self.accesses.reads
        for read in self.order.conflicting_reads[:MAX_ANOMALIES].tolist():
            longest = int(self.order.longest_read[reads.key[read]])
            _, key, value = self.accesses.get_read(read)
            yield self._describe(
                "incompatible-order",
                "{0} read key {key} as {one} and {1} read it as {other}: neither is a prefix of "
                "the other",
                (reads.txn[read], reads.txn[longest]),
                key=key,
                one=value,
                other=self.accesses.get_read(longest)[2],
            )

    def find_reordered_appends(self) -> Iterator[Anomaly]:
        """Yield appends of one transaction that are read in another order than they were made."""
        appends = self.accesses.appends
        position = self.order.position[self.entry_by_slot]
        # An append that no read shows comes after all that were read.
        rank = np.where(position < 0, len(self.order.element), position)
        # A slot is overtaken if its transaction's next append to the key comes before it in the
        # list.
        is_overtaken = ~self.is_last_slot[:-1] & (np.diff(rank) < 0)
        for slot in np.flatnonzero(is_overtaken)[:MAX_ANOMALIES].tolist():
            entry = int(self.entry_by_slot[slot])
            overtaking_position = int(position[slot + 1])
            yield self._describe(
                "incompatible-order",
                "{1} read {element} of {0} in key {key} without {earlier} before it, which was "
                "appended first",
                (appends.txn[entry], self._reader(overtaking_position)),
                overtaking_position,
                earlier=self.accesses.get_append(entry)[2],
            )

    def find_duplicates(self) -> Iterator[Anomaly]:
        for position in self.order.duplicate_positions[:MAX_ANOMALIES].tolist():
            text = "{0} read {element} twice in key {key}"
            txns = [self._reader(position)]
            append = int(self.order.append_entry[position])
            if append >= 0 and (writer := int(self.accesses.appends.txn[append])) not in txns:
                txns.append(writer)
                text += ", which {1} appended once"
            yield self._describe("duplicate-elements", text, tuple(txns), position)

    def find_phantoms(self) -> Iterator[Anomaly]:
        order = self.order
        is_phantom = (order.append_entry < 0) & (order.aborted_entry < 0)
        for position in np.flatnonzero(is_phantom)[:MAX_ANOMALIES].tolist():
            text = "{0} read {element} in key {key}, which was never appended"
            yield self._describe("phantom-element", text, (self._reader(position),), position)

    def find_aborted_reads(self) -> Iterator[Anomaly]:
        for position in self._find_aborted_positions()[:MAX_ANOMALIES].tolist():
            text = "{1} read {element} in key {key}, which {0} appended, and {0} was aborted"
            yield self._describe(
                "G1a", text, (self._aborted_writer(position), self._reader(position)), position
            )

    def find_dirty_updates(self) -> Iterator[Anomaly]:
        """Yield appends that follow an element of an aborted transaction."""
        order = self.order
        aborted = self._find_aborted_positions()
        aborted = aborted[aborted + 1 < len(order.key)]
        is_followed = order.key[aborted + 1] == order.key[aborted]
        has_next_writer = order.append_entry[aborted + 1] >= 0
        for position in aborted[is_followed & has_next_writer][:MAX_ANOMALIES].tolist():
            later = int(order.append_entry[position + 1])
            yield self._describe(
                "dirty-update",
                "{1} appended {later} to key {key} after {element} of {0}, which was aborted",
                (self._aborted_writer(position), self.accesses.appends.txn[later]),
                position,
                later=self.accesses.get_append(later)[2],
            )

    def _find_aborted_positions(self) -> Integers:
        return np.flatnonzero((self.order.append_entry < 0) & (self.order.aborted_entry >= 0))

    def _aborted_writer(self, position: int) -> int:
        return int(self.accesses.aborted_appends.txn[self.order.aborted_entry[position]])

    def find_internal_anomalies(self) -> Iterator[Anomaly]:
        """Yield reads that contradict what their transaction had done before."""
        for read in self.state.self_contradicting_reads[:MAX_ANOMALIES].tolist():
            _, key, value = self.accesses.get_read(read)
            text = "{0} read {value} in key {key}, contrary to its own earlier reads and appends"
            txns = (self.accesses.reads.txn[read],)
            yield self._describe("internal", text, txns, value=value, key=key)

    def find_future_and_intermediate_reads(self) -> Iterator[Anomaly]:
        """Yield the reads whose last element should not have been visible.

        In a future read, the reader's own transaction appended that element only afterwards. In an
        intermediate read (G1b), another transaction appended it, and then appended more to the key.
        """
        appends = self.accesses.appends
        reads = self.accesses.reads
        is_final = np.zeros(len(appends.txn), np.bool_)
        is_final[self.entry_by_slot[self.is_last_slot]] = True
        read, position, entry = self._find_sources(np.flatnonzero(self.state.length_before_txn > 0))
        is_own = appends.txn[entry] == reads.txn[read]
        is_later = appends.index[entry] > reads.index[read]
        for at in np.flatnonzero(is_own & is_later)[:MAX_ANOMALIES].tolist():
            text = "{0} read {element} in key {key} before it appended that itself"
            yield self._describe("future-read", text, (reads.txn[read[at]],), position[at])
        for at in np.flatnonzero(~is_own & ~is_final[entry])[:MAX_ANOMALIES].tolist():
            text = "{1} read key {key} up to {element}, between two appends of {0}"
            txns = (appends.txn[entry[at]], reads.txn[read[at]])
            yield self._describe("G1b", text, txns, position[at])

    def find_lost_updates(self) -> Iterator[Anomaly]:
        """Yield pairs of committed transactions that read and changed the same version of a key."""
        reads = self.accesses.reads
        before = self.state.length_before_txn
        code = self._encode(reads.txn[self.first_reads], reads.key[self.first_reads])
        is_update = index_in(self.code_by_slot, code) >= 0  # the reader also appended to the key
        updates = self.first_reads[is_update]

        # Two reads of a key saw the same version if they have the same length.
        earlier, later = pair_neighbours(reads.key[updates], before[updates], by=reads.txn[updates])
        for first, second in updates[np.stack([earlier, later], 1)[:MAX_ANOMALIES]].tolist():
            _, key, value = self.accesses.get_read(first)
            yield self._describe(
                "lost-update",
                "{0} and {1} both read key {key} as {value} and appended to it: one of them did "
                "not see the other",
                (reads.txn[first], reads.txn[second]),
                key=key,
                value=value,
            )

    def find_fractured_reads(self) -> Iterator[Anomaly]:
        """Yield transactions that see one append of another and miss its append to a second key."""
        return islice(self._find_all_fractured_reads(), MAX_ANOMALIES)

    def _find_all_fractured_reads(self) -> Iterator[Anomaly]:
        """Pair the reads of each transaction, filter the pairs cheaply, and check the rest."""
        key_bits = _summarize_appended_keys(self.accesses)
        for pairs in self._pair_reads():
            candidates = self._select_candidates(pairs, key_bits)
            missed = self._find_missed_appends(
                pairs.writer[candidates], pairs.other_read[candidates]
            )
            for index in np.flatnonzero(missed >= 0).tolist():
                pair = int(candidates[index])
                other_read = int(pairs.other_read[pair])
                yield self._describe(
                    "fractured-read",
                    "{1} saw {element} of {0} in key {key}, but not its {missed} in key {second}",
                    (pairs.writer[pair], self.accesses.reads.txn[other_read]),
                    pairs.seen_position[pair],
                    missed=self.accesses.get_append(int(missed[index]))[2],
                    second=self.accesses.get_read(other_read)[1],
                )

    def _select_candidates(self, pairs: _ReadPairs, key_bits: Integers) -> Integers:
        """Return the indexes of the pairs whose writer may have appended to the other key too."""
        reads = self.accesses.reads
        other_key = reads.key[pairs.other_read]
        has_two_keys = other_key != reads.key[pairs.seeing_read]
        has_two_txns = pairs.writer != reads.txn[pairs.other_read]
        may_have_appended = (key_bits[pairs.writer] & _bit(other_key)) != 0
        return np.flatnonzero(has_two_keys & has_two_txns & may_have_appended)

    def _find_missed_appends(self, writer: Integers, read: Integers) -> Integers:
        """For each pair of a transaction `writer` and a `read`, return the append that was missed.

        That is the entry of the writer's last append to the read's key. It is -1 if the read saw
        this append, or if the writer appended nothing to the key.
        """
        key = self.accesses.reads.key[read]
        code = self._encode(writer, key)
        slot = np.searchsorted(self.code_by_slot, code, side="right") - 1
        has_appended = self.code_by_slot[slot] == code

        entry = self.entry_by_slot[slot]
        position = self.order.position[entry]
        is_never_read = position < 0
        is_beyond_read = position >= self.order.key_start[key] + self.state.length_before_txn[read]
        return np.where(has_appended & (is_never_read | is_beyond_read), entry, -1)

    def _pair_reads(self) -> Iterator[_ReadPairs]:
        """Yield all pairs of first reads by one transaction, some at a time."""
        txn = self.accesses.reads.txn

        # Each part is a slice of the reads that holds whole transactions.
        for part, _ in self.accesses.split_into_parts():
            begin, end = np.searchsorted(self.first_reads, (part.start, part.stop))
            reads = self.first_reads[begin:end]
            seeing_read, position, entry = self._find_sources(
                reads[self.state.length_before_txn[reads] > 0]
            )
            writer = self.accesses.appends.txn[entry]

            # The partners of a read are all reads of its transaction, which are a slice of `reads`.
            first_partner = np.searchsorted(txn[reads], txn[seeing_read])
            partners = np.searchsorted(txn[reads], txn[seeing_read], side="right") - first_partner
            for batch in split_into_batches(partners, PAIRS_AT_ONCE):
                index = np.repeat(np.arange(batch.start, batch.stop), partners[batch])
                other_read = reads[expand_ranges(first_partner[batch], partners[batch])]
                yield _ReadPairs(seeing_read[index], position[index], writer[index], other_read)

    def _find_sources(self, read: Integers) -> tuple[Integers, Integers, Integers]:
        """Return columns (read, position, entry) for the last element of each of the given reads.

        Reads are left out if that element's append is unknown. A transaction's own appends do not
        count, as in `States.length_before_txn`.
        """
        key_start = self.order.key_start[self.accesses.reads.key[read]]
        position = key_start + self.state.length_before_txn[read] - 1
        entry = self.order.append_entry[position]
        has_writer = entry >= 0
        return read[has_writer], position[has_writer], entry[has_writer]

    def _reader(self, position: int) -> int:
        """Return a transaction that read the element at a position."""
        return int(self.accesses.reads.txn[_longest_read(self.order, position)[0]])

    def _describe(
        self,
        name: str,
        text: str,
        txns: tuple[int, ...],
        position: int | None = None,
        **values: Value,
    ) -> Anomaly:
        """Return an anomaly.

        text: a template in which {0} and {1} are the `txns`, and other fields are the `values`.
        position: if given, the element that supplies the fields {key} and {element}.
        """
        if position is not None:
            values["key"], values["element"] = _element(self.accesses, self.order, int(position))
        return build_anomaly(self.accesses.history, name, text, txns, **values)


def _summarize_appended_keys(accesses: Accesses) -> Integers:
    """Return for each transaction a 64-bit Bloom filter of the keys that it appended to."""
    appends = accesses.appends
    key_bits = np.zeros(len(accesses.history), np.int64)
    first_of_txn = np.flatnonzero(np.diff(appends.txn, prepend=-1))
    key_bits[appends.txn[first_of_txn]] = np.bitwise_or.reduceat(_bit(appends.key), first_of_txn)
    return key_bits


def _bit(key: Integers) -> Integers:
    """Return one of 64 bits for each key."""
    return 1 << (key & 63)


def _longest_read(order: Versions, position: int) -> tuple[int, int]:
    """Return the read that shows the element at a position, and its index in the list."""
    key = int(np.searchsorted(order.key_start, position, side="right")) - 1
    return int(order.longest_read[key]), position - int(order.key_start[key])


def _element(accesses: Accesses, order: Versions, position: int) -> tuple[Value, Value]:
    """Return the key and the value of the element at a position."""
    read, index = _longest_read(order, position)
    _, key, elements = accesses.get_read(read)
    assert isinstance(elements, list)
    return key, elements[index]


def make_edge_explainer(accesses: Accesses, order: Versions) -> EdgeExplainer:
    """Return a function that explains why one transaction precedes another."""

    def reason(step: Step, first: str, second: str) -> str:
        # `step` is an edge of a cycle. Its `proof` is the position of the element that justifies
        # it. An append that no read shows has no position, and is encoded as a negative number.
        is_unseen = is_write_proof(step.proof)
        if is_unseen:
            _, key, element = map(shown, accesses.get_append(decode_write_proof(step.proof)))
        else:
            key, element = map(shown, _element(accesses, order, step.proof))
        # WR is a write-read dependency, and RW and RWW are read-write anti-dependencies. The
        # remaining case is a write-write dependency.
        if step.kind == WR:
            return f"{second} read {first}'s {element} in key {key}"
        if step.kind in (RW, RWW):
            return f"{first} read key {key} without {second}'s {element}"
        why = ", since no read shows it" if is_unseen else ""
        return f"{second} appended {element} to key {key} after {first}'s append{why}"

    return reason
