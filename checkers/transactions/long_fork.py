"""Long forks: two readers see two writes in opposite orders.

Each key is written once. A read of a group of keys shows which of them had been written, so of any
two reads of a group, one must see everything that the other sees. Snapshot isolation guarantees
this, parallel snapshot isolation does not (Sovran, Power, Aguilera and Li, "Transactional storage
for geo-replicated systems", SOSP 2011).

For example, x and y are both written. One reader finds only x, and another only y. No single order
of the two writes explains both.

The written keys of a group are a set that only grows, and `set.presence.find_forks` does the
check.

`Accesses` also serves checkers of lists, and treats a register as a list of at most one element.
So its `appends` are the writes here. A read has the `length` 0 if it found the initial value, and
1 otherwise.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.set.contents import ReadResults
from splitbrain.checkers.data_types.set.presence import Fork, find_forks
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.checkers.shared.shapes import EVERY_OPERATION, Shape, build_transaction_form
from splitbrain.checkers.transactions.accesses import (
    READ,
    WRITE,
    Accesses,
    split_register_transactions,
)
from splitbrain.checkers.transactions.versions import number_pairs
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.verdict import Verdict, unknown


@dataclass(frozen=True)
class LongFork(HistoryChecker):
    """Checker for transactions that write a single key or read a whole group of keys."""

    group_size: int | None = None
    """Number of keys in a group. None: as many as each read has."""

    name = "long-fork"
    shapes: ClassVar = {EVERY_OPERATION: Shape(argument=build_transaction_form(*READ, *WRITE))}
    unchecked = "stale reads and lost writes"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        accesses = split_register_transactions(history, Facts(evidence.facts).initial)
        reads = accesses.reads
        if not len(reads.txn):
            return build_vacuous_verdict(evidence, "no group of keys was read")

        # Each item of `reads` is the read of one key, and keys are numbered. A *reader* is a
        # transaction that reads. If row 4 reads the keys 0 and 1, and row 9 the keys 2 and 3:
        #
        #     reads.txn        4 4 9 9        reader_rows       4 9
        #     reads.key        0 1 2 3        group_by_reader   0 2
        #     reader_by_read   0 0 1 1
        reader_rows, reader_by_read = np.unique(reads.txn, return_inverse=True)
        # A group is identified by its smallest key.
        group_by_reader = np.full(len(reader_rows), np.iinfo(np.int64).max)
        np.minimum.at(group_by_reader, reader_by_read, reads.key)

        why = self._explain_unsupported(accesses, reader_by_read, group_by_reader)
        if why is not None:
            return unknown(why)

        # Reads do not show whether they saw a null that was written, or the initial one.
        keys_set_to_null = accesses.appends.key[accesses.appends.element == accesses.null_element]
        saw_write = (reads.length > 0) & ~np.isin(reads.key, keys_set_to_null)

        # `read_results` has, for each reader, the set of keys that it found written. Those of
        # reader n lie from `offsets[n]` to `offsets[n + 1]`. All keys are below `key_limit`.
        offsets = np.searchsorted(reader_by_read[saw_write], np.arange(len(reader_rows) + 1))
        read_results = ReadResults.of(offsets, reads.key[saw_write], accesses.key_limit)

        def describe(fork: Fork) -> Description:
            first_txn = int(reader_rows[fork.first_read])
            second_txn = int(reader_rows[fork.second_read])
            first = _format_key(accesses, first_txn, fork.only_in_first)
            second = _format_key(accesses, second_txn, fork.only_in_second)
            text = (
                f"{Phrases().name(history[first_txn])} saw the write of key {first} "
                f"and not that of {second}, {Phrases().name(history[second_txn])} "
                f"saw that of {second} and not that of {first}"
            )
            return text, [history[first_txn], history[second_txn]]

        findings = [Violations("long-fork", [*find_forks(group_by_reader, read_results)], describe)]
        return build_verdict(
            findings, {"reads": len(reader_rows)}, _explain_doubts(accesses, keys_set_to_null)
        )

    def _explain_unsupported(
        self, accesses: Accesses, reader_by_read: Integers, group_by_reader: Integers
    ) -> str | None:
        """Return why these transactions are not a long-fork test, None if they are."""
        reads = accesses.reads
        keys_per_reader = np.bincount(reader_by_read)
        if np.isin(accesses.appends.txn, reads.txn).any():
            return "a transaction both reads and writes: use rw-register"
        if self.group_size is not None and (keys_per_reader != self.group_size).any():
            wrong_size = int(keys_per_reader[keys_per_reader != self.group_size][0])
            return f"a read has {wrong_size} keys, not a whole group"

        # List the distinct pairs of key and group: pack each pair into one integer for `unique`,
        # and unpack it with `divmod`. A key that then occurs twice is in two groups.
        key_and_group = reads.key * accesses.key_limit + group_by_reader[reader_by_read]
        sorted_keys, group_of_key = np.divmod(np.unique(key_and_group), accesses.key_limit)
        if (np.diff(sorted_keys) == 0).any():
            return "groups of keys overlap: each key must be read with the same others"

        # Each transaction must read every key of its group exactly once.
        reader_and_key = reader_by_read * accesses.key_limit + reads.key
        has_repeats = len(np.unique(reader_and_key)) < len(reader_and_key)
        keys_per_group = np.bincount(group_of_key)
        if has_repeats or (keys_per_reader != keys_per_group[group_by_reader]).any():
            return "groups of keys differ: each key must be read with the same others, and once"
        return None


def _format_key(accesses: Accesses, txn: int, key_number: int) -> str:
    """Return the text of a key that a transaction read."""
    is_match = (accesses.reads.txn == txn) & (accesses.reads.key == key_number)
    _, key, _ = accesses.get_read(int(np.argmax(is_match)))
    return shown(key)


def _explain_doubts(accesses: Accesses, keys_set_to_null: Integers) -> Sequence[str]:
    """Return the reasons for which a long fork may have been missed."""
    writes = accesses.appends
    reads = accesses.reads
    reasons = []
    if len(keys_set_to_null):
        reasons.append("null was written, which is also read before any write")
    if len(np.unique(writes.key)) < len(writes.key):
        reasons.append("a key is written twice, and its reads are only compared with the first")
    # Give equal pairs of key and value the same code, to look up the reads among the writes.
    codes, _ = number_pairs(
        np.concatenate([writes.key, reads.key[reads.length > 0]]),
        np.concatenate([writes.element, reads.elements]),
    )
    written, read = np.split(codes, [len(writes.key)])
    if not np.isin(read, written).all():
        reasons.append("a read returned what no successful write of its key had written")
    return [f"{why}: rw-register may decide" for why in reasons]
