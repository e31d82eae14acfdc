"""Draws a few operations on a time line: one row for each process, and for each active fault.

The order is exact: an operation that completed before another began ends to the left of it, and
concurrent operations overlap, according to the journal. Lengths are only approximate.

A lane is the part of the drawing for one process or fault. It has a name in the left margin, and
bars in the area beside that. `Layout` turns operations and faults into bars, and a `_Canvas` finds
room for their labels. A break mark shows where a long gap in time was shortened.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import count, groupby

from rich.cells import cell_len
from rich.text import Text

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import moment_text
from splitbrain.engine.report.glyphs import UNICODE, Glyphs
from splitbrain.engine.report.operation_text import is_transaction, operation_text
from splitbrain.engine.report.operation_times import NO_TIMES, scale_of, touches
from splitbrain.engine.report.transaction_text import (
    named_elements,
    transaction_names,
    transaction_text,
)

MARGIN = 2
NAME_LIMIT = 18
LEAST_AREA = 20
APART = 4
"""Minimum blanks between a label on the left of its bar and the previous operation's bar."""

OPEN_TAIL = 5
"""The columns reserved after the last event for the arrows of operations with unknown outcomes."""

_COLOURS = {Outcome.OK: "cyan", Outcome.FAIL: "red", Outcome.INFO: "yellow"}
_SHADE = "magenta"
_FAINT = "dim"
_BAR_ROW = 0
"""The row of a canvas that has the bars. Rows are numbered upwards from it."""


@dataclass(frozen=True, slots=True)
class Bar:
    """A bar between two columns, inclusive, with its label."""

    left: int
    right: int
    drawn: str
    """The characters of the bar itself, without its label."""
    label: str
    style: str


class _Canvas:
    """The rows of one lane: bars at the bottom, and labels that did not fit beside them above."""

    def __init__(self, width: int) -> None:
        self.width = width
        self.has_stray_label = False
        """Whether a label is neither beside its bar nor directly above its beginning."""
        self._rows: defaultdict[int, list[tuple[int, str, str]]] = defaultdict(list)
        """The pieces of each row, as (column, text, style)."""

    def put(self, row: int, column: int, text: str, style: str) -> None:
        self._rows[row].append((column, text, style))

    def is_free(self, row: int, left: int, right: int) -> bool:
        """Return whether these columns, and one on either side, are empty in this row."""
        if left < 0 or right >= self.width:
            return False
        return all(
            right + 1 < column or left - 1 >= column + cell_len(text)
            for column, text, _ in self._rows[row]
        )

    def find_free_row(self, left: int, right: int) -> int:
        """Return the first row above the bars in which these columns are empty."""
        return next(row for row in count(_BAR_ROW + 1) if self.is_free(row, left, right))

    def lines(self) -> list[Text]:
        lines = []
        for _, parts in sorted(self._rows.items(), reverse=True):
            line = Text()
            for column, text, style in sorted(parts):
                line.append(" " * (column - line.cell_len))
                line.append(text, style)
            lines.append(line)
        return lines


def draw(
    operations: Sequence[Operation],
    faults: Sequence[FaultLife],
    width: int,
    *,
    glyphs: Glyphs = UNICODE,
    origin_ns: int | None = None,
    anomaly: Anomaly | None = None,
) -> list[Text]:
    """Draw operations and the faults around them, in lines of at most `width` cells.

    origin_ns: the zero of the first label on the axis. Faults that were not active between the
    first event and the last are omitted.
    anomaly: the anomaly that the operations prove. Transactions are labelled with their names in
    that anomaly, and their reads and writes are listed below the drawing.
    """
    if not operations:
        return []
    ordered = sorted(operations, key=lambda operation: operation.invoke_index)
    active_faults = [fault for fault in faults if touches(fault, ordered)]
    processes: dict[int, list[Operation]] = {}
    for item in ordered:
        processes.setdefault(item.process, []).append(item)

    names = [fault.id for fault in active_faults]
    names += [_name_process(process, items) for process, items in processes.items()]
    names = [glyphs.text(name, NAME_LIMIT) for name in names]
    margin = max(map(cell_len, names)) + MARGIN
    area = max(LEAST_AREA, width - margin)

    layout = Layout(ordered, area, glyphs, active_faults)
    transaction_labels = transaction_names(anomaly) if anomaly else {}
    lanes = [[layout.shade(fault)] for fault in active_faults]
    lanes += [_make_process_bars(items, layout, transaction_labels) for items in processes.values()]

    lines: list[Text] = []
    for name, bars in zip(names, lanes, strict=True):
        lines += _draw_lane(name, bars, margin, area)
    lines.append(Text(" " * margin).append_text(layout.axis(origin_ns)))

    # A cycle has a drawing of its own, which spells out its transactions.
    if anomaly and transaction_labels and not anomaly.cycle:
        lines += _spell_out_transactions(operations, anomaly, width, glyphs)
    return lines


def _collect_nodes(operations: Sequence[Operation]) -> set[str]:
    return {operation.node for operation in operations if operation.node is not None}


def _name_process(process: int, operations: Sequence[Operation]) -> str:
    """Return "p3", or "p3 n1" if the process used only that node."""
    nodes = _collect_nodes(operations)
    return f"p{process} {nodes.pop()}" if len(nodes) == 1 else f"p{process}"


def _make_process_bars(
    operations: Sequence[Operation], layout: Layout, transaction_labels: Mapping[int, str]
) -> list[Bar]:
    """Return the bars of one process. If it used several nodes, each label names its node."""
    has_several_nodes = len(_collect_nodes(operations)) > 1
    bars = []
    for operation in operations:
        node = operation.node if has_several_nodes else None
        bars.append(layout.bar(operation, node, transaction_labels.get(operation.invoke_index)))
    return bars


def _spell_out_transactions(
    operations: Sequence[Operation], anomaly: Anomaly, width: int, glyphs: Glyphs
) -> list[Text]:
    """Return a line for each transaction, with its name and its reads and writes."""
    names = transaction_names(anomaly)
    lines = []
    for transaction in filter(is_transaction, operations):
        name = f"{names[transaction.invoke_index]}  "
        cells = max(LEAST_AREA, width - len(name))
        text = transaction_text(transaction, glyphs, cells, named_elements(anomaly))
        lines.append(Text.assemble((name, "bold"), text))
    return lines


class Layout:
    """Turns operations and faults into bars on a common time axis of `area` columns."""

    def __init__(
        self,
        operations: Sequence[Operation],
        area: int,
        glyphs: Glyphs,
        faults: Sequence[FaultLife] = (),
    ) -> None:
        self.area = area
        self.glyphs = glyphs
        still_open = any(item.outcome is Outcome.INFO for item in operations)
        span = area - (OPEN_TAIL if still_open else 0)
        self.scale, self._column = scale_of(operations, faults, span)
        self._breaks = self.scale.break_columns()

    def bar(self, operation: Operation, node: str | None, name: str | None = None) -> Bar:
        left = self._column[operation.invoke_index]
        right = left + 1
        if operation.complete_index is not None:
            right = max(right, self._column[operation.complete_index])
        drawn = self._draw_body(operation, left, min(right, self.area - 1))
        label = operation_text(operation, self.glyphs, self.area * 2 // 3, node=node, name=name)
        style = _COLOURS[operation.outcome]
        return Bar(left, left + len(drawn) - 1, drawn, label, style)

    def _draw_body(self, operation: Operation, left: int, right: int) -> str:
        """Draw an operation's bar.

        With an unknown outcome it may take effect at any later time, so the bar runs on to the
        right edge. A question mark shows where the client gave up.
        """
        marks = self.glyphs
        inner = self._insert_breaks(marks.line * max(0, right - left - 1), left + 1)
        if operation.outcome is not Outcome.INFO:
            failed = operation.outcome is Outcome.FAIL
            return marks.start + inner + (marks.fail_end if failed else marks.end)
        if operation.complete_index is None:
            tail = self._insert_breaks(marks.open_line * (self.area - left - 2), left + 1)
            return marks.start + tail + marks.arrow
        rest = self._insert_breaks(marks.open_line * (self.area - right - 2), right + 1)
        return marks.start + inner + marks.unknown + rest + marks.arrow

    def shade(self, fault: FaultLife) -> Bar:
        """Return the bar of a fault, which is fainter until the fault has taken hold."""
        left = self.scale.column_at(fault.earliest_ns)
        right = self.area - 1
        if fault.healed_ns is not None and fault.healed_ns <= self.scale.times_ns[-1]:
            right = max(left, self.scale.column_at(fault.healed_ns))
        # `latest_ns` is when the fault had certainly taken hold, which may be after the last event.
        is_late = fault.latest_ns > self.scale.times_ns[-1]
        took_hold_at = right + 1 if is_late else min(self.scale.column_at(fault.latest_ns), right)
        injecting = self.glyphs.injecting * (took_hold_at - left)
        active = self.glyphs.shade * (right + 1 - took_hold_at)
        drawn = self._insert_breaks(injecting + active, left)

        kind = "" if fault.shown_kind in fault.id else fault.shown_kind
        what = " ".join(filter(None, [kind, fault.variant, *fault.nodes]))
        label = self.glyphs.text(what, self.area // 2)
        return Bar(left, right, drawn, label, _SHADE)

    def _insert_breaks(self, body: str, left: int) -> str:
        """Insert the break marks into a body that begins at this column."""
        cells = list(body)
        for column in self._breaks:
            if left <= column < left + len(cells):
                cells[column - left] = self.glyphs.broken
        return "".join(cells)

    def axis(self, origin_ns: int | None) -> Text:
        """Draw the time labels: the first as a time, the others as distances from it."""
        times = self.scale.times_ns
        columns = self.scale.columns
        if len(times) > 1 and times[0] == times[-1]:
            return Text(NO_TIMES[: self.area], style=_FAINT)
        first = "0" if origin_ns is None else f"at {moment_text(times[0] - origin_ns)}"
        labels = [(0, first)]
        if times[-1] > times[0]:
            last = f"+{moment_text(times[-1] - times[0])}"
            labels.append((min(columns[-1], self.area - len(last)), last))
            for time_ns, column in zip(times[1:-1], columns[1:-1], strict=True):
                text = f"+{moment_text(time_ns - times[0])}"
                if _has_room(labels, column, len(text)):
                    labels.append((column, text))
        labels += [(c, self.glyphs.broken) for c in self._breaks if _has_room(labels, c, 1)]
        line = Text(style=_FAINT)
        for column, text in sorted(labels):
            line.append(" " * (column - len(line)) + text)
        return line


def _has_room(labels: Sequence[tuple[int, str]], column: int, length: int) -> bool:
    """Return whether a text of this length at this column would touch none of the labels."""
    return all(column + length < at or column > at + len(text) for at, text in labels)


def _draw_lane(name: str, bars: Sequence[Bar], margin: int, area: int) -> list[Text]:
    """Return the lines of a process or fault, with its name at the left of each row of bars."""
    lines = []
    for row in _split_into_rows(bars, area):
        *above, last = _paint(row, area).lines()
        lines += [Text(" " * margin).append_text(line) for line in above]
        lines.append(Text(name + " " * (margin - cell_len(name))).append_text(last))
    return lines


def _split_into_rows(bars: Sequence[Bar], area: int) -> Sequence[Sequence[Bar]]:
    """Split a lane's bars into several rows if a single row would put a label far from its bar."""
    if not _paint(bars, area).has_stray_label:
        return [bars]
    rows: list[list[Bar]] = []
    for bar in bars:
        if rows and len(_paint([*rows[-1], bar], area).lines()) == 1:
            rows[-1].append(bar)
        else:
            rows.append([bar])
    return rows


def _paint(bars: Sequence[Bar], area: int) -> _Canvas:
    """Draw all bars, and then the labels that do not fit inside them in the room that is left."""
    canvas = _Canvas(area)
    unlabelled = []
    for bar in bars:
        length = cell_len(bar.label)
        offset = _find_room_within(bar.drawn, length + 2)  # with a blank on either side
        if length and offset is not None:
            _put_labelled_bar(canvas, bar, offset)
            continue
        canvas.put(_BAR_ROW, bar.left, bar.drawn, bar.style)
        if length:
            unlabelled.append(bar)

    for bar in unlabelled:
        _put_label(canvas, bar, alone=len(bars) == 1)
    return canvas


def _put_labelled_bar(canvas: _Canvas, bar: Bar, offset: int) -> None:
    """Draw a bar with its label inside, this many columns from its left end."""
    after_label = offset + cell_len(bar.label) + 2
    canvas.put(_BAR_ROW, bar.left, bar.drawn[:offset], bar.style)
    canvas.put(_BAR_ROW, bar.left + offset, f" {bar.label} ", "bold")
    canvas.put(_BAR_ROW, bar.left + after_label, bar.drawn[after_label:], bar.style)


def _find_room_within(drawn: str, length: int) -> int | None:
    """Return where a label of this length fits inside a bar; None if nowhere.

    The label may cover only a run of identical characters, so that it hides no break or question
    mark. One character of that run must stay visible on each side.
    """
    at = 0
    for _, marks in groupby(drawn):
        size = len(list(marks))
        if size >= length + 2:
            return at + 1
        at += size
    return None


def _put_label(canvas: _Canvas, bar: Bar, *, alone: bool) -> None:
    """Draw a label to the right of its bar, or else to the left, or else above."""
    length = cell_len(bar.label)
    right = bar.right + 2
    left = bar.left - 1 - length
    if canvas.is_free(_BAR_ROW, right, right + length - 1):
        canvas.put(_BAR_ROW, right, bar.label, "bold")
    elif canvas.is_free(_BAR_ROW, left if alone else left - APART, left + length - 1):
        canvas.put(_BAR_ROW, left, bar.label, "bold")
    else:
        at = max(0, min(bar.left, canvas.width - length))
        row = canvas.find_free_row(at, at + length - 1)
        canvas.put(row, at, bar.label, "bold")
        if row != _BAR_ROW + 1 or at != bar.left:
            canvas.has_stray_label = True
