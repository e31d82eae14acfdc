"""Names what went wrong in a run, so that the summary of many runs can group those that are alike.

A `Failure` is a pair of a checker and the name of an anomaly. It is not to be confused with
`RunResult.failure`, the text of an error that kept a run from being carried out:

    a checker found an anomaly           Failure(CHECKER, "lost-write")
    a usage error (`result.refused`)     Failure("", "not run: ...")
    any other error                      Failure("", "the harness failed: ...")

A run that is unknown without such an error gets an `UnknownReason`.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Failure, Status, Verdict, found_anomalies
from splitbrain.engine.store.summary_file import UnknownGroup

_NUMBER = re.compile(r"[0-9]+(\.[0-9]+)?")

NOT_RUN = "not run"
"""Begins the failure of a run that was refused, or whose daemons did not start."""


@dataclass(frozen=True, slots=True)
class UnknownReason:
    """Why a run is unknown: the checker that could not decide, and its first reason."""

    checker: str
    reason: str


def has_run_error(result: RunResult) -> bool:
    """Return whether a run could not be carried out, as opposed to finding an anomaly.

    A run that was refused for a mistake in the user's code does not count: it is reported
    separately.
    """
    return result.failure is not None and not (result.refused and result.mistake)


def list_failures(result: RunResult) -> tuple[Failure, ...]:
    """Return the kinds of failure of a run, each once."""
    if has_run_error(result):
        assert result.failure is not None
        what = NOT_RUN if result.refused else "the harness failed"
        return (Failure("", f"{what}: {result.failure.splitlines()[0]}"),)
    failures = {Failure(name, anomaly.name) for name, anomaly in found_anomalies(result.verdicts)}
    return tuple(sorted(failures))


def explain_failures(result: RunResult) -> Mapping[Failure, str]:
    """Explain the first anomaly of each kind, and name the faults suspected of causing it."""
    first: dict[Failure, Anomaly] = {}
    for name, verdict in result.verdicts.items():
        for anomaly in verdict.anomalies:
            first.setdefault(Failure(name, anomaly.name), anomaly)
    if not first:
        return {}
    from splitbrain.engine.report.explanation.account import Account  # noqa: PLC0415 - slow, and most runs are valid

    account = Account.of(result.evidence)
    texts: dict[Failure, str] = {}
    for failure, anomaly in first.items():
        suspects = account.suspects_text(anomaly)
        texts[failure] = anomaly.explanation + (f"; {SUSPECTS}: {suspects}" if suspects else "")
    return texts


def find_unknown_reason(result: RunResult) -> UnknownReason | None:
    """Return why a run is unknown; None if it is not, or if the harness failed."""
    if result.status is not Status.UNKNOWN or result.failure is not None:
        return None
    # `judges` is false for a verdict that only has statistics.
    unknown_reasons = (
        UnknownReason(name, verdict.reasons[0])
        for name, verdict in sorted(result.verdicts.items(), key=_outage_first)
        if verdict.status is Status.UNKNOWN and verdict.judges and verdict.reasons
    )
    return next(unknown_reasons, UnknownReason("", "no reason given"))


def _outage_first(item: tuple[str, Verdict]) -> bool:
    """Return a sort key that puts first the verdict in which the system never recovered.

    That verdict has a `recovery_s` of None. Other checkers are often unknown only as a result.
    """
    return item[1].stats.get("recovery_s", 0) is not None


def without_numbers(text: str) -> str:
    """Return a text in a form that is the same for other times, ids and counts."""
    return _NUMBER.sub("0", text)


def group_seeds_by_reason(
    unknown_reasons: Mapping[UnknownReason, Sequence[int]],
) -> Sequence[UnknownGroup]:
    """Group seeds by reasons that differ only in numbers; the most frequent one comes first."""
    by_form: dict[tuple[str, str], list[tuple[int, str]]] = {}
    for unknown_reason, seeds in unknown_reasons.items():
        form = unknown_reason.checker, without_numbers(unknown_reason.reason)
        by_form.setdefault(form, []).extend((seed, unknown_reason.reason) for seed in seeds)
    # Each group quotes the reason of its lowest seed.
    groups = [
        UnknownGroup(checker=checker, reason=min(runs)[1], seeds=sorted(seed for seed, _ in runs))
        for (checker, _), runs in by_form.items()
    ]
    return sorted(groups, key=lambda group: (-len(group.seeds), group.seeds[0], group.reason))
