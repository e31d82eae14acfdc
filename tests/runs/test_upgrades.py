"""Nodes are upgraded to another release of their system while clients use it."""

import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.faults.upgrade import Upgrades
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

SYSTEM = f"{Path(__file__).parents[1]}/testdata/plugins/released.py:Released"
PLAN = Plan(system=SYSTEM, workload="register", node_count=2, time_limit_s=8.0, release="1.0")


@pytest.fixture(autouse=True)
def _cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def upgrade(**params: Any) -> Plan:
    fault = Fault(
        id="up", kind="upgrade", start=At(1.0), duration_s=1.0, target="all", params=params
    )
    return replace(PLAN, schedule=Schedule((fault,)))


def events(plan: Plan, store: Path) -> Iterator[Any]:
    """Run a plan; yield the events of its fault, then the result."""
    result = execute(plan, store=store, monitor=NullMonitor())
    assert result.failure is None
    yield from (event for _, event in result.evidence.faults or ())
    yield result


@pytest.mark.embedded
def test_nodes_keep_their_data_and_stay_upgraded(tmp_path: Path) -> None:
    *found, result = events(upgrade(release="2.0"), tmp_path)
    (active,) = (event for event in found if event.state == "active")
    versions = {"before": "released 1.0", "after": "released 2.0"}
    moves = active.proof["moves"]
    assert active.proof == {"n1": versions, "n2": versions, "stays": True, "moves": moves}
    assert [(move["from"], move["to"]) for move in moves] == [("1.0", "2.0")] * 2
    assert found[-1].state == "healed"
    assert result.verdicts["linearizable"].status is Status.VALID


@pytest.mark.embedded
@pytest.mark.parametrize(
    "duration_s",
    [pytest.param(2.0, marks=pytest.mark.slow("CI has the same upgrade without a duration")), None],
)
def test_other_faults_are_healed_while_an_upgrade_waits_for_their_nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, duration_s: float | None
) -> None:
    upgrade_node = Upgrades.__call__

    def needing_n2(upgrades: Upgrades, *arguments: Any) -> Any:
        deadline_s = time.monotonic() + 60
        while not all(upgrades.cluster.daemons.running("n2").values()):
            assert time.monotonic() < deadline_s, "n2 is still paused"
            time.sleep(0.05)
        return upgrade_node(upgrades, *arguments)

    monkeypatch.setattr(Upgrades, "__call__", needing_n2)
    faults = (
        Fault(id="pause", kind="pause", start=At(0.5), duration_s=duration_s, target=["n2"]),
        Fault(
            id="up", kind="upgrade", start=After("pause"), target=["n1"], params={"release": "2.0"}
        ),
        Fault(id="kill", kind="kill", start=After("pause", 0.5), duration_s=0.1, target=["n1"]),
    )
    *found, _ = events(replace(PLAN, schedule=Schedule(faults), time_limit_s=4.0), tmp_path)
    order = [(event.fault, event.state) for event in found if event.state != "planned"]
    assert order.index(("pause", "healing")) < order.index(("up", "active"))
    assert all(fault != "kill" for fault, _ in order[: order.index(("up", "active"))])


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_an_upgrade_that_fails_is_missed_with_the_last_lines_of_the_log(tmp_path: Path) -> None:
    *found, _ = events(upgrade(release="3.0"), tmp_path)
    (missed,) = (event for event in found if event.state == "missed")
    assert missed.error.startswith("n1 cannot start with 3.0 after running 1.0: the daemon")
    assert "unknown format of values.json" in missed.error


def test_the_newest_release_is_the_default(tmp_path: Path) -> None:
    prepared = prepare(upgrade())
    nemesis: Any = prepared.experiment.nemeses["upgrade"]
    assert nemesis.default.release == "3.0"
    assert (tmp_path / "cache/splitbrain/releases/released/3.0/bin/released").exists()
    drawn = prepare(replace(PLAN, nemeses=("upgrade",))).experiment.schedule
    assert {fault.params["release"] for fault in drawn} == {"3.0"}


def test_releases_are_listed_once_for_many_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    releases = prepare(upgrade()).experiment.system.releases
    monkeypatch.setattr(type(releases), "versions", lambda _: ("1.0", "2.0"))
    assert prepare(upgrade()).experiment.nemeses["upgrade"].default.release == "3.0"


@pytest.mark.parametrize(
    ("plan", "reason"),
    [
        (upgrade(release="9.9"), "a local directory has no released 9.9"),
        (upgrade(release="4.0-rc.1"), "has no program released"),
        (replace(upgrade(), release="3.0"), "3.0 is the newest release of released"),
        (replace(upgrade(), system="raft", release=None), "there are no releases of raft"),
        (
            replace(upgrade(), system="raft", release=None, cluster="sim"),
            "'upgrade' cannot work here: splitbrain does not start programs on this cluster",
        ),
    ],
)
def test_what_cannot_be_upgraded_is_refused_before_the_run(plan: Plan, reason: str) -> None:
    with pytest.raises(UsageError) as raised:
        prepare(plan)
    assert reason in str(raised.value)
    assert "\n" not in str(raised.value)
