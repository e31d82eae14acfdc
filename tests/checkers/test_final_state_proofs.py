"""When a wrong final answer counts, which operations prove it, and what the changes allow."""

from itertools import product

import pytest
from timed_operations import at, evidence_of, list_anomalies

from splitbrain.checkers.data_types.final_state import FinalState
from splitbrain.checkers.data_types.final_state.states import CounterStates
from splitbrain.checkers.data_types.final_state.steps import Step, split_operation
from splitbrain.core.operation import Outcome
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Status

DUE = 9 + round(1000 * recovery_bound_s({}))
"""When answers count, since the last change ends at 9."""


def judge(data_type, changes, *answers):
    """answers: (start, node, value)."""
    reads = [
        at(start, start + 1, "read", None, it, node=node, key="k") for start, node, it in answers
    ]
    return FinalState(data_type).check(evidence_of([*changes, *reads], final=10))


ADDS = [at(0, 9, "add", 1, key="k"), at(2, 3, "add", 2, key="k"), at(4, 5, "add", 3, key="k")]
LACKS = "lacks the acknowledged element 2"


@pytest.mark.parametrize(
    ("answers", "name", "proof", "text"),
    [
        ([(20, "n1", []), (0, "n2", [1])], "lost-write", [2, 20, DUE], LACKS),
        (
            [(20, "n3", [1, 2, 3]), (22, "n1", [1, 2, 3]), (24, "n2", []), (0, "n2", [1])],
            "diverged-replicas",
            [2, 20, DUE],
            f"at n2 {LACKS}; n3 had all changes",
        ),
    ],
)
def test_a_wrong_answer_counts_from_the_recovery_bound_after_the_last_change(
    answers, name, proof, text
):
    *earlier, (_, node, value) = answers
    verdict = judge("set", ADDS, *earlier, (DUE, node, value))
    assert list_anomalies(verdict) == [(name, proof, f'in the end, key "k" {text}')]
    assert verdict.stats["keys"] == 1
    early = judge("set", ADDS, *earlier, (DUE - 1, node, value))
    assert early.status is Status.UNKNOWN
    assert early.reasons[0].startswith("the last reads of 1 key differ")


def test_a_node_lags_only_if_it_was_read_after_the_right_one():
    assert judge("set", ADDS, (DUE, "n2", [1]), (DUE + 2, "n1", [1, 2, 3])).status is Status.UNKNOWN


@pytest.mark.parametrize("start", [DUE - 1, DUE])
def test_of_allowed_answers_that_conflict_the_latest_pair_is_shown(start):
    writes = [at(n, 8 + n, "txn", [["w", "k", n]], [["w", "k", n]]) for n in range(2)]
    answers = [(20, "n3", 0), (start, "n1", 0), (DUE + 2, "n2", 1)]
    found = list_anomalies(judge("rw-register", writes, *answers))
    text = 'in the end, key "k" is 0 at n1 and 1 at n2'
    assert found == [("diverged-replicas", [DUE, DUE + 2], text)] * (start == DUE)


@pytest.mark.parametrize("initial", [None, 3])
def test_a_counter_ends_between_its_least_and_its_greatest_sum(initial):
    for changes in product(product([-1, 1, 4], [Outcome.OK, Outcome.INFO]), repeat=2):
        states = CounterStates(initial)
        for amount, outcome in changes:
            states.add_change(at(0, 1, "increment", outcome=outcome), amount)
        choices = ([n] if outcome is Outcome.OK else [0, n] for n, outcome in changes)
        sums = [(initial or 0) + sum(it) for it in product(*choices)]
        allowed = [n for n in range(-5, 14) if not states.find_mismatch(n)]
        assert allowed == [*range(min(sums), max(sums) + 1)]
        assert states.find_mismatch(99).text.endswith(f"allow {min(sums)} to {max(sums)}")
        assert bool(states.find_mismatch(None)) is ((initial or 0) not in allowed)
        compatible = [n for n in range(-9, 20) if not states.are_conflicting(n, 5)]
        assert compatible == [*range(6 - len(allowed), 5 + len(allowed))]
    states.add_change(at(0, 1, "increment"), 0.5)
    assert not states.find_mismatch(99)
    assert not states.are_conflicting(0, 99)


@pytest.mark.parametrize(
    ("f", "argument", "result", "steps"),
    [
        ("increment", None, None, [("k", 1)]),
        ("increment", 5, None, [("k", 5)]),
        ("decrement", None, None, [("k", -1)]),
        ("decrement", 5, None, [("k", -5)]),
        ("transfer", ["to", 5], None, [("k", -5), ("to", 5)]),
        ("transfer", ["to", 5], 0, [("k", -5), ("to", 5)]),
        ("transfer", ["to", 5], False, []),
        ("txn", [["r", 1, None], ["w", 2, 3]], None, [(2, 3)]),
        ("txn", [["r", 1, None]], [["r", 1, 7]], [(1, 7, True)]),
    ],
)
def test_an_operation_changes_each_of_its_keys_by_its_amount(f, argument, result, steps):
    assert [*split_operation(at(0, 1, f, argument, result, key="k"))] == [Step(*it) for it in steps]


@pytest.mark.parametrize("only_divergence", [False, True])
@pytest.mark.parametrize(("first", "name"), [([1, 2, 3], "diverged-replicas"), ([1], "lost-write")])
def test_keys_that_are_wrong_at_all_nodes_may_be_left_to_another_checker(
    first, name, only_divergence
):
    answers = [(DUE, "n1", first), (DUE + 2, "n2", [1])]
    reads = [at(n, n + 1, "read", None, it, node=node, key="k") for n, node, it in answers]
    checker, evidence = FinalState("set", only_divergence), evidence_of([*ADDS, *reads], final=10)
    is_reported = name == "diverged-replicas" or not only_divergence
    assert [it.name for it in checker.check(evidence).anomalies] == [name] * is_reported
    assert checker.keys_to_read_again(evidence) == ["k"] * is_reported
