"""Finds kinds of operation that worked, and did not work again after a fault.

A system that serves reads and refuses all writes has not recovered. Nor has one that stayed down
until a later fault happened to restart it. So each kind of operation is followed through each
quiet period of the load, from the healing of all faults to the beginning of the next. A series of
failures there is an outage if it goes on beyond the recovery bound, was tried at every node, and is
too long to be chance, given how often that kind had failed before.

A failure is an unknown outcome, or a `Fail` of an operation that has no condition. Where a
condition may not hold, as for a compare-and-set, `Fail` counts only if the client has shown by
`Ok(applied=False)` that it tells the two apart. Without that, even the unknown outcomes of
operations that may block, and of users' own ones, do not count. Those of locks never do.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.every_run.refusals import with_refusals
from splitbrain.checkers.every_run.stats import ERROR_SHOWN, client_errors, most_frequent_error
from splitbrain.checkers.every_run.unavailable_keys import ATTEMPTS
from splitbrain.core.columns import Booleans, Integers, TransactionColumn
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import by_beginning, fault_lives
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import FAIL_CODE, INFO_CODE, OK_CODE, History
from splitbrain.core.operation import TXN
from splitbrain.core.operation_kinds import (
    LEAST_FAILURES,
    MICRO_READS,
    READ_ONLY_TXN,
    WRITING_TXN,
    kind_of,
    outage_outcomes,
)
from splitbrain.core.value import from_canonical
from splitbrain.core.verdict import Anomaly, Status, Verdict

NS = 1_000_000_000
CHANCE = 1e-9
"""A series of failures must be less likely than this: a hunt looks at millions of series."""
NEVER = int(np.iinfo(np.int64).max)
_CODES = {"fail": FAIL_CODE, "info": INFO_CODE}
_EXIT_MARKS = ("ended by itself", "ends by itself")
"""What the harness writes to the log of a daemon that exits."""


@dataclass(frozen=True, slots=True)
class QuietPeriod:
    """A time without faults."""

    after: str
    """The fault whose healing began it."""
    from_ns: int
    until_ns: int = NEVER


@dataclass(frozen=True, slots=True)
class _Kind:
    """The operations of one kind."""

    name: str
    answered_ns: Integers
    """When the system answered one, sorted."""
    failed: Integers
    """The rows of those that it did not serve during the load."""
    quiet_answers_ns: Integers
    quiet_failures_ns: Integers
    """When those ended that met no fault."""


@dataclass(frozen=True, slots=True)
class _Series:
    """Failures of one kind in a quiet period, without an answer between them."""

    kind: _Kind
    period: QuietPeriod
    rows: Integers
    from_ns: int
    """The healing, or the first failure if the kind has worked since."""
    answered_ns: int | None
    """When the kind worked again, if it did."""


def with_outages(verdict: Verdict, history: History, evidence: Evidence, bound_s: float) -> Verdict:
    """Return a verdict on recovery with what the single kinds of operation show."""
    periods = quiet_periods(evidence)
    exits = (GapKind.RESTARTED_DAEMON, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
    if verdict.anomalies or not periods or any(recorded_gaps(evidence.notes, *exits)):
        return verdict
    all_series = [
        series
        for kind in _kinds(history, evidence, periods)
        for period in periods
        for series in _series_of(history, kind, period)
    ]
    verdict = _with_slowest_recovery(verdict, all_series)
    outages = [series for series in all_series if _is_outage(history, series, bound_s)]
    if outages and has_exit_in_log(evidence):
        # A daemon may rightly exit under a fault, and during the load only a crash restarts it.
        outages = [series for series in outages if series.period.until_ns == NEVER]
    if not outages:
        return _with_open_ends(verdict, history, all_series, bound_s)
    outages.sort(key=lambda series: series.from_ns)
    first = outages[0]
    if first.answered_ns is None or first.answered_ns > first.period.until_ns:
        verdict = with_refusals(verdict, history, evidence, first.rows)
    return replace(
        verdict,
        status=Status.INVALID,
        anomalies=(_anomaly(history, outages, bound_s),),
        reasons=(),
        stats={**verdict.stats, "recovery_s": None},
    )


def quiet_periods(evidence: Evidence) -> list[QuietPeriod]:
    """Return the times from the healing of all faults to the beginning of the next."""
    periods: list[QuietPeriod] = []
    for life in by_beginning(fault_lives(evidence.faults)):
        if life.begun_ns is None or life.healed_ns is None:
            continue
        following = QuietPeriod(life.id, life.healed_ns)
        if not periods:
            periods.append(following)
        elif life.begun_ns > periods[-1].from_ns:
            periods[-1:] = [replace(periods[-1], until_ns=life.begun_ns), following]
        elif life.healed_ns > periods[-1].from_ns:
            periods[-1] = following
    return periods


def _kinds(history: History, evidence: Evidence, periods: Sequence[QuietPeriod]) -> Iterator[_Kind]:
    ok = history.outcome == OK_CODE
    counts = history.end_ns.present & ~client_errors(history)
    # Final reads go on with the keys that fail, which says nothing about the other keys.
    in_load = history.start_ns < (evidence.phase_start_ns("final") or NEVER)
    ended, is_quiet = history.end_ns.items, _met_no_fault(history, evidence, periods)
    for name, rows in rows_by_kind(history):
        failed = unserved(history, evidence, name, rows)
        in_question = np.flatnonzero(failed & in_load)
        if len(in_question) >= LEAST_FAILURES and (rows & ok).any():
            answered = rows & counts & ~failed
            yield _Kind(
                name=name,
                answered_ns=np.sort(ended[answered]),
                failed=in_question,
                quiet_answers_ns=ended[answered & is_quiet],
                quiet_failures_ns=ended[in_question[is_quiet[in_question]]],
            )


def unserved(history: History, evidence: Evidence, kind: str, rows: Booleans) -> Booleans:
    """Return the operations of a kind whose failure shows that the system did not serve them."""
    marks_refusals = bool((rows & (history.outcome == OK_CODE) & ~history.applied).any())
    codes = [_CODES[outcome] for outcome in outage_outcomes(kind, marks_refusals=marks_refusals)]
    succeeded_late = [
        note.data.get("invoke", -1)
        for _, note in evidence.notes
        if isinstance(note.data, dict) and note.data.get("outcome") == "ok"
    ]
    is_slow = np.isin(history.invoke_index, np.array(succeeded_late))
    counts = rows & history.end_ns.present & ~client_errors(history) & ~is_slow
    failed: Booleans = counts & np.isin(history.outcome, codes)
    return failed


def _met_no_fault(history: History, evidence: Evidence, periods: Sequence[QuietPeriod]) -> Booleans:
    first_fault_ns = by_beginning(fault_lives(evidence.faults))[0].begun_ns
    until_ns = np.array([first_fault_ns, *(period.until_ns for period in periods)])
    number = np.searchsorted([period.from_ns for period in periods], history.start_ns, "right")
    is_quiet: Booleans = history.end_ns.items <= until_ns[number]
    return is_quiet


def rows_by_kind(history: History) -> Iterator[tuple[str, Booleans]]:
    """Yield each kind of operation with its rows."""
    for f in sorted(history.functions):
        if f == TXN.name:
            writes = _writing_transactions(history)
            yield READ_ONLY_TXN, history.is_f(f) & ~writes
            yield WRITING_TXN, history.is_f(f) & writes
        else:
            yield f, history.is_f(f)


def _writing_transactions(history: History) -> Booleans:
    column, writes = history.argument, np.zeros(len(history), np.bool_)
    if isinstance(column, TransactionColumn):
        names = [from_canonical(name) for name in column.f.dictionary]
        is_write = np.array([name not in MICRO_READS for name in names], np.bool_)
        row_of_step = np.repeat(np.arange(len(column)), column.count)
        writes[row_of_step[is_write[column.f.items[column.indexes()]]]] = True
    else:
        for row in np.flatnonzero(history.is_f(TXN.name)).tolist():
            writes[row] = kind_of(TXN.name, column.value(row)) == WRITING_TXN
    return writes


def _series_of(history: History, kind: _Kind, period: QuietPeriod) -> Iterator[_Series]:
    """Yield the series of failures that chance does not explain."""
    started, ended = history.start_ns[kind.failed], history.end_ns.items[kind.failed]
    inside = (started >= period.from_ns) & (ended <= period.until_ns)
    # The failures of one series have the same number of answers before them.
    answers_before = np.searchsorted(kind.answered_ns, ended[inside])
    numbers, sizes = np.unique(answers_before, return_counts=True)
    for answers in numbers[(numbers > 0) & (sizes >= LEAST_FAILURES)].tolist():
        worked_ns = int(kind.answered_ns[answers - 1])
        rows = kind.failed[inside][(answers_before == answers) & (started[inside] >= worked_ns)]
        overall = chance_of_series(len(rows), answers, int((ended <= worked_ns).sum()))
        without_faults = chance_of_series(
            len(rows),
            int((kind.quiet_answers_ns <= worked_ns).sum()),
            int((kind.quiet_failures_ns <= worked_ns).sum()),
        )
        if len(rows) < LEAST_FAILURES or min(overall, without_faults) > CHANCE:
            continue
        from_ns = period.from_ns if worked_ns < period.from_ns else int(history.start_ns[rows[0]])
        again_ns = int(kind.answered_ns[answers]) if answers < len(kind.answered_ns) else None
        yield _Series(kind, period, rows, from_ns, again_ns)


def chance_of_series(length: int, answers: int, failures: int) -> float:
    """Return how likely so many failures in a row are, after these answers and failures.

    It is Laplace's rule of succession, applied to one failure after another.
    """
    failed, tried = failures + 1, failures + answers + 2
    numerator = math.lgamma(failed + length) - math.lgamma(failed)
    return math.exp(numerator - math.lgamma(tried + length) + math.lgamma(tried))


def _is_outage(history: History, series: _Series, bound_s: float) -> bool:
    is_late = history.start_ns[series.rows] >= series.from_ns + round(bound_s * NS)
    if is_late.sum() < ATTEMPTS:
        return False
    # Perhaps only a primary serves this kind. Successes may name nodes that clients never ask.
    asked = np.unique(history.node.items[history.outcome != OK_CODE])
    return bool(np.isin(asked, history.node.items[series.rows]).all())


def has_exit_in_log(evidence: Evidence) -> bool:
    """Return whether a daemon exited by itself at some time."""
    pieces = (piece for log in evidence.logs or () for piece in log.pieces())
    return any(mark in piece for piece in pieces for mark in _EXIT_MARKS)


def _with_slowest_recovery(verdict: Verdict, all_series: Sequence[_Series]) -> Verdict:
    """Return the verdict with the time until the last kind worked again, not the first."""
    first_s = verdict.stats.get("recovery_s")
    if not isinstance(first_s, float):
        return verdict
    times_s = [
        (series.answered_ns - series.from_ns) / NS
        for series in all_series
        if series.answered_ns is not None
        and (series.period.from_ns, series.period.until_ns) == (series.from_ns, NEVER)
    ]
    slowest_s = round(max([first_s, *times_s]), 3)
    return replace(verdict, stats={**verdict.stats, "recovery_s": slowest_s})


def _with_open_ends(
    verdict: Verdict, history: History, all_series: Sequence[_Series], bound_s: float
) -> Verdict:
    """Name the kinds that still failed when the load ended, while others worked.

    That is a warning, or unknown if their failures in quiet periods add up to the bound.
    """
    by_kind: dict[str, list[_Series]] = {}
    for series in all_series:
        if series.answered_ns is None and _other_successes(history, series) >= LEAST_FAILURES:
            by_kind.setdefault(series.kind.name, []).append(series)
    for kind, own in by_kind.items():
        failed_s = sum(_length_s(history, series) for series in own)
        text = (
            f"no {kind} succeeded again: {sum(len(series.rows) for series in own):,} failed in "
            f"{failed_s:.1f} s without faults, while other operations worked; to judge that, the "
            f"load must go on at every node for over {bound_s:g} s after the last fault"
        )
        verdict = replace(verdict, stats={**verdict.stats, "recovery_s": None})
        if failed_s > bound_s:
            verdict = replace(verdict, status=Status.UNKNOWN, reasons=(*verdict.reasons, text))
        else:
            verdict = replace(verdict, warnings=(*verdict.warnings, text))
    return verdict


def _length_s(history: History, series: _Series) -> float:
    return (int(history.start_ns[series.rows[-1]]) - series.from_ns) / NS


def _other_successes(history: History, series: _Series) -> int:
    """Count the operations that began and succeeded between the first and the last failure."""
    between = slice(int(series.rows[0]), int(series.rows[-1]))
    has_ended = history.end_ns.items[between] <= history.start_ns[series.rows[-1]]
    return int(((history.outcome[between] == OK_CODE) & has_ended).sum())


def _anomaly(history: History, outages: Sequence[_Series], bound_s: float) -> Anomaly:
    """Describe the first outage, and name the other kinds that failed in the same period."""
    first = outages[0]
    text = (
        f"no {first.kind.name} succeeded for {_length_s(history, first):.1f} s after "
        f"{first.period.after} was healed, though no fault was active and {len(first.rows):,} were "
        f"tried; the recovery bound is {bound_s:g} s"
    )
    kinds = {series.kind.name for series in outages if series.period == first.period}
    if others := sorted(kinds - {first.kind.name}):
        text += f"; {', '.join(others)} failed too"
    if successes := _other_successes(history, first):
        text += f"; {successes:,} other operations succeeded meanwhile"
    if first.answered_ns is not None and first.answered_ns > first.period.until_ns:
        text += "; it worked again only after a later fault"
    failed = np.zeros(len(history), np.bool_)
    failed[first.rows] = True
    if error := most_frequent_error(history, failed):
        text += f"; {error[1]:,} ended with: {error[0][:ERROR_SHOWN]}"
    shown = first.rows[[0, len(first.rows) // 2, -1]].tolist()
    return Anomaly(
        name="no-recovery", explanation=text, operations=tuple(history[row] for row in shown)
    )
