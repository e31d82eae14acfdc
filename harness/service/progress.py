"""Decides whether a system is still working off a backlog.

The problem: a job that is still queued looks like a lost one, and a backlog may need longer than
the recovery bound. But a run cannot wait for ever for work that will never be done.

The method: whoever waits tells a `Progress` about each sign of work, and asks `is_draining`. The
signs are that `unsettled` reports a lower number, a checker finds fewer anomalies, a final read has
a new answer, or a lagging replica advances. They only add time, and never make a checker pass.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING

from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, canonical

if TYPE_CHECKING:
    from splitbrain.service.model import Service

DRAINING_BOUNDS = Rule.STILL_DRAINING["bounds"]
"""For how many further recovery bounds a run waits while a backlog is draining."""


@dataclass(slots=True)
class Progress:
    """The signs of work that one wait has seen. Times are seconds on the caller's clock."""

    patience_s: float
    """For how long a backlog may show no sign of work."""
    advanced_s: float = -math.inf
    """When it last showed one."""
    _lowest_reported: float = math.inf
    _fewest_missing: float = math.inf

    @property
    def stalls_at_s(self) -> float:
        """When the backlog counts as standing still, unless it advances before."""
        return self.advanced_s + self.patience_s

    def is_draining(self, at_s: float) -> bool:
        """Return whether what was missing at this time may still arrive."""
        return at_s < self.stalls_at_s

    def note_advance(self, at_s: float) -> None:
        self.advanced_s = max(self.advanced_s, at_s)

    def note_report(self, report: str, at_s: float) -> None:
        """Note what `unsettled` has returned, such as "5,400 jobs are waiting"."""
        total = sum(map(float, re.findall(r"\b[0-9]+\b", report.replace(",", ""))))
        if total < self._lowest_reported < math.inf:
            self.note_advance(at_s)
        self._lowest_reported = min(self._lowest_reported, total)

    def note_missing(self, count: int, at_s: float) -> bool:
        """Note how many things are still missing; return whether they are fewer than ever."""
        if count >= self._fewest_missing:
            return False
        self._fewest_missing = count
        self.note_advance(at_s)
        return True

    def note_answers(self, service: Service) -> None:
        """Note each repeated final read that had a new answer.

        Nodes may differ for good, so each is compared with itself. Of a list or a map only the
        size counts, since it may come in any order, or have the time in it.
        """
        answers: dict[str, set[object]] = defaultdict(set)
        for read in service.history.take(service.is_final & service.ok):
            earlier = answers[canonical([read.f, read.key, read.argument, read.node])]
            answer = _size(read.result) if isinstance(read.result, list | dict) else read.result
            if earlier and answer not in earlier:
                self.note_advance(read.start_ns / 1e9)
            earlier.add(answer)


def _size(value: Value) -> int:
    parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return 1 + sum(map(_size, parts))
