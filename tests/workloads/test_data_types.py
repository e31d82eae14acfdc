"""Workloads of data types, each against a store that keeps its promise and one that does not."""

from collections.abc import Callable, Mapping
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.core.client import Ok, Reply
from splitbrain.core.evidence import from_history
from splitbrain.core.generator import Invocation
from splitbrain.core.history import History
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.randomness import Keyed
from splitbrain.core.verdict import Verdict
from splitbrain.core.workload import Load
from splitbrain.generators import Ending, simulate

LOAD = Load(seed=1, nodes=("a", "b", "c"), concurrency=6, time_limit_s=3.0, rate_hz=200.0)

Answer = Callable[[Any, Invocation, bool], Any]
"""What a store of one type answers; it is given its state, and whether to do wrong this time."""


def of_set(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    elements = state.setdefault(invocation.key, [])
    if invocation.f == "read":
        return [*elements]
    if not wrong:
        elements.append(invocation.argument)
    return None


def of_counter(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    if invocation.f != "read" and not wrong:
        state[invocation.key] = state.get(invocation.key, 0) + (
            1 if invocation.f == "increment" else -1
        )
    return state.get(invocation.key, 0) if invocation.f == "read" else None


def of_bank(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    balances = state.setdefault("all", dict(OPENING_BALANCES))
    if invocation.f == "read":
        return dict(balances)
    argument: Any = invocation.argument
    if balances[argument["from"]] >= argument["amount"]:
        balances[argument["from"]] -= argument["amount"]
        balances[argument["to"]] += 0 if wrong else argument["amount"]
        return None
    return False


def of_ids(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    state["last"] = state.get("last", 0) + (not wrong)
    return state["last"]


def of_groups(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    """Let writes be seen by even and by odd readers first, where it does wrong."""
    seen = []
    for f, key, value in invocation.argument:  # type: ignore[union-attr, misc]
        if f == "w":
            state[key] = value
        hidden = f == "r" and wrong and key % 2 == state.setdefault("turn", 0)
        seen.append([f, key, None if hidden else state.get(key)])
    state["turn"] = 1 - state.get("turn", 0)
    return seen


def of_old_counts(state: dict[Any, Any], invocation: Invocation, wrong: bool) -> Any:
    count = of_counter(state, invocation, wrong=False)
    return count - 1 if wrong and count else count


STORES: Mapping[str, tuple[Answer, str]] = {
    "set": (of_set, "stale-read"),
    "counter": (of_counter, "out-of-bounds"),
    "bank": (of_bank, "wrong-total"),
    "unique-ids": (of_ids, "duplicate-id"),
    "long-fork": (of_groups, "long-fork"),
    "monotonic": (of_old_counts, "nonmonotonic-value"),
}


def judged(name: str, answer: Answer, *, one_wrong_in: int = 0) -> Verdict:
    """Run a workload against a store, with its final reads."""
    workload, state = catalog.workload(name), dict[Any, Any]()

    def store(invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:
        wrong = one_wrong_in > 0 and rng.integer(one_wrong_in, 1) == 0
        result = answer(state, invocation, wrong)
        reply = Ok(applied=False) if result is False else Ok(result)
        return reply, rng.integer(10**6, 2)

    main = simulate(workload.main(LOAD), workers=6, answer=store)
    assert main.ending is Ending.EXHAUSTED
    used = dict.fromkeys(item.key for item in main.operations if item.key is not None)
    final = workload.final(LOAD, [*used])
    assert final is not None
    assert simulate(final, workers=6, answer=store).operations
    checker = workload.checkers(LOAD)[0]
    return checker.check(from_history(History.of(main.operations)))


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("name", STORES)
def test_a_store_that_keeps_its_promise_is_valid(name: str) -> None:
    assert judged(name, STORES[name][0]).valid


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("name", STORES)
def test_a_store_that_does_not_is_found(name: str) -> None:
    answer, anomaly = STORES[name]
    verdict = judged(name, answer, one_wrong_in=20)
    assert anomaly in {found.name for found in verdict.anomalies}
