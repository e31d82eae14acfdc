"""The adapter of a user's workload."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.plugins.adapter import AdapterWithFacts
from splitbrain.workloads.workload import Workload


class WorkloadAdapter(AdapterWithFacts, Workload):
    """A user's workload, which may also be a plain class with all three phases."""

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        if not self._inherits:
            return ("name", "vocabulary", "facts", "setup", "main", "final", "checkers")
        return ("checkers",) if "main" in given else ("process", "checkers")

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        if not (self._inherits or own.keys() >= {"precheck", "before_up"}):
            own.pop("clients", None)  # alone, it has never had a meaning in a plain class
        return own
