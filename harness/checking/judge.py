"""Runs checkers on the evidence of a run or history."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain.checkers.shared.compose import judging
from splitbrain.checking.lost_evidence import affecting, limited, with_missing_evidence
from splitbrain.checking.overload import unless_overloaded
from splitbrain.core.evidence import DISTURBED, LEFTOVER, Evidence, missing_evidence, with_gaps
from splitbrain.core.guarantee import UNPROMISED
from splitbrain.core.resource_limits import no_collection
from splitbrain.core.run import RunResult
from splitbrain.core.spill_file import drop_mapped_pages
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Status, Verdict, unknown, verdict_to_value, worst
from splitbrain.findings.crash_signatures import with_logged_signatures
from splitbrain.signals import raise_noted
from splitbrain.version import __version__

STREAMED = "linearizable"
"""The checker whose violations can be proved during a run."""


def overall(verdicts: Mapping[str, Verdict], *, sound: bool = True) -> Status:
    """Return the status of a whole run; a run that ended early is at best unknown."""
    status = worst(verdicts.values())
    return status if sound or status is Status.INVALID else Status.UNKNOWN


def judge_run(checkers: Sequence[Checker], evidence: Evidence) -> Mapping[str, Verdict]:
    """Run the checkers of a run; missing evidence is listed with their verdicts."""
    verdicts = with_logged_signatures(judge_all(checkers, evidence))
    return with_missing_evidence(verdicts, missing_evidence(evidence))


def judge_all(checkers: Sequence[Checker], evidence: Evidence) -> Mapping[str, Verdict]:
    """Run each checker; after Ctrl-C the rest are unknown, and anomalies found so far remain.

    If evidence is missing, no checker that depends on it returns valid.
    """
    verdicts: dict[str, Verdict] = {}
    is_over = False
    missing = missing_evidence(evidence)
    decisions = judging(checkers, with_gaps(evidence))
    for checker, (name, decide) in zip(checkers, decisions, strict=True):
        lost = affecting(missing, checker)
        drop_mapped_pages()
        try:
            raise_noted()
            with no_collection():
                verdicts[name] = (
                    unknown("interrupted before it was judged")
                    if is_over
                    else _as_promised(name, limited(lost, decide), evidence)
                )
        except KeyboardInterrupt:
            is_over = True
            verdicts[name] = unknown("interrupted before it was judged")
    verdicts = {name: unless_overloaded(verdict, evidence) for name, verdict in verdicts.items()}
    if not evidence.phases:  # a history file has no client of ours
        return verdicts
    from splitbrain.checking.client_fit import with_client_fit  # noqa: PLC0415 - slow
    from splitbrain.checking.one_connection import with_lone_observers  # noqa: PLC0415

    for checker, name in zip(checkers, [*verdicts], strict=True):
        verdicts[name] = with_lone_observers(verdicts[name], checker, evidence.history)
    return with_client_fit(verdicts, checkers, evidence)


def _as_promised(name: str, verdict: Verdict, evidence: Evidence) -> Verdict:
    """Return unknown instead of anomalies that the system of a run never ruled out."""
    if DISTURBED in evidence.facts:
        return unknown(str(evidence.facts[DISTURBED]))
    if verdict.anomalies and LEFTOVER in evidence.facts:
        return unknown("the run started with data from before it")
    unpromised = evidence.facts.get(UNPROMISED)
    if not (verdict.anomalies and isinstance(unpromised, Mapping) and name in unpromised):
        return verdict
    first = verdict.anomalies[0]
    reasons = (
        f"{first.name} does not count without --checker {name}: {unpromised[name]}",
        first.explanation,
    )
    return Verdict(status=Status.UNKNOWN, reasons=reasons, stats=verdict.stats)


def result_to_value(result: RunResult) -> Value:
    """Return the content of result.json."""
    verdicts = {name: verdict_to_value(verdict) for name, verdict in result.verdicts.items()}
    return {
        "version": __version__,
        "label": result.label,
        "status": result.status.value,
        "failure": result.failure,
        "refused": result.refused,
        "interrupted": result.interrupted,
        "trace_hash": result.trace_hash,
        "repetitions": list(result.repetitions),
        "goals": dict(result.goals),
        "verdicts": verdicts,
    }
