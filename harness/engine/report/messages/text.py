"""Draws a message diagram as text: a lane for each node and client, time downwards.

A *scene* is a time window of a run, with the messages, operations and faults to draw. Each row has
a time in milliseconds, the lanes, and a text. Here n2 receives a message that took 0.40 ms:

               n1    n2    n3
        12.50  |---->|     |     vote 0.40 ms

`Glyphs` has the characters that the terminal can show. Its `text` escapes and cuts a text.
"""

from collections.abc import Iterator
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.text import Text

from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Message
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.commands import command_line, command_to_repeat
from splitbrain.engine.report.glyphs import Glyphs, glyphs_for
from splitbrain.engine.report.headline import is_simulated
from splitbrain.engine.report.messages.scene import (
    Limits,
    MessageScene,
    arrival_ns,
    client_of,
    message_label,
    message_scene,
)
from splitbrain.engine.report.messages.svg import message_svg
from splitbrain.engine.report.operation_text import operation_text
from splitbrain.engine.report.output import write_text
from splitbrain.engine.report.proof import mark_lines

TIME_CELLS = 11
LEAST_LANE = 4
LEAST_NAME = 5
MOST_LANE = 16
"""The greatest width of a lane. `_Drawing` explains the least."""
EVENT_LINES = 4
"""The most lines for the injection or healing of a fault."""
_VERB_CELLS = 7
"""The room for "begins " before an operation."""
NS_PER_MS = 1_000_000


class _Rank(IntEnum):
    """The order of rows that have the same time, in which causes precede effects."""

    FAULT = 0
    BEGINNING = 1
    ARRIVAL = 2
    END_OR_PROOF = 3
    LOST_MESSAGE = 4
    """A lost message is drawn at the time of its sending. It ranks after arrivals, because a node
    usually sends in response to one."""


class _Row(NamedTuple):
    time_ns: int
    rank: _Rank
    line: str


def message_lines(scene: MessageScene, width: int, glyphs: Glyphs) -> list[str]:
    """Draw a scene in lines of at most `width` cells.

    A message is drawn at its arrival, or where it was sent if it never arrived; the number after it
    is its latency. The anomaly is named first, then faults that had begun before.
    """
    drawing = _Drawing(scene, width, glyphs)
    rows = sorted(drawing.rows(), key=lambda row: (row.time_ns, row.rank))
    lines = [
        *scene.title_lines(glyphs, width),
        *drawing.describe_active_faults(),
        drawing.format_header(),
    ]
    lines += [row.line for row in rows] + scene.left_out_lines(glyphs, width)
    return [line.rstrip()[:width] for line in lines]


class _Drawing:
    """Draws rows that consist of a time, a column for each lane, and a text.

    A lane is the vertical line of a node or client. Widths are in cells of the terminal.
    """

    def __init__(self, scene: MessageScene, width: int, glyphs: Glyphs) -> None:
        self._scene = scene
        self._glyphs = glyphs
        count = max(1, len(scene.lanes))
        # The lanes share half of the width after the time, and the text gets the rest. But a lane
        # needs `LEAST_LANE` cells for an arrow, and room for a space and the first `LEAST_NAME`
        # characters of the longest name.
        room = (width - TIME_CELLS) // 2 // count
        longest = max((len(name) for name in scene.lanes), default=0)
        least = max(LEAST_LANE, min(LEAST_NAME, longest) + 1)
        self._lane_cells = min(MOST_LANE, max(least, room))
        self._text_cells = max(10, width - TIME_CELLS - self._lane_cells * count - 1)
        self._bar = "|" if glyphs.ascii_only else "│"

    def format_header(self) -> str:
        names = [self._glyphs.text(name, self._lane_cells - 1) for name in self._scene.lanes]
        return " " * TIME_CELLS + "".join(name.ljust(self._lane_cells) for name in names)

    def describe_active_faults(self) -> Iterator[str]:
        """Yield the faults that had begun before the window."""
        for fault in self._scene.faults:
            if not self._scene.begins_in(fault):
                what = " ".join(filter(None, (fault.shown_kind, fault.variant, *fault.nodes)))
                yield f"active: {self._glyphs.text(what)} ({self._glyphs.text(fault.id)})"

    def rows(self) -> Iterator[_Row]:
        """Yield the rows of all operations, messages, proof records and faults, unsorted."""
        scene = self._scene
        for operation in scene.operations:
            signs = {client_of(operation): "o"}
            name = operation_text(operation, self._glyphs, self._text_cells - _VERB_CELLS)
            yield from self._draw(operation.start_ns, _Rank.BEGINNING, signs, [f"begins {name}"])
            if operation.end_ns is not None:
                yield from self._draw(operation.end_ns, _Rank.END_OR_PROOF, signs, [f"ends {name}"])

        for message in scene.messages:
            time_ns = arrival_ns(message)
            rank = _Rank.LOST_MESSAGE if message.arrived_ns is None else _Rank.ARRIVAL
            yield _Row(time_ns, rank, self._format_message(time_ns, message))

        # A mark is a record that proves the anomaly.
        for mark in scene.marks:
            signs = {mark.node: self._glyphs.mark}
            lines = mark_lines(mark, self._glyphs, self._text_cells)
            yield from self._draw(mark.time_ns, _Rank.END_OR_PROOF, signs, lines)

        # An event is the injection or the healing of a fault.
        for event in scene.events:
            text = event.text
            if event.latest_ns > event.earliest_ns:  # its time is known only as a range
                text += f" (by {self._format_time(event.latest_ns).strip()})"
            signs = dict.fromkeys(event.fault.nodes if event.fault else (), self._glyphs.shade)
            lines = self._glyphs.lines(text, self._text_cells, EVENT_LINES)
            yield from self._draw(event.time_ns, _Rank.FAULT, signs, lines)

    def _draw(
        self, time_ns: int, rank: _Rank, signs: dict[str, str], lines: list[str]
    ) -> Iterator[_Row]:
        """Yield a row for each line. The first has the time, and a sign on each lane in `signs`."""
        first, *rest = lines
        yield _Row(time_ns, rank, self._format_time(time_ns) + self._format_lanes(signs, first))
        for line in rest:
            yield _Row(time_ns, rank, " " * TIME_CELLS + self._format_lanes({}, line))

    def _format_lanes(self, signs: dict[str, str], words: str) -> str:
        cells = [signs.get(name, self._bar).ljust(self._lane_cells) for name in self._scene.lanes]
        return "".join(cells) + words[: self._text_cells]

    def _format_message(self, time_ns: int, message: Message) -> str:
        """Return the line of a message: its arrow, its kind, and its latency or why it was lost."""
        kind = self._glyphs.text(message_label(message), 40)
        if message.arrived_ns is None:
            fate = self._glyphs.text(message.fate, 24)
        else:
            fate = f"{(message.arrived_ns - message.sent_ns) / NS_PER_MS:.2f} ms"
        words = f"{kind} {fate}"[: self._text_cells]
        return self._format_time(time_ns) + self._draw_arrow(message) + words

    def _draw_arrow(self, message: Message) -> str:
        """Draw all lanes with an arrow across them, whose head is a cross for a lost message."""
        sender_column = self._scene.lanes.index(message.sender) * self._lane_cells
        receiver_column = self._scene.lanes.index(message.receiver) * self._lane_cells
        left, right = sorted((sender_column, receiver_column))
        cells = list(self._format_lanes({}, ""))
        for column in range(left + 1, right):
            cells[column] = self._glyphs.line

        is_lost = message.arrived_ns is None
        if sender_column < receiver_column:
            cells[right - 1] = self._glyphs.fail_end if is_lost else ">"
        else:
            cells[left + 1] = self._glyphs.fail_end if is_lost else "<"
        if left == right:  # a node sent the message to itself
            cells[left + 2] = self._glyphs.line
        return "".join(cells)

    def _format_time(self, time_ns: int) -> str:
        return f"{(time_ns - self._scene.origin_ns) / NS_PER_MS:>9.2f}".ljust(TIME_CELLS)


TEXT_LIMITS = Limits(messages=60, operations=10, faults=6)
"""With these limits, a diagram in the terminal has about 120 lines."""

SVG_LIMITS = Limits(messages=120, operations=16, faults=12)


def _how_to_record(result: RunResult) -> str:
    if is_simulated(result):
        return f"record them with `{command_to_repeat(result.path)} --messages`"
    if result.plan is None:
        return "a history file has only operations, which `splitbrain show --html` draws"
    return (
        "only simulated runs and Maelstrom nodes have them; "
        f"`{command_line('show', '--verbose', result.path)}` interleaves the nodes' logs"
    )


def write_diagram(
    console: Console, result: RunResult, anomaly: Anomaly | None, file: Path | None
) -> None:
    """Print the message diagram of a run around an anomaly, or write it as SVG.

    Raises: UsageError for a run without recorded messages or an unknown suffix, StoreError when the
    file cannot be written.
    """
    if result.evidence.messages is None:
        raise UsageError(f"{result.path} has no recorded messages", advice=_how_to_record(result))
    if file is not None and file.suffix != ".svg":
        message = f"a diagram is written as FILE.svg, not as {file}: name RUN before --diagram"
        raise UsageError(message)
    glyphs = glyphs_for(console)
    if not result.evidence.messages:
        path = glyphs.text(str(result.path))
        console.print(Text(f"no messages were sent in {path}"), soft_wrap=True)
        return
    scene = message_scene(
        result.evidence,
        anomaly,
        limits=TEXT_LIMITS if file is None else SVG_LIMITS,
        origin_ns=result.evidence.origin_ns,
    )
    if file is not None:
        write_text(file, message_svg(scene))
        shown = glyphs.text(str(file))
        console.print(Text(f"the diagram is written to {shown}"), soft_wrap=True)
        return
    for line in message_lines(scene, console.width, glyphs):
        console.print(Text(line), soft_wrap=True, highlight=False)
