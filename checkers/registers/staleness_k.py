"""Measure *k*: how many writes back a read reached. A read of the latest write has a k of 1.

The order of concurrent writes is unknown, so k gets a lower and an upper bound. For example,
write(2) overlaps write(1) and ends after it. Then write(3) runs, and then a read returns 1. Only
write(3) certainly came between, so k is at least 2. In the order of the writes' ends, k is 3. So a
limit of 1 is violated, a limit of 3 is met, and with a limit of 2 the verdict is unknown.

No clock is needed: the order of events in the journal serves as time.

An *entry* is the index of an operation in `Accesses`, and the *source* of a read is the entry
that wrote its value.

A value is *present* while the register holds it. `Spans.visible` is the time by which a written
value must have become present: the first end among its write and its reads.
`Spans.pack` packs a key and a time into one integer, so that one sorted array serves all keys.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.real_time import Spans, mask_measurable_reads
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.core.columns import Integers
from splitbrain.core.verdict import Anomaly

_WRITES_SHOWN = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Lag:
    """For each read, bounds on how many versions back it reached (its k). A fresh read has 1."""

    entry: Integers
    """The entry of each read."""
    k_at_least: Integers
    """A lower bound: the read has at least this k, however concurrent operations are ordered."""
    k_at_most: Integers
    """An upper bound: the read's k in one particular order of all operations."""

    @classmethod
    def of(cls, spans: Spans) -> Lag:
        """Count for each read the writes between its source and itself."""
        reads = np.flatnonzero(mask_measurable_reads(spans))
        writes = np.flatnonzero(spans.accesses.writes)
        key = spans.key[reads]
        read_start = spans.begin[reads]
        source = spans.accesses.source[reads]

        # When the value that each read returned was present; 0 for an initial value.
        source_visible = np.where(source >= 0, spans.visible[source], 0)
        write_starts = np.sort(spans.pack(spans.key[writes], spans.begin[writes]))
        writes_visible = np.sort(spans.pack(spans.key[writes], spans.visible[writes]))

        def count_up_to(sorted_positions: Integers, time: Integers) -> Integers:
            """Count, for each read, the writes of its key up to a time.

            The counts also include all writes of lower keys. Those cancel out, because only
            differences of two counts are used.
            """
            return np.searchsorted(sorted_positions, spans.pack(key, time), side="right")

        # A write is certainly in between if it was visible before the read began, unless it had
        # begun by the time the source was visible. Subtracting all writes of the second kind may
        # take away too many, but never too few, so this is a lower bound.
        visible_before_read = count_up_to(writes_visible, read_start - 1)
        begun_by_source = count_up_to(write_starts, source_visible)
        certainly_between = np.maximum(visible_before_read - begun_by_source, 0)

        # Any one order gives an upper bound. Order the writes by when they were visible, and place
        # each read at its start, or right after its source if that is later.
        visible_by_read = count_up_to(writes_visible, np.maximum(read_start, source_visible))
        visible_by_source = count_up_to(writes_visible, source_visible)
        between_in_one_order = visible_by_read - visible_by_source

        # A read's k also counts its source.
        return cls(
            entry=reads, k_at_least=1 + certainly_between, k_at_most=1 + between_in_one_order
        )


def check_k(
    case: RegisterHistory, spans: Spans, lag: Lag, k: int, findings: AnomalyCollector
) -> None:
    """Report reads whose lower bound exceeds k. If only upper bounds do, the verdict is unknown."""
    exceeded = np.flatnonzero(lag.k_at_least > k)
    k_at_least = int(lag.k_at_least.max(initial=1))
    k_at_most = int(lag.k_at_most.max(initial=1))
    if len(exceeded):
        worst = exceeded[np.argsort(-lag.k_at_least[exceeded], kind="stable")][:PROOFS_SHOWN]
        anomalies = [_explain_k_exceeded(case, spans, int(lag.entry[index]), k) for index in worst]
        findings.extend(anomalies, len(exceeded))
    elif k_at_most > k:
        findings.reasons.append(
            f"the smallest k lies between {k_at_least} and {k_at_most}, so that it may exceed {k}"
        )


def _explain_k_exceeded(case: RegisterHistory, spans: Spans, read_entry: int, k: int) -> Anomaly:
    source = int(case.accesses.source[read_entry])
    source_visible = int(spans.visible[source]) if source >= 0 else 0
    is_between = case.accesses.writes & (spans.key == spans.key[read_entry])
    is_between &= (spans.begin > source_visible) & (spans.visible < spans.begin[read_entry])
    writes = np.flatnonzero(is_between)
    writes = writes[np.argsort(spans.visible[writes], kind="stable")]

    older = "the initial value" if source < 0 else f"what {case.name(source)} set"
    noun = "write" if len(writes) == 1 else "writes"
    return case.anomaly(
        "k-exceeded",
        f"{case.describe(read_entry)}, {older}, although {len(writes)} "
        f"{noun} certainly came between: k is {k}",
        [
            read_entry,
            *writes[-max(k, _WRITES_SHOWN) :].tolist(),
            *([source] if source >= 0 else []),
        ],
    )
