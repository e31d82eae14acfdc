"""Proves from Raft traces that a cluster could not elect a leader."""

from collections.abc import Iterable, Mapping

from splitbrain.checkers.protocols.raft_traces.trace import Reading, find_untraced, records_of
from splitbrain.core.evidence import Evidence
from splitbrain.core.value import Value

ELECTIONS = 3
"""Number of terms without a leader after which the system counts as leaderless."""


def leaderless(evidence: Evidence) -> str | None:
    """Return how complete Raft traces of all members prove that there is no leader, else None.

    Terms show this without clocks: there were elections in terms above that of the last leader, and
    every former leader has a later record that ends its leadership.
    """
    readings = [Reading.of(trace) for trace in (evidence.traces or {}).values()]
    if not readings or find_untraced(readings) or not all(reading.is_whole for reading in readings):
        return None
    led = [record["term"] for _, record in records_of(readings, "lead")]
    if not led:
        return "no node ever became leader"
    if any(_may_lead(reading.trace.records) for reading in readings):
        return None
    tried = {record["term"] for _, record in records_of(readings, "vote")}
    later = sorted(term for term in tried if term > max(led))
    if len(later) < ELECTIONS:
        return None
    return (
        f"no node led after term {max(led)}, though there were votes in {len(later)} later terms, "
        f"up to {later[-1]}"
    )


def _may_lead(records: Iterable[Mapping[str, Value]]) -> bool:
    """Return whether a node became leader and has no later record that ends its leadership."""
    term: int | None = None
    for record in records:
        event = record.get("event")
        if event == "lead":
            term = _term(record)
        elif event in ("boot", "step-down") or (term is not None and _term(record) > term):
            term = None
    return term is not None


def _term(record: Mapping[str, Value]) -> int:
    term = record.get("term")
    return term if type(term) is int else 0


def last_votes(evidence: Evidence) -> tuple[Value, ...]:
    """Return the last vote of each node, which shows that elections were tried."""
    last: dict[str, Value] = {}
    for node, trace in sorted((evidence.traces or {}).items()):
        for record in trace.records:
            if record.get("event") == "vote":
                last[node] = dict(record)
    return tuple(last.values())
