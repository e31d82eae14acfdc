"""The consequences of lost writes include all that a checker says about a split brain."""

from copy import deepcopy
from itertools import count
from random import Random

import pytest
from scaling import scaled

from splitbrain.analysis.consequences import LOST_OR_STALE
from splitbrain.checkers.transactions.list_append import ListAppend
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome


def run_two_primaries(rng):
    """Yield the transactions of two serial stores, of which one sometimes replaces the other."""
    stores = [{}, {}]
    elements = count(1)
    for number in range(25):
        if rng.random() < 0.15:
            stores[1] = deepcopy(stores[0])
        store = rng.choice(stores)
        steps = []
        for key in rng.choices(range(3), k=3):
            if rng.random() < 0.5:
                store.setdefault(key, []).append(next(elements))
                steps.append(["append", key, store[key][-1]])
            else:
                steps.append(["r", key, [*store.get(key, ())]])
        yield Operation(
            f="txn",
            process=number % 3,
            session=number % 3,
            outcome=Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
            argument=[[f, key, None if f == "r" else value] for f, key, value in steps],
            result=steps,
        )


@pytest.mark.thorough
def test_every_anomaly_of_two_primaries_is_a_consequence_of_lost_writes():
    failures = set()
    for seed in range(max(20, scaled(200))):
        history = History.of(run_two_primaries(Random(seed)))
        verdict = ListAppend().check(from_history(history))
        failures |= {f"list-append: {anomaly.name}" for anomaly in verdict.anomalies}
    assert "list-append: G0" in failures
    assert failures <= {*LOST_OR_STALE}
