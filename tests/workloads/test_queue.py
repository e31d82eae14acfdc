"""The queue workload, against queues that keep what they promise and queues that do not."""

from collections import defaultdict
from typing import Any

import pytest
from side_by_side import Driver

from splitbrain.core.client import Info, Ok, Reply
from splitbrain.core.evidence import Evidence
from splitbrain.core.generator import Invocation
from splitbrain.core.journal import Phase
from splitbrain.core.verdict import Verdict
from splitbrain.core.workload import Load
from splitbrain.workloads.queue import Queues

LOAD = Load(seed=1, nodes=("a", "b", "c"), concurrency=6, time_limit_s=8.0, rate_hz=300.0)


class Broker:
    """Queues in memory. fault: what is the matter with every tenth element."""

    def __init__(self, fault: str | None = None) -> None:
        self.queues: dict[Any, list[Any]] = defaultdict(list)
        self.fault = fault
        self.requests = 0

    def __call__(self, process: int, invocation: Invocation) -> Reply:
        self.requests += 1
        queue, item = self.queues[invocation.key], invocation.argument
        is_odd = self.requests % 10 == 0
        if invocation.f == "enqueue":
            if self.fault == "loses" and is_odd:
                return Ok()
            queue.insert(0 if self.fault == "overtakes" and is_odd else len(queue), item)
            return Ok()
        if invocation.f == "drain":
            taken, queue[:] = list(queue), []
            return Ok(taken)
        if self.requests % 97 == 0:
            del queue[:1]
            return Info("it did not answer in time")
        if not queue:
            return Ok(applied=False)
        return Ok(queue[0] if self.fault == "doubles" and is_odd else queue.pop(0))


def judged(fault: str | None, *, drains: bool, **params: Any) -> Verdict:
    functions = frozenset({"enqueue", "dequeue", *(["drain"] if drains else [])})
    load = Load(**{**_fields(LOAD), "functions": functions, "params": params})
    driver, workload = Driver(Broker(fault)), Queues()
    driver.run(workload.main(load))
    keys = list(dict.fromkeys(item.key for item in driver.operations))
    assert len(keys) > 2
    final = workload.final(load, keys)
    assert final is not None
    began = driver.run(final)
    phases = ((began, Phase(name="final", time_ns=0, settled=True)),)
    checker, _ = workload.checkers(load)
    return checker.check(Evidence(history=driver.history(), phases=phases))


def _fields(load: Load) -> dict[str, Any]:
    return {name: getattr(load, name) for name in load.__slots__}


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("drains", [True, False])
@pytest.mark.parametrize(
    ("fault", "holds", "name"),
    [
        (None, "fifo-queue", None),
        ("overtakes", "unordered-queue", "reordered-delivery"),
        ("doubles", "total-queue", "duplicate-delivery"),
        ("loses", "none", "lost-message"),
    ],
)
def test_what_a_queue_does_wrong_is_found(fault, holds, name, drains):
    verdict = judged(fault, drains=drains, model="fifo-queue")
    assert verdict.stats["holds"] == holds
    assert {anomaly.name for anomaly in verdict.anomalies} == ({name} if name else set())
    assert verdict.valid is (fault is None)
