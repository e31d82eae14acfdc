"""Warns of a service that stays slow after a fault, or that one slow node stops.

Systems make no promise about either, and times on a shared machine are noisy. A warning that is
often wrong teaches people to ignore it, so only large, steady differences count.

The first warning compares two periods. The *baseline* is the load before the first fault. A *calm*
period has no faults, and begins one recovery bound after a healing. It is cut into `PARTS` parts,
and each must be several times worse than the baseline, so a single stall is not enough. Latency is
compared by its median, for each operation. If the machine has become overloaded since the baseline,
the difference must be larger still.

The second warning is given if a fault only slowed one node that the system can do without, and yet
no write succeeded for much longer than a failover takes.

Thresholds such as `rule["calm_s"]` are defined in `core/rules.py`, and benchmarks/impact.py
measures the noise behind them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from splitbrain.analysis.controller_pause import paused_load_s, starved_s, was_in_debugger
from splitbrain.core.effects import LASTING_EFFECTS, MILD_EFFECTS, Effect
from splitbrain.core.episode import failover_s
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.fault_impact import clip_windows
from splitbrain.core.fault_operations import merge_windows
from splitbrain.core.load_meter import NS, LoadMeter, Period
from splitbrain.core.meanings import Meanings
from splitbrain.core.quorum import Quorum
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import MIN_SAMPLES

PARTS = 3
MIN_PART_SAMPLES = 3
LONGEST_COMPARISON_S = 30
MIN_FAILED_ATTEMPTS = 3


class Slowdown(NamedTuple):
    """How many times worse throughput or latency has become, with a text for the warning."""

    factor: float
    text: str


def find_degradation(evidence: Evidence, faults: Sequence[FaultLife]) -> list[AppliedRule]:
    """Return the first warning of each kind. faults: those that took hold."""
    if not faults or evidence.phase_start_ns("main") is None or was_in_debugger(evidence):
        return []
    meter = LoadMeter(evidence)
    warnings = (
        next(_find_lasting_slowdowns(meter, faults), None),
        next(_find_slow_node_outages(meter, faults), None),
    )
    return [warning for warning in warnings if warning is not None]


def _find_lasting_slowdowns(meter: LoadMeter, faults: Sequence[FaultLife]) -> Iterator[AppliedRule]:
    rule = Rule.LASTING_DEGRADATION
    facts = meter.evidence.facts
    if Facts(facts).fills_store:  # the load itself changes while it fills the store
        return

    bound_s = recovery_bound_s(facts)
    for healed_ns, calm in _find_calm_periods(meter, faults, bound_s):
        margin = rule["overload_factor"] if _has_new_overload(meter, calm) else 1
        throughput = compare_throughput(meter, calm)
        latency = compare_latency(meter, calm)
        texts = []
        if throughput is not None and throughput.factor >= margin * rule["throughput_factor"]:
            texts.append(throughput.text)
        if latency is not None and latency.factor >= margin * rule["latency_factor"]:
            texts.append(latency.text)
        if texts:
            last = next(fault for fault in faults if fault.healed_ns == healed_ns)
            when = f"more than {bound_s:g} s after {last.id} was healed"
            yield rule.record(f"the system was still slow {when}: {', and '.join(texts)}")


def _find_calm_periods(
    meter: LoadMeter, faults: Sequence[FaultLife], bound_s: float
) -> Iterator[tuple[int, Period]]:
    """Yield each time of healing that a long enough calm period follows, with that period.

    It begins one recovery bound after the healing, and ends by the next fault or the load's end.
    """
    # Treat the end of the load as one more fault, so that the last real fault has a successor.
    end_of_load = (meter.load.end_ns, meter.load.end_ns)
    for (_, healed_ns), (next_fault_ns, _) in pairwise([*merge_windows(faults), end_of_load]):
        start_ns = healed_ns + round(bound_s * NS)
        end_ns = min(next_fault_ns, meter.load.end_ns, start_ns + LONGEST_COMPARISON_S * NS)
        if end_ns - start_ns >= Rule.LASTING_DEGRADATION["calm_s"] * NS:
            yield healed_ns, Period(start_ns, end_ns)


def _has_new_overload(meter: LoadMeter, calm: Period) -> bool:
    """Return whether the machine was overloaded in a period, but not for most of the baseline."""
    start_ns, end_ns = meter.baseline
    # `starved_s` counts the seconds in which the machine was overloaded or the controller paused.
    was_overloaded = 2 * starved_s(meter.evidence, start_ns, end_ns) * NS > end_ns - start_ns
    return starved_s(meter.evidence, *calm) > 0 and not was_overloaded


def compare_throughput(meter: LoadMeter, calm: Period) -> Slowdown | None:
    """Compare the throughput of the best part of a calm period with that of the baseline.

    Return None if there are too few successes to compare, or too few failed and unsent requests to
    show that the system caused the drop.
    """
    best_hz = max(meter.measure_throughput(part) for part in _split(calm))
    if not best_hz:  # a total outage is for the checker `recovery` to judge
        return None
    if meter.count_successes(meter.baseline) < MIN_SAMPLES:
        return None

    earlier_hz = meter.measure_throughput(meter.baseline)
    # Fewer successes may only mean that the workload has asked for less. So at least half of the
    # missing ones must be requests that failed or could not be sent.
    missing = earlier_hz * meter.measure_duration_s(calm) - meter.count_successes(calm)
    hindered = meter.find_sent(calm).failed + (meter.estimate_unsent(calm) or 0)
    if hindered < max(MIN_SAMPLES, missing / 2):
        return None

    later_hz = meter.measure_throughput(calm)
    text = f"{later_hz:,.1f} operations a second succeeded instead of {earlier_hz:,.0f}"
    return Slowdown(earlier_hz / best_hz, text)


def compare_latency(meter: LoadMeter, calm: Period) -> Slowdown | None:
    """Compare the best part of a period with the baseline, for the operation that slowed most."""
    meanings = Meanings.of(meter.evidence.facts)
    earlier = meter.find_sent(meter.baseline)
    parts = [meter.find_sent(part) for part in _split(calm)]
    floor_ms = Rule.LASTING_DEGRADATION["floor_ms"] * meter.pace

    slowdowns = []
    for f in sorted(meter.history.functions):
        is_f = meter.history.is_f(f)
        # Only successes: quick refusals would lower the median, and timeouts show in throughput.
        before = earlier.select(is_f[earlier.rows] & earlier.is_ok)
        after = [part.select(is_f[part.rows] & part.is_ok) for part in parts]
        if len(before) < MIN_SAMPLES or min(map(len, after)) < MIN_PART_SAMPLES:
            continue

        earlier_ms = before.compute_percentile_ms(50)
        later_ms = min(part.compute_percentile_ms(50) for part in after)
        expected_ms = earlier_ms
        # A read may return all that was written so far, as the read of a set does. So reads may
        # slow down in proportion to the data.
        if meanings[f].only_reads:
            expected_ms *= _estimate_data_growth(meter, calm)
        text = f"the median {f} took {later_ms:,.0f} ms instead of {earlier_ms:,.1f}"
        slowdowns.append(Slowdown(later_ms / max(expected_ms, floor_ms), text))
    return max(slowdowns, default=None)


def _estimate_data_growth(meter: LoadMeter, calm: Period) -> float:
    """Return by what factor the data has grown since the baseline, if it grows at a steady rate."""
    start_ns, end_ns = meter.baseline
    return (calm.start_ns - start_ns) / max(1, end_ns - start_ns)


def _split(period: Period) -> list[Period]:
    length_ns = period.end_ns - period.start_ns
    edges_ns = [period.start_ns + length_ns * part // PARTS for part in range(PARTS + 1)]
    return [Period(*edges) for edges in pairwise(edges_ns)]


def _find_slow_node_outages(meter: LoadMeter, faults: Sequence[FaultLife]) -> Iterator[AppliedRule]:
    """Yield a warning for each fault that slowed a single node, and thereby stopped all service."""
    rule = Rule.SLOW_NODE_OUTAGE
    evidence = meter.evidence
    bound_s = recovery_bound_s(evidence.facts)
    limit_s = _compute_outage_limit_s(meter, bound_s)
    candidates = [
        (fault, node, slow_period)
        for fault, node, slow_period in _find_lone_slow_nodes(meter, faults, bound_s)
        if slow_period.end_ns - slow_period.start_ns > limit_s * NS
    ]
    if not candidates:
        return

    # Only writes count, if there are any: a leader whose disk hangs may still answer reads.
    write_meter = _build_write_meter(meter)
    noun = "operation" if write_meter is None else "write"
    judged_meter = meter if write_meter is None else write_meter

    controller_paused_s, _ = paused_load_s(evidence)
    for fault, node, slow_period in candidates:
        outage = judged_meter.find_longest_outage(slow_period)
        was_overloaded = bool(starved_s(evidence, *outage.period))
        allowed_s = rule["overload_factor"] * limit_s if was_overloaded else limit_s
        if outage.duration_s - controller_paused_s <= allowed_s:
            continue

        # The fault is to blame only if clients kept trying, and the system had worked just before.
        was_tried = judged_meter.find_requests(outage.period).failed >= MIN_FAILED_ATTEMPTS
        just_before = Period(slow_period.start_ns - round(bound_s * NS), outage.period.start_ns)
        if was_tried and judged_meter.count_successes(just_before):
            yield rule.record(
                f"one slow node stopped the service: no {noun} succeeded for "
                f"{outage.duration_s:.1f} s while {fault.id} slowed only {node}",
                node=node,
            )


def _compute_outage_limit_s(meter: LoadMeter, bound_s: float) -> float:
    """Return how long an outage may last: several usual failovers, but at most the bound."""
    rule = Rule.SLOW_NODE_OUTAGE
    # `bound_s` is already multiplied by the pace of the cluster, unlike the other times. So compute
    # the limit without the pace, and multiply it at the end.
    usual_failover_s = failover_s(meter.evidence.facts, bound_s / meter.pace)
    unpaced_limit_s = max(rule["failovers"] * usual_failover_s, rule["outage_s"])
    return min(bound_s, unpaced_limit_s * meter.pace)


def _build_write_meter(meter: LoadMeter) -> LoadMeter | None:
    """Return a meter that counts only writes, or None if the load has none."""
    meanings = Meanings.of(meter.evidence.facts)
    is_write = meanings.rows(meter.history, lambda function: function.writes)
    is_counted = is_write & meter.history.applied
    return LoadMeter(meter.evidence, is_counted) if is_counted.any() else None


def _find_lone_slow_nodes(
    meter: LoadMeter, faults: Sequence[FaultLife], bound_s: float
) -> Iterator[tuple[FaultLife, str, Period]]:
    """Yield the times in which one dispensable node was slow, and nothing else was wrong."""
    quorum = Quorum.of(meter.evidence.facts)
    windows = sorted(clip_windows(faults, meter.load), key=lambda pair: pair[1])
    next_starts_ns = [*(window.start_ns for _, window in windows[1:]), meter.load.end_ns]

    # `recovered_ns` is when the earlier faults stop mattering. That is the end of a mild fault,
    # which only slows nodes down, and a recovery bound after the end of any other.
    recovered_ns = meter.load.start_ns
    for (fault, window), next_ns in zip(windows, next_starts_ns, strict=False):
        if fault.hit(*LASTING_EFFECTS, Effect.UNKNOWN) and not fault.is_refilled:
            # The harm may outlast healing, so from now on other nodes may be unable to take over.
            return
        is_mild = fault.effects.keys() <= MILD_EFFECTS
        if not is_mild:
            recovered_ns = max(recovered_ns, window.end_ns + round(bound_s * NS))
            continue

        nodes = fault.hit(*MILD_EFFECTS)
        if len(nodes) == 1 and quorum.allows(nodes):
            period = Period(max(window.start_ns, recovered_ns), min(window.end_ns, next_ns))
            yield fault, next(iter(nodes)), period
        recovered_ns = max(recovered_ns, window.end_ns)
