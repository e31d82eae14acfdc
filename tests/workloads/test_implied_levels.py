"""What is invalid at one level is invalid at every level that implies it, on random histories."""

from itertools import pairwise
from random import Random

import pytest
from scaling import scaled

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.workload import Load

NODES = ("n1", "n2")
SECOND = 10**9
FINAL_S = 50
ISOLATION = "read-uncommitted read-committed snapshot-isolation serializable strict-serializable"
CHAINS = [
    ("register", "write", "eventual linearizable-writes ordered-sequential linearizable"),
    ("register", "write", "eventual sequential ordered-sequential"),
    ("quorum-register", "write", "eventual regular strong"),
    ("sessions", "write", "causal sequential strong"),
    ("set", "add", "eventual read-after-write linearizable"),
    ("counter", "increment", "eventual linearizable"),
    ("monotonic", "increment", "session realtime"),
    ("list-append", "append", ISOLATION),
    ("txn-rw-register", "w", ISOLATION),
]
"""Workloads, each with its kind of change and with levels from weak to strong."""


def compute_state(change: str, count: int):
    """Return what a read returns after the changes 1 to `count`."""
    if change in ("add", "append"):
        return list(range(1, count + 1))
    if change == "increment":
        return count
    return count or None


def draw_evidence(rng: Random, change: str) -> Evidence:
    """Return overlapping changes and reads, and two rounds of final reads; any may be stale."""
    operations = []

    def add_operation(begin, node, f, argument=None, result=None):
        key = "x"
        if change in ("append", "w"):
            name = "r" if f == "read" else f
            result = [[name, key, argument or result]]
            argument = [[name, key, argument]]
            f = "txn"
            key = None
        end = begin + rng.choice([1, 6])
        process = len(operations) % 4
        operation = Operation(
            process=process,
            session=process,
            node=node,
            f=f,
            key=key,
            argument=argument,
            result=result,
            outcome=Outcome.OK,
            invoke_index=begin,
            complete_index=end,
            start_ns=begin * SECOND,
            end_ns=end * SECOND,
        )
        operations.append(operation)

    def draw_state(count):
        return compute_state(change, rng.choice([count, rng.randint(0, count)]))

    count = 0
    for begin in range(0, 20, 4):
        if count and rng.random() < 0.4:
            add_operation(begin, rng.choice(NODES), "read", result=draw_state(count))
        else:
            count += 1
            add_operation(begin, rng.choice(NODES), change, 1 if change == "increment" else count)

    final_states = {node: draw_state(count) for node in NODES}
    for number, node in enumerate(NODES * 2, 1):
        add_operation(FINAL_S + 10 * number, node, "read", result=final_states[node])
    return Evidence(
        history=History.of(operations),
        phases=((FINAL_S, Phase(name="final", time_ns=FINAL_S * SECOND, settled=True)),),
        facts={"recovery_bound_s": 1, "initial": None},
    )


def is_invalid(name: str, level: str, evidence: Evidence) -> bool:
    workload = catalog.workload(name)
    params = {workload.level_parameter: level}
    load = Load(seed=1, nodes=NODES, concurrency=4, time_limit_s=1, params=params)
    checkers = [checker for checker in workload.checkers(load) if checker.name != "stats"]
    return any(checker.check(evidence).anomalies for checker in checkers)


@pytest.mark.slow(
    "other cases in CI take all its branches", but=["monotonic-increment-session realtime"]
)
@pytest.mark.parametrize(("workload", "change", "levels"), CHAINS)
def test_a_stronger_level_passes_nothing_that_a_weaker_one_rejects(workload, change, levels):
    seen = set()
    for seed in range(max(15, scaled(60))):
        evidence = draw_evidence(Random(seed), change)
        rejects = {level: is_invalid(workload, level, evidence) for level in levels.split()}
        for weaker, stronger in pairwise(rejects):
            assert rejects[stronger] or not rejects[weaker], (seed, weaker, stronger)
        seen.update(rejects.values())
    assert seen == {False, True}


@pytest.mark.parametrize(("order", "expected"), [("realtime", True), ("session", False)])
def test_only_increments_in_real_time_must_survive_erased_files(order, expected):
    load = Load(seed=1, nodes=NODES, concurrency=4, time_limit_s=1, params={"order": order})
    assert catalog.workload("monotonic").make_final_checker(load).linearizable_writes is expected
