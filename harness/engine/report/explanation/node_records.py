"""Dates the records of the nodes' traces by the run's clock.

Reports show records beside operations and faults, which the controller times by the run's clock.
A record has only its node's clocks: the wall clock "wall_ns", and the monotonic clock "boot_ns".
Its time on the run's clock is a `Span`, from the earliest possible time to the latest:

    the node's wall clock was                    the span is
    never skewed by a fault                      exact, from the wall clock
    skewed, but not near the time of the record  exact, from the wall clock
    perhaps skewed at that time                  rough, from the monotonic clock
    skewed, and the node also rebooted           unknown, since a reboot resets the monotonic clock
"""

from collections.abc import Collection, Iterable, Iterator

from splitbrain.analysis.node_time import Span
from splitbrain.analysis.trace_events import Record, records_with
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife, nodes_hit
from splitbrain.core.value import Value

DRIFT = 0.03
"""No monotonic clock runs faster or slower by more than this share."""


class NodeRecords:
    """The trace records of nodes, with their times."""

    def __init__(self, evidence: Evidence, faults: Iterable[FaultLife]) -> None:
        self._traces = evidence.traces or {}
        self._epoch_ns = evidence.epoch_ns
        """The wall-clock time at which the run's clock was 0; None if it was not recorded."""
        self._offsets: dict[str, int] = {}
        """By node, how wrong its clock was before any fault."""
        for _, sample in evidence.clocks or ():
            # Only a node's first sample counts, and only if it exceeds the error of measurement.
            is_off = abs(sample.offset_ns) > sample.uncertainty_ns
            self._offsets.setdefault(sample.node, sample.offset_ns if is_off else 0)
        held = [fault for fault in faults if fault.took_hold]
        self._skews = [fault for fault in held if Effect.CHANGES_CLOCKS in fault.effects]
        self.skewed = nodes_hit(held, Effect.CHANGES_CLOCKS)
        """Nodes whose wall clocks were wrong at some time."""
        self._rebooted = nodes_hit(held, Effect.REBOOTS)
        self._first_records: dict[str, Record] = {}

    def list_dated(self, node: str, events: Collection[str]) -> Iterator[tuple[Span, Record]]:
        """Yield a node's records of some events in order, except those that cannot be dated."""
        for record in records_with(self._traces[node], events) if node in self._traces else ():
            if span := self.span_at(node, record):
                yield span, record

    def span_of(self, proof: Value) -> Span | None:
        """Return when a record that proves an anomaly was written; None if that is not known."""
        match proof:
            case {"node": str(node), "wall_ns": int()} if isinstance(proof, dict):
                return self.span_at(node, proof)
            case {"node": str(node), "event": str(event), "seq": int(seq), "boot": str(boot)}:
                # The proof has no time, so look up the full record in the trace. It is identified
                # by the start of the daemon ("boot") and its sequence number.
                for span, record in self.list_dated(node, [event]):
                    if (record.get("seq"), record.get("boot")) == (seq, boot):
                        return span
        return None

    def can_date(self, node: str, time_ns: int | None) -> bool:
        """Return whether it is known which of a node's records came before a time, or the end.

        time_ns: None stands for the end of the run. For a time during a skew the answer is False,
        because the records around it have only rough times.
        """
        if node not in self.skewed:
            return self._epoch_ns is not None
        skews = (fault for fault in self._skews if node in fault.hit(Effect.CHANGES_CLOCKS))
        is_skewed = time_ns is not None and any(skew.overlaps(time_ns, time_ns) for skew in skews)
        return not is_skewed and node not in self._rebooted

    def of_true_clock(self, node: str, wall_ns: Value) -> int | None:
        """Return the run's time for a time of a node's wall clock that no fault has skewed."""
        if self._epoch_ns is None or not isinstance(wall_ns, int):
            return None
        return wall_ns - self._epoch_ns - self._offsets.get(node, 0)

    def span_at(self, node: str, record: Record) -> Span | None:
        """Return when a record of a node's trace was written; None if that is not known."""
        if node in self.skewed:
            rough_span = self._by_monotonic_clock(node, record)
            skews = (fault for fault in self._skews if node in fault.hit(Effect.CHANGES_CLOCKS))
            if rough_span is None or any(fault.overlaps(*rough_span) for fault in skews):
                return rough_span
        time_ns = self.of_true_clock(node, record.get("wall_ns"))
        return None if time_ns is None else Span(time_ns, time_ns)

    def _by_monotonic_clock(self, node: str, record: Record) -> Span | None:
        """Date a record by how long after the node's first record it was written.

        The first record's wall clock is taken to be right. "boot_ns" is the node's monotonic clock,
        whose possible error grows with the elapsed time.
        """
        if node in self._rebooted or node not in self._traces:  # a reboot resets that clock
            return None
        if node not in self._first_records:
            self._first_records[node] = next(iter(self._traces[node].records), {})
        first = self._first_records[node]
        first_ns = self.of_true_clock(node, first.get("wall_ns"))
        first_boot_ns = first.get("boot_ns")
        boot_ns = record.get("boot_ns")
        if first_ns is None or not isinstance(first_boot_ns, int) or not isinstance(boot_ns, int):
            return None
        time_ns = first_ns + boot_ns - first_boot_ns
        error_ns = round(DRIFT * abs(boot_ns - first_boot_ns))
        return Span(time_ns - error_ns, time_ns + error_ns)
