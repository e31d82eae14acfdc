"""Measures what clients got in a period of the load: failures, outages, throughput and latency.

The problem: plain counts mislead in two ways. A client that waits for an answer sends nothing, so
a stall of seconds leaves only a few slow operations in the history. And a time without successes
is no outage if nobody asked, as at a low rate or while a test pauses the load.

The method: the requests that waiting clients did not send are estimated from the rate before the
first fault. `LoadMeter.find_outages` defines the length of an outage, for all reports and limits.
Pauses are taken out of all lengths of time, but an outage goes on while a test's own clients ask.

A request is an operation of the history. A pause is a time in which the clients were held on
purpose.

A long run has thousands of periods and millions of operations, which are only roughly in the order
of time. So the meter notes the times that each chunk of rows covers, and reads only those chunks
that touch a period.
"""

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass, fields
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from splitbrain.core.arrays import compute_suffix_minima
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.paused_clock import PausedClock
from splitbrain.core.percentiles import compute_percentile
from splitbrain.core.script import read_transcript
from splitbrain.core.verdict import MIN_SAMPLES

NS = 1_000_000_000
CHUNK_ROWS = 1024
PART_ROWS = 1 << 16
"""About how many operations are searched for outages at once, to save memory."""


class Period(NamedTuple):
    """An interval on the clock of operations. Both ends belong to it."""

    start_ns: int
    end_ns: int


class MeasuredOutage(NamedTuple):
    """One element of `MeasuredOutages`."""

    period: Period
    duration_s: float


@dataclass(frozen=True, slots=True)
class MeasuredOutages:
    """The outages of a period, as parallel arrays. See `LoadMeter.find_outages`."""

    start_ns: Integers
    """When the first request was under way."""
    end_ns: Integers
    """When a request succeeded again, or the period ended."""
    duration_ns: Integers
    possible_duration_ns: Integers
    """The duration if the system stayed down until `end_ns`, whether or not anybody asked."""
    longest_silence_ns: Integers
    """The longest part of the duration in which no request was under way."""

    def get(self, index: int) -> MeasuredOutage:
        period = Period(int(self.start_ns[index]), int(self.end_ns[index]))
        return MeasuredOutage(period, int(self.duration_ns[index]) / NS)

    def select_begun(self, until_ns: int) -> MeasuredOutages:
        """Return the outages that had begun by a time."""
        has_begun = self.start_ns <= until_ns
        return MeasuredOutages(*(getattr(self, field.name)[has_begun] for field in fields(self)))

    @property
    def longest(self) -> MeasuredOutage:
        return self.get(int(self.duration_ns.argmax()))


@dataclass(frozen=True, slots=True)
class Requests:
    """Some operations of a history, as parallel arrays.

    For an operation that never completed, `end_ns` equals `start_ns`.
    """

    rows: Integers
    start_ns: Integers
    end_ns: Integers
    is_ok: Booleans

    def __len__(self) -> int:
        return len(self.rows)

    def select(self, mask: Booleans) -> Requests:
        return Requests(self.rows[mask], self.start_ns[mask], self.end_ns[mask], self.is_ok[mask])

    @property
    def failed(self) -> int:
        """How many were refused or have an unknown outcome."""
        return len(self) - int(self.is_ok.sum())

    @property
    def latency_ns(self) -> Integers:
        return self.end_ns - self.start_ns

    def compute_percentile_ms(self, percent: int) -> float:
        """Return a percentile of the latencies, by nearest rank. There must be a request."""
        return compute_percentile(self.latency_ns, percent) / 1e6


class LoadMeter:
    """Measures periods of one run.

    If the mask `is_counted` is given, only those rows of the history count as requests.
    """

    def __init__(self, evidence: Evidence, is_counted: Booleans | None = None) -> None:
        self.evidence = evidence
        self.history: History = evidence.history
        self._is_counted = is_counted

    @cached_property
    def pace(self) -> float:
        """How many times slower than plain hardware the cluster was."""
        pace = Facts(self.evidence.facts).pace
        return 1.0 if pace is None else float(pace)

    @cached_property
    def load(self) -> Period:
        """The main phase; the whole history if there is none."""
        phases = [phase for _, phase in self.evidence.phases or ()]
        for phase, next_phase in pairwise(phases):
            if phase.name == "main":
                return Period(phase.time_ns, next_phase.time_ns)

        start_ns = self.evidence.origin_ns or 0
        return Period(start_ns, int(self._chunk_ends_ns.max(initial=start_ns)))

    @cached_property
    def baseline(self) -> Period:
        """The load before the first fault."""
        end_ns = min([self.load.end_ns, *self._fault_starts_ns[:1]])
        return Period(self.load.start_ns, max(self.load.start_ns, end_ns))

    @cached_property
    def history_end_ns(self) -> int:
        """When the last operation of any phase ended."""
        return int(self._chunk_ends_ns.max(initial=self.load.end_ns))

    @cached_property
    def _fault_starts_ns(self) -> list[int]:
        windows = [fault.window for fault in fault_lives(self.evidence.faults)]
        return sorted(window.start_ns for window in windows if window is not None)

    def find_next_fault_ns(self, time_ns: int) -> int | None:
        """Return when the first fault from a time on began; None if there was none."""
        index = bisect_left(self._fault_starts_ns, time_ns)
        return self._fault_starts_ns[index] if index < len(self._fault_starts_ns) else None

    def find_next_success_ns(self, time_ns: int) -> int | None:
        """Return the first end of a success from a time on; None if there was none."""
        # It is usually near, so look at ever longer periods.
        length_ns = NS
        while True:
            until_ns = time_ns + length_ns
            requests = self.find_requests(Period(time_ns, until_ns))
            ends_ns = requests.end_ns[requests.is_ok & (requests.end_ns <= until_ns)]
            if len(ends_ns):
                return int(ends_ns.min())
            if until_ns >= self.history_end_ns:
                return None
            length_ns *= 4

    def find_requests(self, period: Period) -> Requests:
        """Return the requests that were under way at any moment of a period."""
        rows = self._find_candidate_rows(period)
        start_ns = self.history.start_ns[rows]
        end_ns = self._read_ends_ns(rows)
        is_wanted = (start_ns <= period.end_ns) & (end_ns >= period.start_ns)
        if self._is_counted is not None:
            is_wanted &= self._is_counted[rows]
        is_ok = self.history.outcome[rows][is_wanted] == OK_CODE
        wanted_rows = rows.start + np.flatnonzero(is_wanted)
        return Requests(wanted_rows, start_ns[is_wanted], end_ns[is_wanted], is_ok)

    def find_sent(self, period: Period) -> Requests:
        """Return the requests that began in a period."""
        requests = self.find_requests(period)
        return requests.select(requests.start_ns >= period.start_ns)

    def measure_duration_s(self, period: Period) -> float:
        """Return for how long the load ran in a period."""
        start_ns, end_ns = self._load_clock.read(np.array(period))
        return int(end_ns - start_ns) / NS

    def count_successes(self, period: Period) -> int:
        """Return how many requests succeeded in a period while the load ran."""
        requests = self.find_requests(period)
        ends_ns = requests.end_ns[requests.is_ok & (requests.end_ns <= period.end_ns)]
        return int((~self._load_clock.is_paused(ends_ns)).sum())

    def measure_throughput(self, period: Period) -> float:
        """Return the successes per second; 0 if the load did not run."""
        duration_s = self.measure_duration_s(period)
        return self.count_successes(period) / duration_s if duration_s > 0 else 0.0

    def find_outages(self, period: Period) -> MeasuredOutages:
        """Return the outage before each success of a period, and the one before its end.

        An outage is the time between two successes in which clients were trying: a request was
        under way, or one had failed and the next would fail too. With x for a failure:

            requests     --ok      --x    --x       ------ok
            outage                 ==========       ======

        So time in which nobody asked counts only between two failures. In a healthy system, an
        outage is as short as a request.
        """
        return self._find_outages(period, self.find_requests(period), self._asking_clock)

    def _find_outages(
        self, period: Period, requests: Requests, clock: PausedClock
    ) -> MeasuredOutages:
        starts_ns, ends_ns, is_failure = self._sort_by_end(requests, period)

        # The ends of the requests divide the period into steps. In each step, there is first a
        # silence, which may be empty, and then some request is under way until the step ends.
        step_starts_ns = np.append(period.start_ns, ends_ns[:-1])
        asked_ns = np.maximum(compute_suffix_minima(starts_ns), step_starts_ns)
        running_asked_ns = clock.read(asked_ns)
        running_ends_ns = clock.read(ends_ns)
        follows_failure = np.append(False, is_failure[:-1])
        silences_ns = running_asked_ns - clock.read(step_starts_ns)
        silences_ns[~(follows_failure & is_failure)] = 0

        first_steps = np.flatnonzero(~follows_failure)
        last_steps = np.flatnonzero(~is_failure)
        waits_ns = running_ends_ns - running_asked_ns
        return MeasuredOutages(
            start_ns=asked_ns[first_steps],
            end_ns=ends_ns[last_steps],
            duration_ns=np.add.reduceat(silences_ns + waits_ns, first_steps),
            possible_duration_ns=running_ends_ns[last_steps] - running_asked_ns[first_steps],
            longest_silence_ns=np.maximum.reduceat(silences_ns, first_steps),
        )

    def find_longest_outage(self, period: Period) -> MeasuredOutage:
        """Return the longest outage of a period, which may have millions of operations."""
        outages = (self.find_outages(part).longest for part in self._split_at_successes(period))
        return max(outages, key=lambda outage: outage.duration_s)

    def measure_outage_s(self, rows: Integers, until_ns: int) -> float:
        """Return the length of the outage that consists of these operations, up to a time.

        All of them count as failures, and no other operation ends the outage. So the caller can
        measure the outage of one node or key, or one that a proper refusal ends.
        """
        starts_ns = self.history.start_ns[rows]
        ends_ns = self._read_ends_ns(rows)
        period = Period(min(int(starts_ns.min()), until_ns), min(int(ends_ns.max()), until_ns))
        failures = Requests(
            rows, starts_ns, np.minimum(ends_ns, until_ns), np.zeros_like(rows, bool)
        )
        return self._find_outages(period, failures, self._load_clock).longest.duration_s

    def _sort_by_end(
        self, requests: Requests, period: Period
    ) -> tuple[Integers, Integers, Booleans]:
        """Return the starts and ends of requests, and which of them failed within the period.

        A request that never ended waits until the next success. The end of the period cuts off all
        requests, and is itself appended as one that takes no time and does not fail.
        """
        starts_ns = np.minimum(np.append(requests.start_ns, period.end_ns), period.end_ns)
        ends_ns = np.append(requests.end_ns, period.end_ns)
        successes_ns = np.sort(np.append(requests.end_ns[requests.is_ok], period.end_ns))
        never_ended = np.flatnonzero(~self.history.end_ns.present[requests.rows])
        ends_ns[never_ended] = successes_ns[np.searchsorted(successes_ns, starts_ns[never_ended])]

        is_failure = np.append(~requests.is_ok, False) & (ends_ns <= period.end_ns)
        # A failure that ends together with a success belongs to the outage before that success.
        order = np.lexsort((~is_failure, ends_ns))
        return starts_ns[order], np.minimum(ends_ns[order], period.end_ns), is_failure[order]

    def _split_at_successes(self, period: Period) -> Iterator[Period]:
        """Yield parts of a period that have about `PART_ROWS` operations, and cut no outage."""
        rows = self._find_candidate_rows(period)
        edges_ns = set()
        for first_row in range(rows.start + PART_ROWS, rows.stop, PART_ROWS):
            part = slice(first_row, first_row + PART_ROWS)
            is_success = self.history.outcome[part] == OK_CODE
            if self._is_counted is not None:
                is_success &= self._is_counted[part]
            edges_ns.update(self._read_ends_ns(part)[is_success][:1].tolist())

        inner_ns = sorted(edge for edge in edges_ns if period.start_ns < edge < period.end_ns)
        for start_ns, end_ns in pairwise([period.start_ns, *inner_ns, period.end_ns]):
            yield Period(start_ns, end_ns)

    def estimate_unsent(
        self, period: Period, longer_than_ns: float = 0, unanswered_rows: Integers | None = None
    ) -> int | None:
        """Return how many requests clients did not send because they were waiting for answers.

        This is the smaller of two estimates. The shortfall is how many fewer requests were sent
        than at the usual rate. The other counts missed turns, where a turn is the usual time
        between two requests of one client: a request that took five turns displaced four others. If
        the rate drops although no request is slow, no turn is missed, and the result is 0.

        Return None if the usual rate or the number of clients is unknown.

        longer_than_ns: count only those whose turn came more than this before their client was
        free again. Had they been sent, they would have taken at least so long.
        unanswered_rows: requests that might have waited for ever. All that they displaced count.
        """
        concurrency = Facts(self.evidence.facts).concurrency
        if not (self._usual_rate_hz and concurrency):
            return None

        requests = self.find_requests(period)
        sent = int((requests.start_ns >= period.start_ns).sum())
        shortfall = round(self._usual_rate_hz * self.measure_duration_s(period)) - sent

        turn_ns = concurrency * NS / self._usual_rate_hz
        waited_ns = np.clip(requests.end_ns, *period) - np.clip(requests.start_ns, *period)
        is_answered = ~np.isin(requests.rows, () if unanswered_rows is None else unanswered_rows)
        extra_turns = np.maximum((waited_ns - longer_than_ns * is_answered) / turn_ns - 1, 0)
        missed_turns = round(float(extra_turns.sum()))
        return max(0, min(shortfall, missed_turns))

    @cached_property
    def _usual_rate_hz(self) -> float | None:
        """The rate measured before the first fault; with too few samples, the configured rate."""
        sent = len(self.find_sent(self.baseline))
        duration_s = self.measure_duration_s(self.baseline)
        if sent >= MIN_SAMPLES and duration_s > 0:
            return sent / duration_s
        return Facts(self.evidence.facts).rate_hz

    @cached_property
    def _pauses(self) -> list[Period]:
        """The times in which a test, or a comparison of replicas, held the clients."""
        # Only a run that a test drove step by step has a transcript, which lists its pauses.
        transcript = read_transcript(self.evidence.facts)
        if transcript is not None:
            return [Period(*pause) for pause in transcript.pauses_ns]
        return self._infer_comparison_pauses()

    def _infer_comparison_pauses(self) -> list[Period]:
        """Return the pauses in which replicas were compared.

        A run records only the end of each pause. The pause is taken to begin when all operations
        that were sent before that time had completed.
        """
        pauses = []
        earliest_ns = self.load.start_ns
        for end_ns in Facts(self.evidence.facts).clients_held_until_ns:
            earlier_ends_ns = self.history.end_ns.items[self.history.start_ns < end_ns]
            start_ns = int(earlier_ends_ns.max(initial=earliest_ns))
            pauses.append(Period(min(start_ns, end_ns), end_ns))
            earliest_ns = end_ns
        return pauses

    @cached_property
    def _load_clock(self) -> PausedClock:
        """The clock that runs while the load does."""
        return PausedClock(self._pauses)

    @cached_property
    def _asking_clock(self) -> PausedClock:
        """The clock that also runs in a pause, from a test's first request there to its last."""
        idle = []
        for pause in self._pauses:
            requests = self.find_sent(pause)
            requests = requests.select(requests.start_ns < pause.end_ns)
            if requests:
                idle.append((pause.start_ns, int(requests.start_ns.min())))
                idle.append((min(int(requests.end_ns.max()), pause.end_ns), pause.end_ns))
            else:
                idle.append(pause)
        return PausedClock(idle)

    def _find_candidate_rows(self, period: Period) -> slice:
        """Return the rows from the first to the last chunk that touches a period."""
        has_begun = self._chunk_starts_ns <= period.end_ns
        is_not_over = self._chunk_ends_ns >= period.start_ns
        chunks = np.flatnonzero(has_begun & is_not_over)
        if not len(chunks):
            return slice(0, 0)
        return slice(int(chunks[0]) * CHUNK_ROWS, (int(chunks[-1]) + 1) * CHUNK_ROWS)

    @cached_property
    def _chunk_starts_ns(self) -> Integers:
        """The earliest start of an operation in each chunk."""
        starts_ns = [self.history.start_ns[rows].min() for rows in self._list_chunks()]
        return np.array(starts_ns, np.int64)

    @cached_property
    def _chunk_ends_ns(self) -> Integers:
        """The latest end of an operation in each chunk."""
        ends_ns = [self._read_ends_ns(rows).max() for rows in self._list_chunks()]
        return np.array(ends_ns, np.int64)

    def _list_chunks(self) -> list[slice]:
        return [slice(row, row + CHUNK_ROWS) for row in range(0, len(self.history), CHUNK_ROWS)]

    def _read_ends_ns(self, rows: slice | Integers) -> Integers:
        """Return when these operations ended, or when they began if they never ended."""
        ends_ns = self.history.end_ns
        return np.where(ends_ns.present[rows], ends_ns.items[rows], self.history.start_ns[rows])
