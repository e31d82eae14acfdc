"""The mutex workload, against locks that exclude each other's holders and locks that do not."""

from typing import Any

import pytest
from side_by_side import Driver

from splitbrain.core.client import Ok, Reply
from splitbrain.core.evidence import from_history
from splitbrain.core.generator import Invocation
from splitbrain.core.workload import Load
from splitbrain.workloads.mutex import Mutexes

LOAD = Load(seed=1, nodes=("a", "b", "c"), concurrency=6, time_limit_s=60.0)


class Locks:
    """Locks in memory with fencing tokens. fault: what happens now and then."""

    def __init__(self, fault: str | None = None) -> None:
        self.holders: dict[Any, int] = {}
        self.fault = fault
        self.granted = 0

    def __call__(self, process: int, invocation: Invocation) -> Reply:
        key = invocation.key
        if invocation.f == "release":
            if self.holders.get(key) != process:
                return Ok(applied=False)
            del self.holders[key]
            return Ok()
        if key in self.holders and not (self.fault == "shares" and self.granted % 7 == 0):
            return Ok(applied=False)
        self.holders[key] = process
        self.granted += 1
        return Ok(self.granted // 5 if self.fault == "repeats" else self.granted)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("fault", "name"),
    [(None, None), ("shares", "mutual-exclusion-violation"), ("repeats", "nonmonotonic-token")],
)
def test_what_a_lock_does_wrong_is_found(fault, name):
    driver, workload = Driver(Locks(fault)), Mutexes()
    driver.run(workload.main(LOAD))
    final = workload.final(LOAD, ())
    assert final is not None
    driver.run(final)
    checker, _ = workload.checkers(LOAD)
    verdict = checker.check(from_history(driver.history()))
    assert {anomaly.name for anomaly in verdict.anomalies} == ({name} if name else set())
    assert int(str(verdict.stats["held"])) > 50
