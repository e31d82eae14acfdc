"""Positions of a few operations and the faults around them on a drawing with a true time axis.

As in the terminal, gaps are drawn in proportion, and much longer ones are shortened and marked.
All positions are percentages of the drawing's width.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation, Outcome
from splitbrain.engine.report.durations import span_text
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.operation_times import NO_TIMES, scale_of, touches

WIDTH = 100
OPEN_TAIL = 8
"""The width reserved after the last event for the open ends of operations with unknown outcomes."""
LEAST_WIDTH = 0.8
"""Minimum width of a bar, so that short faults are visible."""
CHARACTER = 2.4
"""The width of one character of an axis label, when the drawing is shown in a narrow card."""

Place = Mapping[str, object]
"""A bar, with "left", "width" and "is_open", or an axis label, with "text", "at" and "anchor"."""


class Drawing:
    """Maps operations, faults and times to positions.

    origin_ns: the time that the axis shows as 0.
    """

    def __init__(
        self,
        operations: Sequence[Operation],
        origin_ns: int | None,
        faults: Sequence[FaultLife] = (),
    ) -> None:
        self._operations = operations
        self._origin_ns = origin_ns or 0
        is_open = any(item.outcome is Outcome.INFO for item in operations)
        # The scale counts in columns. Each whole percentage from 0 to `WIDTH` is one column.
        span = WIDTH + 1 - (OPEN_TAIL if is_open else 0)
        # An event is an invocation or a completion, identified by its index in the journal. The
        # scale lists the events' `times_ns` and `columns` in order, and interpolates between them.
        self._scale, self._column_by_event = scale_of(operations, faults, span)
        times_ns = self._scale.times_ns
        self._has_times = bool(times_ns) and (len(times_ns) == 1 or times_ns[0] < times_ns[-1])

    def operation(self, operation: Operation) -> Place:
        """Return the position of an operation; with an unknown outcome it has an open end."""
        left = self._column_by_event[operation.invoke_index]
        ended = operation.complete_index
        right = left + LEAST_WIDTH if ended is None else self._column_by_event[ended]
        return _place_bar(left, right, is_open=operation.outcome is Outcome.INFO)

    def fault(self, fault: FaultLife) -> Place | None:
        """Return the position of a fault; None if it was not active during these operations.

        "injecting" is the width of its beginning, in which it had not taken hold yet.
        """
        if not self._operations or not touches(fault, self._operations):
            return None
        end_ns = fault.healed_ns
        last_ns = self._scale.times_ns[-1]
        # A fault that outlasts the last event reaches the right edge.
        right = WIDTH if end_ns is None or end_ns > last_ns else self._scale.column_at(end_ns)

        # Nodes can have felt the fault from `earliest_ns` on, and certainly had by `latest_ns`.
        left = self._scale.column_at(fault.earliest_ns)
        took_hold_at = (
            right
            if fault.latest_ns > last_ns
            else min(self._scale.column_at(fault.latest_ns), right)
        )
        return {**_place_bar(left, right, is_open=False), "injecting": took_hold_at - left}

    @property
    def breaks(self) -> Sequence[int]:
        """The positions at which time is left out."""
        return self._scale.break_columns()

    def axis(self) -> Sequence[Place]:
        """Return the times of events, as many as fit, and a mark where time is left out."""
        if not self._has_times:
            # A history file may have no times, so that all events have the same one.
            return [{"text": NO_TIMES, "at": 0, "anchor": "start"}] if self._operations else []
        # Times are written as in stories. "480 ms" would look like a duration.
        times_ns = [time_ns - self._origin_ns for time_ns in self._scale.times_ns]
        marks = [
            (column, span_text(time_ns, time_ns))
            for column, time_ns in zip(self._scale.columns, times_ns, strict=True)
        ]

        # Where labels collide, the two ends of the axis win, then the breaks, then the other times.
        breaks = [(column, UNICODE.broken) for column in self.breaks]
        return [
            {"text": text, "at": column, "anchor": _choose_anchor(column, text)}
            for column, text in _select_fitting_labels([marks[0], marks[-1], *breaks, *marks[1:-1]])
        ]


def _place_bar(left: float, right: float, *, is_open: bool) -> Place:
    left = min(left, WIDTH - LEAST_WIDTH)
    return {"left": left, "width": max(right - left, LEAST_WIDTH), "is_open": is_open}


def _select_fitting_labels(marks: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Yield the marks whose text does not overlap that of earlier ones, or repeat it."""
    taken: list[tuple[float, float]] = []
    texts: set[str] = set()  # nearly simultaneous events may have the same label
    for column, text in marks:
        length = len(text) * CHARACTER
        share_on_left = {"start": 0.0, "middle": 0.5, "end": 1.0}[_choose_anchor(column, text)]
        left = column - share_on_left * length
        right = column + (1 - share_on_left) * length
        # Only the sign for a break in the axis may appear several times.
        is_new = text not in texts or text == UNICODE.broken
        if is_new and all(
            right + 1 < taken_left or left > taken_right + 1 for taken_left, taken_right in taken
        ):
            taken.append((left, right))
            texts.add(text)
            yield column, text


def _choose_anchor(column: int, text: str) -> str:
    """Return which end of a text is at its position: texts stay within the drawing."""
    half = len(text) * CHARACTER / 2
    return "start" if column < half else "end" if column > WIDTH - half else "middle"
