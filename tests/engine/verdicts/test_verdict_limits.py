"""What turns the verdict of a checker into unknown, and what must never be lost by that."""

from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from timed_runs import op, timed_run

from splitbrain.checkers.shared.compose import Limited, run_checker
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import (
    DISTURBED_FACT,
    LEFTOVER_FACT,
    REFUSED_CALL_FACT,
    Evidence,
    ExpectedEvidence,
    Need,
)
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT
from splitbrain.core.missing_evidence import MissingEvidence
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import (
    Anomaly,
    Failure,
    Verdict,
    figures,
    invalid,
    unknown,
    valid,
)
from splitbrain.engine.store.result_file import result_from_value
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_all, judge_run
from splitbrain.engine.verdicts.lost_evidence import (
    EVIDENCE,
    KEPT,
    find_missing_checkers,
    limit_verdict,
    select_relevant,
    with_earlier_findings,
    with_missing_evidence,
)
from splitbrain.util.resource_limits import Limits

STALE, LOST = (Anomaly(name=name, explanation=f"a {name}") for name in ("stale-read", "lost-write"))
NO_LOG = MissingEvidence("a log is missing", Need.LOGS)


@dataclass
class Fixed:
    verdict: Verdict
    name: str = "mine"
    needs = frozenset()

    def check(self, evidence):
        return self.verdict


def stored_verdicts(verdicts, expected, missing, lost):
    evidence = Evidence(expected=expected, facts={"pace": 1})
    case = Case(label="", path=Path(), evidence=evidence, verdicts=verdicts)
    return judge_run(replace(case, also_missing=missing, lost_checkers=lost)).verdicts


def judged(verdict, **facts):
    return judge_all([Fixed(verdict)], Evidence(facts=facts))["mine"]


@pytest.mark.parametrize(
    ("facts", "if_valid", "if_invalid"),
    [
        ({}, "valid", "invalid"),
        ({DISTURBED_FACT: "a tracer"}, "unknown", "unknown"),
        ({REFUSED_CALL_FACT: "ioctl"}, "valid", "unknown"),
        ({LEFTOVER_FACT: "/srv/data"}, "valid", "unknown"),
        ({UNPROMISED_CHECKERS_FACT: {"mine": "not promised"}}, "valid", "unknown"),
        ({UNPROMISED_CHECKERS_FACT: {"other": "not promised"}}, "valid", "invalid"),
    ],
)
def test_a_system_is_not_accused_of_what_we_caused_or_it_never_promised(
    facts, if_valid, if_invalid
):
    assert judged(valid(), **facts).status == if_valid
    assert judged(invalid([STALE]), **facts).status == if_invalid


def test_an_anomaly_that_does_not_count_is_still_named():
    verdict = judged(
        invalid([STALE, LOST], keys=3), **{UNPROMISED_CHECKERS_FACT: {"mine": "not promised"}}
    )
    assert (verdict.reasons[1], verdict.stats) == (LOST.explanation, {"keys": 3})


def test_only_a_loss_may_be_an_observation_that_was_not_stored():
    unstored = MissingEvidence("too large", Need.OBSERVATIONS, Rule.LOST_OBSERVATION)
    assert limit_verdict(Rule.LOST_OBSERVATION, invalid([LOST, STALE]), [unstored]).anomalies == (
        STALE,
    )
    assert limit_verdict(Rule.LOST_OBSERVATION, invalid([LOST]), [unstored]).status == "unknown"
    assert limit_verdict(Rule.MISSING_EVIDENCE, invalid([LOST]), [NO_LOG]).anomalies == (LOST,)
    without_facts = Evidence(expected=ExpectedEvidence())
    assert judge_all([Fixed(invalid([LOST]))], without_facts)["mine"].status == "unknown"


@pytest.mark.parametrize(
    ("checker", "is_affected"),
    [("logs", True), ("logs#2", True), ("stats", False), ("stats#2", False), ("mine.py", True)],
)
def test_a_stored_checker_depends_on_what_it_declares_and_a_users_on_all(checker, is_affected):
    assert select_relevant([NO_LOG], checker) == (NO_LOG,) * is_affected


def test_missing_evidence_is_listed_once_and_replaces_no_checker():
    assert with_missing_evidence({"a": valid()}, []).keys() == {"a"}
    listed = with_missing_evidence({EVIDENCE: invalid([LOST])}, [NO_LOG])
    assert [verdict.status for verdict in listed.values()] == ["unknown", "invalid"]
    expected = ExpectedEvidence(checkers=(EVIDENCE,))
    assert stored_verdicts(listed, expected, [NO_LOG], {}).keys() == listed.keys()
    plain = with_missing_evidence({"stats": valid()}, [NO_LOG])
    assert stored_verdicts(plain, None, [NO_LOG], {}) == plain


def test_a_checker_that_is_missing_from_its_file_is_not_valid():
    expected = ExpectedEvidence(checkers=("stats", "logs"))
    lost = find_missing_checkers(expected, ["stats"])
    assert lost["logs"].text != find_missing_checkers(expected, [])["logs"].text
    verdicts = stored_verdicts({"stats": valid(), "logs": valid()}, expected, [], lost)
    assert [verdict.status for verdict in verdicts.values()] == ["valid", "unknown"]


def test_an_anomaly_survives_the_loss_of_its_evidence():
    now = {"a": unknown("lost"), "b": invalid([STALE]), "c": unknown("lost"), "e": valid()}
    earlier = dict.fromkeys("abde", invalid([LOST])) | {"c": valid(), "f": unknown("slow")}
    kept = replace(invalid([LOST]), reasons=(KEPT,), rules=(Rule.FOUND_EARLIER.record(KEPT),))
    assert with_earlier_findings(now, earlier) == now | dict.fromkeys("ade", kept)


def test_a_rule_is_a_warning_or_makes_even_statistics_unknown():
    warning, grave = Rule.ENDED_DAEMON.record("ended"), Rule.DOWN_DAEMON.record("down")
    warned = figures().with_rules([warning]).with_rules([warning])
    assert (warned.status, warned.judges, warned.warnings) == ("valid", False, ("ended",))
    doubted = warned.with_rules([grave])
    assert (doubted.status, doubted.judges, doubted.rules) == ("unknown", True, (warning, grave))
    assert invalid([LOST]).with_rules([grave]).status == "invalid"


def test_a_failure_is_shown_by_its_anomaly_with_the_shortest_proof():
    proof = tuple(timed_run([op(1), op(2), op(3)]).history)
    long, short = (replace(LOST, operations=proof[:count]) for count in (3, 2))
    others = [STALE, Anomaly(name="duplicate", explanation="")]
    verdicts = {"set": invalid([long, short, *others])}
    assert Failure("set", LOST.name).find_smallest_anomaly(verdicts) == short
    assert Failure("bank", LOST.name).find_smallest_anomaly(verdicts) is None


def test_a_checker_with_limits_is_otherwise_the_same():
    plain = Fixed(invalid([LOST]))
    bounded = Limited(plain, Limits())
    assert run_checker(bounded, Evidence()) == run_checker(plain, Evidence())
    assert (bounded.name, bounded.needs) == ("mine", frozenset())
    assert bounded.parameters() == {"name": "mine"}


def test_the_mistake_of_a_users_checker_is_recorded_as_such():
    for checker in (Fixed(None), Limited(Fixed(None), Limits())):
        assert [it.rule for it in run_checker(checker, Evidence()).rules] == ["failed-plugin"]


def test_something_else_than_a_result_is_a_usage_error():
    with pytest.raises(UsageError, match="not the result of a run"):
        result_from_value({"status": "green", "verdicts": {}})
