"""Sorts the images that a screening suspects by their likely cause.

One defect spoils many images. A trial with full patience is slow, so only the first image of each
*cause* gets one, and the others share its verdict. Two suspicions have the same cause if their
daemon exits with the same last words. Others must also be neighbours: no crash of the same sort
between them has passed. A kill never shares the verdict of a power cut, since it is the graver.
"""

import threading
from concurrent.futures import Future
from dataclasses import dataclass, field

from splitbrain.core.crash_states import Trouble
from splitbrain.engine.store.sweep_file import Try
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.file_points import POWER_CUTS, CrashAtPoint

HANGS_IN_A_ROW = 2
"""After so many, only some images are tried until one passes."""
STRIDE = 4


@dataclass(eq=False)
class Cause:
    """Suspects that probably fail for one reason."""

    trouble: Trouble
    members: list[CrashAtPoint]
    verdict: Future[Try] = field(default_factory=Future)
    """That of the first member's trial."""
    put_off_count: int = 0


class Causes:
    """The causes of one sweep. Threads may share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._causes: list[Cause] = []
        self._passed: list[CrashAtPoint] = []

    def note_pass(self, crash: CrashAtPoint) -> None:
        with self._lock:
            self._passed.append(crash)

    def assign(self, crash: CrashAtPoint, trouble: Trouble) -> Cause:
        """Return the cause of a suspect. If it is the first member, it must set the verdict."""
        is_exit = trouble.is_outage and not trouble.is_hang
        with self._lock:
            for cause in self._causes:
                is_alike = cause.trouble.signature == trouble.signature
                is_graver = cause.members[0].crash in POWER_CUTS and crash.crash not in POWER_CUTS
                if is_alike and not is_graver and (is_exit or self._list_neighbours(cause, crash)):
                    cause.members.append(crash)
                    return cause
            self._causes.append(Cause(trouble, [crash]))
            return self._causes[-1]

    def drop(self, cause: Cause) -> None:
        """Forget a cause whose trial has passed, or has not worked."""
        with self._lock:
            self._causes.remove(cause)

    def should_put_off(self, crash: CrashAtPoint) -> bool:
        """Return whether an image follows several that hang, and should wait for later ones."""
        with self._lock:
            for cause in self._causes:
                neighbours = self._list_neighbours(cause, crash) if cause.trouble.is_hang else []
                if len(neighbours) >= HANGS_IN_A_ROW:
                    cause.put_off_count += 1
                    return cause.put_off_count % STRIDE != 0
        return False

    def find_surrounding(self, crash: CrashAtPoint) -> Cause | None:
        """Return the cause of the hangs on both sides of an image, if there is one."""
        at_ns = crash.moment.at_ns
        with self._lock:
            for cause in self._causes:
                times_ns = [it.moment.at_ns for it in self._list_neighbours(cause, crash)]
                if cause.trouble.is_hang and times_ns and min(times_ns) <= at_ns <= max(times_ns):
                    return cause
        return None

    def _list_neighbours(self, cause: Cause, crash: CrashAtPoint) -> list[CrashAtPoint]:
        # Few writes can be torn, so for those the kills tell too.
        sorts = {crash.crash, Crash.KILL} if crash.crash is Crash.TORN_WRITE else {crash.crash}
        at_ns = crash.moment.at_ns
        passed_ns = [it.moment.at_ns for it in self._passed if it.crash in sorts]
        begin_ns = max((it for it in passed_ns if it < at_ns), default=0)
        end_ns = min((it for it in passed_ns if it > at_ns), default=1 << 63)
        return [it for it in cause.members if begin_ns < it.moment.at_ns < end_ns]
