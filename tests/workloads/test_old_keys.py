"""Loads return to keys of all ages, with bounded memory and histories that stay checkable."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.core.client import Info, Ok
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.workload import Load
from splitbrain.generators import simulate
from splitbrain.generators.old_keys import QUEUE_LENGTH, OldKeys
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.workloads.keyed import UNKNOWN_LIMIT, gets_short_turns

SHORT_LIVES = {
    **dict.fromkeys(("register", "quorum-register", "deletions"), "ops_per_key"),
    **dict.fromkeys(("set", "counter", "queue", "log"), "ops_per_key"),
    "cart": "ops_per_cart",
    "ping-chains": "ops_per_chain",
    "supervision": "ops_per_family",
    "list-append": "txns_per_set",
    "sessions": "ops_per_set",
    "causal-chains": "ops_per_ring",
    "long-fork": "reads",
}
LOAD = Load(seed=1, nodes=("n1",), concurrency=1, time_limit_s=1, rate_hz=800)


def operations(name: str, load: Load = LOAD, **options: Any) -> Sequence[Operation]:
    params = {SHORT_LIVES[name]: 4 if name == "long-fork" else 12, **load.params}
    main = catalog.workload(name).main(replace(load, params=params))
    return simulate(main, workers=load.concurrency, **options).operations


def rests(done: Sequence[Any]) -> list[tuple[int, Operation]]:
    """Return each further use of a key, with the number of operations since the one before."""
    uses = defaultdict(list)
    for index, one in enumerate(done):
        for key in [step[1] for step in one.argument] if one.f == "txn" else [one.key]:
            uses[key].append(index)
    return [(late - early, done[late]) for own in uses.values() for early, late in pairwise(own)]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("name", SHORT_LIVES)
def test_a_load_returns_to_old_keys(name: str):
    assert max(rest for rest, _ in rests(operations(name))) > 150


@pytest.mark.parametrize("name", ["register", "deletions"])
def test_an_old_register_is_read_and_then_overwritten_deleted_and_created(name: str):
    done = operations(name, replace(LOAD, functions=frozenset({"read", "write", "delete"})))
    returns = [one for rest, one in rests(done) if rest > 1]
    assert {one.f for one in returns} == {"read"}
    changes = [one for one in done if one.f != "read"]
    pairs = {
        (changes[changes.index(one) - rest].f, one.f) for rest, one in rests(changes) if rest > 20
    }
    assert pairs >= {("write", "write"), ("write", "delete"), ("delete", "write")}
    written = Counter((one.key, one.argument) for one in done if one.f == "write")
    assert max(written.values()) == 1
    assert len({one.key for one in returns}) < 0.8 * len({one.key for one in done})


def test_registers_with_long_histories_are_not_deleted():
    done = operations("register", replace(LOAD, functions=frozenset({"read", "write", "delete"})))
    assert {gets_short_turns(int(str(one.key))) for one in done if one.f == "delete"} == {True}


def test_unknown_outcomes_retire_a_key_even_after_its_turn():
    def answer(_: Any, rng: Keyed) -> Any:
        return (Ok(), 10) if rng.integer(6) else (Info("timeout"), 20_000_000)

    load = replace(LOAD, concurrency=12, params={"concurrent_keys": 2})
    done = operations("register", load, answer=answer)
    ends = defaultdict(list)
    for one in done:
        assert sum(end < one.invoke_index for end in ends[one.key]) < UNKNOWN_LIMIT
        if one.outcome is Outcome.INFO:
            ends[one.key].append(one.complete_index)


def test_few_keys_rest_and_they_have_all_ages():
    old: OldKeys[int] = OldKeys(Keyed.of(1))
    ages = set()
    for turn in range(10_000):
        due, old = old.after_turn(turn, was_first=True).take()
        if due is not None and turn > 5000:
            ages.add((turn - due).bit_length())
    assert ages >= {*range(2, 14)}
    assert max(map(len, old.queues)) == QUEUE_LENGTH


@pytest.mark.parametrize(
    ("changes", "deletes"),
    [
        ({}, True),
        ({"parameters": {"consistency": "sequential"}}, False),
        ({"checkers": ("regular",)}, False),
    ],
)
def test_registers_are_deleted_only_if_every_checker_can_judge_that(changes: Any, deletes: bool):
    plan = Plan(system="raft", workload="register", cluster="sim")
    experiment = prepare(replace(plan, **changes)).experiment
    assert ("delete" in experiment.vocabulary) is deletes
    assert ("delete" in (experiment.load.functions or ())) is deletes
