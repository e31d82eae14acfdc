"""Rolling restarts, and the way from one's own build to another and back."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain import DaemonSpec, StepError, catalog, fault_lives
from splitbrain.cli.options import parse_build
from splitbrain.cli.trust import needing_trust
from splitbrain.cluster.sim.hosts import SimDaemons
from splitbrain.core.builds import Build, name_build
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import ClusterView
from splitbrain.core.nemesis import resolved_by
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFault, Inject, Scenario, Sleep
from splitbrain.core.verdict import Status
from splitbrain.engine.report.explanation.fault_effect import hit_text
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import plan_from_value, plan_to_value
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.upgrade_path import count_upgrade_paths, with_upgrade_path
from splitbrain.search.planner.planner import Planner
from splitbrain.system_under_test.schedules import fault, schedule

SYSTEMS = Path(__file__).parents[1] / "testdata/plugins/released.py"


@pytest.fixture
def homes(tmp_path):
    """Return the directories of three builds. The third does not start on old data."""
    source = catalog.system(f"{SYSTEMS}:Released", {}, seed=0).releases
    for number in (1, 2, 3):
        (tmp_path / f"v{number}").mkdir()
        source.fetch(f"{number}.0", tmp_path / f"v{number}")
    return {number: str(tmp_path / f"v{number}") for number in (1, 2, 3)}


@pytest.fixture
def plan(homes):
    return Plan(
        system=f"{SYSTEMS}:FromHome",
        workload="register",
        node_count=4,
        nemeses=("kill",),
        time_limit_s=3.0,
        home=homes[1],
        upgrade_to=Build(home=homes[2]),
    )


def trace_path(plan):
    """Return each fault of a plan with the nodes that have the new build after it."""
    upgraded = set()
    steps = []
    for scenario in plan.scenarios:
        for step in scenario.injects:
            if step.params.get("rollback"):
                upgraded = upgraded - {*step.target}
            elif step.kind == "upgrade":
                upgraded = upgraded | {*step.target}
            steps.append((step, upgraded))
    return steps


@pytest.mark.parametrize(
    ("system", "seed", "counts", "runs"),
    [
        ("FromHome", 0, [1, 2, 2, 1, 0, 0], 2),
        ("FromHome", 1, [1, 2, 2, 1, 0, 1, 2, 3, 4, 4], 2),
        ("OneWay", 0, [1, 2, 2, 3, 4, 4], 1),
    ],
)
def test_the_path_has_faults_halfway_and_ends_with_a_full_restart(plan, system, seed, counts, runs):
    plan = replace(plan, system=f"{SYSTEMS}:{system}", seed=seed)
    path = with_upgrade_path(plan)
    steps = trace_path(path)

    assert [len(upgraded) for _, upgraded in steps] == counts
    assert steps[2][0].kind == "kill"
    assert (steps[-1][0].kind, steps[-1][0].target) == ("stop", ["n1", "n2", "n3", "n4"])
    assert count_upgrade_paths(plan) == runs
    assert with_upgrade_path(path) == path == plan_from_value(plan_to_value(path))


def test_each_node_is_once_ahead_of_another(plan):
    steps = trace_path(with_upgrade_path(replace(plan, seed=1)))
    assert len({node for _, upgraded in steps if len(upgraded) < 4 for node in upgraded}) == 4


@pytest.mark.thorough
def test_a_hunt_has_its_faults_while_versions_are_mixed(plan, tmp_path):
    planner = Planner([plan], tmp_path / "store")
    for seed in range(7):
        steps = trace_path(planner.choose_plan(seed))
        assert {len(upgraded) for step, upgraded in steps if step.kind == "kill"} == {2}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("build", "nodes"),
    [(None, ("n2", "n3", "n4")), (Build(options={"election_ms": 777}, role="db"), ("n1",))],
)
def test_only_the_nodes_of_the_builds_system_are_upgraded(plan, build, nodes):
    plan = replace(plan, system=f"{SYSTEMS}:WithRoles", seed=1, upgrade_to=build or plan.upgrade_to)
    experiment = prepare(with_upgrade_path(plan)).experiment
    assert trace_path(experiment.plan)[-1][1] == {*nodes}

    nemesis = experiment.nemeses["upgrade"]
    topology = experiment.cluster.topology
    view = ClusterView(nodes=topology.nodes, primaries=(), rng=Keyed.of(0), roles=topology.roles)
    everyone = fault("up", "upgrade", 1, 1, "all", spared=True)
    assert resolved_by(nemesis, everyone, view).nodes == nodes
    with pytest.raises(UsageError, match="the build is not for"):
        resolved_by(nemesis, fault("up", "upgrade", 1, 1, "api" if build else "db"), view)

    new = nemesis.builds.create_system(plan.upgrade_to)
    for node in ("n1", "n2"):
        old_argv = experiment.system.daemons(node, topology)[0].argv
        assert (new.daemons(node, topology)[0].argv != old_argv) == (node in nodes)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"upgrade_to": Build(options={"colour": "red"})}, "the build that the run begins with"),
        ({"upgrade_to": Build(options={"colour": "blue"})}, "changes no daemon"),
        ({"upgrade_to": Build(options={"color": "blue"})}, "colour"),
        ({"upgrade_to": Build(home="/no/such/build")}, "there is no /no/such/build"),
        ({"upgrade_to": Build(release="2")}, "no releases .* --upgrade-to PATH"),
        ({"upgrade_to": Build(home="/usr", role="api")}, "there is no role 'api'"),
        ({"upgrade_to": None, "nemeses": ("upgrade",)}, "--upgrade-to PATH"),
        ({"schedule": schedule(fault("f", "kill", 1, 1, "one"))}, "no fault of the kind `upgrade`"),
        (
            {"schedule": schedule(fault("f", "upgrade", 1, 1, "one", rollback=True, home="/usr"))},
            "'f': `rollback` returns to",
        ),
    ],
)
def test_an_upgrade_that_would_test_nothing_is_refused(plan, changes, reason):
    with pytest.raises(UsageError, match=reason):
        prepare(with_upgrade_path(replace(plan, **changes)))


def test_the_option_takes_releases_paths_options_and_a_role(homes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert parse_build(["3.7.5@db"]) == Build(release="3.7.5", role="db")
    assert parse_build(["v2", "log=/a"]) == Build(home=homes[2], options={"log": "/a"})
    assert parse_build(['to="me@home"']) == Build(options={"to": "me@home"})
    with pytest.raises(UsageError, match="one build"):
        parse_build(["v2", "v3"])


def test_a_build_is_named_by_what_differs():
    old = Build(home="/src/v1/bin/db", options={"cache": False, "port": 1})
    new = Build(home="/src/v2/bin/db", options={"cache": True, "port": 1})
    assert name_build(old, new) == "v1 cache=false"
    assert name_build(Build(), Build(release="2", home="/2")) == "the installed build"


@pytest.mark.parametrize(
    ("build", "asked"),
    [({"home": "bin"}, ["bin"]), ({"options": {"run": "a b"}}, ["a b"]), ({"release": "1.2"}, [])],
)
def test_the_builds_of_other_people_need_trust(build, asked):
    step = Inject("up", "upgrade", "all", build)
    for changes in (
        {"upgrade_to": Build(**build)},
        {"schedule": schedule(step.fault())},
        {"scenarios": (Scenario("up", (step,)),)},
    ):
        assert [*needing_trust([Plan(system="etcd", workload="register", **changes)])] == asked


@pytest.mark.thorough
def test_a_missed_step_ends_the_path_and_makes_the_run_unknown(tmp_path):
    def require(name, target):
        steps = (Inject(name, "kill", target), AwaitFault(name), Sleep(3))
        return Scenario(name, steps, when="last", is_required=True)

    scenarios = (require("a", "one"), require("b", {"same": "nothing"}), require("c", "one"))
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=3, rate_hz=30)
    plan = replace(plan, nemeses=("kill",), scenarios=scenarios, time_limit_s=1, overtime=True)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())

    assert [life.id for life in fault_lives(result.evidence.faults)] == ["a", "b"]
    assert result.verdicts["faults"].status is Status.UNKNOWN
    assert any("stopped at b" in reason for reason in result.verdicts["faults"].reasons)


@pytest.mark.thorough
@pytest.mark.parametrize("min_ready_s", [0, 6])
def test_a_rolling_restart_stops_a_node_only_while_all_run(tmp_path, monkeypatch, min_ready_s):
    stops = []
    terminate = SimDaemons.terminate

    def record(daemons, layer, nodes, **_):
        stops.append((nodes, all(node.runs for node in daemons.nodes.values())))
        return terminate(daemons, layer, nodes)

    monkeypatch.setattr(SimDaemons, "terminate", record)
    runner = Runner(cluster="sim", store=tmp_path, seed=1)
    with runner.start(system="raft", nodes=3, rate=10) as cluster:
        cluster.wait_for_operations(20)
        cluster.rolling_restart(min_ready_s=min_ready_s)
        cluster.wait_for_operations(20)

    assert stops == [(["n1"], True), (["n2"], True), (["n3"], True)]
    (life,) = fault_lives(cluster.result.result.evidence.faults)
    assert life.proved_ns - life.begun_ns >= 3 * min_ready_s * 1e9


@pytest.mark.thorough
@pytest.mark.embedded
def test_nodes_move_to_other_builds_and_options_and_back(homes, tmp_path):
    def describe(node):
        script = "cat /opt/deployed/colour; grep -o '[123][.]0' /opt/deployed/server | head -1"
        return cluster.run(node, script).stdout.strip()

    runner = Runner(cluster="embedded", store=tmp_path / "store", seed=1)
    system = f"{SYSTEMS}:Copied"
    with runner.start(
        system=system, nodes=2, rate=20, home=homes[1], upgrade_to=homes[2]
    ) as cluster:
        (move,) = cluster.upgrade("n1").proof["moves"]
        cluster.upgrade("n2", options={"colour": "blue"})
        assert (move["from"], move["to"]) == ("v1", "v2")
        assert [describe("n1"), describe("n2")] == ["red2.0", "blue1.0"]
        with pytest.raises(UsageError, match="before they start"):
            cluster.upgrade(home=homes[3])

        cluster.rollback()
        assert [describe("n1"), describe("n2")] == ["red1.0", "red1.0"]
        assert cluster.rolling_restart().nodes == ("n1", "n2")
        cluster.wait_for_operations(20)


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_the_next_node_waits_until_the_last_has_rejoined(homes, tmp_path, monkeypatch):
    # The cluster is whole at first. Each restarted node is silent, then joining, and then back.
    answers_per_call = [True, *[OSError(), False, True] * 2]
    ask = Mock(side_effect=answers_per_call * 2)
    system = f"{SYSTEMS}:FromHome"
    system_class = type(catalog.system(system, {}, seed=0).__wrapped__)
    monkeypatch.setattr(system_class, "all_rejoined", lambda _self, _topology: ask())

    runner = Runner(cluster="embedded", store=tmp_path / "store", seed=1)
    with runner.start(
        system=system, nodes=2, rate=20, home=homes[1], upgrade_to=homes[2]
    ) as cluster:
        cluster.rolling_restart()
        assert ask.call_count == len(answers_per_call)
        cluster.upgrade()
        assert ask.call_count == 2 * len(answers_per_call)
        cluster.wait_for_operations(20)


@pytest.mark.thorough
def test_a_story_has_the_declared_kind_of_a_nemesis_that_was_named_by_its_file(tmp_path):
    (tmp_path / "mine.py").write_text(
        "from splitbrain import Nemesis\n"
        "class Mine(Nemesis):\n"
        "    kind = 'deploy'\n"
        "    def inject(self, testbed, resolved):\n"
        "        return {'done': True}\n"
    )
    name = f"{tmp_path}/mine.py:Mine"
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=1, rate_hz=10)
    plan = replace(plan, schedule=schedule(fault("f", name, 0.1, 0.1, ["n1"])), time_limit_s=1)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())

    (life,) = fault_lives(result.evidence.faults)
    assert life.kind == name
    assert hit_text(life, (), ()) == "n1 was hit by deploy"


@pytest.mark.embedded
def test_a_rolling_restart_stops_at_a_node_that_does_not_start(homes, tmp_path):
    runner = Runner(cluster="embedded", store=tmp_path / "store", seed=1)
    system = f"{SYSTEMS}:FromHome"
    with runner.start(
        system=system, nodes=2, rate=20, home=homes[3], expect="no-recovery"
    ) as cluster:
        cluster.wait_for_operations(20)
        with pytest.raises(StepError, match=r"n1: the daemon released .* unknown format"):
            cluster.rolling_restart()

    (life,) = fault_lives(cluster.result.result.evidence.faults)
    assert life.hit("ends-process") == {"n1"}


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_build_that_does_not_start_is_invalid(plan, homes, tmp_path):
    plan = replace(plan, node_count=2, rate_hz=20, upgrade_to=Build(home=homes[3]))
    result = execute(with_upgrade_path(plan), store=tmp_path / "store", monitor=NullMonitor())

    (life,) = fault_lives(result.evidence.faults)
    assert " cannot start with v3 after running v1: " in life.reason
    assert result.status is Status.INVALID
    explanations = [anomaly.explanation for anomaly in result.verdicts["recovery"].anomalies]
    assert any(text.startswith("the upgrade failed: n") for text in explanations)
    assert [row["outcome"] for row in result_as_json(result)["builds"]] == ["failed"]


@pytest.mark.thorough
@pytest.mark.embedded
def test_a_daemon_chooses_its_stop_signals_and_who_gets_them(homes, tmp_path):
    runner = Runner(cluster="embedded", store=tmp_path / "store", seed=1)
    builds = {"home": homes[1], "upgrade_to": homes[2]}
    with runner.start(system=f"{SYSTEMS}:Draining", nodes=1, rate=20, **builds) as cluster:
        with cluster.stop("n1", daemon="draining") as stop:
            child = int(cluster.run("n1", "cat /var/lib/splitbrain/released/child").stdout)
            cluster.wait_for_operations(20)
        outcome = stop.proof["n1"]["draining"]
        assert (len(outcome["asked"]), outcome["killed"]) == (1, [child])

        cluster.upgrade()
        assert cluster.run("n1", "cat /var/lib/splitbrain/released/child").stdout == "upgraded\n"
        cluster.wait_for_operations(20)


@pytest.mark.parametrize(
    "field", ["stop_signal", "upgrade_signal", "stop_target", "stop_timeout_s"]
)
def test_a_wrong_way_to_stop_is_refused(field):
    with pytest.raises(UsageError, match=f"{field}='TERM'"):
        DaemonSpec(name="db", argv=("/bin/db",), **{field: "TERM"})
