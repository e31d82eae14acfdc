"""The outcome of a try, for every combination of observations."""

from dataclasses import fields, replace
from fnmatch import fnmatchcase
from itertools import combinations, product

import pytest

from splitbrain.engine.store.sweep_file import PASSED, Outcome
from splitbrain.search.sweep.judge import (
    Ending,
    Failure,
    RunVerdict,
    Seen,
    judge_rounds,
    judge_trial,
    wants_second_round,
)
from splitbrain.search.sweep.kind import Hit

AT_TEST = Hit(breaks_test_connection=True, at_ns=1)
AT_NODE = Hit(breaks_test_connection=False, at_ns=1, is_at_node=True)
WRONG = Failure(symptom="assertion", text="assert 2 == 1", line="t.py:9", statement="assert n == 1")
LATE = Failure(symptom="timeout", text="no job")
BROKEN = Failure(symptom="ConnectionError", text="reset", line="t.py:7", doubt="connect anew")
CLEAR = RunVerdict()
DOUBTFUL = RunVerdict(doubt="too few reads")
ANOMALOUS = RunVerdict(anomaly=Failure(symptom="lost-write", text="lost-write: 7"))
ALL_SEEN = [
    Seen(hit=hit, first=first, second=second, run=run)
    for hit, first, second, run in product(
        (None, AT_TEST, AT_NODE),
        (None, *Ending, WRONG, LATE, BROKEN),
        (None, Ending.PASSED, WRONG, LATE),  # it has no fault to give up on
        (None, CLEAR, DOUBTFUL, ANOMALOUS),
    )
]
NAMES = [field.name for field in fields(Seen)]


def list_possible(can_pass_twice):
    """A second round is run only if the judge wants it."""
    return [
        seen
        for seen in ALL_SEEN
        if seen.second is None or (can_pass_twice and seen.hit and wants_second_round(seen))
    ]


def is_checked(seen, can_pass_twice):
    """The rule as the manual states it."""
    has_run_to_end = seen.first in (Ending.PASSED, Ending.RECOVERED)
    has_passed_again = seen.second is Ending.PASSED
    is_quiet = seen.first is Ending.PASSED and seen.hit is AT_TEST
    if seen.hit is None or seen.run != CLEAR:
        return False
    if has_run_to_end:
        return has_passed_again or is_quiet or not can_pass_twice
    return seen.first is Ending.GAVE_UP and has_passed_again


@pytest.mark.parametrize("can_pass_twice", [True, False])
def test_a_try_passes_exactly_if_it_was_checked(can_pass_twice):
    for seen in list_possible(can_pass_twice):
        outcome = judge_trial(seen, can_pass_twice=can_pass_twice).outcome
        assert (outcome in PASSED) == is_checked(seen, can_pass_twice), seen
        if outcome in PASSED:
            assert (outcome is Outcome.SURVIVED) == (seen.first is Ending.PASSED)


@pytest.mark.parametrize("can_pass_twice", [True, False])
def test_less_evidence_never_gives_a_pass(can_pass_twice):
    subsets = [names for size in range(1, 5) for names in combinations(NAMES, size)]
    for seen, names in product(list_possible(can_pass_twice), subsets):
        less = replace(seen, **dict.fromkeys(names))
        if judge_trial(less, can_pass_twice=can_pass_twice).outcome in PASSED:
            assert judge_trial(seen, can_pass_twice=can_pass_twice).outcome in PASSED, seen


@pytest.mark.parametrize("can_pass_twice", [True, False])
def test_a_try_fails_exactly_if_something_has_gone_wrong_after_its_fault(can_pass_twice):
    for seen in list_possible(can_pass_twice):
        result = judge_trial(seen, can_pass_twice=can_pass_twice)
        has_failed = seen.run is ANOMALOUS or not {WRONG, LATE}.isdisjoint(
            (seen.first, seen.second)
        )
        assert (result.outcome is Outcome.FAILED) == (has_failed and seen.hit is not None), seen
        is_missed = seen.hit is None and not has_failed and seen.first is not BROKEN
        assert (result.outcome is Outcome.NOT_REACHED) == is_missed
        assert bool(result.text) == (result.outcome in (Outcome.FAILED, Outcome.UNKNOWN))


@pytest.mark.parametrize("has_two", [True, False])
def test_a_run_without_a_fault_must_pass_each_of_its_rounds(has_two):
    for first, second in product((None, Ending.PASSED, WRONG), repeat=2):
        seen = Seen(first=first, second=second if has_two else None, run=CLEAR)
        has_passed = first is Ending.PASSED and (second is Ending.PASSED or not has_two)
        assert (judge_rounds(seen, has_two=has_two).outcome in PASSED) == has_passed
    assert wants_second_round(Seen(first=Ending.PASSED))
    assert not wants_second_round(Seen(first=WRONG))


@pytest.mark.parametrize(
    ("first", "second", "run", "symptom", "is_certain", "text"),
    [
        (WRONG, None, DOUBTFUL, "assertion", True, "assert 2 == 1"),
        (LATE, None, CLEAR, "timeout", False, "no job"),
        (LATE, None, ANOMALOUS, "lost-write", True, "lost-write: 7"),
        (Ending.GAVE_UP, WRONG, ANOMALOUS, "lost-write", True, "lost-write: 7"),
        (Ending.PASSED, LATE, CLEAR, "unusable", False, "the test passed, and then * no job"),
        (Ending.RECOVERED, WRONG, CLEAR, "unusable", True, "the test gave up, * == 1"),
        (Ending.GAVE_UP, WRONG, CLEAR, "unusable", True, "the test gave up, * clean up first"),
    ],
)
def test_a_failure_says_what_has_happened(first, second, run, symptom, is_certain, text):
    result = judge_trial(
        Seen(hit=AT_NODE, first=first, second=second, run=run), can_pass_twice=True
    )
    assert (result.symptom, result.is_certain) == (symptom, is_certain)
    assert fnmatchcase(result.text, text)


def test_a_used_cluster_changes_only_a_failure_before_the_fault():
    for seen in list_possible(can_pass_twice=True):
        on_used = judge_trial(seen, can_pass_twice=True, is_on_used_cluster=True)
        if seen.hit is None and (seen.first in (WRONG, LATE) or seen.run is ANOMALOUS):
            assert on_used.outcome is Outcome.FAILED
            assert on_used.text.startswith("it has failed before its fault")
        else:
            assert on_used.outcome is judge_trial(seen, can_pass_twice=True).outcome


def test_a_failure_keeps_its_place():
    result = judge_trial(Seen(hit=AT_TEST, first=WRONG, run=CLEAR), can_pass_twice=True)
    assert (result.line, result.statement) == (WRONG.line, WRONG.statement)


@pytest.mark.parametrize(
    ("seen", "advice", "is_final"),
    [
        (Seen(hit=AT_TEST, first=BROKEN, run=CLEAR), "connect anew", True),
        (Seen(hit=AT_TEST, first=Ending.GAVE_UP, run=DOUBTFUL), "use new keys", True),
        (Seen(hit=AT_TEST, first=Ending.PASSED, run=DOUBTFUL), "too few reads", False),
        (Seen(first=WRONG, run=CLEAR), "failed before its fault: assert 2 == 1", False),
    ],
)
def test_a_doubt_is_tried_again_unless_the_test_must_change(seen, advice, is_final):
    result = judge_trial(seen, can_pass_twice=False)
    assert (result.outcome, result.is_final) == (Outcome.UNKNOWN, is_final)
    assert advice in result.text


@pytest.mark.parametrize("symptom", ["ValueError", "assertion", "timeout", "unread-write"])
def test_only_a_timeout_may_be_slowness(symptom):
    seen = Seen(hit=AT_TEST, first=Failure(symptom=symptom, text="it"), run=CLEAR)
    assert judge_trial(seen, can_pass_twice=True).is_certain == (symptom != "timeout")
