"""Draws a message diagram as SVG: a lane for each node and client, slanted arrows, time downwards.

It contains only shapes and escaped text: no scripts, no external styles, no links.
"""

from collections import Counter
from collections.abc import Iterator
from xml.sax.saxutils import escape

from splitbrain.core.evidence import Message
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.messages.scene import (
    MessageScene,
    arrival_ns,
    client_of,
    fault_label,
    message_label,
)
from splitbrain.engine.report.operation_text import operation_text
from splitbrain.engine.report.proof import mark_lines

# Sizes are in pixels. A lane is the column of one node or client.
LANE = 120
CLIENT_LANE = 230
HEAD = 26
"""The height above the names of the lanes, without the title."""
STEP = 16
"""The vertical distance between two successive moments."""
LEFT = 90
"""The width of the column of times."""
LINE = 12
"""The height of a line of text."""
CELL = 6
"""The estimated width of a character. The limits below are in characters."""
OPERATION_CELLS = 34
TEXT_CELLS = 80
NS_PER_MS = 1_000_000


def message_svg(scene: MessageScene) -> str:
    """Return the SVG of a scene.

    Events are spaced evenly, whatever the time between them; their times are at the left.
    """
    return "\n".join(_Picture(scene).parts()) + "\n"


class _Picture:
    """The layout of a scene, from which `parts` yields the SVG elements, back to front.

    The constructor gives an x to each lane, and a y to each moment at which something happens.
    From top to bottom come the title, the names of the lanes, the names of earlier faults, the
    moments (from `_top` to `_bottom`), and what is left out. A mark is a trace record that proves
    the anomaly.
    """

    def __init__(self, scene: MessageScene) -> None:
        self._scene = scene
        self._marks_with_lines = [
            (mark, mark_lines(mark, UNICODE, TEXT_CELLS)) for mark in scene.marks
        ]
        self._mark_lines_by_time = Counter(
            mark.time_ns for mark, lines in self._marks_with_lines for _ in lines
        )
        self._left_out = scene.left_out_lines(UNICODE, TEXT_CELLS)
        self._send_counts = Counter((item.sender, item.sent_ns) for item in scene.messages)

        self._x_by_lane, lanes_end = _place_lanes(scene)
        self._width = max([lanes_end, *self._list_text_ends()])

        self._title = scene.title_lines(UNICODE, min(TEXT_CELLS, self._width // CELL - 4))
        self._lane_names_y = HEAD + LINE * len(self._title)
        self._top = self._lane_names_y + LINE * self._count_earlier_fault_lines() + STEP
        self._y_by_moment = self._place_moments()
        self._bottom = max([self._top + STEP, *self._y_by_moment.values()])

    def _list_text_ends(self) -> Iterator[int]:
        """Yield the x at which each text of a mark or a fault ends."""
        for mark, lines in self._marks_with_lines:
            for line in lines:
                yield self._x_by_lane[mark.node] + CELL * (len(line) + 2)
        for fault in self._scene.faults:
            yield self._fault_x(fault) + CELL * len(UNICODE.text(fault_label(fault), TEXT_CELLS))

    def _count_earlier_fault_lines(self) -> int:
        """Return how many lines are needed for the names of faults that began before the scene.

        Each name is stacked above the lane of its fault's first node, so the tallest stack decides.
        """
        earlier = [fault for fault in self._scene.faults if not self._scene.begins_in(fault)]
        return max(Counter(map(self._first_lane, earlier)).values(), default=0)

    def _place_moments(self) -> dict[int, int]:
        """Return the y of each moment, with room above it for the texts of its marks."""
        y_by_moment = {}
        y = self._top
        for moment in _list_moments(self._scene):
            if line_count := self._mark_lines_by_time[moment]:
                y += LINE * (line_count + 1)
            y_by_moment[moment] = y
            y += STEP
        return y_by_moment

    def parts(self) -> Iterator[str]:
        width = self._width
        height = self._bottom + 50 + LINE * max(0, len(self._left_out) - 1)
        yield (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
            f'viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="10">'
        )
        yield (
            '<defs><marker id="head" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" '
            'markerHeight="7" orient="auto"><path d="M0 0 L8 4 L0 8 z" fill="#345"/>'
            "</marker></defs>"
        )
        yield f'<rect width="{width}" height="{height}" fill="white"/>'
        yield from self._draw_fault_shades()
        yield from self._draw_frame()

        bars = list(self._place_operation_bars())
        for _, x, y, height in bars:
            yield f'<rect x="{x - 5}" y="{y}" width="10" height="{height}" rx="3" fill="#2a6f97"/>'
        for message in self._scene.messages:
            if message.arrived_ns is not None:
                yield from self._draw_arrow(message, message.arrived_ns)
        yield from self._draw_lost_messages()
        for item, x, y, height in bars:
            text = operation_text(item, UNICODE, OPERATION_CELLS)
            yield _text(x + 10, y + height / 2 + 3, text, size=11)
        yield from self._draw_marks()
        yield from self._draw_fault_names()
        for number, line in enumerate(self._left_out):
            yield _text(LEFT, self._bottom + 36 + LINE * number, line, colour="#666")
        yield "</svg>"

    def _draw_frame(self) -> Iterator[str]:
        """Draw the title, the lanes with their names, and the column of times."""
        for number, line in enumerate(self._title, start=1):
            yield _text(2 * CELL, 4 + LINE * number, line, colour="#c22", size=11)
        for name, x in self._x_by_lane.items():
            yield _text(x, self._lane_names_y, name, anchor="middle", size=13)
            yield f'<path d="M{x} {self._lane_names_y + 6} V{self._bottom + 14}" stroke="#999"/>'
        for moment, y in self._y_by_moment.items():
            shown = f"{(moment - self._scene.origin_ns) / NS_PER_MS:.2f} ms"
            yield _text(LEFT - 12, y + 3, shown, anchor="end", size=8, colour="#666")

    def _draw_fault_shades(self) -> Iterator[str]:
        """Shade the lanes of each fault: lightly during its injection, darker once it took hold."""
        for fault in self._scene.faults:
            begun_y, bottom = self._find_y_range(fault)
            took_hold_y = self._y_at(fault.latest_ns)
            bands = [
                (begun_y, took_hold_y - begun_y, 0.08),
                (took_hold_y, max(4, bottom - took_hold_y), 0.18),
            ]
            for x in (self._x_by_lane[name] for name in fault.nodes if name in self._x_by_lane):
                yield from (
                    f'<rect x="{x - LANE // 2 + 6}" y="{top}" width="{LANE - 12}" '
                    f'height="{height}" fill="#e9a23b" fill-opacity="{opacity}"/>'
                    for top, height, opacity in bands
                    if height
                )

    def _draw_fault_names(self) -> Iterator[str]:
        """Yield the names at the start of their faults; earlier faults are named above lanes."""
        lines: Counter[str] = Counter()
        for fault in self._scene.faults:
            lane = self._first_lane(fault)
            if not self._scene.begins_in(fault):
                lines[lane] += 1
                y = self._lane_names_y + LINE * lines[lane]
            else:
                y = self._find_y_range(fault)[0] + 10
            yield _text(self._fault_x(fault), y, fault_label(fault), colour="#a05a00")

    def _fault_x(self, fault: FaultLife) -> int:
        return self._x_by_lane.get(self._first_lane(fault), LEFT + LANE // 2) - LANE // 2 + 10

    def _first_lane(self, fault: FaultLife) -> str:
        return next((name for name in fault.nodes if name in self._scene.lanes), "")

    def _find_y_range(self, fault: FaultLife) -> tuple[int, int]:
        """Return the y coordinates of a fault's beginning and end."""
        scene = self._scene
        return (
            self._y_at(fault.earliest_ns),
            self._y_at(scene.end_ns if fault.healed_ns is None else fault.healed_ns),
        )

    def _draw_arrow(self, message: Message, arrived_ns: int) -> Iterator[str]:
        x = self._x_by_lane[message.sender]
        y = self._y_at(message.sent_ns)
        end_x = self._x_by_lane[message.receiver]
        end_y = self._y_at(arrived_ns)
        yield _line((x, y), (end_x, end_y), "#345", 'marker-end="url(#head)"')
        # Labels of arrows with a common start are placed near their heads, to separate them.
        fraction_of_arrow = 0.7 if self._send_counts[message.sender, message.sent_ns] > 1 else 0.3
        label_x = x + (end_x - x) * fraction_of_arrow
        label_y = y + (end_y - y) * fraction_of_arrow - 3
        yield _text(
            label_x, label_y, message_label(message), anchor="middle", colour="#345", size=9
        )

    def _draw_lost_messages(self) -> Iterator[str]:
        """Draw each lost message as a stub: a short dashed line that ends in a cross.

        Messages share a stub if they have the same sender, time, kind, fate and direction.
        """
        receivers_by_stub: dict[tuple[str, int, str, str, bool], list[str]] = {}
        for message in self._scene.messages:
            if message.arrived_ns is None:
                to_right = self._x_by_lane[message.receiver] > self._x_by_lane[message.sender]
                key = (message.sender, message.sent_ns, message.kind, message.fate, to_right)
                receivers_by_stub.setdefault(key, []).append(message.receiver)

        # Stubs that leave one point in the same direction fan out, each a line below the last.
        stubs_by_start = Counter[tuple[str, int, bool]]()
        for (sender, sent_ns, kind, fate, to_right), receivers in receivers_by_stub.items():
            start = (sender, sent_ns, to_right)
            x = self._x_by_lane[sender]
            y = self._y_at(sent_ns)
            tip_y = y + STEP // 2 + LINE * stubs_by_start[start]
            stubs_by_start[start] += 1
            side = 1 if to_right else -1
            yield _line((x, y), (x + side * LANE // 4, tip_y), "#b33", 'stroke-dasharray="4 3"')
            tip_x = x + side * (LANE // 4 + 4)
            yield _text(tip_x, tip_y + 4, "\u2717", anchor="middle", colour="#b33", size=12)
            text = f"{kind} to {', '.join(receivers)} ({fate})"
            anchor = "start" if to_right else "end"
            yield _text(tip_x + side * 8, tip_y + 3, text, anchor=anchor, colour="#b33", size=9)

    def _draw_marks(self) -> Iterator[str]:
        """Draw the proof of the anomaly: diamonds on their lanes, with text above them."""
        # Texts of marks with the same time are stacked; count the lines still to be drawn there.
        remaining = self._mark_lines_by_time.copy()
        for mark, lines in self._marks_with_lines:
            x = self._x_by_lane[mark.node]
            y = self._y_at(mark.time_ns)
            yield f'<path d="M{x} {y - 6} L{x + 6} {y} L{x} {y + 6} L{x - 6} {y} z" fill="#c22"/>'
            for line in lines:
                above = y + 4 - LINE * remaining[mark.time_ns]
                remaining[mark.time_ns] -= 1
                yield _text(x + 8, above, line, colour="#c22", size=11)

    def _place_operation_bars(self) -> Iterator[tuple[Operation, int, int, int]]:
        """Yield the operations, each with the position, top and height of its bar."""
        for item in self._scene.operations:
            x = self._x_by_lane.get(client_of(item))
            if x is not None:
                top = self._y_at(item.start_ns)
                bottom = self._y_at(self._scene.end_ns if item.end_ns is None else item.end_ns)
                yield item, x, top, max(6, bottom - top)

    def _y_at(self, moment: int) -> int:
        inside = min(max(moment, self._scene.begin_ns), self._scene.end_ns)
        return self._y_by_moment[inside]


def _place_lanes(scene: MessageScene) -> tuple[dict[str, int], int]:
    """Return the x of each lane's line, and the x at which the last lane ends."""
    clients = set(map(client_of, scene.operations))
    x_by_lane = {}
    edge = LEFT
    for name in scene.lanes:
        x_by_lane[name] = edge + LANE // 2
        edge += CLIENT_LANE if name in clients else LANE
    return x_by_lane, edge


def _list_moments(scene: MessageScene) -> list[int]:
    """Return, in order, the times within a scene at which something begins or ends."""
    moments = {scene.begin_ns, scene.end_ns}
    for message in scene.messages:
        moments |= {message.sent_ns, arrival_ns(message)}
    for operation in scene.operations:
        moments |= {operation.start_ns, operation.end_ns or scene.end_ns}
    moments |= {mark.time_ns for mark in scene.marks}
    for fault in scene.faults:
        moments |= {fault.earliest_ns, fault.latest_ns, fault.healed_ns or scene.end_ns}
    return sorted(moment for moment in moments if scene.begin_ns <= moment <= scene.end_ns)


def _line(begin: tuple[float, float], end: tuple[float, float], colour: str, more: str) -> str:
    path = f"M{begin[0]} {begin[1]} L{end[0]} {end[1]}"
    return f'<path d="{path}" stroke="{colour}" fill="none" {more}/>'


def _text(
    x: float, y: float, text: str, *, anchor: str = "start", colour: str = "#222", size: int = 10
) -> str:
    """Return text with a white outline, which is drawn as a separate copy behind it.

    One element with `paint-order` would do the same, but some viewers do not support that.
    """
    shown = escape(UNICODE.text(text, TEXT_CELLS))
    layout = f'x="{x:g}" y="{y:g}" text-anchor="{anchor}" font-size="{size}"'
    return (
        f'<text {layout} fill="white" stroke="white" stroke-width="3" aria-hidden="true">{shown}'
        f'</text><text {layout} fill="{colour}">{shown}</text>'
    )
