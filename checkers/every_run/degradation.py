"""Warns of a service that stays slow after a fault, or that one slow node stops.

Systems make no promise about either, and times on a shared machine are noisy. A warning that is
often wrong teaches people to ignore it, so only large, steady differences count.

The first warning compares two periods. The *baseline* is the load before the first fault. A *calm*
period has no faults, and begins one recovery bound after a healing. It is cut into `PARTS` parts,
and each must be several times worse than the baseline, so a single stall is not enough. Latency is
compared by its median, for each operation and node (`recovery/comparison.py`).
If the machine has become overloaded since the baseline,
the difference must be larger still.

The second warning is given if a fault only slowed one node that the system can do without, and yet
no write succeeded for much longer than a failover takes.

Thresholds such as `rule["calm_s"]` are defined in `core/rules.py`, and benchmarks/impact.py
measures the noise behind them.
"""

from collections.abc import Iterator, Sequence
from itertools import islice, pairwise

from splitbrain.analysis.controller_pause import paused_load_s, starved_s, was_in_debugger
from splitbrain.analysis.recovery.comparison import PARTS, Comparer, Slowdown
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.model import Service
from splitbrain.core.effects import LASTING_EFFECTS, MILD_EFFECTS, Effect
from splitbrain.core.episode import failover_s
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.fault_impact import clip_windows
from splitbrain.core.load_meter import NS, LoadMeter, Period
from splitbrain.core.meanings import Meanings
from splitbrain.core.quorum import Quorum
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import MIN_SAMPLES

LONGEST_COMPARISON_S = 30


def find_degradation(evidence: Evidence, faults: Sequence[FaultLife]) -> list[AppliedRule]:
    """Return the first warning of each kind. faults: those that took hold."""
    if not faults or evidence.phase_start_ns("main") is None or was_in_debugger(evidence):
        return []
    meter = LoadMeter(evidence)
    slowdowns = islice(_find_lasting_slowdowns(meter), 1)
    return [*slowdowns, *islice(_find_slow_node_outages(meter, faults), 1)]


def _find_lasting_slowdowns(meter: LoadMeter) -> Iterator[AppliedRule]:
    rule = Rule.LASTING_DEGRADATION
    facts = meter.evidence.facts
    if Facts(facts).fills_store:  # the load itself changes while it fills the store
        return

    service = Service(meter.history, meter.evidence, recovery_bound_s(facts))
    comparer = Comparer(Circumstances(service))
    for fault, calm in _find_calm_periods(service):
        margin = rule["overload_factor"] if _has_new_overload(meter, calm) else 1
        throughput = compare_throughput(meter, calm) if calm.end_ns <= meter.load.end_ns else None
        latency = comparer.find_slowdown(comparer.select(*calm))
        texts = []
        if throughput is not None and throughput.factor >= margin * rule["throughput_factor"]:
            texts.append(throughput.text)
        if latency.factor >= margin * rule["latency_factor"]:
            texts.append(latency.text)
        if texts:
            when = f"more than {service.bound_s:g} s after {fault} was healed"
            yield rule.record(f"the system was still slow {when}: {', and '.join(texts)}")


def _find_calm_periods(service: Service) -> Iterator[tuple[str, Period]]:
    """Yield the calm periods that are long enough, each with the fault that it follows.

    The last sample of the final phase is one too, if it lies beyond the recovery bound.
    """
    for period in service.quiet_periods[1:]:
        start_ns = period.from_ns + service.bound_ns
        end_ns = min(
            period.until_ns, service.meter.load.end_ns, start_ns + LONGEST_COMPARISON_S * NS
        )
        if end_ns - start_ns >= Rule.LASTING_DEGRADATION["calm_s"] * NS:
            yield period.after_fault, Period(start_ns, end_ns)
    if (sample := service.final_record.slow_sample_ns) is not None:
        yield service.quiet_periods[-1].after_fault, Period(*sample)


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
        was_tried = judged_meter.find_requests(outage.period).failed >= MIN_ATTEMPTS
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
        nodes = fault.hit(*MILD_EFFECTS)
        if is_mild and len(nodes) == 1 and quorum.allows(nodes):
            period = Period(max(window.start_ns, recovered_ns), min(window.end_ns, next_ns))
            yield fault, next(iter(nodes)), period
        recovery_ns = 0 if is_mild else round(bound_s * NS)
        recovered_ns = max(recovered_ns, window.end_ns + recovery_ns)
