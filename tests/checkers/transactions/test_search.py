"""The search for an order of transactions over registers, on more of them than other tests have."""

import random
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from scaling import scaled

sys.path.insert(0, str(Path(__file__).parent))

import brute_force
from histories import disguised

from splitbrain.checkers.registers.causal_order import ancestry, program_order
from splitbrain.checkers.transactions import search
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.checkers.transactions.serial_order import SerialOrder
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

KEPT = {"": brute_force.never, "process": brute_force.in_process, "realtime": brute_force.in_time}


def contended(rng: random.Random, size: int, clients: int, stale: float = 0.0) -> History:
    """Return overlapping transactions on three keys. stale: the share that see an older state."""
    free, process, drawn = [0.0] * clients, [*range(clients)], []
    for number in range(size):
        client = number % clients
        begun, is_lost = free[client] + 0.01 * rng.random(), rng.random() < 0.1
        free[client] = begun + rng.uniform(0.5, 1)
        acts = rng.uniform(begun, free[client] + is_lost)
        drawn.append((acts, begun, free[client], process[client], is_lost))
        process[client] += clients * is_lost
    index = {at: n for n, at in enumerate(sorted(at for one in drawn for at in one[1:3]))}
    states, rows = [{}], []
    for _, begun, ended, process_number, is_lost in sorted(drawn):
        seen, written, steps = (
            rng.choice(states[-3:] if rng.random() < stale else states[-1:]),
            {},
            [],
        )
        for key in rng.sample(range(3), rng.randint(1, 3)):
            if rng.random() < 0.5:
                written[key] = len(rows)
            steps.append(["w", key, written[key]] if key in written else ["r", key, seen.get(key)])
        if not is_lost or rng.random() < 0.7:
            states.append(states[-1] | written)
        rows.append(
            Operation(
                process=process_number,
                session=process_number,
                f="txn",
                outcome=Outcome.INFO if is_lost else Outcome.OK,
                invoke_index=index[begun],
                complete_index=None if is_lost else index[ended],
                argument=[[f, key, None if f == "r" else value] for f, key, value in steps],
                result=None if is_lost else steps,
            )
        )
    return History.of(sorted(rows, key=lambda row: row.invoke_index))


def holds(history: History, level: str) -> bool:
    order = search.ORDERS[level]
    test = brute_force.snapshot_isolated if order.are_snapshots else brute_force.serializable
    return test(history, KEPT[order.kept])


def among_themselves(rows) -> History:
    """Return transactions without their reads of what others wrote."""
    writes = [step for row in rows for step in row.argument if step[0] == "w"]

    def kept(steps):
        return steps and [s for s in steps if s[2] is None or ["w", *s[1:]] in writes]

    return History.of(replace(row, result=kept(row.result)) for row in rows)


@pytest.mark.parametrize("seed", range(scaled(60)))
def test_levels_and_proofs_agree_with_brute_force(seed):
    rng = random.Random(seed)
    history = contended(rng, 6, rng.randint(2, 5), stale=0.7)
    verdict = RwRegister().check(from_history(disguised(history, rng)))
    for level in search.ORDERS:
        assert level not in verdict.stats["undecided"]
        assert (level not in verdict.stats["ruled_out"]) is holds(history, level), level
    for anomaly in verdict.anomalies:
        if anomaly.name.startswith("no-"):
            shown = {row.invoke_index for row in anomaly.operations}
            proof = among_themselves([row for row in history if row.invoke_index in shown])
            assert not holds(proof, "strict-serializable")


@pytest.mark.parametrize("seed", range(scaled(40)))
def test_causality_is_the_same_without_clocks(seed, monkeypatch):
    rng = random.Random(seed)
    evidence = from_history(contended(rng, 20, 8, stale=rng.choice([0.1, 0.5])))
    expected = RwRegister().check(evidence).stats["ruled_out"]
    monkeypatch.setattr(program_order, "WIDE", 0)
    monkeypatch.setattr(ancestry, "BITS", 2)
    assert RwRegister().check(evidence).stats["ruled_out"] == expected


@pytest.mark.thorough
@pytest.mark.parametrize("level", search.ORDERS)
def test_long_history_with_timeouts_takes_linear_work(level, monkeypatch):
    monkeypatch.setattr(search, "WORK", 0)
    assert RwRegister(level).check(from_history(contended(random.Random(1), 2000, 10))).valid


@pytest.mark.thorough
def test_long_invalid_history_names_the_levels_that_hold():
    verdict = RwRegister().check(from_history(contended(random.Random(1), 2000, 10, stale=0.02)))
    assert verdict.status is Status.INVALID
    assert not set(verdict.stats["undecided"]) & set(search.ORDERS)
    assert verdict.stats["still_holds"]


def test_looking_at_conflicts_counts_as_work(monkeypatch):
    """Otherwise a search that has learned many of them takes hours to give up."""
    wait, spent = SerialOrder._find_learned_wait, []

    def measured(self, step):
        before, found = self.work, wait(self, step)
        spent.append(before - self.work)
        return found

    monkeypatch.setattr(SerialOrder, "_find_learned_wait", measured)
    RwRegister().check(from_history(contended(random.Random(1), 500, 10)))
    assert min(spent) > 0


@pytest.mark.thorough
def test_a_search_that_gives_up_is_unknown(monkeypatch):
    for name in ("WORK", "WORK_EACH", "OTHER_WORK_EACH"):
        monkeypatch.setattr(search, name, 0)
    verdict = RwRegister().check(from_history(contended(random.Random(1), 500, 10)))
    assert verdict.status is Status.UNKNOWN
