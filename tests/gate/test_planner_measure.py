"""The seeded floor of the planner: bugs that need planned situations stay found."""

import pytest

from splitbrain.gate.planner import CORRECT, PLANNER, Case, Score, main, problems_of, score_of

NEED_SITUATIONS = (
    "unconfirmed-read-index,early-read-index,stale-candidate,unverified-commit,"
    "unmatched-append,removed-leader-counts,repeated-notice"
)


@pytest.mark.slow("it measures how well the planner searches; CI has smaller hunts by this command")
def test_the_planner_finds_most_bugs_that_need_a_situation(capsys):
    options = ("--seeds", "1", "--jobs", "1", "--rows", "planner,correct", "--expect", "6")
    assert main(["--only", NEED_SITUATIONS, *options]) == 0, capsys.readouterr()


@pytest.mark.thorough
def test_equal_seeds_give_equal_hunts():
    case = Case(row=CORRECT, bug="repeated-notice", seed=1, limit_s=25)
    assert score_of(case) == score_of(case)


def test_an_accusation_an_error_and_too_few_finds_each_fail_the_measure():
    planted, correct = (Case(row=row, bug="b", seed=0, limit_s=1) for row in (PLANNER, CORRECT))
    find = Score(anomalies=["stale-read"])
    assert not [*problems_of({planted: find, correct: Score()}, 1)]
    assert len([*problems_of({planted: Score(errors=["crashed"]), correct: find}, 1)]) == 3
