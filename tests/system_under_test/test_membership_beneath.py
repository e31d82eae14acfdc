"""Other systems whose nodes know by a member beneath who is there."""

from typing import Any

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan, RunResult
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.raft.system import RaftSystem

LEADER_DIES = Schedule((Fault(id="dies", kind="kill", start=At(5.0), target="leader"),))


def run(system: str, workload: str, **changes: Any) -> RunResult:
    settings: dict[str, Any] = {
        "nemeses": ("partition", "kill", "pause", "packets"),
        "time_limit_s": 8.0,
        "rate_hz": 30.0,
        "seed": 1,
        "options": {"membership": True},
    }
    plan = Plan(
        system=system, workload=workload, cluster="sim", node_count=5, **{**settings, **changes}
    )
    result = simulate(plan)
    assert result.valid, {name: str(verdict) for name, verdict in result.verdicts.items()}
    return result


def traced(result: RunResult, event: str) -> list[Any]:
    traces = (result.evidence.traces or {}).values()
    records = [record for trace in traces for record in trace.records]
    return sorted((r for r in records if r["event"] == event), key=lambda r: r["boot_ns"])


@pytest.mark.thorough
def test_brokers_send_nothing_to_members_that_are_dead() -> None:
    result = run("pubsub", "topics", nemeses=("partition", "kill"))
    accused = {
        (record["node"], record["member"])
        for record in traced(result, "membership-member")
        if record["status"] != "alive"
    }
    offline = {(r["node"], r["peer"]) for r in traced(result, "peer") if r["status"] == "offline"}
    assert offline
    assert offline <= accused


@pytest.mark.thorough
def test_raft_is_correct_whatever_the_failure_detector_reports() -> None:
    result = run("raft", "register")
    assert traced(result, "membership-doubt")


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_dead_leader_is_replaced_before_the_election_timeout() -> None:
    took_ns = {}
    for membership in (False, True):
        options = {"election_ms": [3000, 4000], "membership": membership}
        result = run(
            "raft",
            "register",
            nemeses=("kill",),
            schedule=LEADER_DIES,
            options=options,
            time_limit_s=20.0,
        )
        first, second = traced(result, "lead")[:2]
        assert first["node"] != second["node"]
        last = max(r["boot_ns"] for r in traced(result, "commit") if r["term"] == first["term"])
        took_ns[membership] = second["boot_ns"] - last
    assert took_ns[True] < 3_000_000_000 <= took_ns[False]


def test_leases_exclude_the_membership_option() -> None:
    with pytest.raises(UsageError, match='false where reads are "lease"'):
        RaftSystem(reads="lease", membership=True)
