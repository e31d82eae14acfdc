"""A system's own order of nodes in an upgrade."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain import catalog
from splitbrain.core.builds import Build
from splitbrain.core.errors import HarnessError, StillInjectingError
from splitbrain.core.facets import Testbed as Facets
from splitbrain.core.fault import ClusterView
from splitbrain.core.nemesis import resolved_by
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.nemeses.restarts import upgrade
from splitbrain.runs.preparation import upgrade_releases
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.upgrade_path import with_upgrade_path
from splitbrain.system_under_test.schedules import fault, schedule
from splitbrain.util.polling import tries

SYSTEMS = Path(__file__).parents[1] / "testdata/plugins/released.py"
NODES = ("n1", "n2", "n3", "n4")


@pytest.fixture
def make_plan(tmp_path):
    source = catalog.system(f"{SYSTEMS}:Released", {}, seed=0).releases
    for number in (1, 2, 3):
        (tmp_path / f"v{number}").mkdir()
        source.fetch(f"{number}.0", tmp_path / f"v{number}")

    def make(system="InOrder", to="v2", **changes):
        builds = {"home": f"{tmp_path}/v1", "upgrade_to": Build(home=f"{tmp_path}/{to}")}
        plan = Plan(system=f"{SYSTEMS}:{system}", workload="register", node_count=4, **builds)
        return replace(plan, **changes)

    return make


class Nodes:
    """Injects the upgrades of a plan without hosts, and notes which nodes move."""

    def __init__(self, plan):
        self.experiment = prepare(plan).experiment
        self.primaries = ("n2",)

    def move(self, change):
        moved = []
        testbed = Mock(spec=Facets, nodes=NODES, pace=1.0, all_rejoined=None)
        testbed.primaries = lambda: self.primaries
        testbed.upgrade = lambda _layer, node, *_: moved.append(node)
        nemesis = self.experiment.nemeses["upgrade"]
        view = ClusterView(nodes=NODES, primaries=self.primaries, rng=Keyed.of(0, change.id))
        resolved = resolved_by(nemesis, change, view)
        for _ in tries(60):
            with suppress(StillInjectingError):
                nemesis.inject(testbed, resolved)
                break
        return moved


def move_all():
    return fault("all", "upgrade", 1, 1, "all")


def list_changes(plan):
    return [step.fault() for scenario in plan.scenarios for step in scenario.injects]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("system", "there", "back"),
    [
        ("InOrder", "n1 n3 n4 n2", "n2 n1 n3 n4"),
        ("InReverse", "n2 n1 n3 n4", "n1 n3 n4 n2"),
        ("FromHome", "n1 n2 n3 n4", "n1 n2 n3 n4"),
    ],
)
def test_nodes_move_in_the_systems_order_and_back_in_reverse(make_plan, system, there, back):
    nodes = Nodes(make_plan(system, schedule=schedule(move_all())))
    assert nodes.move(move_all()) == there.split()
    assert nodes.move(fault("back", "upgrade", 1, 1, "all", rollback=True)) == back.split()


@pytest.mark.thorough
@pytest.mark.parametrize("primary", NODES)
def test_the_path_leaves_whoever_leads_for_the_end(make_plan, primary):
    path = with_upgrade_path(make_plan(seed=1))
    nodes = Nodes(path)
    nodes.primaries = (primary,)
    moved = [nodes.move(change)[0] for change in list_changes(path) if change.kind == "upgrade"]

    half, back, whole = moved[:2], moved[2:4], moved[4:]
    assert len({*half} - {primary}) == 2
    assert sorted(back) == sorted(half)
    assert (sorted(whole), whole[-1]) == ([*NODES], primary)


@pytest.mark.thorough
def test_drawn_upgrades_keep_the_order(make_plan):
    nodes = Nodes(make_plan(nemeses=("upgrade",), time_limit_s=120.0))
    moved = [node for change in nodes.experiment.schedule for node in nodes.move(change)]
    assert (sorted(moved), moved[-1]) == ([*NODES], "n2")


@pytest.mark.parametrize(("to", "position"), [("v2", 2), ("v3", 8)])
def test_other_faults_wait_for_the_last_node_if_the_order_is_needed(make_plan, to, position):
    path = with_upgrade_path(make_plan(to=to, seed=1, nemeses=("kill",), time_limit_s=1.0))
    kinds = ["upgrade"] * 8
    kinds.insert(position, "kill")
    assert [change.kind for change in list_changes(path)] == [*kinds, "stop"]


@pytest.mark.thorough
def test_a_needed_order_cannot_be_broken_and_an_advised_one_can(make_plan, monkeypatch):
    monkeypatch.setattr(upgrade, "_PRIMARY_LIMIT_S", 0.0)

    def only(name, *nodes):
        return fault(name, "upgrade", 1, 1, [*nodes])

    advised = Nodes(make_plan(schedule=schedule(move_all())))
    assert advised.move(only("a", "n2")) == ["n2"]

    needed = Nodes(make_plan(to="v3", schedule=schedule(move_all())))
    assert needed.move(only("a", "n1")) == ["n1"]
    with pytest.raises(HarnessError, match=r"only followers-first: begin with n4$"):
        needed.move(only("b", "n2", "n3"))
    needed.primaries = ()
    with pytest.raises(HarnessError, match="no node reports to be a primary"):
        needed.move(only("c", "n3"))
    needed.primaries = ("n2",)
    assert needed.move(only("d", "n2", "n3", "n4")) == ["n3", "n4", "n2"]


def test_random_upgrades_of_redis_stay_within_its_minor_release(monkeypatch):
    monkeypatch.setattr(upgrade_releases, "_list_final_versions", lambda _: ["7.4.7", "8.8.0"])
    plan = Plan(system="redis", workload="register", release="7.4.0")
    system = catalog.system("redis", {}, seed=0)
    assert upgrade_releases._find_newest_release(plan, system) == "7.4.7"


@pytest.mark.parametrize("versions", ["2.10.22 2.11.17 2.15.4", "2.10.22 2.15.4"])
def test_random_upgrades_go_against_advice_only_if_nothing_else_is_newer(monkeypatch, versions):
    monkeypatch.setattr(upgrade_releases, "_list_final_versions", lambda _: versions.split())
    plan = Plan(system="nats", workload="register", release="2.10.22")
    system = catalog.system("nats", {}, seed=0)
    assert upgrade_releases._find_newest_release(plan, system) == versions.split()[1]
