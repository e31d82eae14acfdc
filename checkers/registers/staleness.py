"""Staleness: how old reads are, in time and in versions.

Golab, Li and Shah, "Analyzing consistency properties for fun and profit", PODC 2011: a history is
delta-atomic if it is linearizable after every read is moved to begin delta earlier. It is
linearizable unless a key has two values A and B such that it must have held A before B, and also B
before A (Gibbons and Korach 1997).

Golab, Hurwitz and Li, "On the k-atomicity-verification problem", ICDCS 2013: a history is k-atomic
if, in some order that agrees with real time, each read returns one of the last k writes before it.

For example, write(1) is followed by write(2), which ends at 10 ms. A read that begins at 15 ms and
returns 1 has a delta of 5 ms, and a k of 2.

If neither `delta_ms` nor `k` is set, the checker only reports statistics.

Three helpers do the measuring:

- `Spans` has the start and the end of each read and write.
- `Zones` has the time in which each value must have been present, from which delta follows. It is
  None for a history without clock times.
- `Lag` has a lower and an upper bound on the k of each read. They may differ, because the order of
  concurrent writes is unknown.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass

from splitbrain.checkers.registers.real_time import (
    Spans,
    add_future_reads,
    find_future_reads,
    measure_spans,
)
from splitbrain.checkers.registers.register_checker import (
    RegisterChecker,
    RegisterHistory,
    require_reads,
)
from splitbrain.checkers.registers.staleness_delta import Zones, check_delta
from splitbrain.checkers.registers.staleness_k import Lag, check_k
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.errors import UsageError
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict, figures


@dataclass(frozen=True)
class Staleness(RegisterChecker):
    """Checker that measures staleness and compares it with bounds."""

    delta_ms: float | None = None
    """Allowed staleness in milliseconds."""
    k: int | None = None
    """A read must return one of the last k versions. A compare-and-set counts only as a write."""

    name = "staleness"

    def __post_init__(self) -> None:
        delta_ms = self.delta_ms
        k = self.k
        is_time = delta_ms is None or (type(delta_ms) in (int, float) and 0 <= delta_ms < math.inf)
        is_count = k is None or (type(k) is int and k >= 1)
        if not (is_time and is_count):
            raise UsageError("staleness needs a delta_ms of 0 or more and a whole k of 1 or more")

    def _check(self, cases: Iterable[RegisterHistory]) -> Verdict:
        """Return only statistics if no bound is set. Otherwise the base class calls `_judge`.

        cases: the parts of the history. In their `accesses`, each read is matched to its write.
        """
        if self.delta_ms is None and self.k is None:
            (case,) = cases  # this checker does not split the history
            spans = measure_spans(case.accesses)
            measured = _compute_figures(spans, Lag.of(spans), Zones.of(case.accesses))
            return figures(**case.stats(), **measured)
        return super()._check(cases)

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        """Add the statistics, and the reads that exceed a bound, to `findings`."""
        spans = measure_spans(case.accesses)
        zones = Zones.of(case.accesses)
        lag = Lag.of(spans)
        findings.stats.update(_compute_figures(spans, lag, zones))

        # A *future read* ended before the write of its value began. No bound allows that.
        add_future_reads(case, spans, findings)
        if self.delta_ms is not None:
            check_delta(case, zones, self.delta_ms, findings)
        if self.k is not None:
            check_k(case, spans, lag, self.k, findings)

        # If no read could be measured, the verdict is unknown instead of valid.
        measured_read_count = len(lag.entry)
        require_reads(measured_read_count, findings)


def _compute_figures(spans: Spans, lag: Lag, zones: Zones | None) -> dict[str, Value]:
    return {
        "reads": len(lag.entry),
        "future_reads": len(find_future_reads(spans)),
        "stale_reads": int((lag.k_at_least > 1).sum()),
        "k_at_least": int(lag.k_at_least.max(initial=1)),
        "k_at_most": int(lag.k_at_most.max(initial=1)),
        "delta_ms": None if zones is None else zones.to_ms(zones.find_smallest_delta()),
    }
