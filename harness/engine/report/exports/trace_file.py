"""Writes a run in Chrome's trace format, for Perfetto, speedscope and chrome://tracing.

Each client has its own track, since its operations never overlap; faults that overlap are put on
separate tracks. Times are in microseconds.

In this format, "pid" is a group of tracks and "tid" is a track. "ph" is the type of an entry: "X"
is a slice of time, "i" is an instant, and "M" names a group or a track.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.run import RunResult
from splitbrain.core.value import Value
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.operation_text import OUTCOME_WORDS, operation_text
from splitbrain.engine.report.output import writing
from splitbrain.engine.report.page.events import events

# The "pid" of each of the three groups of tracks.
CLIENTS = 1
FAULTS = 2
NODES = 3
NAME_LIMIT = 100


def write_trace(result: RunResult, target: Path) -> None:
    """Write the trace of a run or history. Raises: StoreError when it cannot be written."""
    value = {"traceEvents": list(trace_events(result)), "displayTimeUnit": "ms"}
    with writing(target):
        target.write_bytes(msgspec.json.encode(value))


def trace_events(result: RunResult) -> Iterator[Mapping[str, Value]]:
    """Yield the trace's events: slices for operations and faults, and marks for node events."""
    evidence = result.evidence
    end_ns = _end_ns(evidence)
    for number, name in ((CLIENTS, "clients"), (FAULTS, "faults"), (NODES, "nodes")):
        yield {"ph": "M", "pid": number, "name": "process_name", "args": {"name": name}}
    clients = None if result.plan is None else result.plan.concurrency
    yield from _operations(evidence, clients, end_ns)
    account = Account.of(evidence)
    yield from _faults(account.faults, end_ns)
    tracks: dict[str, int] = {}
    for event in events(account):
        if event.record is not None and event.node is not None:
            if event.node not in tracks:
                tracks[event.node] = len(tracks)
                yield _track(NODES, tracks[event.node], event.node)
            mark: dict[str, Value] = {"ph": "i", "pid": NODES, "tid": tracks[event.node]}
            # "s" is the scope of an instant: "t" draws it on its own track only.
            yield mark | {"s": "t", "name": event.text, "ts": event.time_ns / 1000}


def _operations(
    evidence: Evidence, clients: int | None, end_ns: int
) -> Iterator[Mapping[str, Value]]:
    named = set[int]()
    for item in evidence.history or ():
        # After an unknown outcome, a client's process number grows by the number of clients.
        track = item.process % clients if clients else item.process
        if track not in named:
            named.add(track)
            yield _track(CLIENTS, track, f"client {track}")
        args: dict[str, Value] = {
            "node": item.node,
            "process": item.process,
            "outcome": OUTCOME_WORDS[item.outcome],
            "error": item.error,
        }
        until_ns = end_ns if item.end_ns is None else item.end_ns
        name = operation_text(item, UNICODE, NAME_LIMIT)
        yield _slice(CLIENTS, track, name, item.start_ns, until_ns) | {"args": args}


def _faults(faults: Sequence[FaultLife], end_ns: int) -> Iterator[Mapping[str, Value]]:
    busy_until_ns: list[int] = []  # by track
    for fault in faults:
        window = fault.window
        if window is None:
            continue
        until_ns = end_ns if window.end_ns is None else window.end_ns
        track = _occupy_track(busy_until_ns, window.start_ns, until_ns)
        name = UNICODE.text(
            " ".join(filter(None, [fault.shown_kind, fault.variant, *fault.nodes])), NAME_LIMIT
        )
        yield _slice(FAULTS, track, name, window.start_ns, until_ns)


def _occupy_track(busy_until_ns: list[int], from_ns: int, until_ns: int) -> int:
    """Occupy the first free track for a period, or else a new one, and return its number."""
    for track, free_ns in enumerate(busy_until_ns):
        if free_ns <= from_ns:
            busy_until_ns[track] = until_ns
            return track
    busy_until_ns.append(until_ns)
    return len(busy_until_ns) - 1


def _slice(group: int, track: int, name: str, from_ns: int, to_ns: int) -> dict[str, Value]:
    begin = from_ns / 1000
    length = (to_ns - from_ns) / 1000
    return {"ph": "X", "pid": group, "tid": track, "name": name, "ts": begin, "dur": length}


def _track(group: int, track: int, name: str) -> Mapping[str, Value]:
    return {"ph": "M", "pid": group, "tid": track, "name": "thread_name", "args": {"name": name}}


def _end_ns(evidence: Evidence) -> int:
    history = evidence.history
    if history is None or not len(history):
        return 0
    return max(int(history.start_ns.max()), int(history.end_ns.items.max()))
