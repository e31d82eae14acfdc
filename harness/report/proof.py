"""Shows proof other than operations, such as trace records: in tables, lines and diagrams."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from rich.console import RenderableType
from rich.text import Text

from splitbrain.core.evidence import Message
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.report.glyphs import UNICODE, Glyphs
from splitbrain.report.terminal.indented import table_of

ROWS_SHOWN = 12
COLUMNS_LIMIT = 16
CELL_LIMIT = 28
BOOKKEEPING = frozenset({"boot", "boot_ns", "wall_ns", "time_ns", "between_ns"})
"""Fields of a trace record that only show time and boot of a node; `--json` includes them."""


def proof_table(items: Sequence[Value], glyphs: Glyphs, width: int) -> RenderableType:
    """Show JSON objects in a table with a column for each field; anything else as lines.

    Long values are shortened until the table fits into `width` cells, but not below `CELL_LIMIT`:
    then it becomes lines too.
    """
    items = [
        {name: value for name, value in item.items() if name not in BOOKKEEPING}
        if isinstance(item, dict)
        else item
        for item in items
    ]
    records = [item for item in items if isinstance(item, dict)]
    names = list(dict.fromkeys(name for record in records for name in record))
    if len(records) < len(items) or not names or len(names) > COLUMNS_LIMIT:
        return _lines(items, glyphs, width)
    heads = [glyphs.text(name, CELL_LIMIT) for name in names]

    def cells(limit: int) -> list[list[str]]:
        return [
            [glyphs.key(record[name], limit) if name in record else "" for name in names]
            for record in records
        ]

    widths = [max(map(cell_len, column)) for column in zip(heads, *cells(width), strict=True)]
    limits = range(width, CELL_LIMIT - 1, -1)
    limit = next((n for n in limits if sum(min(n, size) + 2 for size in widths) <= width), None)
    if limit is None:
        return _lines(items, glyphs, width)
    rows = cells(limit)
    types = [{type(record.get(name)) for record in records} for name in names]
    columns = ["right" if found <= {int, float, type(None)} else "left" for found in types]
    table = table_of(glyphs, columns, heads)
    for row in rows:
        table.add_row(*map(Text, row))
    return table


def _lines(items: Sequence[Value], glyphs: Glyphs, width: int) -> Text:
    lines = []
    for item in items:
        if isinstance(item, dict):
            line = Text()
            for name, value in item.items():
                line.append(("  " if line else "") + glyphs.text(name, CELL_LIMIT) + " ", "dim")
                line.append(glyphs.key(value, max(CELL_LIMIT, 2 * width)))
            lines.append(line)
        else:
            lines.append(Text(glyphs.value(item, 4 * width)))
    return Text("\n").join(lines)


RECORD_LIMIT = 300
VALUE_LIMIT = 60
MARK_LINES = 3

OMITTED_FIELDS = BOOKKEEPING | {"node", "seq", "event"}
"""Fields of a record that are shown by its position in a diagram, or come first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProofMark:
    """A trace record in the lane of its node."""

    node: str
    time_ns: int
    record: Mapping[str, Value]


def proof_marks(anomaly: Anomaly | None, messages: Sequence[Message]) -> tuple[ProofMark, ...]:
    """Return the proof's trace records whose time can be determined, in order of time.

    The clocks of a node run fast or slow, are skewed by faults, and restart. But each message that
    it sent has both its clocks and the real time of sending: the message that is nearest by both
    clocks gives the time of the record, usually written in the same step.
    """
    proof = () if anomaly is None else anomaly.evidence
    marks = [mark for item in proof if isinstance(item, dict) for mark in _marks_of(item, messages)]
    return tuple(sorted(marks, key=lambda mark: mark.time_ns))


def mark_lines(mark: ProofMark, glyphs: Glyphs, cells: int) -> list[str]:
    """Format a record as `proof: vote, term 3, for n1`, on a few lines of this many cells."""
    return glyphs.lines(f"proof: {record_text(dict(mark.record), glyphs)}", cells, MARK_LINES)


def record_text(record: Value, glyphs: Glyphs = UNICODE) -> str:
    """Format a trace record as `vote, term 3, for n1`."""
    if not isinstance(record, dict):
        return glyphs.value(record, RECORD_LIMIT)
    words = [glyphs.key(record["event"], VALUE_LIMIT)] if "event" in record else []
    for name, value in record.items():
        if name not in OMITTED_FIELDS:
            words.append(f"{glyphs.text(name, VALUE_LIMIT)} {glyphs.key(value, VALUE_LIMIT)}")
    return ", ".join(words)


def _marks_of(record: Mapping[str, Value], messages: Sequence[Message]) -> Iterator[ProofMark]:
    node, boot_ns, wall_ns = (record.get(name) for name in ("node", "boot_ns", "wall_ns"))
    if not isinstance(node, str) or not isinstance(boot_ns, int) or not isinstance(wall_ns, int):
        return
    anchors = [
        (abs(item.boot_ns - boot_ns) + abs(item.wall_ns - wall_ns), item.sent_ns - item.boot_ns)
        for item in messages
        if item.sender == node and item.boot_ns is not None and item.wall_ns is not None
    ]
    if anchors:
        yield ProofMark(node=node, time_ns=boot_ns + min(anchors)[1], record=record)
