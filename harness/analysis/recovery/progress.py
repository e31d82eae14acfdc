"""Decides whether a system is still working off a backlog.

The problem: a job that is still queued looks like a lost one, and a backlog may need longer than
the recovery bound. But a run cannot wait for ever for work that will never be done.

The method: the code that waits tells a `Progress` about each sign of work, and asks `is_draining`.
The signs are that `System.unsettled` reports a lower number, a checker finds fewer anomalies, a
final read has a new answer, or a lagging replica advances.

A sign only extends the wait, and never makes a checker pass. It is therefore safe to count doubtful
signs too: at worst, a run that lost data is reported as unknown instead of invalid.
"""

import math
import re
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, canonical

if TYPE_CHECKING:
    from splitbrain.analysis.recovery.model import Service

DRAINING_BOUNDS = Rule.STILL_DRAINING["bounds"]
"""For how many further recovery bounds a run waits while a backlog is draining."""

_NUMBER = re.compile(r"(?<![\w.])[0-9]+(?:,[0-9]{3}(?![0-9]))*(?:\.[0-9]+)?")
"""Matches in "5,400", "0.25" and "81ms", but not in a name such as "n1"."""
_TIMESTAMP = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]+)?")
_UNITS_PER_SECOND = (1, 10**3, 10**6, 10**9)
"""A Unix time may be in seconds, milliseconds, microseconds or nanoseconds."""
_CLOCK_ERROR_S = 60
"""A number that is this close to the current time is taken for a timestamp."""


@dataclass(slots=True)
class Progress:
    """The signs of work that one wait has seen. Times are seconds on the caller's clock."""

    patience_s: float
    """For how long a backlog may show no sign of work."""
    advanced_s: float = -math.inf
    """When the backlog last showed a sign of work."""
    has_changed: bool = False
    """Whether an answer has changed or less is missing, so that there really is a backlog."""
    _lowest_reported: dict[tuple[str, int] | None, float] = field(default_factory=dict)
    """The lowest value of each reported number, by the wording of the report and the position of
    the number in it. The entry for None is the lowest sum of all numbers in a report."""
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
        """Note what `unsettled` has returned, such as "81 jobs are waiting, 43 are done".

        It is a sign of work if a number is lower than in all earlier reports with the same wording.
        Since the wording may change, a new minimum of the sum of all numbers counts too. A rising
        number is no such sign, because it may count seconds or failed elections.
        """
        report = _TIMESTAMP.sub("", report)
        numbers = [float(text.replace(",", "")) for text in _NUMBER.findall(report)]
        wording = _NUMBER.sub("#", report)
        gauges = [((wording, place), number) for place, number in enumerate(numbers)]

        for gauge, number in [*gauges, (None, sum(numbers))]:
            if number < self._lowest_reported.setdefault(gauge, number):
                self._lowest_reported[gauge] = number
                self.note_advance(at_s)

    def note_missing(self, count: int, at_s: float) -> bool:
        """Note how many things are still missing; return whether they are fewer than ever."""
        if count >= self._fewest_missing:
            return False
        # The first count has nothing to be compared with, so it shows no change.
        if self._fewest_missing < math.inf:
            self.has_changed = True
        self._fewest_missing = count
        self.note_advance(at_s)
        return True

    def note_answers(self, service: Service) -> None:
        """Note each repeated final read that had a new answer.

        Two nodes may disagree permanently, which is no sign of work. So an answer is compared only
        with earlier answers from the same node.
        """
        epoch_ns = service.evidence.epoch_ns
        answers: dict[str, set[str]] = defaultdict(set)
        for read in service.history.take(service.is_final & service.is_ok):
            earlier = answers[canonical([read.f, read.key, read.argument, read.node])]
            wall_s = None if epoch_ns is None else (epoch_ns + read.start_ns) / 1e9
            answer = normalize_answer(read.result, wall_s)
            if earlier and answer not in earlier:
                self.has_changed = True
                self.note_advance(read.start_ns / 1e9)
            earlier.add(answer)


def normalize_answer(answer: Value, wall_s: float | None) -> str:
    """Return an answer as text, with its collections sorted and its timestamps masked.

    The order of items and the current time can change even if the system does no work.

    wall_s: the Unix time at which the answer was given. An answer that is nothing but a time is
    kept, because then the time is the data.
    """

    def normalize(value: Value) -> str:
        if isinstance(value, dict):
            fields = (f"{name!r}:{normalize(item)}" for name, item in value.items())
            return "{" + ",".join(sorted(fields)) + "}"
        if isinstance(value, list):
            return "[" + ",".join(sorted(map(normalize, value))) + "]"
        if isinstance(value, str):
            return repr(_TIMESTAMP.sub("time", value))
        return "time" if _is_unix_time(value, wall_s) else repr(value)

    return normalize(answer) if isinstance(answer, dict | list) else repr(answer)


def _is_unix_time(value: Value, wall_s: float | None) -> bool:
    if wall_s is None or not isinstance(value, int | float) or value < wall_s - _CLOCK_ERROR_S:
        return False
    return any(
        (wall_s - _CLOCK_ERROR_S) * units <= value <= (wall_s + _CLOCK_ERROR_S) * units
        for units in _UNITS_PER_SECOND
    )
