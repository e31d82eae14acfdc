"""The actor system in virtual time: its workloads stay clean, whatever befalls its nodes."""

from dataclasses import replace
from typing import Any

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.actors.system import ActorSystem

PLAN = Plan(
    system="actors",
    workload="counter",
    nemeses=("partition", "kill", "pause", "packets"),
    cluster="sim",
    node_count=5,
    time_limit_s=5.0,
    rate_hz=60.0,
    seed=1,
)


def run(**changes: Any) -> RunResult:
    return simulate(replace(PLAN, **changes))


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["counter", "ping-chains", "supervision", "accounts"])
def test_all_workloads_are_valid(workload: str) -> None:
    result = run(workload=workload)
    assert result.valid, (result.failure, result.verdicts)
    assert result.verdicts["actors"].stats["handled"]


@pytest.mark.thorough
def test_counters_without_persistence_are_not_accused() -> None:
    kills: dict[str, Any] = {"nemeses": ("kill",), "parameters": {"decrements": 0}}
    result = run(options={"persisted": []}, **kills)
    assert result.verdicts["counter"].valid
    assert "restart after a crash" in result.verdicts["counter"].reasons[0]


@pytest.mark.thorough
def test_a_bank_without_persistence_is_unknown() -> None:
    result = run(workload="accounts", options={"persisted": []}, nemeses=("kill",))
    assert result.verdicts["accounts"].status is Status.UNKNOWN


@pytest.mark.thorough
@pytest.mark.parametrize("overflow", ["newest", "oldest"])
def test_small_mailboxes_lose_messages_and_nothing_else(overflow: str) -> None:
    options = {"mailbox": 1, "overflow": overflow}
    parameters = {"concurrent_chains": 1, "ops_per_chain": 1000}
    result = run(workload="ping-chains", options=options, parameters=parameters, rate_hz=150.0)
    assert result.verdicts["actors"].valid, result.verdicts["actors"]
    assert result.verdicts["actors"].stats["dead_letters"]


@pytest.mark.parametrize(
    ("options", "reported"),
    [
        ({"mailbox": 0}, "mailbox must be an integer, 1 or more, not 0"),
        ({"overflow": "all"}, "overflow must be one of newest, oldest"),
        ({"persisted": ["cat"]}, "persisted must be a list of some of counter"),
        ({"bugs": ["cat"]}, "has no bug 'cat'"),
        ({"persisted": {1}}, "an option cannot be encoded as JSON"),
    ],
)
def test_invalid_options_are_refused(options: dict[str, Any], reported: str) -> None:
    with pytest.raises(UsageError, match=reported):
        ActorSystem(**options)
