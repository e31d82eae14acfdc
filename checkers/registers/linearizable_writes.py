"""Linearizable writes: changes take effect in real-time order, while reads may be stale.

Systems that order changes by consensus or at one primary, and answer reads from a replica, promise
this (Hunt et al., "ZooKeeper", USENIX ATC 2010, section 2.3). The history is checked without its
reads. A compare-and-set that did not match is left out too, since it may have compared with a stale
read. What remains to observe is the value that each successful compare-and-set replaced.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Literal

from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.sequential import Sequential
from splitbrain.checkers.registers.staleness import Staleness
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.guarantee import ANY_VERSION
from splitbrain.core.history import OK_CODE
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Verdict, figures, find_worst_status, unknown


class LinearizableWrites(Checker):
    """Checker for the writes and compare-and-sets of registers.

    time_limit_s, memory_mb: as for `Linearizable`.
    reads: the level at which the reads are judged too, "eventual" or "sequential"; by default not.
    """

    name = "linearizable-writes"
    relies_on_final_reads = False
    needs = frozenset({Need.HISTORY})

    def __init__(
        self,
        time_limit_s: float = 60,
        memory_mb: int = 2048,
        reads: Literal["eventual", "sequential"] | None = None,
    ) -> None:
        # With None, only the writes are checked, and the reads are ignored.
        self._reads = reads
        self._limits: dict[str, Value] = {"time_limit_s": time_limit_s, "memory_mb": memory_mb}
        self._linearizable = Linearizable(None, time_limit_s, memory_mb)

    def parameters(self) -> Mapping[str, Value]:
        return {**self._limits, "reads": self._reads}

    def check(self, evidence: Evidence) -> Verdict:
        write_verdict = self._check_writes(evidence)
        if self._reads is None:
            return write_verdict

        # At the level "eventual", a read may return any value that was written before, however old.
        checker = Sequential() if self._reads == "sequential" else Staleness(k=ANY_VERSION)
        read_verdict = checker.check(evidence)
        verdicts = (write_verdict, read_verdict)
        return Verdict(
            status=find_worst_status(verdicts),
            anomalies=tuple(anomaly for verdict in verdicts for anomaly in verdict.anomalies),
            reasons=tuple(reason for verdict in verdicts for reason in verdict.reasons),
            stats={**read_verdict.stats, **write_verdict.stats},
        )

    def _check_writes(self, evidence: Evidence) -> Verdict:
        history = evidence.history
        if history is None or not history.took_effect.any():
            return unknown("no operation succeeded")

        is_cas = history.is_f("cas")
        matched_count = int((is_cas & history.took_effect).sum())
        if not matched_count:
            # Plain writes observe no value, so they are always linearizable. Return only a
            # statistic, which makes the run neither valid nor invalid.
            return figures(compare_and_sets=0)

        is_unmatched_cas = is_cas & (history.outcome == OK_CODE) & ~history.applied
        changes = history.take(~history.is_f("read") & ~is_unmatched_cas)
        verdict = self._linearizable.check(evidence.with_history(changes))
        return replace(verdict, stats={**verdict.stats, "compare_and_sets": matched_count})
