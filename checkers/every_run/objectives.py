"""Compares the load, and the `require` blocks of a test, with their objectives.

An *objective* is a limit that the user declares, such as `max_outage_s`. Limits on times are
multiplied by the pace. The *baseline* is the load before the first fault. A `require` block is a
part of a test with objectives of its own, which apply only while it runs.

A missed limit is always reported here, but chance or a busy machine may explain slowness. So an
anomaly that rests on measured times gets a `Timing`, with the period and the number of `samples`.
Rules later withdraw the anomaly, and make the verdict unknown, if there were fewer samples than
`min_samples`, or if this machine was overloaded in that period.

A limit counts as met only if a worse system would have missed it. Otherwise it is *doubted*, and
the verdict is unknown: the limit allows all requests to fail, the run was too short, or the
measurement is only a lower bound. A limit that few requests have met could have been missed, and so
only meets a guard. Each limit also gets an `ObjectiveResult`, for reports.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache

import numpy as np

from splitbrain.analysis.recovery.operation_errors import describe_top_error
from splitbrain.checkers.every_run.refusals import select_timeouts
from splitbrain.checkers.shared.findings import SHOWN, AnomalyCollector, anomaly
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts, read_record
from splitbrain.core.history import INFO_CODE
from splitbrain.core.load_meter import NS, LoadMeter, MeasuredOutage, Period, Requests
from splitbrain.core.objectives import (
    OBJECTIVES,
    PERCENTILES,
    REQUESTED,
    SMALL_SAMPLES_WARN,
    Attainment,
    ObjectiveResult,
    Objectives,
)
from splitbrain.core.percentiles import compute_percentile, count_above_percentile
from splitbrain.core.rules import Rule
from splitbrain.core.script import TRANSCRIPT, RequiredBlock, read_transcript
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import MIN_SAMPLES, Timing

MIN_WITNESSES = 3
"""How many requests must be too slow, or meet an outage, to show more than an outlier."""
DEVIATIONS = 3
"""How many standard deviations the throughput must be below its limit for that to count. Requests
are sent at random times, so a smaller shortfall may be chance."""
USUAL_ANSWERS = 99
"""A request whose outcome is unknown has been given up if it took longer than this percentile of
the successes. One that ended sooner has merely lost its connection."""

_Judgement = tuple[float | None, Attainment]
"""The measured value, if there is one, and whether it keeps its limit."""


def check_objectives(
    evidence: Evidence, findings: AnomalyCollector
) -> tuple[list[ObjectiveResult], list[str]]:
    """Add the missed and the untested limits of a run; return the results of all, and guards."""

    # A meter reads all faults, steps and operations once. Thousands of blocks may share it.
    @cache
    def get_meter(f: str | None) -> LoadMeter:
        return LoadMeter(evidence, None if f is None else evidence.history.is_f(f))

    @cache
    def get_timeouts() -> Booleans:
        return select_timeouts(evidence.history)

    of_load = read_record(evidence.facts, OBJECTIVES, list[Objectives], default=[])
    required: list[tuple[Objectives, RequiredBlock | None]] = [(item, None) for item in of_load]
    # Only a run that a test has driven has a transcript.
    if (transcript := read_transcript(evidence.facts)) is not None:
        required += [(block.objectives, block) for block in transcript.blocks]

    results: list[ObjectiveResult] = []
    guards: list[str] = []
    for objectives, block in required:
        meter = get_meter(objectives.f)
        check = _ObjectivesCheck(meter, get_timeouts, objectives, block, findings)
        results += check.run()
        guards += check.guards
    return results, guards


def count_needed_samples(share_beyond: float) -> int:
    """Return how many requests test a limit that this share of them may exceed.

    With so many, `MIN_WITNESSES` lie beyond it, such as with 300 for p99.
    """
    return max(MIN_SAMPLES, math.ceil(round(MIN_WITNESSES / share_beyond, 3)))


class _ObjectivesCheck:
    """Checks one set of objectives in a block, or else in the whole load.

    get_timeouts: returns the operations of the history whose errors speak of a timeout.
    """

    def __init__(
        self,
        meter: LoadMeter,
        get_timeouts: Callable[[], Booleans],
        objectives: Objectives,
        block: RequiredBlock | None,
        findings: AnomalyCollector,
    ) -> None:
        self._meter = meter
        """Finds and counts the requests of any period. Its `load` and `baseline` are periods."""
        self._get_timeouts = get_timeouts
        self._objectives = objectives
        self._block = block
        self._findings = findings
        self.guards: list[str] = []
        self._is_test = TRANSCRIPT in meter.evidence.facts
        self._noun = "requests" if objectives.f is None else f"{objectives.f} requests"

        self._period = self._meter.load
        self._where = "during the load"
        if block is not None:
            self._period = Period(block.begin_ns, block.end_ns or self._period.end_ns)
            self._where = f"in the block at {block.line}"
        self._requests = self._meter.find_sent(self._period)

    def run(self) -> Iterator[ObjectiveResult]:
        """Check each limit, and yield its result."""
        for name, declared in self._objectives.limits.items():
            is_time = name.endswith(("_s", "_ms"))
            limit = declared * self._meter.pace if is_time else declared
            measured, status = self._check(name, limit)
            yield ObjectiveResult(
                name=name,
                limit=limit,
                measured=measured,
                status=status,
                f=self._objectives.f,
                block=None if self._block is None else str(self._block.line),
            )

    def _check(self, name: str, limit: float) -> _Judgement:
        # Without a fault, the baseline is the whole load.
        has_faults = self._meter.baseline != self._meter.load
        if name == "min_throughput_share" and self._block is None and not has_faults:
            return None, self._reject_unfit(name, "there was no fault")
        if not self._requests:
            return None, self._doubt(name, f"no {self._noun} were sent")
        if name in PERCENTILES:
            return self._check_latency(name, limit)
        checks: dict[str, Callable[[float], _Judgement]] = {
            "max_failed": self._check_failure_count,
            "min_success_share": self._check_success_share,
            "max_outage_s": self._check_outage,
            "min_throughput_share": self._check_throughput,
        }
        return checks[name](limit)

    def _check_failure_count(self, limit: float) -> _Judgement:
        allowed = int(limit)
        sent = len(self._requests)
        failed = self._requests.failed
        if failed > allowed:
            requirement = f"at most {allowed:,} may" if allowed else "none may"
            return failed, self._report_failures(allowed, requirement)
        if sent <= allowed:
            why = f"{allowed:,} {self._noun} may fail, but only {sent:,} were sent"
            return failed, self._doubt("max_failed", f"{why}: lower it, or send more")
        return failed, "met"

    def _check_success_share(self, min_share: float) -> _Judgement:
        sent = len(self._requests)
        share = (sent - self._requests.failed) / sent
        # Rounding first keeps an error of floating point from demanding one request more.
        allowed = sent - math.ceil(round(min_share * sent, 6))
        if self._requests.failed > allowed:
            return share, self._report_failures(allowed, f"{min_share * 100:.6g} % must succeed")
        # A share of 1 says the same as max_failed=0, and nothing about requests in general.
        if min_share < 1 and sent < (needed := count_needed_samples(1 - min_share)):
            return share, self._guard_sample("min_success_share", needed)
        return share, "met"

    def _report_failures(self, allowed: int, requirement: str) -> Attainment:
        failed = self._requests.select(~self._requests.is_ok)
        text = f"{len(failed):,} of {len(self._requests):,} {self._noun} did not succeed"
        text += f" {self._where}, but {requirement}"
        text += describe_top_error(self._meter.history, failed.rows)

        # Overload cannot excuse failures that came at once, so their anomaly gets no `Timing`.
        fast_failures = failed.select(self._mask_prompt(failed))
        if len(fast_failures) > allowed:
            return self._report("failed-requests", text, fast_failures.rows, None)
        # Only timeouts break the limit.
        timing = Timing(start_ns=int(failed.start_ns.min()), end_ns=int(failed.end_ns.max()))
        return self._report("failed-requests", text, failed.rows, timing)

    def _mask_prompt(self, requests: Requests) -> Booleans:
        """Return which requests ended too soon to have met the operation timeout."""
        # Use the same threshold as the rule that overload does not excuse prompt refusals.
        prompt_s = Rule.OVERLOAD_IN_RECOVERY["prompt_s"]
        timeout_s = Facts(self._meter.evidence.facts).operation_timeout_s
        if timeout_s is not None:
            prompt_s = min(prompt_s, timeout_s / 2)
        has_ended: Booleans = self._meter.history.end_ns.present[requests.rows]
        return has_ended & (requests.latency_ns < prompt_s * self._meter.pace * NS)

    def _mask_unanswered(self) -> Booleans:
        """Return the requests that may have got no answer, whose latency is only a lower bound.

        Besides the operation timeout, a client may have a shorter one of its own. That is a guess,
        which can only make a verdict unknown.
        """
        requests = self._requests
        is_given_up = ~self._mask_prompt(requests) | self._get_timeouts()[requests.rows]
        usual_ns = compute_percentile(requests.latency_ns[requests.is_ok], USUAL_ANSWERS)
        is_unknown = self._meter.history.outcome[requests.rows] == INFO_CODE
        is_given_up |= is_unknown & (requests.latency_ns > usual_ns)
        return is_given_up & ~requests.is_ok

    def _check_latency(self, name: str, limit_ms: float) -> _Judgement:
        requests = self._requests
        percent = PERCENTILES[name]
        latency_ms = requests.compute_percentile_ms(percent)
        is_slow = requests.latency_ns / 1e6 > limit_ms
        if latency_ms > limit_ms:
            slow = requests.select(is_slow)
            return latency_ms, self._report_latency(percent, latency_ms, limit_ms, slow)

        if not requests.is_ok.any():
            return latency_ms, self._doubt(name, f"all {self._noun} failed")
        if why := self._find_hidden_latency(percent, limit_ms, is_slow):
            return latency_ms, self._doubt(name, why)
        if len(requests) < (needed := count_needed_samples(1 - percent / 100)):
            return latency_ms, self._guard_sample(name, needed)
        return latency_ms, "met"

    def _find_hidden_latency(self, percent: int, limit_ms: float, is_slow: Booleans) -> str | None:
        """Return why a percentile that seems to keep its limit may really exceed it, if it may."""
        requests = self._requests
        is_unanswered = self._mask_unanswered()
        late = int((is_slow | is_unanswered).sum())
        if late > count_above_percentile(len(requests), percent):
            return (
                f"{int(is_unanswered.sum()):,} of {len(requests):,} {self._noun} were given up, "
                f"and may have needed more than {limit_ms:,g} ms: set the operation timeout, and "
                "any that the client has, above that"
            )

        # A stall delays only one request of each client, and hides all that were due meanwhile.
        unanswered_rows = requests.rows[is_unanswered]
        unsent = self._meter.estimate_unsent(self._period, limit_ms * 1e6, unanswered_rows) or 0
        all_unsent = self._meter.estimate_unsent(self._period) or 0
        if late + unsent > count_above_percentile(len(requests) + all_unsent, percent):
            return (
                f"only {late:,} of {len(requests):,} {self._noun} were slow or given up, but their "
                f"clients could not send about {unsent:,} more, which may have been slow too: "
                "limit such stalls with max_outage_s, or raise the concurrency"
            )

        successes = requests.select(requests.is_ok)
        if (success_ms := successes.compute_percentile_ms(percent)) > limit_ms:
            return f"quick failures hide that the p{percent} of successes was {success_ms:,.1f} ms"
        return None

    def _report_latency(
        self, percent: int, latency_ms: float, limit_ms: float, slow: Requests
    ) -> Attainment:
        requests = self._requests
        text = (
            f"the p{percent} latency was {latency_ms:,.1f} ms {self._where}, but may be "
            f"{limit_ms:,g} ms; {len(slow):,} of {len(requests):,} {self._noun} took longer"
        )
        min_samples = MIN_SAMPLES
        if len(slow) < MIN_WITNESSES:
            # One or two slow requests may be outliers.
            min_samples = count_needed_samples(1 - percent / 100)
        timing = Timing(
            start_ns=int(slow.start_ns.min()),
            end_ns=int(slow.end_ns.max()),
            samples=len(requests),
            min_samples=min_samples,
        )
        slowest_first = slow.rows[np.argsort(-slow.latency_ns, kind="stable")]
        return self._report("high-latency", text, slowest_first, timing)

    def _check_outage(self, limit_s: float) -> _Judgement:
        """Check the outages that begin in the period. The last one is followed to its end."""
        meter = self._meter
        start_ns, end_ns = self._period
        served_ns = meter.find_next_success_ns(end_ns)
        whole = Period(start_ns, meter.history_end_ns if served_ns is None else served_ns)
        # From a later fault on, an outage is no longer the period's own.
        fault_ns = meter.find_next_fault_ns(end_ns)
        own = whole if fault_ns is None else Period(start_ns, min(whole.end_ns, fault_ns))

        outages = meter.find_outages(own).select_begun(end_ns)
        longest_s = outages.longest.duration_s
        # Two failures with a long silence between them may come from two short outages. So a
        # single silence that exceeds the limit proves nothing. Nor does the one after the load.
        is_doubtful = outages.longest_silence_ns / NS > limit_s
        is_doubtful |= outages.end_ns > meter.load.end_ns
        proved_s = (outages.duration_ns - outages.longest_silence_ns * is_doubtful) / NS
        if proved_s.max() > limit_s:
            outage = outages.get(int(proved_s.argmax()))
            return outage.duration_s, self._report_outage(outage, limit_s)

        # Nobody asks while the faults are healed after the load. That is a gap in the last block
        # of a test, but most loads with random faults end so.
        watched = self._period if self._block is None else whole
        possible_ns = meter.find_outages(watched).select_begun(end_ns).possible_duration_ns.max()
        possible_s = max(longest_s, int(possible_ns) / NS)
        if possible_s > limit_s:
            why = "too few were sent to tell whether the system was down for so long: send more"
            if self._block is not None and own != whole:
                why = "a later fault began meanwhile: wait for operations before the block ends"
            why = f"no {self._noun} succeeded for {possible_s:,.2f} s, but {why}"
            return longest_s, self._doubt("max_outage_s", why)

        if served_ns is None:
            last = meter.find_requests(outages.get(-1).period)
            if last.failed >= MIN_WITNESSES or not self._requests.is_ok.any():
                return longest_s, self._doubt("max_outage_s", "the run ended during an outage")
        if len(self._requests) < MIN_WITNESSES:
            return longest_s, self._guard_sample("max_outage_s", MIN_WITNESSES)
        if limit_s >= (reach_s := self._measure_reach_s()):
            why = f"an outage may last {limit_s:,g} s, but at most {reach_s:,.1f} s could show"
            return longest_s, self._reject_unfit("max_outage_s", f"{why}: lower it, or run longer")
        return longest_s, "met"

    def _measure_reach_s(self) -> float:
        """Return the length of the longest outage that the run could have shown."""
        reach_s = (self._meter.load.end_ns - self._period.start_ns) / NS
        if self._is_test:
            # An outage would have prolonged the test, which waits for requests and for recovery.
            facts = self._meter.evidence.facts
            reach_s += max(recovery_bound_s(facts), Facts(facts).operation_timeout_s or 0)
        return reach_s

    def _report_outage(self, outage: MeasuredOutage, limit_s: float) -> Attainment:
        start_ns, end_ns = outage.period
        # Adding 1 ns leaves out the last success, which ended exactly when the outage began.
        attempts = self._meter.find_requests(Period(start_ns + 1, end_ns))
        text = (
            f"no {self._noun} succeeded for {outage.duration_s:,.2f} s {self._where}, but an "
            f"outage may last {limit_s:,g} s"
        )
        timing = Timing(
            start_ns=start_ns, end_ns=end_ns, samples=len(attempts), min_samples=MIN_WITNESSES
        )
        return self._report("long-outage", text, attempts.rows, timing)

    def _check_throughput(self, min_share: float) -> _Judgement:
        """Compare the rate of successes in the block, or after the baseline, with the earlier rate.

        For example, with 100 successes a second earlier and a share of 0.5, a period of 10 s needs
        500 successes. If it has 400, the shortfall is 0.2.
        """
        meter = self._meter
        period = self._period
        where = self._where
        if self._block is None:
            period = Period(meter.baseline.end_ns, meter.load.end_ns)
            where = "from the first fault on"
        earlier = Period(meter.load.start_ns, min(meter.baseline.end_ns, period.start_ns))

        earlier_count = meter.count_successes(earlier)
        if earlier_count < MIN_SAMPLES:
            why = f"it needs {MIN_SAMPLES} earlier successes to compare with, not {earlier_count}"
            why += "; let the load run before the first fault"
            return None, self._doubt("min_throughput_share", why)
        earlier_hz = meter.measure_throughput(earlier)
        needed = min_share * earlier_hz * meter.measure_duration_s(period)
        if not needed:
            return None, self._doubt("min_throughput_share", "the load was paused")
        share = meter.measure_throughput(period) / earlier_hz
        shortfall = 1 - share / min_share
        if round(shortfall, 9) <= 0:
            if round(needed) >= MIN_SAMPLES:
                return share, "met"
            why = f"it asks for {needed:.1f} successes, too few to rule out chance: run longer"
            return share, self._guard("min_throughput_share", why)

        text = (
            f"{meter.measure_throughput(period):,.1f} {self._noun} a second succeeded {where}, "
            f"but {min_share * 100:.6g} % of the earlier {earlier_hz:,.1f} must"
        )
        # A count of n random events has a relative standard deviation of 1/sqrt(n). The ratio of
        # two counts of at least n therefore has one of at most sqrt(2/n). Solving shortfall =
        # DEVIATIONS * sqrt(2/n) for n gives `min_samples`.
        timing = Timing(
            start_ns=period.start_ns,
            end_ns=period.end_ns,
            samples=min(earlier_count, round(needed)),
            min_samples=max(MIN_SAMPLES, math.ceil(2 * (DEVIATIONS / shortfall) ** 2)),
        )
        requests = meter.find_requests(period)
        slowest_first = requests.rows[np.argsort(-requests.latency_ns, kind="stable")]
        return share, self._report("low-throughput", text, slowest_first, timing)

    def _report(self, name: str, text: str, rows: Integers, timing: Timing | None) -> Attainment:
        proof = [self._meter.history[row] for row in rows[:SHOWN].tolist()]
        # Append directly, so that no anomaly is dropped. Rules may withdraw the first few, and a
        # later one must then still count.
        self._findings.anomalies.append(replace(anomaly(name, text, proof), timing=timing))
        if timing is not None and timing.samples is not None:
            return "missed" if timing.samples >= timing.min_samples else "unknown"
        return "missed"

    def _doubt(self, name: str, why: str) -> Attainment:
        """Record that the limit of this name could not be tested."""
        self._findings.reasons.append(f"{name} was not tested {self._where}: {why}")
        return "unknown"

    def _guard_sample(self, name: str, needed: int) -> Attainment:
        why = f"it needs {needed:,} {self._noun}, not {len(self._requests):,}: send more"
        return self._guard(name, why)

    def _guard(self, name: str, why: str) -> Attainment:
        """Record that a limit was met, but by so few requests that this may be chance."""
        is_of_earlier_release = SMALL_SAMPLES_WARN not in self._meter.evidence.facts
        if is_of_earlier_release and self._block is None and self._is_requested(name):
            return self._doubt(name, why)
        self.guards.append(f"{name} was met {self._where}, but perhaps by chance: {why}")
        return "met"

    def _reject_unfit(self, name: str, why: str) -> Attainment:
        """Record that a limit needs a fault, or a longer run.

        A system's limits reach each of its runs, and those of a session each of its tests, which
        may be about something else. There, such a limit is only set aside.
        """
        if self._block is None and (self._is_test or not self._is_requested(name)):
            where = "test" if self._is_test else "run"
            self._findings.notes.append(f"{name} does not apply to this {where}: {why}")
            return "not-applied"
        return self._doubt(name, why)

    def _is_requested(self, name: str) -> bool:
        """Return whether the limit was given for this run. Runs before 0.10.0 do not say so."""
        requested = read_record(self._meter.evidence.facts, REQUESTED, list[Objectives], default=[])
        return any(item.f == self._objectives.f and name in item.limits for item in requested)
