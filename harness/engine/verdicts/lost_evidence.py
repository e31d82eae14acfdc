"""Weakens the verdicts of a run that has lost evidence.

A checker that depends on the lost evidence gets the verdict unknown instead of valid. Anomalies
that the loss itself could explain are withdrawn.

Each checker declares its `needs`, the kinds of evidence that it reads. Suppose that the traces of a
stored run were deleted, and the run is checked again:

- A checker that needs only the history keeps its verdict (`select_relevant`).
- A checker that needs traces can no longer be valid (`limit_verdict`).
- If that checker had found an anomaly before, its stored verdict is kept (`with_earlier_findings`).
- An extra verdict, "evidence", lists the loss (`with_missing_evidence`).

No function here sets a status. Recording a rule about missing evidence on a valid verdict is what
makes it unknown, so a new unknown verdict starts as an empty `valid()`.
"""

from collections.abc import Collection, Mapping, Sequence

from splitbrain import catalog
from splitbrain.core.anomalies import anomaly_kind
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import ExpectedEvidence, Need
from splitbrain.core.missing_evidence import MissingEvidence
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Checker, Status, Verdict, valid

EVIDENCE = "evidence"
"""The name under which missing evidence is reported among the checkers."""
KEPT = "found when the run was first judged; evidence has been lost since"


def select_relevant(
    missing: Sequence[MissingEvidence], checker: Checker | str
) -> tuple[MissingEvidence, ...]:
    """Return the missing evidence that a checker depends on. checker: may be a built-in's name."""
    needs = _look_up_needs(checker) if isinstance(checker, str) else frozenset(checker.needs)
    return tuple(item for item in missing if item.affects(needs))


def limit_verdict(rule: Rule, verdict: Verdict, missing: Sequence[MissingEvidence]) -> Verdict:
    """Return a verdict that does not claim more than the evidence allows.

    missing: the lost evidence that this rule is about, such as logs for `LOST_LOG`.
    """
    if missing:
        excused = [
            anomaly
            for anomaly in verdict.anomalies
            if anomaly_kind(anomaly.name).excused_by is rule
        ]
        verdict = rule.withdraw(verdict, missing[0].text, excused)
    return doubt_if_missing(verdict, missing)


def doubt_if_missing(verdict: Verdict, missing: Sequence[MissingEvidence]) -> Verdict:
    """Return the verdict, with unknown instead of valid if anything is missing."""
    if not missing:
        return verdict
    return verdict.with_rules(item.rule.record(item.text) for item in missing)


def with_missing_evidence(
    verdicts: Mapping[str, Verdict], missing: Sequence[MissingEvidence]
) -> Mapping[str, Verdict]:
    """Add an unknown verdict that lists the missing evidence, if any."""
    if not missing:
        return verdicts
    # If a user's checker is also named "evidence", append "#" until the name is unique.
    name = EVIDENCE
    while name in verdicts:
        name += "#"
    listed = Rule.INCOMPLETE_RUN.apply(doubt_if_missing(valid(), missing), missing[0].text)
    return {name: listed, **verdicts}


def find_missing_checkers(
    expected: ExpectedEvidence | None, named: Collection[str]
) -> Mapping[str, MissingEvidence]:
    """Return the checkers that must judge a run and are missing from checkers.json.

    named: those in the file; empty if the file is missing.
    """
    text = "checkers.json is missing, so the parameters of this checker are unknown"
    if named:
        text = "this checker is missing from checkers.json"
    names = expected.checkers if expected is not None else ()
    return {name: MissingEvidence(text, None) for name in names if name not in named}


def limit_stored_verdicts(
    verdicts: Mapping[str, Verdict],
    expected: ExpectedEvidence | None,
    missing: Sequence[MissingEvidence],
) -> Mapping[str, Verdict]:
    """Return the verdicts stored with a run, limited by the evidence that still exists.

    The verdict that `with_missing_evidence` had added ("evidence", possibly followed by "#") is
    left out, since it is computed again. A checker of the run that has the same name is kept.
    """
    if not missing:
        return verdicts
    run_checkers = () if expected is None else expected.checkers
    return {
        name: doubt_if_missing(verdict, select_relevant(missing, name))
        for name, verdict in verdicts.items()
        if name in run_checkers or name.rstrip("#") != EVIDENCE
    }


def with_earlier_findings(
    verdicts: Mapping[str, Verdict], earlier: Mapping[str, Verdict]
) -> Mapping[str, Verdict]:
    """Keep the anomalies that were found while the evidence was complete.

    verdicts: of a run that has lost evidence. earlier: those that are stored with it.
    """
    kept = {
        name: Rule.FOUND_EARLIER.apply(verdict, KEPT)
        for name, verdict in earlier.items()
        if verdict.status is Status.INVALID
        and (name not in verdicts or verdicts[name].status is not Status.INVALID)
    }
    return {**verdicts, **kept}


def _look_up_needs(name: str) -> frozenset[Need]:
    """Return the kinds of evidence that the checker with this name needs.

    A user's checker is not imported to find that out, and is assumed to need all kinds.
    """
    # The verdict of a repeated checker has a suffix that begins with "#".
    name = name.partition("#")[0]
    if catalog.is_builtin("checker", name):
        try:
            return frozenset(catalog.checker(name, {}).needs)
        except HarnessError:
            pass
    return frozenset(Need)
