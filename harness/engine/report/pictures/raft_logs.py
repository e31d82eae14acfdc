"""The logs of Raft nodes side by side, as in figures 6 to 8 of the Raft paper.

    index      20  21  …  97
    n1 before [1] [1]  … [1]  term 1
    n1 after  [1]             term 2
    n5        [1] [2]  …  2   leader of term 2

Each entry is shown as its term, in brackets if it is committed.

Logs are long and change all the time, so the picture selects moments and indexes by the *proof*:
the trace records that the anomaly cites. A node that wrote some of these records is shown as it was
after its last one. Other nodes are shown as they were at the end of the proof. If a node's last
record removes entries, its log is shown both before and after that record. The columns are the
indexes that the proof names, and those at which logs begin to differ, end, or stop being committed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import msgspec

from splitbrain.analysis.trace_events import Record, event_counts, event_of
from splitbrain.core.evidence import Trace
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import RECORDS_READ, Account
from splitbrain.engine.report.explanation.told_operations import missed_change
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, Tone, mark_cell, nodes_shown
from splitbrain.engine.report.pictures.raft_state import EVENTS, RaftRecord, RaftState, replay_trace

LOG_WIDTH = 38
"""The characters that the entries of a row may take, so that the row fits into 80 columns."""
_REMOVES_ENTRIES = ("truncate", "boot", "install")
"""The events that may shorten a log: a truncation, a restart, and installing a snapshot."""
_LEGEND = {"[": "[ ] committed", "s": "s in a snapshot", "*": "* new members", "'": "' differs"}


class _Log(NamedTuple):
    """One row of the picture: a node's state at some moment."""

    label: str
    state: RaftState
    """The result of replaying the node's trace. `entries` is the log by index. `last`, `committed`
    and `snapshot` are the indexes at which the log, its committed part and its snapshot end."""
    is_of_proof: bool
    """Whether the proof is about this node. Such rows are marked, and choose columns first."""
    remark: str = ""


def logs_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the nodes' logs, if records of Raft prove the anomaly."""
    traces = _raft_traces(account)
    proof = _list_dated_proof(account, anomaly, traces)
    if not proof:
        return None

    end_ns, _ = proof[-1]
    last_proof_by_node = {str(record["node"]): (time_ns, record) for time_ns, record in proof}
    logs: list[_Log] = []
    for node in nodes_shown(traces, last_proof_by_node):
        if node in last_proof_by_node:
            time_ns, record = last_proof_by_node[node]
            remark = f"at {account.moment(time_ns)}" if time_ns < end_ns else ""
            logs += _logs_at_record(traces[node], record, remark)
        # Leave a node out if it is not known which of its records came before `end_ns`, as during a
        # clock fault.
        elif account.records.can_date(node, end_ns):
            logs.append(_log_at_time(account, traces[node], end_ns))

    records = [msgspec.convert(record, RaftRecord) for _, record in proof]
    columns = _choose_columns(logs, [_get_named_index(record) for record in reversed(records)])
    picture = _draw_logs(logs, columns, f"Raft logs at {account.moment(end_ns)}", glyphs)
    # These events concern the state machine, which the entries alone do not show.
    if any(record.event in ("apply", "snapshot", "install") for record in records):
        return replace(picture, notes=[_describe_progress(log) for log in logs if log.is_of_proof])
    return picture


def _list_dated_proof(
    account: Account, anomaly: Anomaly, traces: dict[str, Trace]
) -> list[tuple[int, Record]]:
    """Return (time, record) for the proof's records that come from these traces, in time order."""
    proof: list[tuple[int, Record]] = []
    for record in anomaly.evidence[:RECORDS_READ]:
        if isinstance(record, dict) and event_of(record) in EVENTS and "seq" in record:
            # The span is the earliest and the latest time at which it can have been written.
            span = account.records.span_of(record)
            if span is not None and record["node"] in traces:
                proof.append((span.latest_ns, record))
    return sorted(proof, key=lambda pair: pair[0])


def _get_named_index(record: RaftRecord) -> int:
    """Return the index that a record is about, or 0. Its field depends on the event.

    A "truncate" has `dropped_from`, an "append" has `first`, and a "boot" has `last_index`. Fields
    that an event lacks are 0.
    """
    return record.index or record.dropped_from or record.first or record.last_index


def read_logs_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the logs of a Raft node that acknowledged a write, and of one whose read missed it.

    Return None if the reading node was in an older term than the writing node. It was then cut off
    from the others, and the timeline picture shows that better.
    """
    if anomaly.name not in ("stale-read", "lost-write") or not account.evidence.knows_servers:
        return None
    traces = _raft_traces(account)
    if not traces or not (write_and_reads := missed_change(anomaly.operations, account.meanings)):
        return None
    write = write_and_reads[0].operation
    read = write_and_reads[-1].operation
    logs = []
    for node, time_ns, moment in (
        (write.node, write.end_ns, "write ended"),
        (read.node, read.start_ns, f"{read.f} began"),
        (read.node, read.end_ns, f"{read.f} ended"),
    ):
        if not (node and node in traces and time_ns and account.records.can_date(node, time_ns)):
            return None
        state = _log_at_time(account, traces[node], time_ns).state
        logs.append(_Log(f"{node}, {moment}", state, is_of_proof=True))

    writer, reader_before, reader_after = logs
    if reader_before.state.term < writer.state.term:
        return None
    if reader_before.state == reader_after.state:
        logs = [writer, reader_before._replace(label=f"{read.node}, during {read.f}")]

    # A write's version is its index in the log.
    columns = _choose_columns(logs, [write.version or 0])
    notes = [f"the write is entry {write.version}"] if write.version else []
    notes += map(_describe_progress, logs[1:])
    return replace(_draw_logs(logs, columns, "Raft logs", glyphs), notes=notes)


def _raft_traces(account: Account) -> dict[str, Trace]:
    """Return, by node, the traces from which a log can be rebuilt: complete ones with appends."""
    return {
        node: trace
        for node, trace in (account.evidence.traces or {}).items()
        if not trace.gaps and event_counts(trace).get("append")
    }


def _describe_progress(log: _Log) -> str:
    """Return how far a node has committed and applied, and where its state came from."""
    state = log.state
    text = f"{log.label}: commit index {state.commit_index}"
    if state.restored:
        return f"{text}, applied up to {state.applied} after loading snapshot {state.restored}"
    return f"{text}, applied up to {state.applied}" if state.applied else text


def _logs_at_record(trace: Trace, record: Record, remark: str) -> list[_Log]:
    """Return the row after a record, preceded by the row before it if it may remove entries."""

    def is_record(other: Record) -> bool:
        # A record is identified by the node's boot and its sequence number.
        return (other.get("boot"), other.get("seq")) == (record.get("boot"), record["seq"])

    after = replay_trace(trace, is_record, inclusive=True)
    if record["event"] not in _REMOVES_ENTRIES:
        return [_Log(trace.node, after, is_of_proof=True, remark=remark)]
    before = replay_trace(trace, is_record, inclusive=False)
    return [
        _Log(f"{trace.node} before", before, is_of_proof=True),
        _Log(f"{trace.node} after", after, is_of_proof=True, remark=remark),
    ]


def _log_at_time(account: Account, trace: Trace, time_ns: int) -> _Log:
    """Return a node's row, replayed up to the first record that is certainly after `time_ns`."""

    def is_later(record: Record) -> bool:
        span = account.records.span_at(trace.node, record)
        return span is not None and span.earliest_ns > time_ns

    state = replay_trace(trace, is_later, inclusive=False)
    remark = "down" if account.is_down(trace.node, time_ns) else ""
    return _Log(trace.node, state, is_of_proof=False, remark=remark)


def _rank_indexes(logs: Sequence[_Log], proof_indexes: Sequence[int]) -> Iterator[int]:
    """Yield the indexes that are worth a column, the most important first."""
    yield from proof_indexes
    states = [log.state for log in sorted(logs, key=lambda log: not log.is_of_proof)]

    # The first index at which the logs differ, and the one before it.
    for index in sorted({index for state in states for index in state.entries}):
        if len({state.entries[index].hash for state in states if index in state.entries}) > 1:
            yield from (index, index - 1)
            break

    # Then the last two changes of members, the ends of the logs and of their committed parts, and
    # the neighbours of those.
    yield from [index for index, entry in states[0].entries.items() if entry.members][-2:]
    for state in states:
        yield from (state.last, state.committed)
    for state in states:
        yield from (state.last + 1, state.committed + 1, state.snapshot, state.last - 1)


def _choose_columns(logs: Sequence[_Log], proof_indexes: Sequence[int]) -> Sequence[int | None]:
    """Return the indexes to show, in order, with None where some are left out."""
    end = max(max(log.state.last, log.state.committed) for log in logs)

    # A column must hold an index, or a term in brackets. A gap takes 2 characters.
    width = 2 + max(len(str(end)), *(len(str(log.state.term)) + 1 for log in logs))
    chosen = set[int]()
    for index in _rank_indexes(logs, proof_indexes):
        needed = sum(width if column else 2 for column in _with_gaps({*chosen, index}))
        if 0 < index <= end and needed <= LOG_WIDTH:
            chosen.add(index)
    return [*_with_gaps(chosen)]


def _with_gaps(indexes: set[int]) -> Iterator[int | None]:
    """Yield the indexes in order, with None for each gap: 20, 21, None, 97."""
    for position, index in enumerate(sorted(indexes)):
        if position and index - 1 not in indexes:
            yield None
        yield index


def _draw_logs(
    logs: Sequence[_Log], columns: Sequence[int | None], title: str, glyphs: Glyphs
) -> Picture:
    rows = [_draw_row(log, columns, logs, glyphs) for log in logs]
    entries_text = "".join(cell.text for _label, *entries, _role in rows for cell in entries)
    legend = "".join(f", {text}" for sign, text in _LEGEND.items() if sign in entries_text)
    return Picture(
        headings=["index", *(f" {index}" if index else glyphs.ellipsis for index in columns), ""],
        rows=rows,
        caption=f"{title}: each entry's term{legend}",
        is_dense=True,
    )


def _draw_row(
    log: _Log, columns: Sequence[int | None], logs: Sequence[_Log], glyphs: Glyphs
) -> list[Cell]:
    """Return the label of a log, a cell for each column, and the role of its node."""
    row = [mark_cell(log.label, is_wrong=log.is_of_proof)]
    previous_index = 0
    for index in columns:
        if index is None:
            reaches_into_gap = log.state.last > previous_index
            row.append(Cell(glyphs.ellipsis if reaches_into_gap else "", Tone.QUIET))
        else:
            row.append(_draw_entry(log.state, index, logs))
            previous_index = index

    role = f" {'leader of term' if log.state.is_leader else 'term'} {log.state.term}"
    return [*row, Cell(f"{role}, {log.remark}" if log.remark else role)]


def _draw_entry(state: RaftState, index: int, logs: Sequence[_Log]) -> Cell:
    """Return the cell of an entry, which shows its term.

    An apostrophe marks an entry that differs from the topmost one with the same index and term.
    """
    entry = state.entries.get(index)
    if entry is None:
        return Cell(" s" if index <= state.snapshot else "", Tone.QUIET)
    others = (log.state.entries.get(index) for log in logs)
    first = next(other for other in others if other and other.term == entry.term)
    text = str(entry.term)
    if entry.members:
        text += "*"
    if entry.hash != first.hash:
        text += "'"
    return Cell(f"[{text}]" if index <= state.committed else f" {text}", term=entry.term)
