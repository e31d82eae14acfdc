"""What makes one test's part of a shared run suspected, doubtful or passed."""

from dataclasses import dataclass, replace
from types import SimpleNamespace as Stub

import pytest
from fake_runs import BAD
from msgspec import structs
from timed_runs import fault, ns, op, timed_run

from splitbrain.checkers.every_run.failing_operations import CHANGED_NOTHING
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import Need
from splitbrain.core.objectives import Objectives
from splitbrain.core.rules import Rule
from splitbrain.core.script import HISTORY_RESETS, TRANSCRIPT, RequiredBlock, SourceLine, Transcript
from splitbrain.core.verdict import Anomaly, figures, invalid, unknown, valid
from splitbrain.engine.controller.script.setting import PartEvidence
from splitbrain.engine.verdicts import parts
from splitbrain.engine.verdicts.parts import TRACE_LIMIT, PartJudge

OK, FEW = valid(), unknown("too few", "second")
GAVE_UP = Rule.NOT_CHECKED.apply(OK, "out of time")
KILL = [fault("kill", 2, 3)]


@dataclass
class Judged:
    """A built-in checker with a verdict on a test alone, on its context, and on the whole run."""

    __module__ = "splitbrain.checkers.judged"

    alone: object = None
    in_context: object = None
    whole: object = None
    name: str = "data"
    needs: tuple = (Need.HISTORY,)
    relies_on_final_reads: bool | None = None
    model: object = "register"


class Users(Judged):
    pass


@pytest.fixture(autouse=True)
def _verdict_by_length(monkeypatch):
    def judge_all(checkers, evidence):
        field = ("alone", "in_context", "whole")[len(evidence.history) - 1]
        verdicts = {checker.name: getattr(checker, field) for checker in checkers}
        assert all(it is not None for it in verdicts.values()), f"nobody needs the verdict {field}"
        return verdicts

    monkeypatch.setattr(parts, "judge_all", judge_all)


def make_part(context=False, faults=(), records=0, **facts):
    """context: whether earlier tests have used its keys; None if too often to be kept."""

    def make(count, **fields):
        return timed_run([op(5 + it) for it in range(count)], faults, facts=facts, **fields)

    def read_whole(needs):
        traces = {node: Stub(records=range(records // 2)) for node in "ab"}
        return make(3, traces=traces if Need.TRACES in needs else None)

    return PartEvidence(make(1), None if context is None else make(1 + context), read_whole)


def judge(*checkers, **part):
    return PartJudge(checkers).judge(make_part(**part))


@pytest.mark.parametrize(
    ("checker", "context", "is_suspected"),
    [
        (Judged(OK), False, False),
        (Judged(BAD, whole=BAD), False, True),
        (Judged(BAD, whole=OK), False, False),
        (Judged(BAD, OK), True, False),
        (Judged(OK, BAD, BAD), True, True),
        (Judged(OK, BAD, OK), True, False),
        (Judged(OK, whole=BAD), None, True),
        (Judged(OK, name="recovery"), True, False),
        (Judged(OK, name="recovery"), None, False),
        (Users(OK, whole=BAD), True, True),
        (Judged(OK, whole=BAD, model=object()), False, True),
        (Judged(OK, model=None), False, False),
    ],
)
def test_a_suspicion_needs_an_anomaly_of_the_whole_run(checker, context, is_suspected):
    result = judge(checker, Judged(needs=[Need.DUMPS], name="dumps"), context=context)
    assert result.suspicion == ("a checker suspects stale-read" if is_suspected else None)
    assert result.passed_checkers == [checker.name] * (not is_suspected)


@pytest.mark.parametrize("need", [Need.HISTORY, Need.LOGS, Need.FAULTS, Need.OBSERVATIONS])
def test_after_a_reset_a_users_checker_of_operations_needs_no_earlier_ones(need):
    checker = Users(OK, whole=BAD, needs=[Need.HISTORY, need])
    result = judge(checker, context=None, **{HISTORY_RESETS: [ns(1)]})
    assert (result.suspicion is None) is (need is Need.HISTORY)


def test_traces_are_checked_after_faults_until_they_are_long_and_always_for_a_user():
    built_in = PartJudge([Judged(whole=BAD, needs=[Need.TRACES])])
    assert not built_in.judge(make_part()).suspicion
    for records in (2, TRACE_LIMIT, TRACE_LIMIT + 2):
        assert built_in.judge(make_part(faults=KILL, records=records)).suspicion
    assert not built_in.judge(make_part(faults=KILL)).suspicion
    assert judge(Users(whole=BAD, needs=[Need.TRACES])).suspicion
    assert not judge(Judged(OK), faults=KILL).suspicion


@pytest.mark.parametrize(
    ("alone", "whole", "blocks", "is_suspected"),
    [(FEW, FEW, 1, True), (FEW, OK, 1, False), (OK, None, 1, False), (FEW, None, 0, False)],
)
def test_objectives_that_cannot_be_judged_end_the_run(alone, whole, blocks, is_suspected):
    block = RequiredBlock(Objectives(max_failed=0), SourceLine("test_it.py", 1, ""), 0)
    facts = {TRANSCRIPT: Transcript(blocks=[block] * blocks).to_value()}
    result = judge(Judged(alone, whole=whole, name="availability"), **facts)
    assert result.suspicion == ("its objectives could not be judged" if is_suspected else None)


UNHEALED = Rule.UNCERTAIN_HEALING.apply(OK, "n1 is down")
NO_LOAD = {"no_workload": True}


@pytest.mark.parametrize(
    ("checker", "part", "doubt"),
    [
        (Judged(FEW), {}, None),  # the final reads may still decide
        (Judged(FEW, relies_on_final_reads=True), {}, None),
        (Judged(FEW), NO_LOAD, "too few"),
        (Judged(FEW, relies_on_final_reads=False), {}, "too few"),
        (Judged(FEW, OK), {"context": True}, "too few"),
        (Judged(replace(FEW, judges=False)), NO_LOAD, None),
        (Judged(replace(OK, reasons=("a limit",))), NO_LOAD, None),
        (Judged(replace(BAD, reasons=("a limit",)), whole=OK), NO_LOAD, None),
        (Judged(GAVE_UP), NO_LOAD, None),
        (Judged(UNHEALED), NO_LOAD, None),
        (Judged(Rule.UNCERTAIN_HEALING.apply(FEW, "n1 is down")), NO_LOAD, "too few"),
        (Judged(Rule.TOO_LITTLE_LOAD.apply(OK, "few")), NO_LOAD, "few"),
        (Judged(Rule.UNMET_FAULTS.apply(OK, "unmet")), NO_LOAD, "unmet"),
        (Judged(FEW, name="recovery", relies_on_final_reads=False), {}, None),
        (Judged(FEW, name="stats", relies_on_final_reads=False), {}, "too few"),
        (Judged(FEW, name="recovery"), NO_LOAD, "too few"),
        (Judged(unknown(CHANGED_NOTHING)), NO_LOAD, CHANGED_NOTHING),
        (Judged(unknown(CHANGED_NOTHING), OK), {"context": True}, None),
    ],
)
def test_a_doubt_is_what_would_make_the_test_unknown_on_its_own_cluster(checker, part, doubt):
    skipped = [Judged(OK, OK, name="first"), Judged(GAVE_UP, GAVE_UP, name="second")]
    if checker.name != "recovery" and part != NO_LOAD:
        skipped.append(Judged(FEW, name="recovery"))
    assert judge(*skipped, checker, **part).doubts == ({checker.name: doubt} if doubt else {})


def test_a_checker_has_passed_only_if_the_test_itself_gave_it_something_to_judge():
    checkers = [Judged(FEW, OK), Judged(OK, FEW, name="b"), Judged(figures(), figures(), name="c")]
    assert judge(*checkers, context=True).passed_checkers == []


def test_a_part_needs_no_successes_after_a_final_phase():
    assert PartJudge([Stats()])._by_name["stats"].floor_after == 0


def test_a_row_has_its_own_warnings_guards_and_faults():
    warned = Rule.ENDED_DAEMON.apply(Rule.PROBABLE_MISTAKE.apply(OK, "a guard"), "ended")
    warned = Rule.TOO_LITTLE_LOAD.apply(replace(warned, warnings=(*warned.warnings, "old")), "few")
    explained = Rule.ENDED_DAEMON.apply(BAD, "of a false anomaly")
    judging = PartJudge([Judged(warned), Judged(explained, whole=OK, name="other")])
    missed = [structs.replace(event, state="failed") for event in fault("pause", 1, None)]
    part = make_part(faults=[*KILL, missed], plan_warnings=["old"])
    first, second = judging.judge(part), judging.judge(part)
    assert ("old" in first.warnings, second.warnings) == (True, ["ended"])
    assert (first.guards, first.warning_rules) == (["a guard"], ["ended-daemon"])
    assert (first.faults, first.has_history) == (["kill"], True)


def test_an_image_has_an_anomaly_if_a_checker_of_data_or_logs_finds_one_or_gives_up():
    def find(*checkers, **fields):
        anomaly = PartJudge(checkers).find_anomaly(timed_run([op(1)], **fields))
        return anomaly and anomaly.name

    logs = Judged(invalid([Anomaly(name="crash", explanation="")]), needs=[Need.LOGS], name="logs")
    assert find(Judged(FEW), Judged(name="recovery"), logs) is None
    assert find(logs, logs=()) == "crash"
    assert find(Judged(GAVE_UP)) == "undecided"
    assert find(Judged(GAVE_UP), Judged(BAD, name="other")) == "stale-read"
