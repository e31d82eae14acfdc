"""Statistics of a history: counts, rates, latencies, and availability during faults.

The checker affects the result only if there is too little to judge: an operation that hardly ever
succeeded, fewer successes than the workload's minimum, or no operations that overlap. While every
node of the system or of one role is down, paused, cut off or without a disk, no minimum applies.

The minimums are called floors: `floor_during` successes while faults are active, and `floor_after`
in the final phase.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from splitbrain.analysis.controller_pause import paused_load_s
from splitbrain.analysis.error_counts import find_top_error
from splitbrain.analysis.recovery.blocking import find_blocked_groups, list_needed_groups
from splitbrain.analysis.recovery.model import NEVER, OUTCOME_CODES, select_client_bugs
from splitbrain.analysis.recovery.operation_errors import describe_top_error
from splitbrain.checkers.every_run.blind_spots import add_blind_spots
from splitbrain.checkers.every_run.degradation import find_degradation
from splitbrain.checkers.every_run.failing_operations import find_failing_operations
from splitbrain.checkers.every_run.overlaps import Overlaps, count_overlaps
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.fault_operations import during_faults, merge_windows
from splitbrain.core.history import INFO_CODE, OK_CODE, OPEN, History
from splitbrain.core.load_meter import NS, LoadMeter
from splitbrain.core.percentiles import compute_percentile
from splitbrain.core.roles import recorded_roles
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.core.script import read_missed_situations, read_transcript
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Status, Verdict, figures, unknown, valid
from splitbrain.core.workload import CONTENTION_EXPECTED, CONTENTION_REQUIRED
from splitbrain.util.plurals import count_text

_QUANTILES = {"p50": 50, "p95": 95, "p99": 99, "max": 100}
OUTAGE_S = 1.0
"""A shorter outage is left out of the figure `outage_s`."""

Span = tuple[int, int]
"""A range of journal indexes as (start, end), where the end is excluded."""


@dataclass(frozen=True)
class Stats(HistoryChecker):
    """Checker that computes statistics. floor_during, floor_after: as in `Floor`."""

    floor_during: int = 1
    floor_after: int = 1

    name = "stats"
    # Also count the writes that test recovery after the final reads (the phase "retry").
    judges_retries = True

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        """Compute statistics. Return unknown if too little succeeded for a meaningful verdict."""
        if not len(history):
            return _judge_empty_history(evidence)

        run = _RunParts(history, evidence)
        # Availability and degradation under faults are not measured if a test has its own clients,
        # because their operations may succeed without the system.
        measures_impact = bool(run.faults) and not Facts(evidence.facts).has_own_clients
        is_floor_waived = bool(run.faults) and not _could_serve_during_faults(
            history, evidence, run.faults
        )

        applied_rules = [
            *_record_client_errors(history, run.in_final | run.in_retries),
            *_record_long_pause(evidence),
            *map(Rule.TOO_LITTLE_LOAD.record, read_missed_situations(evidence.facts)),
            *_record_failing_operations(history, evidence, run.in_load),
            *self._record_missed_floors(history, run, is_floor_waived=is_floor_waived),
        ]
        overlaps = count_overlaps(history, _slice_rows(history, run.main))
        if run.main is not None and not overlaps.on_key:
            applied_rules += _record_no_contention(Facts(evidence.facts).contention)
        if measures_impact:
            applied_rules += find_degradation(evidence, run.faults)

        stats = _compute_stats(history, evidence, run, overlaps, measures_impact=measures_impact)
        # `judges=False` says that these statistics alone never make a run valid.
        verdict = Verdict(status=Status.VALID, stats=stats, judges=False).with_rules(applied_rules)
        verdict = add_blind_spots(
            verdict, history, evidence, load=run.in_load, during=run.under_fault
        )

        if is_floor_waived and _count_served_while_active(history, run.faults) < self.floor_during:
            text = "no operation had to succeed during faults: each hit all nodes, or all of a role"
            return Rule.NOTHING_COULD_SERVE.apply(verdict, text)
        return verdict

    def _record_missed_floors(
        self, history: History, run: _RunParts, *, is_floor_waived: bool
    ) -> Iterator[AppliedRule]:
        is_ok = history.outcome == OK_CODE
        count_during = int((is_ok & run.under_fault).sum())
        if run.faults and not is_floor_waived and count_during < self.floor_during:
            yield _record_too_few("while a fault was active", count_during, self.floor_during)

        count_after = int((is_ok & run.in_final).sum())
        if run.main is not None and count_after < self.floor_after:
            where = "in the final phase" if run.final else "in a final phase, which never began"
            yield _record_too_few(where, count_after, self.floor_after)


class _RunParts:
    """The phases and faults of a run, and a mask of the operations in each."""

    def __init__(self, history: History, evidence: Evidence) -> None:
        phases = evidence.phases or ()
        ranges = pairwise([*(index for index, _ in phases), OPEN])
        spans = {phase.name: span for (_, phase), span in zip(phases, ranges, strict=True)}

        def select_phase(name: str) -> Booleans:
            return _select_within(history, [spans[name]] if name in spans else [])

        self.main = spans.get("main")
        """The phase of the load; None if it never began, or if the history comes from a file."""
        self.final = spans.get("final")
        self.in_load = select_phase("main")
        self.in_final = select_phase("final")
        self.in_retries = select_phase("retry")
        self.faults = [life for life in fault_lives(evidence.faults) if life.took_hold]
        """The faults that took hold."""
        # A success shows service during a fault only if it lies entirely in that time. A failure
        # need only overlap it.
        self.under_fault: Booleans = np.where(
            history.outcome == OK_CODE,
            during_faults(history, self.faults, entirely=True),
            during_faults(history, self.faults),
        )
        if self.main is not None:
            self.under_fault &= self.in_load


def _judge_empty_history(evidence: Evidence) -> Verdict:
    if Facts(evidence.facts).has_workload:
        return unknown("the history has no operations")
    # An attached system may have no logs. Then the test's own assertions decide alone.
    is_judged_by_test = not evidence.logs and read_transcript(evidence.facts) is not None
    verdict = valid() if is_judged_by_test else figures()
    return Rule.TOO_LITTLE_LOAD.apply(verdict, *read_missed_situations(evidence.facts))


def _compute_stats(
    history: History,
    evidence: Evidence,
    run: _RunParts,
    overlaps: Overlaps,
    *,
    measures_impact: bool,
) -> dict[str, Value]:
    load_figures = _measure_main_phase(history, evidence, run.main)
    availability = None
    if measures_impact and run.under_fault.any():
        availability = round(float((history.outcome[run.under_fault] == OK_CODE).mean()), 4)

    stats: dict[str, Value] = {
        "operations": len(history),
        "outcomes": _count_outcomes(history.outcome),
        "overlapping_operations": overlaps.on_key,
        "overlapping_at_one_node": overlaps.at_node,
        "by_f": {
            f: _count_outcomes(history.outcome[history.is_f(f)]) for f in sorted(history.functions)
        },
        "latency_ms": latencies_ms(history),
        "main": load_figures,
        "during_faults": _count_outcomes(history.outcome[run.under_fault]) if run.faults else None,
        "availability_during_faults": availability,
    }
    outage_s = 0.0 if load_figures is None else load_figures["longest_outage_s"]
    if run.faults and outage_s >= OUTAGE_S:
        stats["outage_s"] = outage_s
    stats["final"] = _count_outcomes(history.outcome[run.in_final]) if run.final else None
    return stats


def _count_served_while_active(history: History, faults: Sequence[FaultLife]) -> int:
    """Return how many operations succeeded while a fault was in full effect.

    This is stricter than `under_fault`, which includes the time of injecting and healing, when
    operations may succeed by chance.
    """
    periods = [fault.active for fault in faults if fault.active is not None]
    spans = [(start, OPEN if end is None else end) for start, end in periods]
    return int((_select_within(history, spans) & (history.outcome == OK_CODE)).sum())


def _could_serve_during_faults(
    history: History, evidence: Evidence, faults: Sequence[FaultLife]
) -> bool:
    """Return whether there was a time during faults at which none of them blocked all service."""
    nodes = [str(from_canonical(name)) for name in history.node.dictionary]
    groups = list_needed_groups(nodes, recorded_roles(evidence.facts))
    blocking = [fault for fault in faults if find_blocked_groups(fault, groups)]
    # If the blocking faults cover the same time as all faults, no such time is left.
    return merge_windows(blocking) != merge_windows(faults)


def latencies_ms(history: History) -> dict[str, Value]:
    """Return percentiles of the duration of operations by `f`, failures included, in ms.

    An `f` is left out if no times were recorded, as in imported histories.
    """
    latencies: dict[str, Value] = {}
    for f in sorted(history.functions):
        rows = history.end_ns.present & history.is_f(f)
        durations = (history.end_ns.items[rows] - history.start_ns[rows]) / 1e6
        if durations.any():
            latencies[f] = percentiles(durations)
    return latencies


def percentiles(durations: NDArray[np.float64]) -> dict[str, Value]:
    """Return percentiles and the count of some durations."""
    row = {
        name: round(compute_percentile(durations, percent), 3)
        for name, percent in _QUANTILES.items()
    }
    return {**row, "count": len(durations)}


def _select_within(history: History, spans: Sequence[Span]) -> Booleans:
    """Return which operations both began and ended within one of the spans.

    An operation with an unknown outcome need only begin there, since its end is unknown.
    """
    inside = np.zeros(len(history), np.bool_)
    for start, end in spans:
        rows = _slice_rows(history, (start, end))
        inside[rows] |= (history.complete_index[rows] <= end) | (history.outcome[rows] == INFO_CODE)
    return inside


def _record_client_errors(history: History, is_final: Booleans) -> Iterator[AppliedRule]:
    """Yield programming errors in the client that ended most operations of an `f`.

    is_final: marks the operations of the final phase and of the retries. These phases repeat
    failing operations, which would inflate the share of errors. So their operations are counted
    only for an `f` that occurs nowhere else.
    """
    errors = select_client_bugs(history)
    for f in sorted(history.functions):
        tried = history.is_f(f)
        if not is_final[tried].all():
            tried = tried & ~is_final
        failed = errors & tried
        error = find_top_error(history, failed)
        if error is not None and 2 * int(failed.sum()) > int(tried.sum()):
            counts = f"{int(failed.sum())} of {int(tried.sum())} {f} operations"
            yield Rule.FAILING_OPERATION.record(
                f"{error.text}: this error in the client ended {counts}"
            )


def _record_long_pause(evidence: Evidence) -> Iterator[AppliedRule]:
    """Yield a reason if there was hardly any load because the controller was paused."""
    paused_s, load_s = paused_load_s(evidence)
    if paused_s >= Rule.TOO_LITTLE_LOAD["pause_s"] and 2 * paused_s > load_s:
        yield Rule.TOO_LITTLE_LOAD.record(
            f"the controller was paused for {paused_s:.1f} s of the load of {load_s:.1f} s: "
            "the system was hardly tested"
        )


def _record_failing_operations(
    history: History, evidence: Evidence, load: Booleans
) -> Iterator[AppliedRule]:
    for rule, text, tried in find_failing_operations(history, evidence, load):
        ended = describe_top_error(history, tried, separator=", ")
        yield rule.record(f"{text} ({int(tried.sum())} were tried{ended})")


def _record_no_contention(contention: Value) -> Iterator[AppliedRule]:
    """Yield the rule that applies if no two operations on a key overlapped.

    contention: the run's fact that says how much overlaps matter. If they are required, the run has
    had too little load. If they are only expected, `UNCONTENDED_LOAD` applies instead.
    """
    text = "no two operations on a key overlapped, so no race between clients could show"
    if contention == CONTENTION_REQUIRED:
        yield Rule.TOO_LITTLE_LOAD.record(f"{text}: raise --rate or --concurrency")
    elif contention == CONTENTION_EXPECTED:
        yield Rule.UNCONTENDED_LOAD.record(f"{text}: that needs several clients on one key")


def _slice_rows(history: History, span: Span | None) -> slice:
    """Return the rows that were invoked within a span; all of them for None."""
    return slice(*np.searchsorted(history.invoke_index, span or (0, OPEN)))


def _record_too_few(where: str, count: int, floor: int) -> AppliedRule:
    operations = count_text(count, "operation")
    text = f"{operations} succeeded {where}, but {floor} {'is' if floor == 1 else 'are'} required"
    return Rule.TOO_LITTLE_LOAD.record(text)


def _count_outcomes(codes: NDArray[np.int8]) -> Value:
    return {name: int((codes == code).sum()) for name, code in OUTCOME_CODES.items()}


def _measure_main_phase(
    history: History, evidence: Evidence, main: Span | None
) -> dict[str, Any] | None:
    """Return the duration of the main phase, its rate of successes, and its longest outage."""
    rows = _slice_rows(history, main)
    ends = history.end_ns.items[rows]
    has_ended = history.end_ns.present[rows]
    first_ns = int(history.start_ns[rows].min(initial=NEVER))
    last_ns = int(ends.max(where=has_ended, initial=first_ns))
    if last_ns <= first_ns:  # nothing has ended, or no times were recorded
        return None

    successes = int((has_ended & (history.outcome[rows] == OK_CODE)).sum())
    meter = LoadMeter(evidence)
    return {
        "duration_s": round((last_ns - first_ns) / NS, 3),
        "ok_per_s": round(successes * NS / (last_ns - first_ns), 1),
        "longest_outage_s": round(meter.find_longest_outage(meter.load).duration_s, 3),
    }
