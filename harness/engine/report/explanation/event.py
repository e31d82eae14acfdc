"""An event of a run: what was observed, by what, and between which times it happened.

Hardly anything is observed at the moment at which it happens. A partition is proved some time after
it began, and by then the others may have elected a leader. With one time for each, the election
would come first. So an event has two times, and a story prints both where they overlap with those
of another event.

A story is the list of events with which a report explains an anomaly.
"""

from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass
from enum import StrEnum

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation


class Source(StrEnum):
    """What observed an event, which decides what its times are."""

    CLIENT = "client"
    """From the request to the answer."""
    NEMESIS = "nemesis"
    """From the beginning of an injection to its proof, or of a healing to its end."""
    PROBE = "probe"
    """Between two queries for the system's leaders (`primaries`) that had different answers."""
    NODE = "node"
    """A node's log or trace: the precision of its timestamp, and of the node's clock."""
    HARNESS = "harness"


class EventKind(StrEnum):
    """What an event is about."""

    FAULT = "fault"
    HEALING = "healing"
    LEADER = "leader"
    PROOF = "proof"
    """An operation, a trace record, or the exit of a daemon."""
    DETAIL = "detail"
    """A phase, a note, or any line of a log or trace."""
    REMARK = "remark"
    """What an account says about itself, such as what it leaves out. It is shown without times."""


@dataclass(frozen=True, slots=True)
class Event:
    """Something that happened between two times of the run's clock, as a `Span` has them."""

    source: Source
    earliest_ns: int
    latest_ns: int
    kind: EventKind
    text: str
    """A sentence without the time. It may hold text of the system, which has to be escaped."""
    _: KW_ONLY
    brief: str | None = None
    """A shorter text, for a sentence that cannot be cut because its point comes late."""
    node: str | None = None
    operation: Operation | None = None
    fault: FaultLife | None = None
    record: str | None = None
    """For a record of a trace, its event."""
    shown_ns: int | None = None
    """The one time to print, between its two, if its place in a story is not in doubt."""

    @property
    def time_ns(self) -> int:
        """The time by which it is sorted.

        Any time between its two keeps every order that is known. What the nemesis does gets the
        earliest and all else the latest, so that no possible effect is listed before its cause.
        """
        is_cause = self.kind in (EventKind.FAULT, EventKind.HEALING)
        return self.earliest_ns if is_cause else self.latest_ns

    @property
    def moment_ns(self) -> int:
        """The one time that its sentence is about, which is usually its latest."""
        fault = self.fault
        if fault is not None and self.kind is EventKind.FAULT:
            return max(self.earliest_ns, fault.injected_ns)
        if fault and self.source is Source.NEMESIS and Effect.ENDS_PROCESS in fault.effects:
            # This event restarts daemons. They may run long before they are ready, so take its
            # beginning, but no time before the fault had certainly hit them (`fault.latest_ns`).
            return max(self.earliest_ns, fault.latest_ns)
        return self.latest_ns


def in_order(events: Iterable[Event]) -> list[Event]:
    """Return events in an order in which they can have happened."""
    return sorted(events, key=lambda event: (event.time_ns, event.source is not Source.NEMESIS))
