"""When the operations of a drawing begin and end, and where that is on its axis.

An event is the invocation or the completion of an operation.
"""

from collections.abc import Iterable, Sequence
from itertools import accumulate

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation
from splitbrain.engine.report.time_scale import TimeScale, scale

NO_TIMES = "in this order; the history has no times"
_FAULT_INDEX = -1
"""Stands for a journal index in the marks for faults. No event has it."""


def end_ns(operation: Operation) -> int:
    """Return when an operation completed, or when it began if it never did."""
    return operation.start_ns if operation.end_ns is None else operation.end_ns


def event_times(operations: Iterable[Operation]) -> list[tuple[int, int]]:
    """Return the events as (index in the journal, time), in the order of the journal."""
    begun = {(item.invoke_index, item.start_ns) for item in operations}
    ended = {
        (item.complete_index, end_ns(item))
        for item in operations
        if item.complete_index is not None
    }
    return sorted(begun | ended)


def window_ns(operations: Sequence[Operation]) -> tuple[int, int]:
    """Return the first and the last time of some operations."""
    return min(item.start_ns for item in operations), max(map(end_ns, operations))


def touches(fault: FaultLife, operations: Sequence[Operation]) -> bool:
    """Return whether a fault was active at any time during these operations."""
    return fault.overlaps(*window_ns(operations))


def scale_of(
    operations: Sequence[Operation], faults: Sequence[FaultLife], span: int
) -> tuple[TimeScale, dict[int, int]]:
    """Return the scale of a drawing, and the columns of the operations' events by their indexes.

    If gaps are shortened, the ends of faults are on the scale too. Otherwise a long fault within
    such a gap would be drawn shorter than a brief operation.

    span: the number of columns.
    """
    events = event_times(operations)

    # The journal's order is what counts, so a time that goes backwards is raised to the one before.
    times_ns = [*accumulate((time_ns for _, time_ns in events), max)]
    marks = [(time_ns, index) for time_ns, (index, _) in zip(times_ns, events, strict=True)]

    has_shortened_gaps = any(scale(times_ns, span).broken)
    if has_shortened_gaps:
        fault_ends_ns = _collect_fault_ends(faults, times_ns[0], times_ns[-1])
        if len(marks) + len(fault_ends_ns) <= span:
            marks += [(time_ns, _FAULT_INDEX) for time_ns in fault_ends_ns]
            marks.sort()

    time_scale = scale([time_ns for time_ns, _ in marks], span, splits=len(marks) - len(events))
    return time_scale, {index: at for (_, index), at in zip(marks, time_scale.columns, strict=True)}


def _collect_fault_ends(faults: Sequence[FaultLife], first_ns: int, last_ns: int) -> set[int]:
    """Return the times within a period at which a fault that took hold began or was healed."""
    held = [fault for fault in faults if fault.took_hold]
    ends_ns = [time_ns for fault in held for time_ns in (fault.earliest_ns, fault.healed_ns)]
    return {time_ns for time_ns in ends_ns if time_ns and first_ns < time_ns < last_ns}
