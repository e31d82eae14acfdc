"""Finds the moments of a recorded run at which all nodes can crash at once, and cuts its history.

A *moment* lies just before one file operation of one node. Each other node has then done its
operations up to that time, so the files of all nodes form a consistent cut. A moment is left out
if that is not certain: a record has a gap by then, or the order of two nodes' changes is unknown.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from msgspec import structs

from splitbrain.core.crash_states import HistoryRecord
from splitbrain.core.file_operations import FileOperation, FilePoint, FileRecord
from splitbrain.core.journal import Complete, Invoke, Observe, Record

_NEXT_PROCESS = 100_000
_CUT_OFF = "the nodes crashed"


@dataclass(frozen=True, slots=True)
class Moment:
    """A time at which the nodes crash."""

    at_ns: int
    counts: tuple[int, ...]
    """For each record, how many of its operations are done."""
    node: str = ""
    operation: FileOperation | None = None
    """The one that this node was about to perform; None at the end of the recording."""

    @property
    def point(self) -> FilePoint | None:
        return None if self.operation is None else self.operation.point


def list_moments(records: Sequence[FileRecord]) -> Iterator[Moment]:
    """Yield the moments in their order."""
    gaps_ns = [record.first_gap.at_ns for record in records if record.first_gap]
    margin_ns = 2 * max(record.clock_error_ns for record in records)
    steps = sorted(
        (operation.at_ns, number, count)
        for number, record in enumerate(records)
        for count, operation in enumerate(record.operations)
    )

    def is_certain(number: int, count: int, at_ns: int) -> bool:
        """Return whether another node has done exactly so many operations at a time."""
        return all(records[number].count_at(at_ns + it) == count for it in (-margin_ns, margin_ns))

    counts = [0] * len(records)
    for at_ns, number, count in steps:
        if any(gap_ns <= at_ns for gap_ns in gaps_ns) or count > records[number].exact_count:
            return
        operation = records[number].operations[count]
        others = (other for other in range(len(records)) if other != number)
        if operation.point is not None and all(is_certain(it, counts[it], at_ns) for it in others):
            yield Moment(at_ns, tuple(counts), records[number].node, operation)
        counts[number] += 1
    if not gaps_ns:
        yield Moment(min(record.ended_ns for record in records), tuple(counts))


def cut_history(
    journal: Sequence[Record], since_ns: int, crash_ns: int, error_ns: int
) -> tuple[HistoryRecord, ...]:
    """Return the history up to a crash, as `RestoreImage` takes it. Open operations are unknown.

    error_ns: by how much the time of the crash may be off.
    """
    history: list[HistoryRecord] = []
    positions: dict[int, int] = {}
    """By their index in the journal, the positions of the invocations that are open."""
    restarts: Counter[int] = Counter()
    for index, record in enumerate(journal):
        if not isinstance(record, Invoke | Complete | Observe) or record.time_ns <= since_ns:
            continue
        time_ns = record.time_ns - crash_ns
        if isinstance(record, Invoke) and time_ns < error_ns:
            positions[index] = len(history)
            process = record.process + restarts[record.process] * _NEXT_PROCESS
            history.append(structs.replace(record, process=process, time_ns=min(time_ns, 0)))
        elif isinstance(record, Complete) and record.invoke in positions:
            if time_ns < -error_ns:
                position = positions.pop(record.invoke)
                history.append(structs.replace(record, invoke=position, time_ns=time_ns))
            else:  # after an unknown outcome, its client is another process
                invoke = journal[record.invoke]
                assert isinstance(invoke, Invoke)
                restarts[invoke.process] += 1
        elif isinstance(record, Observe) and time_ns < -error_ns:
            history.append(structs.replace(record, time_ns=time_ns))
    history += [
        Complete(invoke=position, outcome="info", time_ns=0, error=_CUT_OFF)
        for position in positions.values()
    ]
    return tuple(history)
