"""What makes the checkers of transactions fast does not change their verdicts."""

import random
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from scaling import scaled

sys.path.insert(0, str(Path(__file__).parent))

from brute_force import as_registers, random_history
from histories import disguised, one_by_one, together, txn

from splitbrain.checkers.transactions import accesses, cycles, direct, real_time, versions
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.checkers.transactions.real_time import fits_real_time
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("seed", range(scaled(200)))
def test_verdicts_are_those_of_a_search_and_for_any_parts(seed, monkeypatch):
    rng = random.Random(seed)
    lists = random_history(rng)
    cases = [(ListAppend(), disguised(lists, rng)), (RwRegister(), as_registers(lists))]

    def verdicts():
        return [checker.check(from_history(history)) for checker, history in cases]

    expected = verdicts()
    monkeypatch.setattr(accesses, "AT_ONCE", 2)
    monkeypatch.setattr(versions, "BLOCK", 2)
    monkeypatch.setattr(direct, "PAIRS_AT_ONCE", 1)
    monkeypatch.setattr(real_time, "_AT_ONCE", 1)
    assert verdicts() == expected
    monkeypatch.setattr(cycles, "fits_real_time", lambda *_: False)
    monkeypatch.setattr(direct, "_bit", np.ones_like)
    assert verdicts() == expected


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("seed", range(10))
def test_moments_are_found_if_there_is_no_cycle(seed):
    """Compare with the transitive closure, on few transactions and two auxiliary nodes."""
    rng = random.Random(seed)
    for _ in range(scaled(200)):
        rows = [*together(*(txn(outcome=rng.choice(["ok", "ok", "info"])) for _ in range(5)))]
        events = rng.sample(range(1, 30), 2 * len(rows))
        spans = (sorted(events[2 * at : 2 * at + 2]) for at in range(len(rows)))
        history = History.of(
            replace(row, invoke_index=begun, complete_index=ended)
            for row, (begun, ended) in zip(rows, spans, strict=True)
        )
        nodes = len(history) + 2
        pairs = [rng.sample(range(nodes), 2) for _ in range(rng.randint(1, 7))]
        tail, head = np.array(pairs, np.int32).T
        leads = np.zeros((nodes, nodes), np.bool_)
        leads[tail, head] = True
        for at, row in enumerate(history):
            if row.outcome is Outcome.OK:
                leads[at, : len(history)] |= row.complete_index < history.invoke_index
        for _ in range(3):
            leads |= leads @ leads
        assert fits_real_time(history, [(tail, head)], nodes) == (not leads.diagonal().any())


def test_a_strictly_serializable_history_needs_no_search(monkeypatch):
    monkeypatch.setattr(cycles, "number_components", None)
    history = one_by_one(txn(("append", "x", 1)), txn(("r", "x", [1])))
    assert ListAppend().check(from_history(history)).valid
