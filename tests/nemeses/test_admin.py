"""The faults `admin` and `wipe`, which a system declares, and the crashes that join the first."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, At, DrawContext, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import ALL_DRAWINGS, Plan
from splitbrain.core.schedule_validation import require_startable
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import show_path
from splitbrain.nemeses.schedules.drawing import draw
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

MEMORY = Path(__file__).parents[1] / "testdata" / "plugins" / "memory.py"
OWN = f"""
from splitbrain.catalog.plugins import load_reference

CONTROL = load_reference("{MEMORY}:CONTROL")
STEPS = []

def compact(topology, node):
    STEPS.append(node)
    return "compacted"

def refuse(topology, node):
    raise OSError("not now")

class Administered(load_reference("{MEMORY}:MemorySystem")):
    facts = {{"failover_s": 0.05, "initial": None}}
    admin_commands = {{"compact": compact, "refuse": refuse}}
    kept_by_wipe = ("id",)

    def survives_wipe(self, topology):
        return len(topology.nodes) >= 3

class Files:
    def wipe(self, node, kept):
        return {{"down": sorted(CONTROL.killed), "kept": list(kept)}}

class Cluster(load_reference("{MEMORY}:MemoryCluster")):
    data_files = Files()
"""
SLOW_TO_REFILL = """
class SlowToRefill(Administered):
    facts = {**Administered.facts, "recovery_bound_s": 0.1}
    settle_limit_s = 30.0
    questions = 0

    def unsettled(self, topology):
        self.questions += bool(STEPS)
        return "n2 is behind" if 0 < self.questions < 4 else None

Files.wipe = lambda self, node, kept: STEPS.append(node)
"""


@pytest.fixture
def own(tmp_path: Path) -> Path:
    (tmp_path / "own.py").write_text(OWN)
    catalog.plugins.load_reference(f"{MEMORY}:CONTROL").reset()
    return tmp_path / "own.py"


def plan_of(own: Path, *faults: Fault) -> Plan:
    return Plan(
        system=f"{own}:Administered",
        cluster=f"{own}:Cluster",
        workload="register",
        node_count=3,
        time_limit_s=1.5,
        rate_hz=100.0,
        schedule=Schedule(faults),
    )


def outcomes_of(plan: Plan, store: Path) -> dict[str, Any]:
    """Return the proof of each fault, or why it was missed."""
    result = execute(plan, store=store, monitor=NullMonitor())
    assert result.failure is None
    return {
        event.fault: event.proof or event.error
        for _, event in result.evidence.faults or ()
        if event.state in ("active", "missed")
    }


def fault(kind: str, at_s: float = 0.0, target: Any = ("n2",), **params: Any) -> Fault:
    nodes = target if isinstance(target, str) else [*target]
    name = params.get("command", kind)
    return Fault(id=name, kind=kind, start=At(at_s), duration_s=0.4, target=nodes, params=params)


@pytest.mark.thorough
def test_a_command_is_repeated_and_one_that_fails_is_missed(own: Path, tmp_path: Path) -> None:
    faults = fault("admin", command="compact", every_s=0.01), fault("admin", command="refuse")
    found = outcomes_of(plan_of(own, *faults), tmp_path)
    assert found["compact"] == {"n2": {"command": "compact", "answer": "compacted"}}
    steps: Any = catalog.plugins.load_reference(f"{own}:STEPS")
    assert len(steps) > 1
    assert set(steps) == {"n2"}
    assert "refuse fails on n2: not now" in found["refuse"]


def test_mistakes_are_refused_before_the_run(own: Path) -> None:
    with pytest.raises(UsageError, match=r"there is no command 'compcat'.*compact"):
        prepare(plan_of(own, fault("admin", command="compcat")))
    with pytest.raises(UsageError, match="a wipe hits one node at a time"):
        prepare(plan_of(own, fault("wipe", target="majority")))


@pytest.mark.thorough
def test_a_wipe_waits_until_no_other_fault_is_active(own: Path, tmp_path: Path) -> None:
    found = outcomes_of(plan_of(own, fault("kill", target=["n1"]), fault("wipe", 0.1)), tmp_path)
    assert found["wipe"]["n2"] == {"down": ["n2"], "kept": ["id"]}


@pytest.mark.thorough
def test_a_wiped_node_has_the_settle_limit_to_catch_up(own: Path, tmp_path: Path) -> None:
    own.write_text(OWN + SLOW_TO_REFILL)
    plan = replace(plan_of(own, fault("wipe")), system=f"{own}:SlowToRefill")
    run = execute(plan, store=tmp_path, monitor=NullMonitor())
    (wipe,) = fault_lives(show_path(run.path).evidence.faults)
    assert wipe.is_promised_wipe
    assert wipe.is_refilled


def test_a_system_that_may_not_survive_a_wipe_gets_none(own: Path, tmp_path: Path) -> None:
    plan = replace(plan_of(own, fault("wipe")), node_count=2)
    failure = execute(plan, store=tmp_path, monitor=NullMonitor()).failure
    assert "'wipe' cannot work here: this system does not declare" in str(failure)


@pytest.mark.parametrize("drawing", ALL_DRAWINGS)
def test_crashes_join_repeated_commands_on_the_same_nodes(drawing: str) -> None:
    context = DrawContext(nodes=("n1", "n2", "n3"), time_limit_s=90.0, commands=("a", "b"))
    nemeses = [catalog.nemesis("admin"), catalog.nemesis("restart")]
    schedules = [draw(drawing, nemeses, seed, context) for seed in range(5)]
    joined = []
    for schedule in schedules:
        require_startable(schedule, context.time_limit_s)
        commands = {item.id: item for item in schedule if item.kind == "admin"}
        for crash in (item for item in schedule if "-in-" in item.id):
            assert isinstance(crash.start, After)
            assert crash.target == {"same": crash.start.fault}
            joined.append(commands[crash.start.fault])
            assert crash.start.delay_s < (joined[-1].duration_s or 0)
    assert {item.params["command"] for item in joined} == {"a", "b"}
    assert all(item.params["every_s"] for item in joined)
    assert draw(drawing, nemeses[:1], 0, context).kinds == ("admin",)
