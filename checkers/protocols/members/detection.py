"""Measure how well members detect failures, compared with the faults of the run.

The *observer* is the member whose trace is read, and the *target* is a member that it watches. A
*life* here is one run of the observer's process. The target is *silent* while it is killed or
paused. If it is killed at 10 s and suspected from 11 s on, the *detection time* is 1 s. A suspicion
that no fault explains is a *mistake*. (Chen, Toueg and Aguilera, "On the Quality of Service of
Failure Detectors", IEEE ToC 51(5), 2002.)

The module has three parts:

- `Observed.find_undetected` reports silent targets that were not suspected in time.
- `Quality` sums up the detection times and mistakes that really occurred.
- `by_threshold` replays the heartbeats to estimate the same figures for other thresholds of *phi*.
  At phi 3, a delay causes a suspicion if only one in 10^3 heartbeats should be that late. The
  estimate ignores that a real observer first asks other members.

All times are by the observer's clock. `life.awake_ns` converts them to a clock that stands still
while the observer itself is paused.
"""

import math
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise, starmap
from statistics import NormalDist, median
from typing import NamedTuple

from splitbrain.checkers.protocols.members.life import Life, Span
from splitbrain.checkers.protocols.members.outages import (
    Clock,
    Outages,
    Spans,
    touches,
    unite_spans,
    without,
)
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

NS = 1_000_000_000
HOUR_NS = 3600 * NS
THRESHOLDS = (0.5, 1.0, 2.0, 3.0, 5.0, 8.0, 12.0, 16.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """What an observer believed about one target during one life, and what really happened."""

    life: Life
    target: str
    spans: Sequence[Span]
    """The periods in which the observer listed the target with one status, in order. A `Span` is an
    object with such a status, whereas the `Spans` below are plain pairs of times."""
    silent: Spans
    """When the target was certainly silent, as pairs (start, end)."""
    cut_off: Spans
    """When a fault may have kept the target's messages from this observer."""
    disturbed: Spans
    """When a fault may have kept the target's messages from any member. That excuses this observer
    too, since members pass their suspicions on."""

    @classmethod
    def of(cls, life: Life, clock: Clock, outages: Outages) -> Iterator[Observed]:
        """Yield a life's view of each other member."""
        for target, spans in life.spans():
            # Convert from the controller's clock, which is inexact. So that this never counts
            # against the observer, `certain_span` narrows the silences that it had to detect, and
            # `possible_span` widens the faults that excuse its suspicions.
            silent = starmap(clock.certain_span, outages.silent.get(target, ()))
            cut_off = starmap(clock.possible_span, outages.of_pair(life.node, target))
            disturbed = starmap(clock.possible_span, outages.of_anybody(target))
            yield cls(
                life=life,
                target=target,
                spans=spans,
                silent=unite_spans(silent),
                cut_off=unite_spans(cut_off),
                disturbed=unite_spans(disturbed),
            )

    def find_undetected(self, bound_ns: int) -> Iterator[Anomaly]:
        """Yield silences during which the target was listed as alive for longer than the bound."""
        alive_spans = [span for span in self.spans if span.status == "alive"]
        for span in alive_spans:
            for silence_start_ns, silence_end_ns in self.silent:
                overlap_start_ns = max(span.start_ns, silence_start_ns)
                overlap_end_ns = min(span.end_ns, silence_end_ns)
                if overlap_start_ns >= overlap_end_ns:
                    continue
                longest_ns = self._measure_longest_wait(overlap_start_ns, overlap_end_ns)
                if longest_ns > bound_ns:
                    yield self._describe_undetected(span, longest_ns, bound_ns)

    def _measure_longest_wait(self, start_ns: int, end_ns: int) -> int:
        """Return the longest time in a period that the observer was awake without a sign of life.

        Even a silent target can give such a sign, through a message that was delayed.
        """
        signs = self.life.signs.get(self.target, [])
        signs_in_period = signs[bisect_right(signs, start_ns) : bisect_left(signs, end_ns)]
        moments = [self.life.awake_ns(at_ns) for at_ns in (start_ns, *signs_in_period, end_ns)]
        return max(later - earlier for earlier, later in pairwise(moments))

    def _describe_undetected(self, span: Span, silent_ns: int, bound_ns: int) -> Anomaly:
        return Anomaly(
            name="undetected-crash",
            explanation=(
                f"{self.target} was killed or paused, and {self.life.node}, which received nothing "
                f"from it for {silent_ns / NS:.2f} s or longer, still listed it as alive: after "
                f"{bound_ns / NS:g} s a silent member must be suspected"
            ),
            evidence=(span.began.shown(),),
        )

    def detection_times(self) -> Iterator[int]:
        """Yield the time from the start of each silence to the suspicion that lasted until its end.

        Silences without such a suspicion, and those that began under suspicion, are left out.
        """
        for start_ns, end_ns in self.silent:
            if not self.life.start_ns <= start_ns <= end_ns <= self.life.end_ns:
                continue
            suspected_ns = self._find_suspicion_start(end_ns)
            if suspected_ns is not None and self._was_listed_alive(start_ns):
                yield suspected_ns - start_ns

    def _was_listed_alive(self, at_ns: int) -> bool:
        begun = [span for span in self.spans if span.start_ns <= at_ns]
        return bool(begun) and begun[-1].status == "alive"

    def _find_suspicion_start(self, at_ns: int) -> int | None:
        """Return since when the target had been suspected or dead at a time; None if it was not."""
        begun = [span for span in self.spans if span.start_ns <= at_ns]
        since_ns = None
        for span in reversed(begun):
            if not span.suspects():
                break
            since_ns = span.start_ns
        return since_ns


@dataclass(slots=True)
class Quality:
    """The combined results of all observers. Times are in nanoseconds."""

    detections: list[int] = field(default_factory=list)
    """The detection times."""
    mistakes: list[int] = field(default_factory=list)
    """The length of each mistake."""
    trusted_ns: int = 0
    """For how long members were listed as alive while no fault disturbed them."""

    def add(self, observed: Observed) -> None:
        """Add an observer's view of one member. Suspicions that no fault explains are mistakes."""
        self.detections += observed.detection_times()

        # Consecutive spans of "suspected" and "dead" are one suspicion.
        for is_suspicion, group in groupby(observed.spans, Span.suspects):
            spans = list(group)
            start_ns = spans[0].start_ns
            end_ns = spans[-1].end_ns
            if is_suspicion and not touches((start_ns, end_ns), observed.disturbed):
                self.mistakes.append(end_ns - start_ns)

        for span in observed.spans:
            if span.status == "alive":
                undisturbed = without((span.start_ns, span.end_ns), observed.disturbed)
                self.trusted_ns += _sum_lengths(undisturbed)

    def figures(self) -> dict[str, Value]:
        watched_ns = self.trusted_ns + sum(self.mistakes)
        summary = _summarise(self, watched_ns)
        return {
            "detection_ms": summary.median_detection_ms,
            "longest_detection_ms": summary.longest_detection_ms,
            "mistakes": len(self.mistakes),
            "mistakes_per_hour": summary.mistakes_per_hour,
            "mistake_ms": summary.mean_mistake_ms,
            "query_accuracy": round(self.trusted_ns / watched_ns, 6) if watched_ns else None,
            "detections": len(self.detections),
            "watched_s": round(watched_ns / NS, 1),
        }


def _sum_lengths(periods: Spans) -> int:
    return sum(end_ns - start_ns for start_ns, end_ns in periods)


class _Summary(NamedTuple):
    """Rounded statistics, each of which is None if there is nothing to compute it from."""

    median_detection_ms: float | None
    longest_detection_ms: float | None
    mistakes_per_hour: float | None
    mean_mistake_ms: float | None


def _summarise(quality: Quality, watched_ns: int) -> _Summary:
    """Return the statistics for `watched_ns` of observation, summed over all pairs of members."""
    detections = quality.detections
    mistakes = quality.mistakes
    return _Summary(
        median_detection_ms=round(median(detections) / 1e6, 1) if detections else None,
        longest_detection_ms=round(max(detections) / 1e6, 1) if detections else None,
        mistakes_per_hour=round(len(mistakes) * HOUR_NS / watched_ns, 2) if watched_ns else None,
        mean_mistake_ms=round(sum(mistakes) / len(mistakes) / 1e6, 1) if mistakes else None,
    )


def by_threshold(
    observed: Iterable[Observed], thresholds: Sequence[float] = THRESHOLDS
) -> dict[str, Value]:
    """Return a table with one row of estimated statistics for each threshold of phi."""
    watched_ns = 0
    estimates = {threshold: Quality() for threshold in thresholds}
    for pair in observed:
        # Each item describes one pair of observer and target.
        arrivals = pair.life.heartbeats.get(pair.target)
        if arrivals:
            watched_ns += _sum_lengths(without((arrivals[0], pair.life.end_ns), pair.cut_off))
        for threshold, estimate in estimates.items():
            _add_estimate(pair, threshold, estimate)

    rows: dict[str, Value] = {}
    for threshold, estimate in estimates.items():
        summary = _summarise(estimate, watched_ns)
        rows[f"{threshold:g}"] = {
            "detection": summary.median_detection_ms,
            "longest": summary.longest_detection_ms,
            "mistakes": len(estimate.mistakes),
            "an hour": summary.mistakes_per_hour,
            "mistake": summary.mean_mistake_ms,
        }
    return rows


def _add_estimate(pair: Observed, threshold: float, estimate: Quality) -> None:
    """Add the detection times and the lengths of mistakes that a threshold would have caused.

    An interval between heartbeats that is longer than tolerated is a detection if the target fell
    silent during it, and a mistake if no fault explains it.
    """
    awake_ns = pair.life.awake_ns
    for arrival_ns, next_arrival_ns, tolerated_ns in _replay_heartbeats(pair, threshold):
        late_ns = awake_ns(next_arrival_ns) - awake_ns(arrival_ns) - tolerated_ns
        if late_ns <= 0:
            continue
        silence_start_ns = next(
            (start for start, _ in pair.silent if arrival_ns <= start <= next_arrival_ns), None
        )
        if silence_start_ns is not None:
            already_waited_ns = awake_ns(silence_start_ns) - awake_ns(arrival_ns)
            estimate.detections.append(max(0, tolerated_ns - already_waited_ns))
        elif not touches((arrival_ns, next_arrival_ns), pair.cut_off):
            estimate.mistakes.append(late_ns)


def _replay_heartbeats(pair: Observed, threshold: float) -> Iterator[tuple[int, int, int]]:
    """Yield when each heartbeat arrived, when the next did, and how long a wait was tolerated.

    For the last heartbeat, the end of the observer's life takes the place of the next one.
    """
    life = pair.life
    settings = pair.life.boot
    arrivals = life.heartbeats.get(pair.target, [])

    # Phi reaches the threshold this many standard deviations above the mean interval.
    z_score = -NormalDist().inv_cdf(10**-threshold)

    # Keep the latest intervals, starting with the configured one. Their sum and the sum of their
    # squares give the mean and the standard deviation.
    window: deque[int] = deque([settings.heartbeat_ns])
    total = settings.heartbeat_ns
    sum_of_squares = settings.heartbeat_ns**2
    for arrival_ns, next_arrival_ns in pairwise([*arrivals, life.end_ns]):
        mean = total / len(window)
        deviation = math.sqrt(max(0.0, sum_of_squares / len(window) - mean * mean))
        tolerated_ns = round(mean + z_score * max(deviation, settings.least_deviation_ns))
        yield arrival_ns, next_arrival_ns, tolerated_ns

        interval = life.awake_ns(next_arrival_ns) - life.awake_ns(arrival_ns)
        # A longer interval is an outage, and does not enter the statistics.
        if interval < tolerated_ns:
            window.append(interval)
            total += interval
            sum_of_squares += interval**2
            if len(window) > settings.window:
                oldest = window.popleft()
                total -= oldest
                sum_of_squares -= oldest**2
