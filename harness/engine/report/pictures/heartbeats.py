"""What one member of a cluster heard from another, and what it concluded, in order of time.

The picture is a table that explains an anomaly of failure detection. It is taken from traces in the
format of the reference membership service. Regular heartbeats share a row, such as "12 heartbeats",
so that a silence between them stands out.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf
from statistics import median_low

from splitbrain.analysis.trace_events import Record, event_of
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import duration_text, span_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.record_words import record_phrase
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import ROWS_SHOWN, Cell, Picture, Tone, mark_cell
from splitbrain.util.plurals import count_text

SILENT_INTERVALS = 4
"""A gap of more than so many usual intervals between heartbeats is shown as a silence."""
ROWS_BEFORE = 4
"""How many rows are shown before the record that proves the anomaly."""
_EVENTS = (
    "heartbeat",  # the node heard from the peer
    "doubt",  # the peer was silent for too long, so the node probed it
    "vouched",  # the probe was answered
    "member",  # the node changed the peer's status
)
"""The kinds of trace record that are shown."""


@dataclass(slots=True)
class _Row:
    """A record, or a series of heartbeats that begins with it."""

    record: Record
    from_ns: int
    until_ns: int
    count: int = 1
    silence_ns: int = 0
    """The gap before its first heartbeat if that was unusually long, and otherwise 0."""


def heartbeats_picture(account: Account, anomaly: Anomaly, _glyphs: Glyphs) -> Picture | None:
    """Return a node's records about a peer, around the last one that an anomaly cites.

    account: what the report knows about the run. Its `records` are the nodes' traces.
    Return None if the anomaly cites no such record, or the node never heard from that peer.
    """
    cited_records = [
        cited
        for cited in anomaly.evidence
        if isinstance(cited, dict) and event_of(cited) in _EVENTS
    ]
    if not cited_records:
        return None

    # The time of a record is known only as a span. The picture always uses the end of that span.
    proof = cited_records[-1]
    proof_span = account.records.span_of(proof)
    if proof_span is None:
        return None

    node = str(proof["node"])
    peer = _peer(proof)
    records = [
        (when.latest_ns, record)
        for when, record in account.records.list_dated(node, _EVENTS)
        if _peer(record) == peer
    ]
    if peer is None or not any(event_of(record) == "heartbeat" for _, record in records):
        return None

    rows = _merge_into_rows(records)
    rows_before_proof = sum(row.from_ns < proof_span.latest_ns for row in rows)
    first = max(0, rows_before_proof - ROWS_BEFORE)
    return Picture(
        headings=["time", f"what {node} recorded about {peer}"],
        rows=[[*_cells(row, account.origin_ns)] for row in rows[first : first + ROWS_SHOWN]],
    )


def _peer(record: Record) -> Value:
    """Return whom a record is about. The event "member" has its own name for that field."""
    return record.get("peer", record.get("member"))


def _merge_into_rows(records: Sequence[tuple[int, Record]]) -> Sequence[_Row]:
    """Merge successive heartbeats into one row. A silence or another record begins a new row."""
    beats_ns = [time_ns for time_ns, record in records if event_of(record) == "heartbeat"]

    # The gap before each heartbeat, by the heartbeat's time. The median gap is the usual interval.
    gaps_ns = {later: later - earlier for earlier, later in pairwise(beats_ns) if later > earlier}
    limit_ns = SILENT_INTERVALS * median_low(gaps_ns.values()) if gaps_ns else inf
    rows: list[_Row] = []
    for time_ns, record in records:
        is_beat = event_of(record) == "heartbeat"
        # With `pop`, only the first of several heartbeats at the same time gets the gap.
        if is_beat and (gap_ns := gaps_ns.pop(time_ns, 0)) > limit_ns:
            rows.append(_Row(record, time_ns, time_ns, silence_ns=gap_ns))
        elif is_beat and rows and event_of(rows[-1].record) == "heartbeat":
            rows[-1].until_ns = time_ns
            rows[-1].count += 1
        else:
            rows.append(_Row(record, time_ns, time_ns))
    return rows


def _cells(row: _Row, origin_ns: int) -> Iterator[Cell]:
    """Yield a row's time, counted from `origin_ns`, and its text. A silence is highlighted."""
    yield Cell(span_text(row.from_ns - origin_ns, row.until_ns - origin_ns), Tone.QUIET)
    if event_of(row.record) != "heartbeat":
        yield Cell(record_phrase(row.record, is_brief=True))
        return
    text = count_text(row.count, "heartbeat")
    silence = f", after none for {duration_text(row.silence_ns)}" if row.silence_ns else ""
    yield mark_cell(text + silence, is_wrong=bool(silence))
