"""The list-append workload, against a store that keeps its promise and one that does not."""

from typing import Any

from splitbrain.core.client import Ok, Reply
from splitbrain.core.evidence import from_history
from splitbrain.core.generator import Invocation
from splitbrain.core.history import History
from splitbrain.core.randomness import Keyed
from splitbrain.core.verdict import Verdict
from splitbrain.core.workload import Load
from splitbrain.generators import Ending, simulate
from splitbrain.workloads.list_append import ListAppend

LOAD = Load(seed=1, nodes=("a", "b", "c"), concurrency=6, time_limit_s=2.0, rate_hz=300.0)


class Store:
    """Lists that transactions change at once; half: sometimes the second half comes later."""

    def __init__(self, *, half: bool = False) -> None:
        self.lists: dict[Any, list[Any]] = {}
        self.half = half
        self.late: list[Any] = []

    def __call__(self, invocation: Invocation, rng: Keyed) -> tuple[Reply, int]:
        assert isinstance(invocation.argument, list)
        late, self.late = self.late, []
        for _, key, value in late:
            self.lists.setdefault(key, []).append(value)
        result = []
        for index, (f, key, value) in enumerate(invocation.argument):
            if f == "r":
                result.append([f, key, list(self.lists.get(key, []))])
                continue
            result.append([f, key, value])
            if self.half and index and rng.integer(4, 1) == 0:
                self.late.append([f, key, value])
            else:
                self.lists.setdefault(key, []).append(value)
        return Ok(result), rng.integer(5_000_000, 2)


def judged(store: Store) -> Verdict:
    workload = ListAppend()
    main = simulate(workload.main(LOAD), workers=6, answer=store)
    assert main.ending is Ending.EXHAUSTED
    checker, _ = workload.checkers(LOAD)
    return checker.check(from_history(History.of(main.operations)))


def test_a_store_that_serializes_is_valid():
    verdict = judged(Store())
    assert verdict.valid
    assert verdict.stats["transactions"] > 300


def test_a_transaction_in_two_halves_is_found():
    verdict = judged(Store(half=True))
    assert "internal" in verdict.stats["anomalies"] or "G-single-item" in verdict.stats["anomalies"]
    assert not verdict.valid


def test_every_list_is_read_in_the_end():
    store, workload = Store(), ListAppend()
    simulate(workload.main(LOAD), workers=6, answer=store)
    final = workload.final(LOAD, ())
    assert final is not None
    seen = simulate(final, workers=6, answer=store).operations
    read = {key for item in seen for _, key, _ in item.argument}
    assert set(store.lists) <= read
