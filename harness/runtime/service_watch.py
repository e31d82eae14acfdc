"""Follows the journal of a run, to tell whether the system serves its clients."""

from __future__ import annotations

from dataclasses import dataclass, field

from splitbrain.core.journal import Complete, FaultEvent, FaultState, Invoke, JournalSource
from splitbrain.core.operation import POLL, READ

_READS = (READ.name, POLL.name)


@dataclass(slots=True)
class ServiceWatch:
    """Counts successes. Reads say little: a node that is cut off may go on answering them."""

    source: JournalSource
    replies: int = 0
    """The operations that began after `restart`, and succeeded."""
    writes: int = 0
    """Those of them that are no reads."""
    all_writes: int = 0
    during_faults: int = 0
    """All operations that began and succeeded while faults were active."""
    outage_s: float = 0.0
    """The longest time between two writes, since the latest fault began or during that."""
    _offset: int = 0
    _index: int = 0
    _since: int = 0
    _written_ns: int | None = None
    _reading: set[int] = field(default_factory=set)
    _active: set[str] = field(default_factory=set)
    _active_since: int = 0

    def restart(self) -> None:
        """Count `replies` and `writes` from now on."""
        self.look()
        self.replies, self.writes, self._since = 0, 0, self._index

    def look(self) -> None:
        """Read what is new."""
        records, self._offset = self.source(self._offset)
        for record in records:
            if isinstance(record, Invoke) and record.f in _READS:
                self._reading.add(self._index)
            elif isinstance(record, Complete):
                if record.outcome == "ok":
                    self._succeeded(record)
                self._reading.discard(record.invoke)
            elif isinstance(record, FaultEvent):
                self._changed(record)
            self._index += 1

    def _succeeded(self, reply: Complete) -> None:
        self.replies += reply.invoke >= self._since
        self.during_faults += bool(self._active) and reply.invoke > self._active_since
        if reply.invoke not in self._reading:
            self.all_writes += 1
            self.writes += reply.invoke >= self._since
            gap_s = (reply.time_ns - (self._written_ns or reply.time_ns)) / 1e9
            self.outage_s, self._written_ns = max(self.outage_s, gap_s), reply.time_ns

    def _changed(self, event: FaultEvent) -> None:
        if event.state == FaultState.INJECTING:
            self.outage_s = 0.0
        elif event.state == FaultState.ACTIVE:
            self._active_since = self._active_since if self._active else self._index
            self._active.add(event.fault)
        else:
            self._active.discard(event.fault)
