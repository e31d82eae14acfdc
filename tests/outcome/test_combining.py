"""How verdicts, lost evidence and the end of a run add up to a status and an exit code."""

from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest
from fake_runs import BAD, make_result
from timed_runs import fault, ns, op, timed_run

from splitbrain import catalog
from splitbrain.analysis.controller_pause import overload_note
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core import exit_code
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import RETRIES_FACT, Evidence, ExpectedEvidence, Need
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.missing_evidence import MissingEvidence
from splitbrain.core.rules import Rule
from splitbrain.core.script import TRANSCRIPT, Transcript
from splitbrain.core.verdict import (
    Anomaly,
    Checker,
    Failure,
    Timing,
    Verdict,
    figures,
    found_anomalies,
    invalid,
    sort_worst_first,
    unknown,
    valid,
)
from splitbrain.engine.controller.experiment import MissingData
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.client_fit import LEAST_OPERATIONS
from splitbrain.engine.verdicts.judge import judge_all, judge_run, overall, with_late_failure
from splitbrain.engine.verdicts.lost_evidence import (
    find_missing_checkers,
    limit_stored_verdicts,
    limit_verdict,
    with_missing_evidence,
)
from splitbrain.engine.verdicts.missing_data import find_curable_anomalies, missing_data
from splitbrain.engine.verdicts.overload import (
    describe_withdrawn_outage,
    withdraw_overload_anomalies,
)

LOST, STALE, DIVERGED, LATE, CRASH = (
    Anomaly(name=name, explanation=f"it is {name}")
    for name in ("lost-write", "stale-read", "diverged-replicas", "no-leader", "crash")
)
NO_LOG = MissingEvidence("no log", Need.LOGS)


class Fixed(Checker):
    needs = frozenset()

    def __init__(self, verdict, **members):
        self.verdict = verdict
        vars(self).update(members)

    def check(self, evidence):
        return self.verdict


def judge(*checkers, **fields):
    return judge_run(Case(label="it", path=Path(), **fields), checkers)


def list_names(anomalies):
    return [anomaly.name for anomaly in anomalies]


def test_the_exit_codes_are_those_of_the_manual():
    assert (VALID, INVALID, UNKNOWN, BAD_USAGE, FAILED) == (0, 1, 2, 254, 255)


def test_a_policy_counts_valid_runs_and_never_excuses_the_harness():
    worst_first = (FAILED, BAD_USAGE, INVALID, UNKNOWN, VALID)
    series = [*product(worst_first, repeat=2)]
    series += [(VALID,) * good + (INVALID,) * bad for good, bad in product(range(5), range(1, 5))]
    for codes in series:
        worst, share = min(codes, key=worst_first.index), codes.count(VALID) / len(codes)
        for policy, is_met in {"all": share == 1, "most": share > 0.5, "any": share > 0}.items():
            expected = VALID if is_met and worst not in (FAILED, BAD_USAGE) else worst
            assert exit_code.code_by_policy(codes, policy) == expected
    assert exit_code.worst_code([]) == UNKNOWN


@pytest.mark.parametrize(
    ("verdict", "plain", "refused"),
    [(valid(), VALID, BAD_USAGE), (unknown("why"), UNKNOWN, BAD_USAGE), (BAD, INVALID, INVALID)],
)
def test_a_usage_error_hides_no_anomaly_and_no_failure_of_the_harness(verdict, plain, refused):
    result = make_result(verdict)
    broken = replace(result, failure="no")
    assert exit_code.choose_exit_code(result) == plain
    assert exit_code.choose_exit_code(broken) == FAILED
    assert exit_code.choose_exit_code(replace(broken, refused=True)) == refused
    assert exit_code.code_after_mistake([result, make_result(valid())]) == refused
    assert exit_code.code_after_mistake([result, broken]) == FAILED


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"failure": "no space", "interrupted": True}, "no space"),
        ({"interrupted": True}, "the run was interrupted"),
        ({"has_ended": False}, "the run did not reach its end"),
        ({"evidence": Evidence(facts={TRANSCRIPT: Transcript(problem="odd").to_value()})}, "odd"),
    ],
)
def test_a_run_that_ended_early_is_unknown_unless_it_has_an_anomaly(fields, text):
    result = judge(Fixed(valid()), **fields)
    assert (result.status, result.rules) == ("unknown", (Rule.ENDED_EARLY.record(text),))
    assert judge(Fixed(BAD), **fields).status == "invalid"


def test_a_run_is_valid_only_if_something_was_checked_and_it_was_stored():
    facts = {TRANSCRIPT: Transcript().to_value()}
    result = judge(Fixed(figures()), Fixed(valid()), evidence=Evidence(facts=facts))
    assert (result.status, overall(result.verdicts), result.rules) == ("valid", "valid", ())
    assert [it.rule for it in judge(Fixed(figures())).rules] == ["nothing-checked"]
    late = with_late_failure(with_late_failure(result, "first"), "second")
    assert (late.status, late.failure, len(late.rules)) == ("unknown", "first", 1)


def test_each_unknown_verdict_is_explained_by_exactly_one_rule():
    verdicts = {
        "plain": unknown("first", "second"),
        "warned": Rule.ENDED_DAEMON.apply(unknown("why"), "ended"),
        "doubted": Rule.TOO_LITTLE_LOAD.apply(valid(), "few"),
        "withdrawn": Rule.OVERLOAD.withdraw(BAD, "busy"),
        "figures": replace(unknown("why"), judges=False),
        "bad": BAD,
    }
    assert [(it.checker, it.rule, it.text) for it in judge(verdicts=verdicts).rules] == [
        ("plain", "undecided", "first"),
        ("warned", "ended-daemon", "ended"),
        ("warned", "undecided", "why"),
        ("doubted", "too-little-load", "few"),
        ("withdrawn", "overload", "busy"),
    ]


def test_the_warnings_of_checkers_are_those_of_their_run():
    warned = Fixed(Rule.ENDED_DAEMON.apply(valid(), "it has ended"))
    assert "it has ended" in judge(warned, evidence=timed_run([op(1)])).warnings


def test_no_checker_runs_without_what_all_need_or_after_ctrl_c():
    class Noting(Checker):
        needs = frozenset()

        def check(self, evidence):
            calls.append(self)
            raise KeyboardInterrupt

    calls = []
    judge_all([Noting()], Evidence(expected=ExpectedEvidence()))
    assert calls == []
    judge_all([Noting(), Noting()], Evidence())
    assert len(calls) == 1


def test_earlier_anomalies_count_only_if_something_was_lost_since():
    def find_status(**lost):
        return judge(Fixed(valid()), earlier_verdicts={"fixed": BAD}, **lost).status

    assert find_status() == "valid"
    assert find_status(also_missing=(NO_LOG,)) == "invalid"
    assert find_status(lost_checkers={"logs": NO_LOG}) == "invalid"


def test_lost_evidence_concerns_a_choice_of_checkers_only_if_they_need_it():
    assert judge(Fixed(valid()), also_missing=(NO_LOG,)).status == "unknown"
    assert judge(Fixed(valid()), also_missing=(NO_LOG,), runs_only_some_checkers=True).valid


@pytest.mark.parametrize(
    ("samples", "status"), [(None, "invalid"), (4, "unknown"), (5, "invalid"), (6, "invalid")]
)
def test_a_missed_time_limit_needs_enough_samples(samples, status):
    slow = Anomaly(
        name="high-latency", explanation="", timing=Timing(samples=samples, min_samples=5)
    )
    assert judge(Fixed(invalid([slow]))).status == status
    verdict = judge(Fixed(invalid([slow, LOST]))).verdicts["fixed"]
    assert list_names(verdict.anomalies) == [LOST.name] + [slow.name] * (status == "invalid")


@pytest.mark.parametrize(
    ("record", "left_of_reads", "left_of_dumps"),
    [
        (FinalRecord(), True, True),
        (FinalRecord(draining="5 jobs"), False, True),
        (FinalRecord(shortened_wait_s=(1, 9)), False, False),
        (FinalRecord(shortened_wait_s=(1, 9), compared_in_load_ns=1), False, True),
    ],
)
def test_a_run_that_has_not_waited_long_enough_proves_no_loss(record, left_of_reads, left_of_dumps):
    facts = {RETRIES_FACT: True, **record.to_facts()}
    found = invalid([CRASH, DIVERGED, STALE])
    checkers = [
        Fixed(invalid([LOST]), name="final"),
        Fixed(found, name="reads", relies_on_final_reads=False),
        Fixed(found, name="dumps", relies_on_final_reads=False, needs={Need.DUMPS}),
    ]
    final, reads, dumps = judge_all(checkers, Evidence(facts=facts, dumps={})).values()
    assert final.status == ("invalid" if left_of_reads else "unknown")
    assert {*reads.anomalies} == {CRASH, STALE, *[DIVERGED] * left_of_reads}
    assert {*dumps.anomalies} == {CRASH, STALE, *[DIVERGED] * left_of_dumps}


def test_overload_withdraws_lateness_from_a_run_and_says_what_was_found():
    evidence = timed_run([op(1)], [fault("kill", 1, 2)], notes=[overload_note(0, ns(99))])
    other = replace(LATE, explanation="again")
    checker = Fixed(replace(invalid([LATE, other]), reasons=("old",)))
    verdict = judge_all([checker], evidence)["fixed"]
    assert describe_withdrawn_outage(verdict) == (
        "no-leader does not count, since this machine was overloaded for 99.0 s: run less on it; "
        "it is no-leader"
    )
    partly = withdraw_overload_anomalies(invalid([LATE, STALE]), evidence)
    assert (describe_withdrawn_outage(partly), partly.stats) == (None, {})
    assert describe_withdrawn_outage(unknown("why")) is None
    without_load = replace(evidence, phases=())
    assert withdraw_overload_anomalies(invalid([LATE]), without_load).anomalies == (LATE,)


def test_overload_does_not_explain_errors_that_came_at_once():
    evidence = timed_run([], notes=[overload_note(0, ns(99))])
    outage = Anomaly(name="no-recovery", explanation="")
    assert not withdraw_overload_anomalies(invalid([outage]), evidence).anomalies
    refused = replace(outage, prompt_refusals=1)
    views = Anomaly(name="diverged-views", explanation="")
    verdict = withdraw_overload_anomalies(invalid([refused, views]), evidence)
    assert verdict.anomalies == (refused,)


def test_the_worst_comes_first():
    verdicts = {
        "a": valid(),
        "b": invalid([STALE]),
        "c": unknown("why"),
        "d": invalid([LATE, LOST]),
    }
    assert [*sort_worst_first(verdicts)] == ["d", "b", "a", "c"]
    assert found_anomalies(verdicts) == [("d", LOST), ("b", STALE), ("d", LATE)]
    failures = [Failure("", "no space"), Failure("z", LOST.name), Failure("a", STALE.name)]
    assert sorted([*failures[1:], failures[0]], key=lambda it: it.rank) == failures
    assert [Failure.parse(str(it)) for it in failures] == failures


def test_a_verdict_is_valid_again_only_without_all_of_its_anomalies():
    both = Verdict.of([LOST, STALE])
    assert both.without([LOST]) == Verdict.of([STALE])
    assert both.without([LOST, STALE]) == Verdict.of([]) == valid()
    assert Verdict.unknown("why").without([]) == unknown("why")
    assert valid().unknown("why", n=1) == unknown("why", n=1)
    assert valid().figures(n=1) == figures(n=1)


def test_a_rule_is_recorded_once_with_or_without_its_anomaly():
    withdrawn = Rule.OVERLOAD.withdraw(BAD, "busy")
    assert Rule.OVERLOAD.apply(withdrawn, "busy") == withdrawn
    excuse = next(rule for rule in Rule if rule.value.action.name == "EXCUSE")
    assert excuse.apply(valid(), "fine") == replace(valid(), rules=(excuse.record("fine"),))


def end_with_reads(*operations, facts=None, **phases):
    facts = {RETRIES_FACT: True} if facts is None else facts
    return timed_run(operations, phases={"main": 0, "final": 10, **phases}, facts=facts)


@pytest.mark.parametrize(
    ("members", "evidence", "is_read_again"),
    [
        ({"relies_on_final_reads": True}, end_with_reads(op(10)), True),
        ({"relies_on_final_reads": False}, end_with_reads(op(10, "fail")), False),
        ({}, end_with_reads(op(10)), False),
        ({}, end_with_reads(op(10, "fail")), True),
        ({}, end_with_reads(op(10, "fail"), facts={}), False),
        ({}, end_with_reads(op(10, "fail"), retry=11), False),
        ({"judges_retries": True}, end_with_reads(op(10, "fail"), retry=11), True),
    ],
)
def test_keys_are_read_again_only_if_that_may_mend_a_verdict(members, evidence, is_read_again):
    checkers = [Fixed(valid()), Fixed(invalid([LOST, STALE]), **members)]
    expected = MissingData(anomalies=2, needs_bound=True) if is_read_again else None
    assert missing_data(checkers, evidence) == expected


def test_a_checker_that_can_name_the_missing_keys_is_not_run():
    class Naming(Fixed):
        def keys_to_read_again(self, evidence):
            return self.keys

    evidence = end_with_reads(op(10, "fail"))
    assert missing_data([Naming(BAD, keys=[])], evidence) is None
    assert missing_data([Naming(BAD, keys=["k"])], evidence) == MissingData(["k"], needs_bound=True)


@pytest.mark.parametrize(("result", "missing"), [(None, MissingData(["k"])), (1, None)])
def test_a_register_that_has_lost_its_write_is_read_again(result, missing):
    reads = [op(at_s, key="k", result=result) for at_s in (10, 11)]
    evidence = end_with_reads(op(1, f="write", key="k", argument=1), *reads)
    assert missing_data([catalog.checker("linearizable", {})], evidence) == missing


def test_a_longer_wait_cannot_cure_what_reads_of_the_load_have_proved():
    evidence = end_with_reads(op(1, f="write"), op(2), op(3), op(4), op(10), op(11))
    write, early, other, third, first, last = evidence.history
    cited = {
        "only-write": (write,),
        "load": (write, early),
        "shared": (other,),
        "first": (other, first),
        "last": (third, last),
    }
    verdict = invalid(Anomaly(name=it, explanation="", operations=cited[it]) for it in cited)
    curable = find_curable_anomalies(Fixed(None), verdict, evidence)
    assert {*list_names(curable)} == cited.keys() - {"load"}
    declared = Fixed(None, relies_on_final_reads=True)
    assert len(find_curable_anomalies(declared, verdict, evidence)) == len(cited)


def test_a_longer_wait_can_cure_only_the_losses_that_a_built_in_checker_finds():
    found = invalid([LOST, STALE, CRASH, LATE])
    assert find_curable_anomalies(catalog.checker("set", {}), found, end_with_reads()) == [LOST]


def test_the_failure_of_a_plug_in_makes_a_run_unknown_unless_only_some_checkers_are_asked():
    evidence = Evidence(notes=((0, Rule.FAILED_PLUGIN.record("it raised").to_note(0)),))
    assert judge(Fixed(valid()), evidence=evidence).status == "unknown"
    assert judge(Fixed(valid()), evidence=evidence, runs_only_some_checkers=True).valid


def test_only_the_client_of_a_run_can_be_unfit_for_its_workload():
    evidence = timed_run(op(at_s, result="text") for at_s in range(LEAST_OPERATIONS))
    counter = catalog.checker("counter", {})
    rules = [
        {it.rule for it in judge_all([counter], given)["counter"].rules}
        for given in (evidence, replace(evidence, phases=None))
    ]
    assert [str(Rule.UNFIT_CLIENT) in it for it in rules] == [True, False]


def test_the_first_loss_of_evidence_is_the_reason_and_all_are_listed():
    missing = [MissingEvidence(it, Need.OBSERVATIONS, Rule.LOST_OBSERVATION) for it in "ab"]
    limited = limit_verdict(Rule.LOST_OBSERVATION, invalid([LOST]), missing)
    assert [(it.text, it.excused) for it in limited.rules] == [("a", LOST.name), ("b", None)]
    (listed,) = with_missing_evidence({}, missing).values()
    assert [it.text for it in listed.rules] == ["a", "b", "a"]


def test_a_stored_verdict_is_kept_and_needs_all_evidence_if_its_needs_cannot_be_found(monkeypatch):
    def refuse(*_):
        raise UsageError("it needs parameters")

    monkeypatch.setattr(catalog, "checker", refuse)
    limited = limit_stored_verdicts({"counter": valid(), "stats": valid()}, None, [NO_LOG])
    assert [verdict.status for verdict in limited.values()] == ["unknown"] * 2


def test_a_lost_checker_is_told_from_a_lost_file_of_checkers():
    expected = ExpectedEvidence(checkers=("logs",))
    assert "checkers.json is missing" in find_missing_checkers(expected, [])["logs"].text
    assert "missing from checkers.json" in find_missing_checkers(expected, ["set"])["logs"].text


def test_a_failure_that_was_read_from_a_text_finds_its_anomaly():
    assert Failure.parse("it: lost-write").find_smallest_anomaly({"it": invalid([LOST])}) is LOST
