"""Runs in virtual time: they are replayed exactly by their seed, and checked like others."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import missing_driver
import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.plugin import implements
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.simulated import Simulated, SimulatedCluster
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate

KINDS = ("partition", "packets", "kill", "pause", "clock", "restart", "reboot", "power", "disk")
PLAN = Plan(
    system="raft",
    workload="register",
    nemeses=KINDS,
    cluster="sim",
    node_count=5,
    time_limit_s=6.0,
    rate_hz=50.0,
    seed=7,
)


STALE = replace(
    catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim"),
    rate_hz=100.0,
    time_limit_s=5.0,
)


def why(result: RunResult) -> str:
    reasons = {
        name: (v.status.value, v.reasons, v.anomalies) for name, v in result.verdicts.items()
    }
    return f"{result.failure}: {reasons}"


def took_hold(result: RunResult) -> set[str]:
    return {event.kind for _, event in result.evidence.faults or () if event.state == "active"}


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_runs_depend_only_on_the_seed() -> None:
    first, again = simulate(PLAN), simulate(PLAN)
    assert first.trace_hash == again.trace_hash
    assert first.evidence.traces == again.evidence.traces
    assert first.evidence.faults == again.evidence.faults
    assert simulate(replace(PLAN, seed=8)).trace_hash != first.trace_hash


SIMULATED = [
    name
    for name in missing_driver.SYSTEMS
    if implements(catalog.system(name, {}, seed=1), Simulated)
]


@pytest.mark.thorough
@pytest.mark.parametrize("name", SIMULATED)
def test_every_system_replays_by_its_seed(name: str) -> None:
    workload = catalog.system(name, {}, seed=1).default_workload
    plan = replace(
        PLAN, system=name, workload=workload, time_limit_s=3.0, nemeses=("partition", "kill")
    )
    first = simulate(plan)
    assert first.failure is None
    assert first.evidence.history
    assert first.trace_hash == simulate(plan).trace_hash


@pytest.mark.thorough
def test_correct_raft_is_valid_under_every_kind_of_fault() -> None:
    results = [simulate(replace(PLAN, seed=seed, time_limit_s=8.0)) for seed in (1, 2, 3)]
    for result in results:
        assert result.failure is None
        assert result.verdicts["raft"].valid, why(result)
        assert result.verdicts["linearizable"].valid, why(result)
        assert result.verdicts["recovery"].valid, why(result)
    # A fault of "the leader" is missed without a leader, so one run may lack a kind.
    assert set().union(*map(took_hold, results)) == set(KINDS)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [
        "stale-read",
        *(
            pytest.param(name, marks=pytest.mark.slow("CI finds each bug with one seed"))
            for name in ("forgotten-vote", "unverified-commit")
        ),
    ],
)
@pytest.mark.parametrize(
    "seed",
    [
        1,
        *(
            pytest.param(n, marks=pytest.mark.slow("CI finds each bug with one seed"))
            for n in (2, 3)
        ),
    ],
)
def test_directed_schedule_finds_its_planted_bug(name: str, seed: int) -> None:
    bug = catalog.bug(name)
    result = simulate(catalog.plan_of_bug(bug, seed=seed, cluster="sim"))
    assert result.failure is None
    assert result.status is Status.INVALID
    found = {anomaly.name for anomaly in result.verdicts[bug.checker].anomalies}
    assert bug.anomaly in found, why(result)


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_stored_run_equals_the_run_in_memory(tmp_path: Path) -> None:
    plan = replace(STALE, seed=3)
    stored = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert stored.failure is None
    assert stored.trace_hash == simulate(plan).trace_hash
    again = check_path(stored.path, CheckOptions())
    assert again.status is stored.status is Status.INVALID
    kept: Any = json.loads((stored.path / "result.json").read_text())
    assert kept["trace_hash"] == stored.trace_hash


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_stored_schedule_replays_with_pinned_targets(tmp_path: Path) -> None:
    from splitbrain.engine.store.run_directory import read_resolved

    plan = replace(STALE, seed=3)
    stored = execute(plan, store=tmp_path, monitor=NullMonitor())
    pinned = simulate(replace(plan, resolved=read_resolved(stored.path), schedule=None))
    assert pinned.trace_hash == stored.trace_hash


HASHED = """
import sys
from dataclasses import replace
from splitbrain.core.run import Plan
from splitbrain.runs.simulate import simulate
plan = Plan(system="raft", workload="register", nemeses=("partition", "kill", "packets", "clock"),
            time_limit_s=6.0, rate_hz=50.0, seed=11)
print(simulate(plan).trace_hash)
"""


@pytest.mark.thorough
def test_runs_do_not_depend_on_hash_order() -> None:
    found = {
        subprocess.run(
            [sys.executable, "-c", HASHED],
            env=os.environ | {"PYTHONHASHSEED": number},
            capture_output=True,
            text=True,
            check=True,
            timeout=120,
        ).stdout
        for number in ("0", "1")
    }
    assert len(found) == 1, found


def test_system_without_simulation_is_rejected(tmp_path: Path) -> None:
    module = tmp_path / "elsewhere.py"
    module.write_text(
        "class Elsewhere:\n"
        "    name = 'elsewhere'\n    facts = {}\n"
        "    def install(self, host, topology): ...\n"
        "    def daemons(self, node, topology): ...\n"
        "    def client(self, vocabulary, topology): ...\n"
    )
    with pytest.raises(UsageError, match="'elsewhere' cannot run in the simulator"):
        prepare(replace(PLAN, system=f"{module}:Elsewhere"))


def test_only_the_simulator_is_a_simulated_cluster() -> None:
    assert implements(catalog.cluster("sim", node_count=3), SimulatedCluster)
    assert not implements(catalog.cluster("embedded", node_count=3), SimulatedCluster)


TURNS = """
import msgspec

from splitbrain.generators import PENDING, Invocation, time_limit
from splitbrain.workloads.register import Register


class RoundRobin(msgspec.Struct, frozen=True):
    turn: int = 0
    is_under_way: bool = False

    def step(self, context):
        if self.is_under_way or context.worker != self.turn % context.workers:
            return PENDING, self
        return Invocation("write", 0, self.turn), RoundRobin(self.turn, True)

    def update(self, context, event):
        return RoundRobin(self.turn + 1)


class Turns(Register):
    def main(self, load):
        return time_limit(RoundRobin(), load.time_limit_s)
"""


@pytest.mark.slow("other cases in CI take all its branches")
def test_workers_see_each_others_events_at_once(tmp_path: Path) -> None:
    (tmp_path / "turns.py").write_text(TURNS)
    plan = Plan(
        system="raft",
        workload=f"{tmp_path}/turns.py:Turns",
        cluster="sim",
        time_limit_s=5.0,
        seed=1,
    )
    history = simulate(plan).evidence.history
    assert history is not None
    assert len(history) > 500  # a write takes a few milliseconds


@pytest.mark.thorough
def test_healing_a_disk_does_not_affect_a_paused_node() -> None:
    paused = Fault(id="p", kind="pause", start=At(1.0), duration_s=3.0, target=["n1"])
    slow = {"shape": "slow", "slow_ms": 5}
    disk = Fault(id="d", kind="disk", start=At(1.5), duration_s=1.0, target=["n1"], params=slow)
    plan = replace(PLAN, nemeses=("pause", "disk"), schedule=Schedule((paused, disk)))
    result = simulate(plan)
    assert took_hold(result) == {"pause", "disk"}, why(result)
    traces = result.evidence.traces or {}
    assert {record["boot"] for record in traces["n1"].records} == {"n1-1"}
