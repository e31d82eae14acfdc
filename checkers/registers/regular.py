"""Regularity: a read returns the last write completed before it began, or a concurrent write.

Lamport, "On interprocess communication", 1986. With several writers: no completed write may lie
strictly between a read and the write that it returned (Shao, Welch, Pierce and Lee, "Multiwriter
consistency conditions for shared memory registers", 2011). Quorums with R+W>N guarantee this and no
more: of two reads concurrent with one write, the first may see it and the second miss it. That is a
*new-old inversion*, which linearizability forbids.

For example, write(1) ends, and then write(2) runs from 10 s to 20 s:

    a read from   that returns   is
    12 to 13 s    1 or 2         allowed, whatever other reads returned
    21 to 22 s    1              a stale read
    8 to 9 s      2              a future read
"""

from collections.abc import Iterable

import numpy as np

from splitbrain.checkers.registers.linearizability.clusters import group_by_kind
from splitbrain.checkers.registers.linearizability.lost_writes import find_lost_writes
from splitbrain.checkers.registers.models import CasRegister
from splitbrain.checkers.registers.real_time import (
    add_future_reads,
    add_stale_reads,
    count_new_old_inversions,
    find_stale_reads,
    measure_spans,
)
from splitbrain.checkers.registers.register_checker import RegisterChecker, RegisterHistory
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.checkers.shared.key_batches import key_batches, sum_stats
from splitbrain.core.columns import Integers
from splitbrain.core.history import History
from splitbrain.core.verdict import LOST_WRITES


class Regular(RegisterChecker):
    """Checker for regularity.

    Judges each read by itself. New-old inversions are allowed, and counted.
    """

    name = "regular"

    def _split_history(self, history: History) -> Iterable[History]:
        # Keys are independent, so a long history is judged a few keys at a time.
        return key_batches(history)

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        # `accesses` has the reads and writes as arrays, and `spans` adds when each began and ended.
        spans = measure_spans(case.accesses)

        # These are parallel arrays of indexes into `accesses`: each stale read, and a newer write
        # that it missed. *Ambiguous* reads, whose value has several possible writers, are not among
        # them, but can still show a lost write.
        stale_reads, missed_writes = find_stale_reads(spans)
        if len(stale_reads) or len(case.accesses.ambiguous):
            explained_rows = _report_lost_writes(case, findings)
            is_only_stale = ~np.isin(case.accesses.row[stale_reads], explained_rows)
            stale_reads = stale_reads[is_only_stale]
            missed_writes = missed_writes[is_only_stale]

        add_stale_reads(case, stale_reads, missed_writes, findings)
        add_future_reads(case, spans, findings)
        findings.stats = sum_stats(
            findings.stats, {"new_old_inversions": count_new_old_inversions(spans)}
        )


def _report_lost_writes(case: RegisterHistory, findings: AnomalyCollector) -> Integers:
    """Add the lost writes to the findings, and return the rows of the reads that missed them.

    Stale reads that last until the end of the history are reported as one lost write, and not one
    by one. All lost writes are counted, but only the first few are described.
    """
    rows_by_kind = group_by_kind(case.history, CasRegister(), case.initial)
    lost = find_lost_writes(case.history, rows_by_kind, is_linearizable=False)
    keys = lost.keys.tolist()
    anomalies = [lost.build_proof(key).anomaly(case.phrases) for key in keys[:PROOFS_SHOWN]]
    findings.extend(anomalies, len(keys))
    if keys:
        findings.stats = sum_stats(findings.stats, {LOST_WRITES: lost.invoke_indexes()})
    return lost.late_reads
