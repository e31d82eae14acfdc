"""Learns at which file operations a hunt can crash a node, and what causes those operations.

A crash point *fires* if its operation comes while a fault waits for it, and otherwise *misses*.
The role None stands for a system without roles.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from splitbrain.core.effects import Effect
from splitbrain.core.observed import FileOperation, Observed
from splitbrain.hunt.trial import TrialResult
from splitbrain.planner.fault_kinds import FaultKind

CRASH_POINT_ATTEMPTS = 2
"""The number of misses after which a crash point that has never fired is dropped. Each miss costs
seconds."""
ADMIN_CALLS = 3
"""Admin commands count as the cause of a file operation that was seen this many times, and only in
runs with such commands."""
FREQUENT_CALLS = 50
"""A file operation that was seen this many times is frequent. If the runs of a workload have never
shown a frequent operation, that workload is assumed not to cause it."""


class CrashPoint(NamedTuple):
    """A file operation of one role, at which a fault can crash a node."""

    role: str | None
    operation_name: str


class CrashPoints:
    """What the runs of this hunt have shown about file operations."""

    def __init__(self) -> None:
        self._point_misses: Counter[CrashPoint] = Counter()
        self._fired_points: set[CrashPoint] = set()
        self._operations_by_workload: dict[str, set[str]] = {}
        self._calls_with_admin: Counter[str] = Counter()
        """How often each file operation came in runs with admin commands."""
        self._operations_without_admin: set[str] = set()

    def add_firing(self, point: CrashPoint) -> None:
        self._fired_points.add(point)

    def add_miss(self, point: CrashPoint) -> None:
        self._point_misses[point] += 1

    def add_file_operations(self, result: TrialResult) -> None:
        """Note under which circumstances each file operation has come."""
        has_admin = any(Effect.ADMINISTERS in effects for effects in result.effects.values())
        for operation in result.observed.file_operations:
            self._operations_by_workload.setdefault(result.plan.workload, set()).add(operation.name)
            if not has_admin:
                self._operations_without_admin.add(operation.name)
            elif not operation.at_start:
                self._calls_with_admin[operation.name] += operation.count

    def list_dropped(self) -> Sequence[CrashPoint]:
        """Return the crash points that keep missing, and have never fired."""
        return [
            point
            for point, misses in self._point_misses.items()
            if misses >= CRASH_POINT_ATTEMPTS and point not in self._fired_points
        ]

    def list_operations(self, observed: Observed, role: str | None) -> Sequence[FileOperation]:
        """Return the observed file operations of a role, except the dropped ones."""
        dropped = self.list_dropped()
        return [
            operation
            for operation in observed.file_operations
            if (role is None or operation.daemon in observed.daemons.get(role, ()))
            and CrashPoint(role, operation.name) not in dropped
        ]

    def find_operations_caused_by_admin(self) -> frozenset[str]:
        """Return the names of the file operations that came often, but only with admin commands."""
        frequent = (name for name, calls in self._calls_with_admin.items() if calls >= ADMIN_CALLS)
        return frozenset(frequent) - self._operations_without_admin

    def narrow_to_workload(self, kinds: Sequence[FaultKind], workload: str) -> Sequence[FaultKind]:
        """Return the kinds without the file operations that only other workloads cause."""
        seen_with_workload = self._operations_by_workload.get(workload)

        def may_come(operation: FileOperation) -> bool:
            is_rare = operation.at_start or operation.count < FREQUENT_CALLS
            return seen_with_workload is None or is_rare or operation.name in seen_with_workload

        return [replace(kind, operations=[*filter(may_come, kind.operations)]) for kind in kinds]
