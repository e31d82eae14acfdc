"""The data for the page's script: every operation, and everything else that has a time.

Times are whole microseconds from the run's origin. A history without times is drawn in the order of
its events, one microsecond each, and is marked as such.

Operations and messages are stored as columns of numbers (see `packed.py`), sorted by their start.
Each start is stored as the difference from the one before, which takes fewer bytes. Here a row is a
position in that order. The file script/data.js unpacks the data.
"""

from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from splitbrain.analysis.log_levels import guess_level
from splitbrain.analysis.log_text import readable
from splitbrain.analysis.node_time import NodeTime
from splitbrain.core.columns import Booleans, Integers, mark_present_rows
from splitbrain.core.evidence import Evidence, Message
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.history import OPEN, History
from splitbrain.core.roles import recorded_roles
from splitbrain.core.run import RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.downtimes import is_log_of, list_daemons, list_downtimes
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.fault_effect import hit_text
from splitbrain.engine.report.explanation.last_lines import reword_mark
from splitbrain.engine.report.explanation.leaders import Term
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import is_simulated
from splitbrain.engine.report.page.events import choose_logs, date_event, events
from splitbrain.engine.report.page.fates import fates_of
from splitbrain.engine.report.page.full_values import full_values
from splitbrain.engine.report.page.packed import Packed
from splitbrain.engine.report.proof import record_text

NS_PER_US = 1000
MESSAGES_LIMIT = 50_000
NEAR_NS = 10**9
"""If there are more messages than the limit, only those this near to an anomaly are kept."""

NAME_LIMIT = 60
TEXT_LIMIT = 600


class ScriptData:
    """Collects and packs the data.

    The `Account` has what was worked out from the run's evidence: its faults, the terms of its
    leaders, its log lines, and the meanings of its operations. `_packed.numbers` and
    `_packed.column` each store an array, and return the small JSON value by which the script finds
    it.
    """

    def __init__(self, result: RunResult, account: Account) -> None:
        self._account = account
        self._result = result
        self._evidence = result.evidence
        self._origin_ns = account.origin_ns
        self._packed = Packed()

    def text(
        self,
        history: History | None,
        anomalies: Sequence[Anomaly],
    ) -> str:
        """Return all data, packed into the text that the page embeds.

        history: the operations to draw.
        anomalies: in the order in which the page shows them.
        """
        plan = self._result.plan
        about: dict[str, Value] = {
            "clients": None if plan is None else plan.concurrency,
            "faults": [self._fault(fault) for fault in self._account.injected if fault.took_hold],
            "leaders": [self._term(term) for term in self._account.terms],
            "events": self._events(events(self._account)),
            "messages": self._messages(anomalies),
            "clocks": self._clocks(),
            "daemons": [self._daemon(*daemon) for daemon in list_daemons(self._account)],
            "parts": self._parts(),
            **self._landmarks(),
        }
        if roles := recorded_roles(self._evidence.facts):
            about["roles"] = [[node, name] for name, role in roles.items() for node in role.nodes]

        # The messages between nodes were not recorded, but the simulator could record them.
        if self._evidence.messages is None and is_simulated(self._result):
            about["canRecordMessages"] = True
        if history is not None and len(history):
            about |= self._operations(history, anomalies)
        else:
            about["hasTimes"] = True
            about["anomalies"] = [self._anomaly(anomaly, {}) for anomaly in anomalies]
        return self._packed.text(about)

    def _us(self, time_ns: int) -> int:
        return (time_ns - self._origin_ns) // NS_PER_US

    def _landmarks(self) -> Mapping[str, Value]:
        """Return when the daemons ran, when the final phase began, and the Unix time of zero."""
        account = self._account
        final_ns = account.final_phase_ns
        epoch_ns = None if is_simulated(self._result) else self._evidence.epoch_ns
        return {
            "lifetime": {"from": self._us(account.begin_ns), "to": self._us(account.end_ns)},
            "finalPhase": None if final_ns is None else self._us(final_ns),
            "originUnix": None if epoch_ns is None else (epoch_ns + self._origin_ns) // NS_PER_US,
        }

    def _parts(self) -> Value:
        """Describe the tests that have shared the cluster."""
        return [
            {
                "test": part.test,
                "name": UNICODE.text(part.test.partition("::")[2] or part.test),
                "from": self._us(part.begin_ns),
                "to": None if part.end_ns is None else self._us(part.end_ns),
                "firstStep": part.first_step,
                "doubts": [UNICODE.text(text, TEXT_LIMIT) for text in part.doubts],
                "warnings": [UNICODE.text(text, TEXT_LIMIT) for text in part.warnings],
            }
            for part in self._account.test_parts
        ]

    def _daemon(self, node: str, name: str) -> Value:
        """Describe the life of a daemon. Its "sources" are the names of its logs in the events."""
        sources = [
            log for log in self._account.logs if log == node or is_log_of(log, f"{node} {name}")
        ]
        return {
            "node": UNICODE.text(node, NAME_LIMIT),
            "name": UNICODE.text(name, NAME_LIMIT),
            "sources": [UNICODE.text(source, NAME_LIMIT) for source in sources],
            "downtimes": [
                {
                    "state": downtime.state,
                    "from": self._us(downtime.from_ns),
                    "to": None if downtime.until_ns is None else self._us(downtime.until_ns),
                }
                for downtime in list_downtimes(self._account, node, name)
            ],
        }

    def _operations(self, history: History, anomalies: Sequence[Anomaly]) -> Mapping[str, Value]:
        """Return the columns of the operations, and the rows that prove each anomaly."""
        # In a history without times, all operations have the same start.
        has_times = bool((history.start_ns != history.start_ns[0]).any()) or len(history) == 1
        start, durations = self._times(history) if has_times else _event_positions(history)
        order = np.argsort(start, kind="stable")
        row_by_invoke_index = {
            int(index): row for row, index in enumerate(history.invoke_index[order])
        }

        # The fate of a write says whether it was read later, or was lost.
        fates = fates_of(self._result)
        columns = {
            name: self._packed.column(getattr(history, name).take(order))
            for name in ("f", "key", "argument", "result", "node", "error")
        }
        proof_indexes = [item.invoke_index for anomaly in anomalies for item in anomaly.operations]
        proof_rows = [
            row_by_invoke_index[index] for index in proof_indexes if index in row_by_invoke_index
        ]
        return {
            "hasTimes": has_times,
            "isExcerpt": len(history) < len(self._evidence.history or ()),
            # The complete texts of long values. Those that prove an anomaly take precedence.
            "full": full_values(history, order, proof_rows),
            "operations": {
                "start": self._packed.numbers(np.diff(start[order], prepend=0)),
                "lasted": self._packed.numbers(durations[order]),
                "process": self._packed.numbers(history.process[order]),
                "outcome": self._packed.numbers(history.outcome[order]),
                "applied": self._packed.numbers(history.applied[order]),
                "changes": self._packed.numbers(self._changes(history)[order]),
                **columns,
                "fates": None if fates is None else self._packed.numbers(fates[order]),
            },
            "anomalies": [self._anomaly(anomaly, row_by_invoke_index) for anomaly in anomalies],
        }

    def _changes(self, history: History) -> Booleans:
        """Return a mask of the operations that the page draws as changing data.

        If the meaning of an operation is declared, that says whether it writes. Any other operation
        is assumed to write if it has an argument.
        """
        meanings = self._account.meanings
        is_declared = meanings.rows(history, lambda function: function.is_declared)
        writes = meanings.rows(history, lambda function: function.writes)
        return np.where(is_declared, writes, mark_present_rows(history.argument))

    def _times(self, history: History) -> tuple[Integers, Integers]:
        """Return when operations began and how long they took, -1 if they never completed."""
        start = (history.start_ns - self._origin_ns) // NS_PER_US
        end = (history.end_ns.items - self._origin_ns) // NS_PER_US
        return start, np.where(history.end_ns.present, np.maximum(end - start, 0), -1)

    def _anomaly(self, anomaly: Anomaly, rows: Mapping[int, int]) -> Value:
        """Return the rows of the operations, and the trace records, that prove an anomaly."""
        time = NodeTime(self._evidence)  # converts a node's wall clock to the run's clock
        records: list[Value] = []
        for item in anomaly.evidence:
            match item:
                case {"node": str(node), "wall_ns": int(wall_ns)}:
                    at_ns = time.of(node, wall_ns)
                    if at_ns is not None:
                        records.append([self._us(at_ns), node, record_text(item)])
        proof_rows: list[Value] = [
            rows[item.invoke_index] for item in anomaly.operations if item.invoke_index in rows
        ]
        return {"rows": proof_rows, "records": records}

    def _fault(self, fault: FaultLife) -> Value:
        """Describe a fault. It hit its nodes between "from" and "proved", and lasted until "to"."""
        return {
            "name": UNICODE.text(f"{fault.shown_kind} {fault.variant}".strip(), NAME_LIMIT),
            "text": UNICODE.text(hit_text(fault, (), (), self._account.roles), TEXT_LIMIT),
            "nodes": list(fault.nodes),
            "from": self._us(fault.earliest_ns),
            "proved": self._us(fault.latest_ns),
            "to": None if fault.healed_ns is None else self._us(fault.healed_ns),
        }

    def _term(self, term: Term) -> Value:
        """Describe a period in which one node was the leader."""
        return {
            "node": UNICODE.text(term.node, NAME_LIMIT),
            "text": UNICODE.text(term.beginning.text),
            "from": self._us(term.from_ns),
            "to": None if term.until_ns is None else self._us(term.until_ns),
        }

    def _events(self, dated_events: Sequence[Event]) -> Value:
        """Return a row for each event: time, node or other source, text, kind of record, level.

        If its time is uncertain, the earliest and the latest time follow. Log lines without any
        time come first.
        """
        undated = [
            (name, readable(line.text))
            for name, lines in choose_logs(self._account).items()
            for line, event in lines
            if event is None
        ]
        rows: list[Value] = [
            [None, UNICODE.text(name, NAME_LIMIT), words, None, guess_level(text)]
            for name, text in undated
            if (words := _escape_line(text))
        ]
        for event in dated_events:
            who = UNICODE.text(event.node or ("fault" if event.fault else "harness"), NAME_LIMIT)
            if not (text := _escape_line(event.text)):
                continue
            level = _choose_level(event)
            row: list[Value] = [self._us(date_event(event)), who, text, event.record, level]
            if event.earliest_ns < event.latest_ns:
                row += [self._us(event.earliest_ns), self._us(event.latest_ns)]
            rows.append(row)
        return rows

    def _clocks(self) -> Value:
        """Return the wall-clock offsets by node, each as [microsecond, milliseconds]."""
        points_by_node: dict[str, Value] = {}
        for _, sample in self._evidence.clocks or ():
            points = points_by_node.setdefault(sample.node, [])
            assert isinstance(points, list)
            # An offset within the uncertainty of its measurement is drawn as 0.
            offset_ns = sample.offset_ns if abs(sample.offset_ns) > sample.uncertainty_ns else 0
            points.append([self._us(sample.time_ns), round(offset_ns / 1e6, 3)])
        return points_by_node

    def _messages(self, anomalies: Sequence[Anomaly]) -> Value:
        """Return the messages as columns. Names are listed once, and referred to by position."""
        messages = _shown_messages(self._evidence, anomalies)
        nodes = sorted(
            {name for message in messages for name in (message.sender, message.receiver)}
        )
        kinds = sorted({message.kind for message in messages})
        outcomes = sorted({message.fate for message in messages})
        sent = np.array([self._us(message.sent_ns) for message in messages], np.int64)
        durations = [
            -1
            if message.arrived_ns is None
            else (message.arrived_ns - message.sent_ns) // NS_PER_US
            for message in messages
        ]
        numbers = self._packed.numbers
        return {
            "nodes": list(nodes),
            "kinds": list(kinds),
            "fates": list(outcomes),
            "sent": numbers(np.diff(sent, prepend=0)),
            "lasted": numbers(np.array(durations, np.int64)),
            "from": self._pack_names(nodes, (message.sender for message in messages)),
            "to": self._pack_names(nodes, (message.receiver for message in messages)),
            "kind": self._pack_names(kinds, (message.kind for message in messages)),
            "fate": self._pack_names(outcomes, (message.fate for message in messages)),
        }

    def _pack_names(self, listed: Sequence[str], names: Iterable[str]) -> Value:
        """Pack names as their positions in a list."""
        return self._packed.numbers(np.array([listed.index(name) for name in names], np.int64))


def _escape_line(text: str) -> str:
    return UNICODE.text(reword_mark(text).expandtabs(4), TEXT_LIMIT)


def _choose_level(event: Event) -> str:
    """Return the word by which the page colours an event."""
    if event.fault is not None:
        return "fault"
    if event.kind is EventKind.LEADER:
        return "leader"
    return guess_level(event.text) if event.source is Source.NODE and not event.record else ""


def _event_positions(history: History) -> tuple[Integers, Integers]:
    """Return positions among the events instead of times, for a history without times."""
    ended = history.complete_index != OPEN
    events = np.sort(np.concatenate([history.invoke_index, history.complete_index[ended]]))
    start = np.searchsorted(events, history.invoke_index)
    end = np.searchsorted(events, history.complete_index)
    return start, np.where(ended, end - start, -1)


def _shown_messages(evidence: Evidence, anomalies: Sequence[Anomaly]) -> Sequence[Message]:
    """Return the messages between nodes by time of sending; if too many, those near anomalies."""
    # The traces are keyed by node, so this leaves out the messages of clients.
    nodes = set(evidence.traces or ())
    messages = [
        item for item in evidence.messages or () if item.sender in nodes and item.receiver in nodes
    ]
    if len(messages) > MESSAGES_LIMIT:
        anomaly_starts = np.array(
            sorted(item.start_ns for anomaly in anomalies for item in anomaly.operations), np.int64
        )
        sent = np.array([item.sent_ns for item in messages], np.int64)

        # These two counts differ if an operation of a proof began within NEAR_NS of the message.
        begun_long_before = np.searchsorted(anomaly_starts, sent - NEAR_NS)
        begun_until_soon_after = np.searchsorted(anomaly_starts, sent + NEAR_NS)
        is_near = begun_until_soon_after > begun_long_before
        messages = [messages[position] for position in np.flatnonzero(is_near)[:MESSAGES_LIMIT]]
    return sorted(messages, key=lambda item: item.sent_ns)
