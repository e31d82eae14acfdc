"""A journal that shows each record before the run acts on it, for `--debug`."""

from typing import Protocol

from splitbrain.core.journal import Record, read_record
from splitbrain.engine.store.journal_file import Journal


class RecordMonitor(Protocol):
    """A monitor that also wants the records of the journal."""

    def show_record(self, index: int, record: Record) -> None:
        """Called under the journal's lock: an operation is shown before its client gets it."""


class ShownJournal(Journal):
    """Passes each record to a monitor once it is written."""

    def __init__(self, journal: Journal, monitor: RecordMonitor) -> None:
        self._journal = journal
        self._monitor = monitor
        self.lock = journal.lock

    def append_frame(self, frame: bytes, kind: type[Record]) -> int:
        index = self._journal.append_frame(frame, kind)
        if (decoded := read_record(frame, 0)) is not None:
            record, _ = decoded
            self._monitor.show_record(index, record)
        return index

    def close(self) -> None:
        self._journal.close()
