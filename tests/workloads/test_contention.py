"""The default load makes operations overlap, and a run without overlaps says so."""

import random
from collections.abc import Mapping
from dataclasses import replace
from itertools import permutations
from typing import Any

import pytest
from scaling import scaled

from splitbrain import catalog
from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS
from splitbrain.checkers.every_run import overlaps
from splitbrain.checkers.every_run.overlaps import Overlaps, count_overlaps
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.core.workload import Load
from splitbrain.generators import simulate
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.simulate import simulate as simulate_run
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed

RACING = [
    name
    for name in dict.fromkeys((*catalog.WORKLOADS, *MAELSTROM_WORKLOADS))
    if getattr(catalog.workload(name), "needs_contention", False)
]
NO_OVERLAP = "no two operations on a key overlapped"


def keys_of(operation: Any) -> set[Any]:
    is_txn = operation.f == "txn"
    return {micro[1] for micro in operation.argument} if is_txn else {operation.key}


def instant_history(name: str, *, nodes: int, seed: int, **load: Any) -> History:
    """Return what a workload does to a system that answers within a microsecond."""
    names = tuple(f"n{number}" for number in range(nodes))
    main = catalog.workload(name).main(Load(seed=seed, nodes=names, concurrency=10, **load))
    done = simulate(main, workers=10).operations
    return History.of(replace(one, node=names[one.process % nodes]) for one in done)


@pytest.mark.parametrize("name", RACING)
def test_even_the_shortest_and_slowest_load_overlaps(name: str):
    for seed in range(scaled(30)):
        history = instant_history(name, nodes=5, seed=seed, time_limit_s=0.1, rate_hz=1.0)
        assert count_overlaps(history).on_key >= 2


@pytest.mark.parametrize("nodes", [1, 3, 5])
@pytest.mark.parametrize("rate_hz", [2.0, 100.0])
def test_a_fast_system_meets_overlaps_at_one_node_and_at_several(nodes: int, rate_hz: float):
    history = instant_history(
        "register", nodes=nodes, seed=1, time_limit_s=400 / rate_hz, rate_hz=rate_hz
    )
    found = count_overlaps(history)
    assert 360 < len(history) < 440  # bursts keep the rate
    assert found.at_node > len(history) / 8
    assert found.on_key > len(history) / 2
    assert (found.on_key > found.at_node) == (nodes > 1)
    assert found.on_key < len(history)  # some operations still run alone


def random_history(rng: random.Random, *, transactions: bool) -> list[Operation]:
    count = rng.randint(1, 9)
    indexes = rng.sample(range(100), 2 * count)
    operations = []
    for process in range(count):
        begin, end = sorted(indexes[2 * process : 2 * process + 2])
        is_open = rng.random() < 0.1
        micro = [["r", rng.randrange(5), None] for _ in range(rng.randint(1, 3))]
        operations.append(
            Operation(
                process=process,
                session=process,
                node=rng.choice(["a", "b", None]),
                f="txn" if transactions else "read",
                key=None if transactions else rng.choice([0, 1, "x", None]),
                argument=micro if transactions else None,
                outcome=Outcome.INFO if is_open else Outcome.OK,
                invoke_index=begin,
                complete_index=None if is_open else end,
            )
        )
    return operations


@pytest.mark.parametrize("transactions", [False, True])
@pytest.mark.parametrize("rows_at_once", [2, 1000])
def test_the_count_agrees_with_a_look_at_all_pairs(
    transactions: bool, rows_at_once: int, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(overlaps, "_ROWS_AT_ONCE", rows_at_once)
    for seed in range(scaled(300)):
        operations = random_history(random.Random(seed), transactions=transactions)
        pairs = [
            (one, other)
            for one, other in permutations(operations, 2)
            if keys_of(one) & keys_of(other)
            and one.invoke_index < (other.complete_index or 100)
            and other.invoke_index < (one.complete_index or 100)
        ]
        on_key = {one.process for one, _ in pairs}
        at_node = {one.process for one, other in pairs if one.node == other.node}
        assert count_overlaps(History.of(operations)) == Overlaps(len(on_key), len(at_node)), seed


def short_plan(**options: Any) -> Plan:
    given: Mapping[str, Any] = {"nemeses": (), "node_count": 3, "time_limit_s": 2.0, **options}
    return make_plan(PlanOptions(cluster="sim", seed=1, **given))


def test_a_default_run_counts_its_overlaps():
    result = simulate_run(short_plan())
    figures = result.verdicts["stats"].stats
    assert result.valid
    assert figures["overlapping_operations"] >= figures["overlapping_at_one_node"] > 20
    assert not [line for line in result.warnings if NO_OVERLAP in line]


@pytest.mark.parametrize("chosen", [{"concurrency": 1}, {"parameters": {"concurrent_keys": 10}}])
def test_a_chosen_load_without_overlaps_gets_a_warning(chosen: Mapping[str, Any]):
    result = simulate_run(short_plan(node_count=1, **chosen))
    assert result.valid
    assert result.verdicts["stats"].stats["overlapping_operations"] == 0
    assert [line for line in result.warnings if NO_OVERLAP in line]


def test_a_default_load_without_overlaps_is_unknown(monkeypatch: pytest.MonkeyPatch):
    register = type(catalog.workload("register"))
    main = register.main
    monkeypatch.setattr(
        register, "main", lambda self, load: main(self, replace(load, contended=False))
    )
    result = simulate_run(short_plan(node_count=1))
    assert result.status is Status.UNKNOWN
    assert NO_OVERLAP in result.verdicts["stats"].reasons[0]


def test_a_plan_without_contention_needs_no_overlap():
    result = simulate_run(replace(short_plan(node_count=1), contended=False))
    assert result.valid
    assert not result.warnings
    assert result.verdicts["stats"].stats["overlapping_operations"] == 0


def test_every_node_has_two_clients_unless_their_number_is_given():
    assert short_plan(node_count=9).concurrency == 18
    assert short_plan(node_count=25).concurrency == 18
    assert short_plan(node_count=9, concurrency=4).concurrency == 4
    for seed in range(10):
        drawn = vary_plan_by_seed(short_plan(node_count=5), seed)
        assert drawn.concurrency >= 2 * drawn.node_count


@pytest.mark.parametrize(
    ("nodes", "workers", "widest"),
    [(1, 10, 5), (3, 10, 10), (9, 18, 18), (9, 35, 18), (25, 50, 25)],
)
def test_a_key_has_few_enough_clients_to_be_checked(nodes: int, workers: int, widest: int):
    names = tuple(map(str, range(nodes)))
    load = Load(seed=1, nodes=names, concurrency=workers, time_limit_s=0.1)
    clients: dict[Any, set[int]] = {}
    for one in simulate(catalog.workload("register").main(load), workers=workers).operations:
        clients.setdefault(one.key, set()).add(one.process)
    assert max(map(len, clients.values())) == widest
