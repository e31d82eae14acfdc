"""A test that empties its store has several histories, which are judged one at a time."""

from dataclasses import replace

import pytest

from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.shared.compose import run_checker
from splitbrain.checkers.shared.history_resets import check_each_history, judges_data
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import History
from splitbrain.core.journal import Observe, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import Rule
from splitbrain.core.script import HISTORY_RESETS
from splitbrain.core.verdict import Anomaly, Checker, Status, Verdict

RESETS = (1000, 2000)
PHASES = ((0, Phase(name="main", time_ns=0)), (9000, Phase(name="final", time_ns=9000)))
VALID, UNKNOWN = Verdict.of([]), Verdict.unknown("too little")


def at(time_ns, f="write", outcome=Outcome.OK, **fields):
    indexes = {"invoke_index": 2 * time_ns + 1, "complete_index": 2 * time_ns + 2}
    who = {"process": time_ns, "session": time_ns}
    return Operation(f=f, key=0, outcome=outcome, start_ns=time_ns, **who, **indexes, **fields)


def build_run(*operations, **fields):
    return Evidence(history=History.of(operations), phases=PHASES, **fields)


def split(run, *, needs_dumps=False):
    parts = []
    check_each_history(lambda it: parts.append(it) or VALID, run, RESETS, needs_dumps=needs_dumps)
    return parts


def list_times(parts):
    return [part.history.start_ns.tolist() for part in parts]


def merge(run, *verdicts):
    remaining = iter(verdicts)
    return check_each_history(lambda _: next(remaining), run, RESETS, needs_dumps=False)


def test_what_happens_at_the_time_of_a_reset_is_before_it():
    times = (0, 1000, 1001, 2000, 2001)
    messages = tuple((n, Observe(session=1, f="deliver", time_ns=n)) for n in times)
    parts = split(build_run(*map(at, times), observations=messages))
    assert list_times(parts) == [[0, 1000], [1001, 2000], [2001]]
    assert [[it.time_ns for _, it in part.observations] for part in parts] == list_times(parts)
    assert [part.phases for part in parts] == [PHASES[:1], PHASES[:1], PHASES]


def test_only_a_write_with_an_unknown_outcome_reaches_into_later_histories():
    first = (at(1), at(2, outcome=Outcome.INFO), at(3, "read", Outcome.INFO))
    run = build_run(*first, at(4, outcome=Outcome.FAIL), at(1500, outcome=Outcome.INFO), at(2500))
    assert list_times(split(run)) == [[1, 2, 3, 4], [2, 1500], [2, 1500, 2500]]


def test_empty_earlier_histories_are_skipped_and_dumps_show_only_the_last():
    assert list_times(split(build_run(at(1)))) == [[1], []]
    assert list_times(split(build_run(at(1), at(2500)), needs_dumps=True)) == [[2500]]
    message = (1, Observe(session=1, f="deliver", time_ns=1))
    assert len(split(build_run(at(2500), observations=(message,)))) == 2


@pytest.mark.parametrize(
    ("first", "verdict", "status"),
    [
        ([at(1), at(2, "read")], UNKNOWN, Status.UNKNOWN),
        ([at(1), at(2, "undeclared")], UNKNOWN, Status.UNKNOWN),
        ([at(1)], UNKNOWN, Status.VALID),
        ([at(1, "read")], UNKNOWN, Status.VALID),
        ([at(1), at(2, "read", Outcome.FAIL)], UNKNOWN, Status.VALID),
        ([at(1, outcome=Outcome.FAIL), at(2, "read")], UNKNOWN, Status.VALID),
        ([at(1)], Rule.NOT_CHECKED.apply(VALID, "gave up"), Status.UNKNOWN),
    ],
)
def test_an_unknown_history_counts_unless_it_had_nothing_to_check(first, verdict, status):
    assert merge(build_run(*first, at(2500)), verdict, VALID).status is status


def test_histories_that_all_had_nothing_to_check_are_unknown():
    assert merge(build_run(at(1), at(2500)), UNKNOWN, UNKNOWN).reasons == UNKNOWN.reasons


def test_the_worst_verdicts_are_joined_and_keep_the_warnings_of_all():
    lost = [Anomaly(name="lost-write", explanation=text) for text in "ab"]
    merged = merge(
        build_run(at(1), at(1500), at(2500)),
        Verdict.of(lost[:1], reads=1),
        Verdict.of(lost[1:], reads=2),
        replace(Verdict.of([], reads=3), warnings=("slow",)),
    )
    assert merged.anomalies == tuple(lost)
    assert (merged.warnings, merged.stats) == (("slow",), {"reads": 2, "histories": 3})


def test_figures_of_several_histories_judge_nothing():
    merged = merge(build_run(at(1), at(2500)), Verdict.figures(n=1), Verdict.figures(n=2))
    assert (merged.judges, merged.stats["n"]) == (False, 2)


def test_a_reset_explains_why_a_written_value_is_gone():
    operations = (at(1, argument=5), at(2, "read", result=5), at(1500, "read"))
    run = build_run(*operations, at(1600, argument=6), facts={HISTORY_RESETS: [1000]})
    assert run_checker(Linearizable(), run).status is Status.VALID
    assert run_checker(Linearizable(), replace(run, facts={})).status is Status.INVALID


def test_checkers_of_the_service_or_of_logs_see_the_whole_run():
    class Users(Checker):
        name = "stats"

    class OfLogs(Checker):
        needs = frozenset({Need.LOGS})

    assert [judges_data(it) for it in (Stats(), OfLogs(), Users())] == [False, False, True]
