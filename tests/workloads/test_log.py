"""The log workload, against logs that keep what they are given and logs that do not."""

from collections import defaultdict
from typing import Any

import pytest
from side_by_side import Driver

from splitbrain.core.client import Info, Ok, Reply
from splitbrain.core.evidence import Evidence
from splitbrain.core.generator import Invocation
from splitbrain.core.journal import Phase
from splitbrain.core.workload import Load
from splitbrain.workloads.log import Logs

LOAD = Load(seed=1, nodes=("a", "b", "c"), concurrency=6, time_limit_s=8.0, rate_hz=300.0)


class Streams:
    """Logs in memory, whose offsets have gaps. fault: what happens to every tenth operation."""

    def __init__(self, fault: str | None = None) -> None:
        self.logs: dict[Any, list[Any]] = defaultdict(list)
        self.positions: dict[Any, int] = {}
        self.fault = fault
        self.requests = 0

    def __call__(self, process: int, invocation: Invocation) -> Reply:
        self.requests += 1
        log, argument = self.logs[invocation.key], invocation.argument
        fault = self.fault if self.requests % 10 == 0 else None
        if invocation.f == "send":
            offset = log[-1][0] + 1 + self.requests % 3 if log else 5
            if fault != "loses":
                log.append([offset, argument])
            if fault == "doubles":
                log.append([offset + 1, argument])
            return Ok(offset)
        at = process, invocation.key
        start = self.positions.get(at, 0) if argument is None else argument
        if self.requests % 97 == 0:
            return Info("it did not answer in time")
        found = [entry for entry in log if entry[0] >= start][:7]
        if fault == "skips":
            found = found[1:]
        if fault == "goes back" and start:
            found = [entry for entry in log if entry[0] < start][-1:]
        if found:
            self.positions[at] = found[-1][0] + 1
        return Ok([list(entry) for entry in found])


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("fault", "name"),
    [
        (None, None),
        ("loses", "lost-write"),
        ("doubles", "duplicate"),
        ("skips", "poll-skip"),
        ("goes back", "nonmonotonic-poll"),
    ],
)
def test_what_a_log_does_wrong_is_found(fault, name):
    driver, workload = Driver(Streams(fault)), Logs()
    driver.run(workload.main(LOAD))
    keys = list(dict.fromkeys(item.key for item in driver.operations))
    final = workload.final(LOAD, keys)
    assert final is not None
    began = driver.run(final)
    phases = ((began, Phase(name="final", time_ns=0, settled=True)),)
    checker, _ = workload.checkers(LOAD)
    verdict = checker.check(Evidence(history=driver.history(), phases=phases))
    assert name is None or name in {anomaly.name for anomaly in verdict.anomalies}
    assert verdict.valid is (fault is None), verdict
    assert len(keys) > 2
