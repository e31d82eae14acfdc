"""A verdict shows a few anomalies of each name, counts all, and has short proofs."""

import pytest

from splitbrain.checkers.shared.findings import (
    PROOFS_SHOWN,
    REASONS_SHOWN,
    SHOWN,
    AnomalyCollector,
    Violations,
    anomaly,
    build_verdict,
    final_phase,
    limit_per_name,
)
from splitbrain.checkers.shared.observations import select_nearby_operations
from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome


def list_texts(anomalies):
    return [it.explanation for it in anomalies]


def test_a_collector_keeps_the_first_proofs_and_counts_those_that_nobody_built():
    findings = AnomalyCollector()
    findings.add("a", "0")
    findings.extend([anomaly("a", str(n), []) for n in range(1, 6)], count=40)
    findings.extend([], count=0)
    findings.extend([anomaly("b", "b", [])], count=7)
    verdict = findings.verdict()
    assert list_texts(verdict.anomalies) == [*map(str, range(PROOFS_SHOWN)), "b"]
    assert verdict.stats["found"] == {"a": 41, "b": 7}


@pytest.mark.parametrize("first", [1, 2, SHOWN, SHOWN + 2])
def test_violations_of_one_name_share_their_limit(first):
    parts = (range(first), range(first, 20))
    verdict = build_verdict([Violations("a", it, lambda n: (str(n), [])) for it in parts], {})
    assert list_texts(verdict.anomalies) == [*map(str, range(SHOWN))]
    assert verdict.stats["found"] == {"a": 20}


def test_one_name_does_not_crowd_out_another():
    found = [anomaly(name, f"{name}{n}", []) for name in "ab" for n in range(4)]
    assert list_texts(limit_per_name(found, 2)) == ["a0", "a1", "b0", "b1"]


@pytest.mark.parametrize("more", [-1, 0, 2, 45])
def test_reasons_are_given_once_and_those_beyond_the_limit_are_counted(more):
    reasons = [*map(str, range(REASONS_SHOWN + more))]
    assert AnomalyCollector(reasons=reasons * 2).verdict().reasons == (
        *reasons[:REASONS_SHOWN],
        *[f"and {more} more reasons"] * (more > 0),
    )


@pytest.mark.parametrize(
    ("name", "settled", "stays"),
    [("settle", False, False), ("settle", True, True), ("settle", None, True), ("up", False, True)],
)
def test_only_a_failed_wait_takes_back_that_the_last_final_phase_had_settled(name, settled, stays):
    phases = [("final", None), ("final", None), ("final", True), (name, settled)]
    numbered = [
        (n, Phase(name=it, time_ns=n, settled=is_so)) for n, (it, is_so) in enumerate(phases)
    ]
    index, final = final_phase(Evidence(phases=tuple(numbered)))
    assert (index, final.settled) == (2, stays)


def test_the_neighbours_of_a_culprit_are_those_that_ended_last_of_all_that_began_in_time():
    spans = [(300, None), (301, 302), (303, 304), (310, 320), (311, 312), (321, 322)]
    operations = [
        Operation(
            process=n, session=n, f="read", outcome=Outcome.OK, invoke_index=b, complete_index=e
        )
        for n, (b, e) in enumerate(spans)
    ]
    for limit, shown in [(1, [0, 3]), (2, [0, 3, 4]), (3, [0, 2, 3, 4]), (9, [0, 1, 2, 3, 4])]:
        nearby = select_nearby_operations(operations[3], operations, limit)
        assert [it.process for it in nearby] == shown
