"""Finds the times at which a write was acknowledged that no sync can have covered.

A system that replies beside its sync wins that race in most calls, so the first call of each sort
seldom shows the defect. But the recording does: a write was sent and acknowledged, and no node
synced in between. That only aims the sweep. The system may keep its data in another way.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from splitbrain.core.file_operations import FileRecord
from splitbrain.core.journal import Complete, Invoke, Record
from splitbrain.core.meanings import Meanings


class EarlyReplies:
    """Those of one recorded run."""

    def __init__(
        self, records: Sequence[FileRecord], journal: Sequence[Record], meanings: Meanings
    ) -> None:
        self._syncs_ns = sorted(
            operation.at_ns
            for record in records
            for operation in record.operations
            if operation.sort in ("sync", "sync-all") or operation.is_synced
        )
        self._first_ns: dict[int, int] = {}
        """The time of the first such reply after each number of syncs."""
        for reply in journal:
            if isinstance(reply, Complete) and reply.outcome == "ok" and reply.applied:
                invoke = journal[reply.invoke]
                assert isinstance(invoke, Invoke)
                count = bisect_right(self._syncs_ns, reply.time_ns)
                writes = meanings[meanings.kind(invoke.f, invoke.argument)].writes
                if writes and count == bisect_left(self._syncs_ns, invoke.time_ns):
                    self._first_ns.setdefault(count, reply.time_ns)

    def is_unsynced_at(self, at_ns: int) -> bool:
        """Return whether such a reply has come before a time, and no sync since."""
        return self._first_ns.get(bisect_left(self._syncs_ns, at_ns), at_ns) < at_ns
