"""Who led when: as the nodes' traces and logs say, and as the system answered when it was asked.

Traces and logs show the moment of an election, but only for some systems, and never when a node
stops leading. The answers of a system's `primaries` show both for any system, but only some time
later. `terms` combines the two.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from splitbrain.analysis.node_time import NodeTime, dated_lines
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.fault_history import FaultLife, nodes_hit
from splitbrain.core.leader_notes import named_leaders
from splitbrain.core.value import Value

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Election:
    """A node became leader."""

    time_ns: int
    """By the run's clock."""
    node: str
    last_index: int | None = None
    """The index of the last entry in its log at that time; None if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Term:
    """A period in which a node led. One that is cut off may take itself for leader for longer."""

    node: str
    from_ns: int
    until_ns: int | None = None
    """None if it led until the end."""
    is_exact: bool = True
    """False if `from_ns` is only when the system was first seen to name it."""
    last_index: int | None = None
    """As in `Election`."""

    @property
    def text(self) -> str:
        """How it began, in a sentence."""
        return f"{self.node} {'became' if self.is_exact else 'was first seen as'} leader"

    def includes(self, time_ns: int) -> bool:
        return self.from_ns <= time_ns and (self.until_ns is None or time_ns <= self.until_ns)


@dataclass(frozen=True, slots=True)
class _Piece:
    """Consecutive records of a trace."""

    rows: slice
    first_ns: int
    """The time of the first."""


@dataclass(frozen=True, slots=True)
class _Timed:
    """What is kept of a trace whose times are certain; a long one has too many to keep them all."""

    elections: list[Election] = field(default_factory=list)
    pieces: dict[str, list[tuple[range, _Piece]]] = field(default_factory=dict)
    """By boot, the pieces with its records, each with the range of their numbers."""


class NodeRecords:
    """The trace records of nodes, with their times by the run's clock."""

    def __init__(self, evidence: Evidence, faults: Iterable[FaultLife]) -> None:
        self._traces = evidence.traces or {}
        self._epoch_ns = evidence.epoch_ns
        self._timed: dict[str, _Timed] = {}
        self._offsets: dict[str, int] = {}
        """By node, how wrong its clock was before any fault."""
        for _, sample in evidence.clocks or ():
            is_off = abs(sample.offset_ns) > sample.uncertainty_ns
            self._offsets.setdefault(sample.node, sample.offset_ns if is_off else 0)
        held = [fault for fault in faults if fault.took_hold]
        self.skewed = nodes_hit(held, Effect.CHANGES_CLOCKS)
        """Nodes whose wall clocks were wrong at some time."""
        self._rebooted = nodes_hit(held, Effect.REBOOTS)

    def elections(self, node: str) -> Sequence[Election]:
        """Return when a node became leader; nothing if the times of its records are not certain."""
        return self._of(node).elections

    def time_of(self, record: Value) -> int | None:
        """Return the time of a trace record that proves an anomaly; None if it is not certain."""
        from splitbrain.coverage.behaviour import trace_times  # noqa: PLC0415 - only for traces

        match record:
            case {"node": str(node), "seq": int(seq), "boot": str(boot)} if node in self._traces:
                for numbers, piece in self._of(node).pieces.get(boot, ()):
                    items = self._traces[node].records[piece.rows] if seq in numbers else ()
                    for at, item in enumerate(items):
                        if item.get("seq") == seq and item.get("boot") == boot:
                            times = trace_times(items, piece.first_ns)
                            return None if times is None else int(times[at])
        return None

    def _of(self, node: str) -> _Timed:
        if node not in self._timed:
            self._timed[node] = self._read(node)
        return self._timed[node]

    def _read(self, node: str) -> _Timed:
        from splitbrain.coverage.behaviour import timed_pieces  # noqa: PLC0415 - only for traces

        records, found, begin = self._traces[node].records, _Timed(), 0
        wall_ns = records[0].get("wall_ns") if records else None
        if self._epoch_ns is None or not isinstance(wall_ns, int):
            return found
        if node in self.skewed & self._rebooted:  # only the wall clock says how long a reboot took
            return found
        first_ns = wall_ns - self._epoch_ns - self._offsets.get(node, 0)
        for items, times in timed_pieces(records, first_ns):
            if times is None:
                return _Timed()
            numbers: dict[str, list[int]] = {}
            for at, item in enumerate(items):
                boot, seq = item.get("boot"), item.get("seq")
                if isinstance(boot, str) and isinstance(seq, int):
                    numbers.setdefault(boot, []).append(seq)
                if item.get("event") == "lead" and isinstance(item.get("term"), int):
                    last = item.get("last_index")
                    last = last if isinstance(last, int) else None
                    election = Election(time_ns=int(times[at]), node=node, last_index=last)
                    found.elections.append(election)
            piece = _Piece(slice(begin, begin + len(items)), int(times[0]))
            for boot, own in numbers.items():
                found.pieces.setdefault(boot, []).append((range(min(own), max(own) + 1), piece))
            begin += len(items)
        return found


def elections(evidence: Evidence, records: NodeRecords) -> Sequence[Election]:
    """Return when nodes became leader, in order; nothing where the evidence does not show it."""
    found = [election for node in evidence.traces or () for election in records.elections(node)]
    time = NodeTime(evidence)
    for log in evidence.logs or ():
        if log.node not in records.skewed:
            found += _logged(log, time)
    return sorted(found, key=lambda election: election.time_ns)


def terms(evidence: Evidence, records: NodeRecords, held: Sequence[FaultLife]) -> Sequence[Term]:
    """Return who led when, in order of time. held: the faults that took hold."""
    events: list[tuple[int, Election | frozenset[str] | FaultLife]] = [
        *((election.time_ns, election) for election in elections(evidence, records)),
        *named_leaders(evidence.notes),
        *((fault.at_ns, fault) for fault in held if Effect.ENDS_PROCESS in fault.effects),
    ]
    ended: list[Term] = []
    current: dict[str, Term] = {}
    named = frozenset[str]()

    def end(nodes: Iterable[str], time_ns: int) -> None:
        leading = sorted(current.keys() & nodes)
        ended.extend(replace(current.pop(node), until_ns=time_ns) for node in leading)

    for time_ns, event in sorted(events, key=lambda item: item[0]):
        if isinstance(event, Election):
            end([*current], time_ns)
            current[event.node] = Term(
                node=event.node, from_ns=time_ns, last_index=event.last_index
            )
        elif isinstance(event, FaultLife):  # a primary may resume its role, which answers show
            end(event.hit(Effect.ENDS_PROCESS) - named, time_ns)
        else:  # only changes count, since a deposed leader may go on claiming its role
            end(named - event, time_ns)
            for node in sorted(event - named - current.keys()):
                current[node] = Term(node=node, from_ns=time_ns, is_exact=False)
            named = event
    return sorted([*ended, *current.values()], key=lambda term: term.from_ns)


def _logged(log: Log, time: NodeTime) -> Iterator[Election]:
    if _BECAME_LEADER.search(log.text) is None:
        return
    for time_ns, line in dated_lines(log, time):
        if time_ns is not None and _BECAME_LEADER.search(line):
            yield Election(time_ns=time_ns, node=log.node)
