"""Finds the times at which an acknowledged write cannot be durable yet.

A system that replies beside its sync wins that race in most calls, so the first call of each sort
seldom shows the defect. But the recording does. A node can have saved a client's write only once it
has written to a file after the request, and synced after that. A reply is *early* if it comes
before a majority of the nodes have done so.

That only aims the sweep, and accuses nobody: the system may keep its data on fewer nodes.
"""

import math
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate

from splitbrain.core.file_operations import FileRecord
from splitbrain.core.journal import Complete, Invoke, Record
from splitbrain.core.meanings import Meanings


def list_writes(journal: Sequence[Record], meanings: Meanings) -> list[tuple[int, int]]:
    """Return when each acknowledged write was sent, and when it was answered."""
    writes = []
    for reply in journal:
        if isinstance(reply, Complete) and reply.outcome == "ok" and reply.applied:
            invoke = journal[reply.invoke]
            assert isinstance(invoke, Invoke)
            if meanings[meanings.kind(invoke.f, invoke.argument)].writes:
                writes.append((invoke.time_ns, reply.time_ns))
    return writes


class EarlyReplies:
    """Those of one recorded run. writes_ns: as `list_writes` returns them."""

    def __init__(self, records: Sequence[FileRecord], writes_ns: Sequence[tuple[int, int]]) -> None:
        disks = [disk for disk in map(_Disk, records) if disk.writes_ns]
        spans = sorted(
            (reply_ns, sorted(disk.find_save_ns(sent_ns) for disk in disks)[len(disks) // 2])
            for sent_ns, reply_ns in (writes_ns if disks else ())
        )
        self._replies_ns = [reply_ns for reply_ns, _ in spans]
        self._durable_ns = [*accumulate((durable_ns for _, durable_ns in spans), max)]
        """For each reply, the first time at which its write and all earlier ones can be durable."""

    def is_unsynced_at(self, at_ns: int) -> bool:
        """Return whether a crash just before a time comes between an early reply and its sync."""
        count = bisect_left(self._replies_ns, at_ns)
        return count > 0 and at_ns <= self._durable_ns[count - 1]


class _Disk:
    """When one node has written and synced."""

    def __init__(self, record: FileRecord) -> None:
        self.writes_ns = [it.at_ns for it in record.operations if it.sort == "write"]
        self._syncs_ns = [
            it.at_ns for it in record.operations if it.sort in ("sync", "sync-all") or it.is_synced
        ]

    def find_save_ns(self, request_ns: int) -> float:
        """Return the first time at which a request can have been saved; infinity if never."""
        return _find_next(self._syncs_ns, _find_next(self.writes_ns, request_ns))


def _find_next(times_ns: Sequence[int], earliest_ns: float) -> float:
    position = bisect_left(times_ns, earliest_ns)
    return times_ns[position] if position < len(times_ns) else math.inf
