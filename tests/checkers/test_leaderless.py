"""Traces prove that a cluster has no leader only if they are whole and no node may still lead."""

import pytest

from splitbrain.checkers.protocols.raft_traces.leaderless import last_votes, leaderless
from splitbrain.core.evidence import Evidence, Trace

BOOT = {"event": "boot", "term": 0, "last_index": 0}


def lead(term):
    return {"event": "lead", "term": term, "last_index": 0}


def votes(*terms, candidate="n1"):
    return [{"event": "vote", "term": term, "for": candidate} for term in terms]


def build_evidence(gaps=(), **records_by_node):
    def trace(node, records):
        numbered = enumerate([BOOT, *records])
        records = [{**it, "node": node, "boot": "a", "seq": seq} for seq, it in numbered]
        return Trace(node=node, records=records, gaps=gaps)

    return Evidence(traces={node: trace(node, it) for node, it in records_by_node.items()})


def test_whole_traces_without_a_leader_prove_it():
    assert leaderless(build_evidence(n1=votes(1))) == "no node ever became leader"


@pytest.mark.parametrize(
    "evidence",
    [
        Evidence(),
        build_evidence(("cut",), n1=votes(1)),
        build_evidence(n1=votes(1, candidate="n2")),
    ],
)
def test_missing_traces_prove_nothing(evidence):
    assert leaderless(evidence) is None


@pytest.mark.parametrize(
    ("terms", "is_proved"), [((5, 6, 7), 0), ((6, 7, 9), 1), ((6, 7, 8, 9), 1)]
)
def test_it_takes_three_elections_after_the_last_leader(terms, is_proved):
    former = [lead(2), lead(5), {"event": "step-down", "term": 5}]
    text = f"no node led after term 5, though there were votes in {len(terms)} later terms, up to 9"
    assert leaderless(build_evidence(n1=former, n2=votes(1, *terms))) == (
        text if is_proved else None
    )


@pytest.mark.parametrize(
    ("after", "has_ended"),
    [
        ([], False),
        (votes(4, 5), False),
        ([{"event": "heartbeat"}], False),
        (votes(6), True),
        ([{"event": "step-down", "term": 5}], True),
    ],
)
def test_a_leader_may_lead_until_its_own_trace_says_otherwise(after, has_ended):
    evidence = build_evidence(n1=[lead(5), *after], n2=votes(6, 7, 8))
    assert (leaderless(evidence) is not None) == has_ended


def test_the_proof_shows_the_last_vote_of_each_node():
    evidence = build_evidence(n2=[*votes(1, 4), {"event": "wait"}], n1=votes(2, 3), n3=[])
    assert [(it["node"], it["term"]) for it in last_votes(evidence)] == [("n1", 3), ("n2", 4)]
