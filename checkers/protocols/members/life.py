"""The trace of one life of a member, in the format of reference/membership/README.md.

A *life* here is one run of a member's process, from a boot to its last record. A member's *view*
lists the status of the others. An *incarnation* is a counter that a member raises to supersede
older reports about itself. This module parses the records, and groups them into lives.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, cast

import msgspec

from splitbrain.core.evidence import Trace
from splitbrain.core.value import Value

type Status = Literal["alive", "suspected", "dead", "left"]


class Record(msgspec.Struct, tag_field="event", kw_only=True, frozen=True):
    """Fields of every record."""

    node: str
    boot: str
    """Identifies the life that wrote the record."""
    seq: int
    at_ns: int
    """The node's monotonic clock."""

    def shown(self) -> Value:
        return cast("Value", msgspec.to_builtins(self))


class Boot(Record, tag="boot", kw_only=True, frozen=True):
    """A life begins, with these options."""

    heartbeat_ns: int
    # A silent peer is probed when its `Doubt.phi` reaches this value.
    phi_threshold: float
    # How many recent intervals between heartbeats phi is computed from.
    window: int
    # A lower limit on the standard deviation of those intervals.
    least_deviation_ns: int
    # How many other members are asked to probe a silent peer too.
    helpers: int
    # How long a suspected member has to refute the suspicion.
    suspicion_ns: int


class Account(Record, kw_only=True, frozen=True):
    """What a node reports about a member."""

    status: Status
    incarnation: int
    metadata: Any


class Claim(Account, tag="claim", kw_only=True, frozen=True):
    """A member reports a change of itself."""

    reason: str
    """Boot, refute, update, leave or join."""


class Learned(Account, tag="member", kw_only=True, frozen=True):
    """The view of another member changed."""

    member: str
    source: str
    """The node that reported it, or the node itself if it decided that."""


class Heartbeat(Record, tag="heartbeat", kw_only=True, frozen=True):
    """A heartbeat arrived."""

    peer: str


class Doubt(Record, tag="doubt", kw_only=True, frozen=True):
    """A silence became suspicious, and other members are asked for confirmation.

    `phi` rates how unlikely the silence is, given the mean and the standard deviation of the
    intervals between heartbeats. `helpers` are the members that are asked.
    """

    peer: str
    phi: float
    silence_ns: int
    mean_ns: float
    deviation_ns: float
    helpers: tuple[str, ...] = msgspec.field(name="asked")


class Vouched(Record, tag="vouched", kw_only=True, frozen=True):
    """The suspicious member answered after all, directly or through others."""

    peer: str


class Slept(Record, tag="slept", kw_only=True, frozen=True):
    """The node was paused for this long, until now."""

    slept_ns: int


AnyRecord = Boot | Claim | Learned | Heartbeat | Doubt | Vouched | Slept
_EVENTS = {"boot", "claim", "member", "heartbeat", "doubt", "vouched", "slept"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """A span of the node's monotonic clock in which it listed a member with one status."""

    start_ns: int
    end_ns: int
    began: Learned
    """The record with which the member got this status. Later records in the span may have a higher
    incarnation."""

    @property
    def status(self) -> Status:
        return self.began.status

    def suspects(self) -> bool:
        """Return whether the node believed that the member had failed, rather than left."""
        return self.status in ("suspected", "dead")


@dataclass(slots=True, kw_only=True)
class Life:
    """One life of a node."""

    node: str
    boot: Boot
    records: list[AnyRecord] = field(default_factory=list)
    heartbeats: dict[str, list[int]] = field(default_factory=dict)
    """By peer, when its heartbeats arrived."""
    signs: dict[str, list[int]] = field(default_factory=dict)
    """By peer, when the node received a sign of life from it: a heartbeat, or an answer."""
    _pause_ends_ns: list[int] = field(default_factory=list)
    """When each pause ended."""
    _pause_totals_ns: list[int] = field(default_factory=lambda: [0])
    """At index n, the total length of the first n pauses."""

    @property
    def start_ns(self) -> int:
        return self.boot.at_ns

    @property
    def end_ns(self) -> int:
        """When it wrote its last record."""
        return self.records[-1].at_ns

    def take(self, record: AnyRecord) -> None:
        """Add the next record of this life."""
        self.records.append(record)
        if isinstance(record, Heartbeat):
            self.heartbeats.setdefault(record.peer, []).append(record.at_ns)
        if isinstance(record, Heartbeat | Vouched):
            self.signs.setdefault(record.peer, []).append(record.at_ns)
        elif isinstance(record, Slept):
            self._pause_ends_ns.append(record.at_ns)
            self._pause_totals_ns.append(self._pause_totals_ns[-1] + record.slept_ns)

    def awake_ns(self, at_ns: int) -> int:
        """Convert a time to a clock that stands still while the node is paused.

        With one pause from 10 to 15, the times 8, 12 and 20 become 8, 10 and 15.
        """
        ended_pauses = bisect_right(self._pause_ends_ns, at_ns)
        paused_ns = self._pause_totals_ns[ended_pauses]

        # A moment within the next pause counts as the start of that pause.
        if ended_pauses < len(self._pause_ends_ns):
            next_length_ns = self._pause_totals_ns[ended_pauses + 1] - paused_ns
            next_start_ns = self._pause_ends_ns[ended_pauses] - next_length_ns
            at_ns = min(at_ns, next_start_ns)
        return at_ns - paused_ns

    def spans(self) -> Iterator[tuple[str, Sequence[Span]]]:
        """Yield each other member with the spans of its status, in order."""
        changes: dict[str, list[Learned]] = {}
        for record in self.records:
            if isinstance(record, Learned):
                earlier = changes.setdefault(record.member, [])
                if not earlier or earlier[-1].status != record.status:
                    earlier.append(record)
        for member, records in changes.items():
            ends = [record.at_ns for record in records[1:]] + [self.end_ns]
            parts = zip(records, ends, strict=True)
            yield (
                member,
                [Span(start_ns=change.at_ns, end_ns=end, began=change) for change, end in parts],
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The result of parsing one node's trace: its lives, in order."""

    node: str
    lives: tuple[Life, ...]
    gaps: tuple[str, ...]
    """A message for each part of the trace that is missing or unreadable."""

    @classmethod
    def of(cls, trace: Trace) -> Reading:
        lives: list[Life] = []
        gaps = list(trace.gaps)
        current_boot_id = None
        for record in _parse_records(trace, gaps):
            if isinstance(record, Boot):
                lives.append(Life(node=trace.node, boot=record))
                current_boot_id = record.boot
            if record.boot == current_boot_id:
                lives[-1].take(record)
            else:
                gaps.append(f"boot {record.boot} has no boot record")
        if not lives:
            gaps.append("it has no boot record")
        return cls(node=trace.node, lives=tuple(lives), gaps=tuple(dict.fromkeys(gaps)))

    @property
    def claims(self) -> Iterable[Claim]:
        """What the node reported about itself."""
        return (item for life in self.lives for item in life.records if isinstance(item, Claim))


def _parse_records(trace: Trace, gaps: list[str]) -> Iterator[AnyRecord]:
    """Yield the records of known events, and add a line to `gaps` for each malformed one."""
    for raw in trace.records:
        if raw.get("event") not in _EVENTS:
            continue
        try:
            yield msgspec.convert(raw, AnyRecord)
        except msgspec.ValidationError as error:
            gaps.append(f"record {str(raw.get('seq'))[:40]} cannot be read: {error}")
