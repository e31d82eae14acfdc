"""A key is lost if every node says that what held its acknowledged writes does not exist."""

import random

import pytest

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, Phase
from splitbrain.core.operation import Operation, Outcome

S = 1_000_000_000
NODES = ("n1", "n2", "n3")
HEALED, FINAL, BOUND = 20, 25, 10
ABSENT = "does not exist: stream not found"


def losses(rows, *, settled=True):
    """rows: time, node, f, key, and the error; None for a success."""
    operations = [
        Operation(
            process=n, session=n, f=f, node=node, key=key, error=error,
            argument=[[key[4:], 1, 1]] if f == "txn" else None,
            outcome=Outcome.FAIL if error else Outcome.OK,
            invoke_index=10 + 2 * n, complete_index=11 + 2 * n,
            start_ns=round(at * S), end_ns=round(at * S) + 1,
        )
        for n, (at, node, f, key, error) in enumerate(sorted(rows, key=lambda row: row[0]))
    ]  # fmt: skip
    life = (("active", 5), ("healed", HEALED))
    evidence = Evidence(
        history=History.of(operations),
        faults=tuple(
            (n, FaultEvent(fault="f", kind="kill", state=state, time_ns=at * S))
            for n, (state, at) in enumerate(life)
        ),
        phases=((3, Phase(name="final", time_ns=FINAL * S, settled=settled)),),
        facts={"recovery_bound_s": BOUND},
    )
    return [one for one in Recovery().check(evidence).anomalies if one.name == "total-loss"]


def denials(at, key="k", nodes=NODES):
    return [(at + n / 10, node, "read", key, ABSENT) for n, node in enumerate(nodes)]


WRITE = (1, "n1", "add", "k", None)


def test_the_loss_is_proved_by_the_write_and_the_answer_of_each_node():
    (loss,) = losses([WRITE, *denials(26)])
    assert [one.f for one in loss.operations] == ["add", "read", "read", "read"]
    assert "stream not found" in loss.explanation


def test_servers_that_may_only_lag_prove_nothing():
    assert not losses([WRITE, *denials(26, nodes=NODES[:2]), (27, "n3", "read", "k", "timeout")])
    assert not losses([WRITE, *denials(21)])
    assert not losses([WRITE, *denials(26), (31, "n1", "read", "k", None)])
    assert not losses([WRITE, *denials(26)], settled=False)
    assert losses([WRITE, *denials(31)], settled=False)


def test_a_transaction_that_only_read_is_no_write():
    assert not losses([(1, "n1", "txn", "txn-r", None), *denials(26, "txn-r")])
    assert losses([(1, "n1", "txn", "txn-append", None), *denials(26, "txn-append")])


@pytest.mark.thorough(after=12)
@pytest.mark.parametrize("seed", range(150))
def test_random_histories_are_judged_as_the_definition_says(seed):
    rng = random.Random(seed)
    settled = rng.random() < 0.5
    rows = [
        (
            at,
            rng.choice(NODES),
            rng.choice(["add", "read"]),
            rng.choice("ab"),
            rng.choice([None, "timeout", *[ABSENT] * (at // 4)]),
        )
        for at in rng.sample(range(60), rng.randrange(10, 40))
    ]

    def is_lost(key):
        own = [row for row in rows if row[3] == key]
        successes = [at for at, *_, error in own if error is None]
        since = max([FINAL if settled else HEALED + BOUND, *successes])
        denying = {node for at, node, *_, error in own if at >= since and error == ABSENT}
        is_written = any(f == "add" and error is None for _, _, f, _, error in own)
        return is_written and denying == {row[1] for row in rows}

    found = {loss.operations[0].key for loss in losses(rows, settled=settled)}
    assert found == set(filter(is_lost, "ab"))
