"""Adds up the anomalies and statistics of a history that is checked in batches of keys.

A *route* is the method that decided a key: clusters, versions, or one of two searches. A key is
*illegal* if it is not linearizable.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from splitbrain.checkers.registers.linearizability.batch_anomalies import (
    ANOMALY_LIMIT,
    explain_anomalies,
    list_lost_indexes,
)
from splitbrain.checkers.registers.linearizability.batch_stats import compute_stats
from splitbrain.checkers.registers.linearizability.decided_keys import DecidedKeys
from splitbrain.checkers.registers.linearizability.searches import OWN_SEARCH, PORCUPINE
from splitbrain.checkers.shared.key_batches import sum_stats
from splitbrain.core.history import OK_CODE
from splitbrain.core.value import Value
from splitbrain.core.verdict import LOST_WRITES, Anomaly

_NO_SUCCESS = "no operation succeeded, so that none can contradict another"
_NOTHING_SEEN = "no read and no compare-and-set succeeded: nothing was seen that could be wrong"
_ROUTES = ("clusters", "versions", OWN_SEARCH, PORCUPINE)


@dataclass(slots=True)
class Totals:
    """The results of all batches of keys."""

    _has_success: bool = False
    _has_observation: bool = False
    _stats: dict[str, Value] = field(default_factory=dict)
    _illegal_key_anomalies: list[Anomaly] = field(default_factory=list)
    _stale_by_version: list[Anomaly] = field(default_factory=list)
    """Stale reads that only versions prove. They are shown only if no key is illegal."""

    def add(self, batch: DecidedKeys) -> None:
        """Add the figures of a batch, and explain its anomalies unless there are enough already."""
        stats = compute_stats(batch)
        self._stats = sum_stats(self._stats, stats)
        self._has_success |= bool((batch.history.outcome == OK_CODE).any())
        self._has_observation |= batch.has_observation()

        if stats["keys_illegal"]:
            if lost := list_lost_indexes(batch):
                self._stats = sum_stats(
                    self._stats, {"found": {"lost-write": len(lost)}, LOST_WRITES: lost}
                )
            if len(self._illegal_key_anomalies) < ANOMALY_LIMIT:
                self._illegal_key_anomalies += explain_anomalies(batch)
        elif not self._illegal_key_anomalies and len(self._stale_by_version) < ANOMALY_LIMIT:
            # A batch without illegal keys can have no other anomalies than these.
            self._stale_by_version += explain_anomalies(batch)

    def explain_emptiness(self) -> str | None:
        """Return a reason if no operation of any batch saw anything that could be wrong."""
        if self._has_observation:
            return None
        return _NOTHING_SEEN if self._has_success else _NO_SUCCESS

    def anomalies(self) -> Sequence[Anomaly]:
        """Return the first anomalies; of these, lost writes come first."""
        collected = self._illegal_key_anomalies or self._stale_by_version
        return sorted(collected, key=lambda anomaly: anomaly.name != "lost-write")[:ANOMALY_LIMIT]

    def stats(self) -> dict[str, Value]:
        stats: dict[str, Any] = self._stats
        routes = {name: stats["routes"][name] for name in _ROUTES if name in stats["routes"]}
        return {
            "route": ", ".join(routes) or "none",
            **stats,
            "routes": routes,
            "anomalies_not_shown": max(0, stats["keys_illegal"] - ANOMALY_LIMIT),
            "not_used": dict(sorted(stats["not_used"].items())),
            "seconds": round(stats["seconds"], 3),
        }
