"""Determines which node was the leader at which time.

Traces and logs show the moment of an election, but only for some systems. The harness also *probes*
the system by calling its `primaries`. That works for any system, but shows only that the leader
changed at some time between two probes. Leaders that the harness guesses from traffic, in order to
aim faults at them, are ignored here.

The time of each change is known only as a `Span`. A `Term` (not Raft's term number) is the period
in which a node certainly led. For example, a node that was elected between 1 s and 2 s, and deposed
between 5 s and 6 s, has a term from 2 s to 5 s.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from splitbrain.analysis.can_exist import can_exist
from splitbrain.analysis.node_time import NodeTime, Span, log_lines
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.leader_notes import read_leader_notes
from splitbrain.core.roles import recorded_roles
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.node_records import NodeRecords
from splitbrain.engine.report.explanation.record_words import record_phrase

LEADER_LINES = (
    r"\b[0-9a-f]{12,16} became leader at term",  # etcd
    r"MASTER MODE enabled",  # Redis, Valkey
    r"selected new timeline ID",  # PostgreSQL
    r"promoted self to leader",  # Patroni
    r"Transition to primary complete",  # MongoDB
    r"This server is working as primary member",  # MySQL Group Replication
    r"LEADING - LEADER ELECTION TOOK",  # ZooKeeper
)
"""What nodes log when they become leader, in systems that have one leader for all data."""
_BECAME_LEADER = re.compile("|".join(LEADER_LINES))
_STEPPED_DOWN = re.compile(r"\b[0-9a-f]{12,16} became follower at term|Connecting to MASTER")


@dataclass(frozen=True, slots=True, kw_only=True)
class Term:
    """A period in which a node led. An isolated node may believe for longer that it leads."""

    node: str
    beginning: Event
    until_ns: int | None = None
    """None if it led until the end."""
    last_index: int | None = None
    """The index of the last entry in its log when it was elected; None if unknown."""
    in_detail: str | None = None
    """A sentence about the election, with the term, the log and the votes, if a trace has them."""

    @property
    def from_ns(self) -> int:
        return self.beginning.latest_ns

    def includes(self, time_ns: int) -> bool:
        return self.from_ns <= time_ns and (self.until_ns is None or time_ns <= self.until_ns)


@dataclass(frozen=True, slots=True)
class _End:
    """An event that ends a node's term, such as a crash. It is ignored unless the node leads."""

    node: str
    span: Span


def terms(
    evidence: Evidence, records: NodeRecords, held: Sequence[FaultLife], exits: Sequence[Event]
) -> Sequence[Term]:
    """Return who led when, in order of time.

    Collect from all sources when a node began to lead (`Term`) and when it stopped (`_End`). Then
    replay these changes in order, keeping the terms that are still open in `current`.

    records: the nodes' traces, with their times converted to the run's clock.
    held: the faults that took hold.
    exits: the exits of daemons, which end a term just as a kill does.
    """
    nodes = evidence.expected.nodes if evidence.expected else ()  # older runs do not have them
    possible = can_exist(len(nodes), recorded_roles(evidence.facts))
    if nodes and not possible.leaders:
        return ()
    deaths = [*_list_deaths(held, exits)]
    changes = chain(
        _read_traces(evidence, records),
        _read_logs(evidence, records),
        _read_probes(evidence, deaths),
        deaths,
    )
    ended: list[Term] = []
    current: dict[str, Term] = {}

    def end(node: str, time_ns: int) -> None:
        if term := current.pop(node, None):
            ended.append(replace(term, until_ns=max(term.from_ns, time_ns)))

    for change in sorted(changes, key=_known_ns):
        if change.node in possible.leaderless_nodes:
            continue
        if isinstance(change, _End):
            end(change.node, change.span.earliest_ns)
            continue
        # An election in a node's own trace or log ends all open terms. A probe does not, since it
        # may report several leaders at once.
        if change.beginning.source is Source.NODE:
            for node in [*current]:
                end(node, change.beginning.earliest_ns)
        current.setdefault(change.node, change)
    return sorted([*ended, *current.values()], key=lambda term: term.from_ns)


def _known_ns(change: Term | _End) -> int:
    """Return the time by which a change had certainly happened."""
    return change.from_ns if isinstance(change, Term) else change.span.latest_ns


def _read_traces(evidence: Evidence, records: NodeRecords) -> Iterator[Term | _End]:
    for node in evidence.traces or ():
        for span, record in records.list_dated(node, ("lead", "step-down", "boot")):
            if record["event"] != "lead":
                yield _End(node, span)
            elif isinstance(record.get("term"), int):
                last = record.get("last_index")
                term = _term(node, span, Source.NODE, f"{node} became leader")
                term = replace(term, in_detail=f"{node} {record_phrase(record)}")
                yield replace(term, last_index=last if isinstance(last, int) else None)


def _read_logs(evidence: Evidence, records: NodeRecords) -> Iterator[Term | _End]:
    time = NodeTime(evidence)
    for log in evidence.logs or ():
        # The timestamps of a log cannot be trusted if a fault has skewed its node's clock.
        if log.node in records.skewed or _BECAME_LEADER.search(log.text) is None:
            continue
        for line in log_lines(log, time):
            if not line.is_dated or (span := time.span(log.node, line)) is None:
                continue
            if _BECAME_LEADER.search(line.text):
                yield _term(log.node, span, Source.NODE, f"{log.node} became leader")
            elif _STEPPED_DOWN.search(line.text):
                yield _End(log.node, span)


def _read_probes(evidence: Evidence, deaths: Sequence[_End]) -> Iterator[Term | _End]:
    """Yield the changes between probes, which are the harness's queries of `primaries`.

    A repeated answer begins no term, since a deposed leader may go on claiming its role.

    The term of a leader that died between two probes ends with its death, not with the first probe.
    """
    previous_leaders = frozenset[str]()
    # The journal has a note for each probe whose answer was new. `since_ns` is the time of the
    # probe before it, so the change lies between the two. It is None for the first probe.
    for time_ns, nodes, since_ns in read_leader_notes(evidence.notes):
        span = Span(time_ns if since_ns is None else since_ns, time_ns)
        dead = {
            death.node for death in deaths if span.earliest_ns <= death.span.earliest_ns <= time_ns
        }
        yield from (_End(node, span) for node in sorted(previous_leaders - nodes - dead))
        verb = "reported" if since_ns is None else "began to report"
        for node in sorted(nodes - previous_leaders):
            yield _term(node, span, Source.PROBE, f"the system {verb} {node} as leader")
        previous_leaders = nodes


def _list_deaths(held: Iterable[FaultLife], exits: Iterable[Event]) -> Iterator[_End]:
    for fault in held:
        span = Span(fault.earliest_ns, fault.at_ns)
        yield from (_End(node, span) for node in sorted(fault.hit(Effect.ENDS_PROCESS)))
    yield from (
        _End(event.node, Span(event.earliest_ns, event.latest_ns)) for event in exits if event.node
    )


def _term(node: str, span: Span, source: Source, text: str) -> Term:
    return Term(node=node, beginning=Event(source, *span, EventKind.LEADER, text, node=node))
