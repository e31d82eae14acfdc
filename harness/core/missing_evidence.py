"""Finds the evidence that a run should have left, and has not.

A checker sees no crash in a log that was lost, and would call the run valid. So before its load, a
run records which traces, logs, dumps and faults it must leave (`ExpectedEvidence`), and every check
compares that list with what is there.

Each checker declares the kinds of evidence that it reads, its `Need`s. For example, a lost log
affects only the checkers with `Need.LOGS`, while lost facts affect all checkers.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from splitbrain.core.evidence import Evidence, ExpectedEvidence, Need, Trace
from splitbrain.core.facts import Facts
from splitbrain.core.names import file_name
from splitbrain.core.rules import Rule, recorded_rules

_NEEDS_BY_PATH = {"traces": Need.TRACES, "logs": Need.LOGS, "dumps.json": Need.DUMPS}
"""The kind of evidence in each file or directory of a stored run. A change to a file that is not
listed here affects all checkers."""


@dataclass(frozen=True, slots=True)
class MissingEvidence:
    """One piece of missing evidence."""

    text: str
    """One line that says what is missing."""
    need: Need | None
    """The kind of the missing evidence; None if every checker depends on it."""
    rule: Rule = Rule.MISSING_EVIDENCE

    def affects(self, needs: frozenset[Need]) -> bool:
        """Return whether a checker with these needs depends on it."""
        return self.need is None or self.need in needs


def missing_evidence(evidence: Evidence) -> tuple[MissingEvidence, ...]:
    """Return the evidence that a run has lost.

    That is what was expected and is not there, the stored files that have changed since the run,
    and the pushed messages and logs whose loss the run itself noted in its journal.
    """
    missing: list[MissingEvidence] = []
    if evidence.expected is not None:
        missing.extend(_compare_with_expected(evidence, evidence.expected))

    for name, difference in evidence.changed_files.items():
        need = _NEEDS_BY_PATH.get(name.partition("/")[0])
        missing.append(MissingEvidence(f"{name} {difference}", need))

    lost_observations = list(recorded_rules(evidence.notes, Rule.LOST_OBSERVATION))
    if lost_observations:
        text = lost_observations[0].text
        if len(lost_observations) > 1:
            text += f" (and {len(lost_observations) - 1} more)"
        missing.append(MissingEvidence(text, Need.OBSERVATIONS, Rule.LOST_OBSERVATION))

    lost_logs = recorded_rules(evidence.notes, Rule.LOST_LOG)
    missing.extend(MissingEvidence(log.text, Need.LOGS, Rule.LOST_LOG) for log in lost_logs)
    return tuple(missing)


def with_trace_gaps(evidence: Evidence) -> Evidence:
    """Add a gap to each trace that was cut, and an empty trace with a gap for each missing one.

    Checkers then treat the node as one with an incomplete trace, not as one that did nothing.
    """
    traces = dict(evidence.traces or {})
    tracing_nodes = () if evidence.expected is None else evidence.expected.traces
    for node in tracing_nodes:
        difference = evidence.changed_files.get(f"traces/{file_name(node)}.jsonl")
        if node not in traces:
            traces[node] = Trace(node=node, records=(), gaps=("the trace is missing",))
        elif difference is not None:
            traces[node] = replace(traces[node], gaps=(*traces[node].gaps, difference))
    return replace(evidence, traces=traces) if traces else evidence


def _compare_with_expected(
    evidence: Evidence, expected: ExpectedEvidence
) -> Iterator[MissingEvidence]:
    """Yield the facts, traces, logs, dumps and fault records that were expected but are absent."""
    # Every run records its pace, so the lack of this one fact means that all facts were lost.
    if not Facts(evidence.facts).has_pace:
        text = "facts.json is missing: what the system promises is not known"
        yield MissingEvidence(text, None)

    yield from _find_missing_traces(evidence, expected)
    yield from _find_missing_logs(evidence, expected)
    if expected.dumps and evidence.dumps is None:
        yield MissingEvidence("the dumps of the replicas are missing", Need.DUMPS)
    yield from _find_missing_faults(evidence, expected)


def _find_missing_traces(
    evidence: Evidence, expected: ExpectedEvidence
) -> Iterator[MissingEvidence]:
    traces = evidence.traces or {}
    for node in expected.traces:
        trace = traces.get(node)
        if trace is None:
            yield MissingEvidence(f"the trace of {node} is missing", Need.TRACES)
        elif trace.gaps and not trace.records:
            text = f"the trace of {node} is missing: {trace.gaps[0]}"
            yield MissingEvidence(text, Need.TRACES)


def _find_missing_logs(evidence: Evidence, expected: ExpectedEvidence) -> Iterator[MissingEvidence]:
    logs = {(file_name(log.node), file_name(log.daemon)) for log in evidence.logs or ()}
    for log in expected.logs:
        if (file_name(log.node), file_name(log.daemon)) not in logs:
            yield MissingEvidence(f"the log of {log.daemon} on {log.node} is missing", Need.LOGS)


def _find_missing_faults(
    evidence: Evidence, expected: ExpectedEvidence
) -> Iterator[MissingEvidence]:
    recorded = {event.fault for _, event in evidence.faults or ()}
    lost = [fault for fault in expected.faults if fault not in recorded]
    if lost:
        count = f"{len(lost)} of {len(expected.faults)} planned faults"
        yield MissingEvidence(f"the journal does not mention {count}", Need.FAULTS)
