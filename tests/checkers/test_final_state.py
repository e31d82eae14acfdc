"""The checker `final-state`: specimens, and a comparison with all outcomes of the changes."""

from itertools import permutations
from random import Random

import pytest
from scaling import scaled
from timed_runs import fault, promised_wipe

from splitbrain.checkers.data_types.final_state import FinalState
from splitbrain.checkers.registers.eventual import Eventual
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome

SECOND = 10**9
FINAL_S = 19
BOUND_S = 20
EARLY_S = 20
DUE_S = 50
MICRO_OPERATIONS = {"list-append": "append", "rw-register": "w"}


def make_operation(begin, f, argument, result=None, node="n1", outcome="ok"):
    """Return an operation whose times in seconds are also its indexes."""
    return Operation(
        process=begin,
        session=begin,
        f=f,
        key=None if f == "txn" else "x",
        node=node,
        argument=argument,
        result=result if outcome == "ok" else None,
        outcome=Outcome(outcome),
        invoke_index=begin,
        complete_index=begin + 1,
        start_ns=begin * SECOND,
        end_ns=(begin + 1) * SECOND,
    )


def make_change(data_type, number, outcome):
    if data_type in MICRO_OPERATIONS:
        steps = [[MICRO_OPERATIONS[data_type], "x", number]]
        return make_operation(2 * number, "txn", steps, steps, outcome=outcome)
    f, argument = {
        "set": ("add", number),
        "counter": ("increment", None),
        "account": ("transfer", ["y", 1]),
    }[data_type]
    return make_operation(2 * number, f, argument, outcome=outcome)


def make_read(data_type, begin, value, node):
    if data_type in MICRO_OPERATIONS:
        return make_operation(begin, "txn", [["r", "x", None]], [["r", "x", value]], node)
    return make_operation(begin, "read", None, value, node)


def make_evidence(operations, faults=(), **facts):
    return Evidence(
        history=History.of(operations),
        faults=tuple(enumerate(faults)),
        phases=((FINAL_S, Phase(name="final", time_ns=FINAL_S * SECOND, settled=True)),),
        facts={"recovery_bound_s": BOUND_S, "opening_balance": 3, **facts},
    )


def judge(data_type, rounds, outcomes=("ok", "ok", "info"), *, faults=(), strong=False, **facts):
    """Judge the changes 1, 2 and so on. rounds: by time, the value that each node returns."""
    operations = [make_change(data_type, *change) for change in enumerate(outcomes, 1)]
    for begin, values in rounds.items():
        for node, value in enumerate(values):
            operations.append(make_read(data_type, begin + 2 * node, value, f"n{node + 1}"))
    evidence = make_evidence(operations, faults, **facts)
    verdict = FinalState(data_type, linearizable_writes=strong).check(evidence)
    if verdict.anomalies:
        return verdict.anomalies[0].name
    return "warning" if verdict.warnings else str(verdict.status)


@pytest.mark.parametrize(
    ("data_type", "rounds", "expected"),
    [
        ("list-append", {DUE_S: [[1], None]}, "lost-write"),
        ("list-append", {DUE_S: [[1, 2], [2, 1]]}, "diverged-replicas"),
        ("list-append", {DUE_S: [[1, 2], [1, 2, 3]]}, "valid"),
        ("list-append", {EARLY_S: [[1], [1]]}, "unknown"),
        ("list-append", {10: [[1, 2]]}, "unknown"),
        ("set", {DUE_S: [[1, 2], [1]]}, "diverged-replicas"),
        ("set", {DUE_S: [[1], [1, 2]]}, "unknown"),
        ("set", {EARLY_S: [[1, 2], [1]]}, "unknown"),
        ("set", {EARLY_S: [[1], [1, 2]], DUE_S: [[1], [1, 2]]}, "diverged-replicas"),
        ("set", {EARLY_S: [[1, 2], [1]], DUE_S: [[1, 2], [2, 1]]}, "valid"),
        ("set", {DUE_S: [[[1], [2]]]}, "valid"),
        ("counter", {DUE_S: [None, 0]}, "out-of-bounds"),
        ("account", {DUE_S: [3]}, "out-of-bounds"),
        ("rw-register", {DUE_S: [None, None]}, "lost-write"),
        ("rw-register", {DUE_S: [1, 2]}, "diverged-replicas"),
        ("rw-register", {EARLY_S: [1, 2]}, "unknown"),
        ("rw-register", {DUE_S: [2, 3]}, "valid"),
        ("rw-register", {DUE_S: [9]}, "thin-air-read"),
    ],
)
def test_specimens(data_type, rounds, expected):
    assert judge(data_type, rounds) == expected


@pytest.mark.parametrize(
    ("data_type", "values", "facts", "expected"),
    [
        ("rw-register", [None], {"keeps_writes": False}, "warning"),
        ("rw-register", [1, 2], {"keeps_writes": False}, "diverged-replicas"),
        ("rw-register", [1, 2], {"replicates_transactions": False}, "warning"),
        ("rw-register", [9], {"mends": False}, "thin-air-read"),
        ("counter", [2, 1], {"replicates_transactions": False}, "diverged-replicas"),
        ("counter", [0], {"persisted": []}, "warning"),
        ("counter", [0], {"persisted": ["x"]}, "out-of-bounds"),
    ],
)
def test_a_weakness_excuses_only_what_it_names(data_type, values, facts, expected):
    assert judge(data_type, {DUE_S: values}, **facts) == expected


ERASURES = {
    "a wipe of any nodes": (fault("wipe", 8, 9), "valid"),
    "damaged files": (fault("corruption", 8, 9), "valid"),
    "a wipe before the writes": (fault("wipe", 0, 1), "lost-write"),
    "a promised wipe after the writes": (promised_wipe(8, 9), "lost-write"),
    "a promised wipe during the writes": (promised_wipe(1, 9), "valid"),
    "a power cut": (fault("power", 8, 9), "lost-write"),
}


@pytest.mark.parametrize("strong", [False, True])
@pytest.mark.parametrize("erasure", ERASURES)
def test_a_fault_excuses_the_same_losses_as_for_eventual(erasure, strong):
    faults, expected = ERASURES[erasure]
    if strong:
        expected = "lost-write"
    for data_type in ("set", "list-append", "rw-register"):
        assert judge(data_type, {DUE_S: [None, None]}, faults=faults, strong=strong) == expected

    operations = [make_operation(4, "write", 1), make_operation(DUE_S, "read", None)]
    verdict = Eventual(linearizable_writes=strong).check(make_evidence(operations, faults))
    assert (verdict.anomalies[0].name if verdict.anomalies else verdict.status) == expected


@pytest.mark.parametrize(
    ("data_type", "values", "expected"),
    [
        ("set", [[3], [3]], "valid"),
        ("set", [[1], [1]], "lost-write"),
        ("set", [[1, 2, 3], [3]], "diverged-replicas"),
        ("set", [[3], [1]], "diverged-replicas"),
        ("set", [[1, 3], [2, 3]], "diverged-replicas"),
        ("list-append", [[1, 3], [3]], "diverged-replicas"),
        ("counter", [1, 1], "valid"),
        ("counter", [0, 0], "out-of-bounds"),
        ("counter", [4, 4], "out-of-bounds"),
        ("counter", [1, 2], "diverged-replicas"),
        ("rw-register", [None, None], "lost-write"),
        ("rw-register", [9, 9], "thin-air-read"),
    ],
)
def test_a_wipe_excuses_neither_later_changes_nor_nodes_that_differ(data_type, values, expected):
    after_second_change = fault("wipe", 5, 5.5)
    outcomes = ("ok", "ok", "ok")
    assert judge(data_type, {DUE_S: values}, outcomes, faults=after_second_change) == expected


def test_counters_may_differ_after_a_wipe_by_their_changes_of_unknown_outcome():
    assert judge("counter", {DUE_S: [0, 1]}, faults=fault("wipe", 8, 9)) == "valid"


APPLY_CHANGES = {
    "set": list,
    "list-append": list,
    "counter": len,
    "account": lambda order: 3 - len(order),
    "rw-register": lambda order: order[-1] if order else None,
}


@pytest.mark.parametrize("data_type", APPLY_CHANGES)
def test_a_state_is_valid_if_some_order_of_the_changes_produces_it(data_type):
    apply_changes = APPLY_CHANGES[data_type]
    for seed in range(scaled(300)):
        rng = Random(seed)
        outcomes = dict(enumerate(rng.choices(["ok", "info", "fail"], k=4), 1))
        possible = [number for number in outcomes if outcomes[number] != "fail"]
        required = {number for number in outcomes if outcomes[number] == "ok"}
        orders = [order for size in range(5) for order in permutations(possible, size)]
        legal_states = [apply_changes(order) for order in orders if required <= {*order}]

        state = apply_changes(rng.choice(orders))
        verdict = judge(data_type, {DUE_S: [state, state]}, outcomes.values())
        assert verdict != "unknown", seed
        assert (verdict == "valid") == (state in legal_states), seed
