"""Formats proof other than operations, such as trace records, for lines and diagrams."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.core.evidence import Message
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.glyphs import UNICODE, Glyphs

ROWS_SHOWN = 12
BOOKKEEPING = frozenset(
    {"boot", "boot_ns", "wall_ns", "time_ns", "between_ns", "former_signature", "other_signatures"}
    | {"pattern"}
)
"""Fields of a proof that only date it, or say how it is recognised; `--json` includes them."""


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
    """Yield the mark of a record, or nothing if the record cannot be dated."""
    node, boot_ns, wall_ns = (record.get(name) for name in ("node", "boot_ns", "wall_ns"))
    if not isinstance(node, str) or not isinstance(boot_ns, int) or not isinstance(wall_ns, int):
        return

    # For each message of this node: how far its clocks are from the record's, and the offset from
    # the node's monotonic clock ("boot_ns") to the run's clock. The nearest message's offset is
    # used.
    anchors = [
        (abs(item.boot_ns - boot_ns) + abs(item.wall_ns - wall_ns), item.sent_ns - item.boot_ns)
        for item in messages
        if item.sender == node and item.boot_ns is not None and item.wall_ns is not None
    ]
    if anchors:
        yield ProofMark(node=node, time_ns=boot_ns + min(anchors)[1], record=record)
