"""The comparison of shares, on made-up histories, and its test against plain enumeration."""

import itertools
import math
import random
from fractions import Fraction

import numpy as np
import pytest
from output_samples import read_samples, require_sample
from timed_runs import NODES, fault, op, timed_run

from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.comparison import FALSE_ALARMS, Comparison
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import RETRIES_FACT
from splitbrain.core.meanings import declaration_facts
from splitbrain.core.operation import Function

BOUND_S, HEALED_S, END_S = 10, 25, 70
KILL = fault("kill", 20, HEALED_S)


def test_the_chance_is_the_sum_over_all_sequences_of_outcomes():
    for earlier_failures, earlier_answers, attempts in itertools.product(
        range(3), range(4), range(6)
    ):
        chances = [Fraction(0)] * (attempts + 1)
        for outcomes in itertools.product((True, False), repeat=attempts):
            chance = Fraction(1)
            for number, fails in enumerate(outcomes):
                failures = earlier_failures + sum(outcomes[:number])
                next_fails = Fraction(failures + 1, earlier_failures + earlier_answers + number + 2)
                chance *= next_fails if fails else 1 - next_fails
            chances[sum(outcomes)] += chance

        baseline = Tally(earlier_failures, earlier_failures + earlier_answers)
        for failures in range(attempts + 1):
            expected = float(sum(chances[failures:]))
            assert estimate_chance(Tally(failures, attempts), baseline) == pytest.approx(expected)


def compare(sample, baseline):
    return Comparison(
        kind="write", node="n1", failed_rows=np.empty(0), sample=sample, baseline=baseline
    )


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("earlier", "later"), [(5, 40), (20, 132), (100, 132), (300, 66)])
def test_a_system_that_has_not_changed_is_accused_no_more_often_than_stated(earlier, later):
    alarms = [
        (before, after)
        for before, after in itertools.product(range(earlier + 1), range(later + 1))
        if compare(Tally(after, later), Tally(before, earlier)).is_clearly_worse
    ]
    assert alarms

    def binomial(count, size, share):
        return math.comb(size, count) * share**count * (1 - share) ** (size - count)

    for share in (0.005, 0.02, 0.05, 0.1, 0.3, 0.5, 0.7, 0.9):
        rate = sum(binomial(a, earlier, share) * binomial(b, later, share) for a, b in alarms)
        assert rate <= FALSE_ALARMS, share


def test_the_example_of_the_module():
    found = [compare(Tally(failures, 200), Tally(0, 300)) for failures in range(20)]
    assert sum(comparison.is_as_good for comparison in found) == 3
    assert [comparison.is_worse for comparison in found].index(True) == 9
    assert [comparison.is_clearly_worse for comparison in found].index(True) == 10


def judge(fails, f="write", outcome="info", faults=(KILL,), facts=None, applied=True):
    """Judge five operations a second at each node. fails(node, at_s, number) says which fail."""
    operations = []
    for number, node in itertools.product(range(5 * END_S), NODES):
        fields = {"f": f, "node": node, "key": number % 3}
        if fails(node, number / 5, number):
            operations.append(op(number / 5, outcome, applied=applied, **fields))
        else:
            operations.append(op(number / 5, **fields))
    facts = {RETRIES_FACT: {"timeout_s": 1.0}, **(facts or {})}
    return Recovery(BOUND_S).check(timed_run(operations, faults, facts=facts))


def every(count, from_s, until_s=END_S - 1, nodes=NODES):
    return lambda node, at_s, number: (
        node in nodes and from_s <= at_s < until_s and number % count == 0
    )


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize(
    ("fails", "status"),
    [
        (every(10, 20), "invalid"),
        (every(5, 20, nodes=["n2"]), "invalid"),
        (every(2, 20, HEALED_S + BOUND_S), "valid"),
        (every(2, 20, HEALED_S + 2 * BOUND_S), "invalid"),
        (every(2, 45, 45 + BOUND_S), "valid"),  # a later disturbance gets a bound of its own
        (every(2, 40, 40 + 2 * BOUND_S), "invalid"),
        (every(2, 0), "valid"),
        (every(200, 20), "valid"),
    ],
)
def test_the_load_after_the_bound_is_compared_with_that_before_the_fault(fails, status):
    assert judge(fails).status == status


def test_a_later_fault_that_cures_the_defect_does_not_hide_it():
    (anomaly,) = judge(every(2, 20, 55), faults=(KILL, fault("kill", 55, 56))).anomalies
    assert anomaly.explanation.startswith("50% of the write operations still failed 29.8 s after")
    assert "against 0 of 300 before the faults" in anomaly.explanation
    require_sample(*read_samples("docs/concepts/final-phase.md"), anomaly.explanation)


def test_nodes_are_compared_by_rank_and_not_by_name():
    def swaps(node, at_s, number):
        return number % 2 == 1 and node != ("n1" if at_s < 20 else "n2")

    assert judge(swaps).valid
    assert not judge(
        lambda *request: swaps(*request) or (request[1] >= 20 and request[2] % 4)
    ).valid


def test_a_node_that_started_late_does_not_lower_the_bar():
    def fails(node, at_s, number):
        return node == "n3" and (at_s < 15 or every(3, 20)(node, at_s, number))

    assert judge(fails).status == "invalid"


@pytest.mark.parametrize(("serving", "status"), [(["n1"], "valid"), (["n1", "n2"], "unknown")])
def test_a_node_that_nobody_had_asked_must_serve_if_there_is_no_single_primary(serving, status):
    operations = [op(at_s, f="write") for at_s in range(5)]
    for at_s, node in itertools.product(range(30, 50), NODES):
        operations.append(op(at_s, "ok" if node in serving else "fail", f="write", node=node))
    facts = {RETRIES_FACT: {"timeout_s": 1.0}}
    run = timed_run(operations, [KILL], {"main": 0, "final": 30, "retry": 30}, facts=facts)
    verdict = Recovery(BOUND_S).check(run)
    assert verdict.status == status
    assert all("`followers_refuse = True`" in reason for reason in verdict.reasons)


def test_usual_refusals_hide_no_new_errors():
    operations = [
        op(
            number / 5,
            "fail" if number % 2 else "info" if number > 100 and number % 10 == 0 else "ok",
            f="write",
            node=node,
        )
        for number, node in itertools.product(range(5 * END_S - 1), NODES)
    ]
    assert Recovery(BOUND_S).check(timed_run(operations, [KILL])).status == "invalid"


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"f": "cas", "outcome": "ok", "applied": False}, "valid"),
        ({"f": "cas", "outcome": "fail"}, "valid"),
        ({"f": "cas", "outcome": "info"}, "invalid"),
        ({"f": "order", "outcome": "ok", "applied": False}, "valid"),
        ({"f": "order", "outcome": "fail"}, "unknown"),
    ],
)
def test_the_refusals_of_a_workload_are_answers(changes, status):
    assert judge(every(2, 20), **changes).status == status


def test_an_unknown_verdict_names_the_declaration_that_settles_it():
    (reason,) = judge(every(2, 20), f="order", outcome="fail").reasons
    assert 'Function(name="order", writes=True)' in reason
    for may_be_refused, status in ((False, "invalid"), (True, "valid")):
        order = Function(name="order", writes=True, may_be_refused=may_be_refused)
        facts = declaration_facts([order])
        assert judge(every(2, 20), f="order", outcome="fail", facts=facts).status == status


def test_damage_makes_a_higher_share_unknown_and_never_valid():
    faults = (fault("corruption", 20, HEALED_S),)
    assert judge(every(2, 20), faults=faults).status == "unknown"
    assert judge(every(2, 20, nodes=["n1"]), faults=faults).valid
    facts = {"stops_on_corruption": False}
    assert judge(every(2, 20, nodes=["n1"]), faults=faults, facts=facts).status == "unknown"


def test_a_rough_start_does_not_widen_the_allowance():
    def fails(node, at_s, number):
        return (at_s < 5 and number % 3 > 0) or every(5, 20)(node, at_s, number)

    assert judge(fails).status == "invalid"


def _grows(node, at_s, number):
    return random.Random(f"{node} {number}").random() < (at_s / END_S) ** 2 / 2


@pytest.mark.parametrize(
    ("fails", "status"),
    [(every(3, 20), "invalid"), (every(3, 40), "unknown"), (_grows, "unknown")],
    ids=["with the fault", "by themselves", "ever more"],
)
def test_only_refusals_that_began_with_a_fault_are_blamed(fails, status):
    verdict = judge(fails, outcome="fail")
    assert verdict.status == status
    assert all("--nemesis none" in reason for reason in verdict.reasons)
