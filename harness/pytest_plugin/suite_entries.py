"""Reduces the result of a run or a hunt to the few facts that the report of a suite shows.

A result holds a whole history, which is too large to keep for every test, or to send from a worker
of pytest-xdist.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain.catalog.builtins import CHECKERS
from splitbrain.core.errors import HarnessError
from splitbrain.core.facts import Facts
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.guarantee import CheckedLevel
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import chosen_settings, names_text
from splitbrain.engine.report.objectives import read_objective_results, select_worst_results
from splitbrain.engine.report.run_overview import why
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.suite import (
    NO_HISTORY,
    SuiteEntry,
    drop_routine_checkers,
    merge_entries,
)
from splitbrain.engine.report.summary_text import counts_text, warning_lines
from splitbrain.engine.report.warnings import all_warnings
from splitbrain.engine.store.summary_file import HuntSummary
from splitbrain.formats.checking.check import show_path
from splitbrain.util.plurals import count_text


def summarize_runs(
    results: Sequence[RunResult], summary_path: Path | None, expected: Collection[str]
) -> list[SuiteEntry]:
    """Return the entries for one call of `run` or `start`.

    summary_path: set if the results are a series of simulated runs, which share a single entry.
    expected: the anomalies that the test requires.
    """
    if results and summary_path is not None:
        return [_summarize_series(results, summary_path)]
    return [_summarize_run(result, expected) for result in results]


def summarize_stored_runs(paths: Sequence[Path]) -> list[SuiteEntry]:
    """Return the entries of those runs that can be read."""
    entries = []
    for path in paths:
        with suppress(HarnessError):
            entries.append(_summarize_run(show_path(path)))
    return entries


def _summarize_run(result: RunResult, expected: Collection[str] = ()) -> SuiteEntry:
    """Return the entry of a run. expected: the anomalies that its test requires."""
    # The account has what happened in the run, such as the faults that took hold (`held`).
    account = Account.of(result.evidence)
    entry = _summarize_verdicts(result)
    main_anomaly = subject_of(result)  # normally the worst; None if there is no anomaly

    # A fault that met no request says nothing about outages.
    impacts = measure_impact(result.evidence)
    outages_s = [impact.outage_s for impact in impacts if impact.harm.requests]

    title = result.label
    if result.plan is not None:
        bug_and_seed = names_text(result.plan, UNICODE)
        title = " · ".join([title, bug_and_seed, *_list_settings(result)])

    return structs.replace(
        entry,
        title=title,
        reason=why(result, UNICODE) if main_anomaly is None else sentence(account, main_anomaly),
        is_expected=bool(expected) and all(name in entry.anomalies for name in expected),
        faults=dict(Counter(fault.shown_kind for fault in account.injected if fault.took_hold)),
        outage_s=max(outages_s, default=None),
        path=str(result.path.absolute()),
        seed=None if result.plan is None else result.plan.seed,
    )


def _summarize_series(results: Sequence[RunResult], summary_path: Path) -> SuiteEntry:
    """Return one entry for the simulated runs of `test_count`, which have one page together."""
    merged = merge_entries([_summarize_without_evidence(result) for result in results])
    first = results[0]
    return structs.replace(
        merged,
        title=" · ".join([first.label, count_text(len(results), "seed"), *_list_settings(first)]),
        reason=f"{counts_text(merged.counts)} of {count_text(len(results), 'run')}",
        path=str(summary_path.absolute()),
        seed=min((result.plan.seed for result in results if result.plan), default=None),
    )


def summarize_hunt(summary: HuntSummary, summary_path: Path | None, seed: int) -> SuiteEntry:
    """Return the entry of a hunt."""
    from splitbrain.engine.report.overview import hunt_overview  # noqa: PLC0415 - a run needs no hunts

    overview = hunt_overview(summary, None, UNICODE)
    findings = [finding for finding in summary.failures if finding.accepted is None]
    return SuiteEntry(
        status=summary.status,
        counts=summary.counts,
        title=f"{summary.system} hunt · {count_text(summary.runs, 'run')}",
        reason="; ".join([overview.headline, *summary.all_doubts]),
        anomalies=[finding.name or finding.anomaly for finding in findings],
        guarantees=drop_routine_checkers(overview.checkers),
        own_checkers=list_own_checkers(overview.checkers),
        faults=summary.faults,
        warnings=warning_lines(summary),
        path=None if summary_path is None else str(summary_path.absolute()),
        seed=seed,
    )


def _summarize_without_evidence(result: RunResult) -> SuiteEntry:
    """Return the entry of a run of which only the verdicts and their figures are left.

    Figures are a checker's statistics. For each kind of fault, the checker `faults` counts how many
    reached each state, as in {"kill": {"active": 3, ...}}. The checker `stats` has the longest
    outage of the main phase.
    """
    states_by_kind = _read_figures(result, "faults", "kinds")
    faults = {kind: states["active"] for kind, states in states_by_kind.items() if states["active"]}
    outage_s = _read_figures(result, "stats", "main").get("longest_outage_s")
    entry = _summarize_verdicts(result)
    return structs.replace(entry, faults=faults, outage_s=outage_s if faults else None)


def _summarize_verdicts(result: RunResult) -> SuiteEntry:
    return SuiteEntry(
        status=result.status,
        counts={result.status: 1},
        anomalies=[*dict.fromkeys(anomaly.name for _, anomaly in found_anomalies(result.verdicts))],
        guarantees=_list_guarantees(result),
        own_checkers=list_own_checkers(result.verdicts),
        objectives=select_worst_results(read_objective_results(result.verdicts)),
        warnings=all_warnings(result, UNICODE),
    )


def _read_figures(result: RunResult, checker: str, name: str) -> Mapping[str, Any]:
    """Return a group of a checker's figures, which is empty if the run ended without them."""
    verdict = result.verdicts.get(checker)
    figures = None if verdict is None else verdict.stats.get(name)
    return figures if isinstance(figures, dict) else {}


def _list_settings(result: RunResult) -> Sequence[str]:
    """Return the options that the test chose, for the title of its entry.

    A run with a planted bug lists none, because the bug itself sets many options.
    """
    if result.plan is None or result.plan.bug is not None:
        return ()
    return chosen_settings(result.plan, UNICODE)


def list_own_checkers(names: Iterable[str]) -> Sequence[str]:
    """Return those checkers that are not built in. A second one of a name ends with "#2"."""
    return [name for name in names if name.partition("#")[0] not in CHECKERS]


def _list_guarantees(result: RunResult) -> Mapping[str, Status]:
    """Return the status of each checker by name, except for those that only give statistics.

    If the run is valid and was checked against a consistency level, that level is listed first.
    """
    statuses = {}
    if not result.evidence.history and not Facts(result.evidence.facts).has_workload:
        statuses[NO_HISTORY] = Status.VALID
    level = CheckedLevel.from_facts(result.evidence.facts)
    if level is not None and result.valid:
        statuses[level.level] = Status.VALID
    for name, verdict in result.verdicts.items():
        if verdict.judges:
            statuses[name] = verdict.status
    return drop_routine_checkers(statuses)
