"""Registers with deletes get a verdict under many clients and timeouts, without Porcupine."""

import random
from dataclasses import replace

import pytest

from splitbrain import History, Info, Linearizable, Load, Ok, Outcome, catalog, judge
from splitbrain.generators import simulate


def crowded(seed, *, nodes=5, timeouts=0.1, count=1500, **parameters):
    """Return what 100 clients of the workload `register` do to a correct, slow store."""
    rng = random.Random(seed)
    load = Load(
        seed=seed,
        nodes=tuple(f"n{number}" for number in range(nodes)),
        concurrency=100,
        time_limit_s=count / 2000,
        params=parameters,
        functions=frozenset({"read", "write", "cas", "delete"}),
    )

    def answer(_invocation, _rng):
        if rng.random() < timeouts:
            return Info("timeout"), 200_000_000
        return Ok(), int(rng.expovariate(1 / 20e6))

    def moment(item):
        delay = 0 if item.outcome is Outcome.OK else rng.choice([0, 300, 1e9])
        return rng.uniform(item.invoke_index, item.complete_index + delay)

    sent = simulate(catalog.workload("register").main(load), workers=100, answer=answer)
    store, done = {}, []
    for item in sorted(sent.operations, key=moment):
        found = store.get(item.key)
        applied = item.f != "cas" or item.argument[0] == found
        if item.f != "read" and applied:
            store[item.key] = item.argument[1] if item.f == "cas" else item.argument
        answered = replace(item, result=found if item.f == "read" else None, applied=applied)
        done.append(answered if item.outcome is Outcome.OK else item)
    return History.of(done)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "options", [{}, {"concurrent_keys": 1, "ops_per_key": 1000, "count": 4000}], ids=str
)
def test_deletes_of_100_clients_with_timeouts_need_no_porcupine(options):
    history = crowded(1, **options)
    assert any(item.f == "delete" and item.outcome is Outcome.INFO for item in history)
    verdict = judge(history, Linearizable())
    assert verdict.valid, verdict.reasons
    assert verdict.stats["routes"].keys() - {"clusters"} == {"search"}
