"""Who voted for whom in the terms of Raft that an anomaly is about, and who won."""

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from splitbrain.analysis.suspects import nodes_of
from splitbrain.analysis.trace_events import records_with
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, mark_cell, nodes_shown
from splitbrain.engine.report.pictures.raft_state import RaftRecord

TERMS_SHOWN = 4
_OF_ELECTIONS = frozenset(
    {"two-leaders", "double-vote", "elected-without-majority", "no-leader"}
    | {"forgotten-vote", "forgotten-term", "term-decreased"}
)


def votes_picture(account: Account, anomaly: Anomaly, _glyphs: Glyphs) -> Picture | None:
    """Return the votes, for an anomaly of elections or an outage in which nobody won any."""
    terms = _terms(account, anomaly)
    if not terms:
        return None
    traces = account.evidence.traces or {}
    votes = defaultdict[tuple[str, int | None], list[str]](list)
    leaders = defaultdict[int | None, list[str]](list)
    for node, trace in sorted(traces.items()):
        for raw in records_with(trace, ("vote", "lead")):
            record = msgspec.convert(raw, RaftRecord)
            if record.event == "lead":
                leaders[record.term].append(node)
            elif record.candidate not in votes[node, record.term]:
                votes[node, record.term].append(record.candidate)
    rows = [
        [Cell(f"{node} voted for"), *(_names(votes[node, term], "-") for term in terms)]
        for node in nodes_shown(traces, nodes_of(anomaly))
    ]
    rows.append([Cell("became leader"), *(_names(leaders[term], "nobody") for term in terms)])
    return Picture(headings=["", *(f"term {term}" for term in terms)], rows=rows)


def _names(nodes: Sequence[str], nobody: str) -> Cell:
    """Return a cell with some nodes. Two votes or two leaders in one term are marked as wrong."""
    return mark_cell(" and ".join(nodes) or nobody, is_wrong=len(nodes) > 1)


def _terms(account: Account, anomaly: Anomaly) -> Sequence[int]:
    """Return the last terms up to that of the proof, or the last ones during an outage."""
    traces = account.evidence.traces or {}
    if traces and anomaly.name in _OF_ELECTIONS:
        proof = msgspec.convert(anomaly.evidence, list[RaftRecord])
        last = max((record.term or 0 for record in proof), default=0)
        return range(max(1, last - TERMS_SHOWN + 1), last + 1)
    if anomaly.name not in ("no-failover", "no-recovery") or not anomaly.operations:
        return ()
    from_ns = anomaly.operations[0].start_ns
    until_ns = anomaly.operations[-1].start_ns
    during = [
        msgspec.convert(record, RaftRecord)
        for node in traces
        for span, record in account.records.list_dated(node, ("vote", "lead"))
        if from_ns <= span.latest_ns <= until_ns
    ]

    # If somebody won an election, the votes do not explain the outage.
    if any(record.event == "lead" for record in during):
        return ()
    return sorted({record.term for record in during if record.term})[-TERMS_SHOWN:]
