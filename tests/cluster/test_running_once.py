"""Daemons that run once, and the order in which a run stops its daemons."""

import json
import sys
from dataclasses import replace

import pytest

from splitbrain import DaemonSpec, Role, System
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.core.errors import StepError, UsageError
from splitbrain.core.start_order import awaited_daemons, stop_order
from splitbrain.engine.controller.start_up import start_order

DB = DaemonSpec(name="db", argv=("db",))
MIGRATE = DaemonSpec(name="migrate", argv=("migrate",), after=("db",), runs_once=True)
APP = DaemonSpec(name="app", argv=("app",), after=("migrate",))
SPECS = {"n1": [DB, MIGRATE], "n2": [APP]}


class Agents:
    """The agents of all nodes. `outcome` is their answer about a migration that was started."""

    node = "any"

    def __init__(self, *withheld: str) -> None:
        self.alive, self.started, self.ended = set(), [], []
        self.outcome = {"lacks": None}
        self.daemons = AgentDaemons(lambda _: self, dict.fromkeys(SPECS, ""), {})
        for node in withheld:
            self.daemons.withhold(node, SPECS[node])
        due = []
        for group in start_order(SPECS):
            due += group
            self.daemons.start({n: [it for it in SPECS[n] if (n, it.name) in due] for n in SPECS})

    def run(self, _argv):
        """Stand in for the mark in a log."""

    def converse(self, _argv, line, *, timeout_s):
        message = json.loads(line)
        command, request, answer = message["command"], message["request"], {}
        names = request.get("names") or [spec["name"] for spec in request.get("daemons", ())]
        if command == "start":
            answer = {name: 1 for name in names if name not in self.alive}
            self.started += answer
            self.alive.update(names)
        elif command in ("kill", "end"):
            self.alive.difference_update(names)
            self.ended += names
        elif command == "running":
            answer = {name: name in self.alive for name in names}
        elif command == "await_ready":
            answer = self.outcome if names == ["migrate"] else {"lacks": None}
            if names == ["migrate"] and (answer["lacks"] is None or "exit" in answer):
                self.alive.discard("migrate")
        return json.dumps({"answer": answer}).encode()


@pytest.fixture
def settle(wait_until):
    return lambda agents: wait_until(lambda: not agents.daemons.starting(SPECS), "none is starting")


@pytest.fixture
def migrating(wait_until):
    """Agents whose nodes a test has started, in the middle of the migration."""
    agents = Agents(*SPECS)
    agents.outcome = {"lacks": "it has not ended"}
    agents.daemons.start_held([*SPECS])
    wait_until(lambda: "migrate" in agents.alive, "the migration runs")
    yield agents
    agents.outcome = {"lacks": None}
    agents.daemons.stop()


def test_after_its_success_nothing_misses_it_or_runs_it_again(settle):
    agents = Agents()
    daemons = agents.daemons
    assert (daemons.running("n1"), daemons.list_down("n1")) == ({"db": True}, [])
    daemons.kill("it", ["n1"], "migrate")
    daemons.heal("it")
    daemons.kill("all", [*SPECS])
    daemons.heal("all")
    settle(agents)
    agents.alive.discard("db")
    daemons.restart("n1")
    assert agents.started.count("migrate") == 1
    assert (agents.alive, "migrate" in agents.ended) == ({"db", "app"}, False)


@pytest.mark.parametrize(("fault", "runs"), [("kill", 2), ("pause", 1)])
def test_dependents_wait_until_a_fault_is_healed_and_it_has_succeeded(
    migrating, wait_until, settle, fault, runs
):
    daemons = migrating.daemons
    getattr(daemons, fault)("fault", ["n1"], "migrate")
    wait_until(lambda: daemons.list_held_down("n2") == ["app"], "the fault holds the dependent")
    daemons.heal("fault")
    assert "app" not in migrating.started
    migrating.outcome = {"lacks": None}
    settle(migrating)
    assert migrating.started == ["db", *["migrate"] * runs, "app"]


def test_after_its_failure_dependents_do_not_start(migrating, settle):
    migrating.outcome = {"lacks": "a daemon has exited", "exit": "no such table"}
    settle(migrating)
    assert "app" not in migrating.started
    assert "no such table" in migrating.daemons.why_not_started("n2")


def test_a_dependent_does_not_start_while_its_node_is_stopped(settle):
    with pytest.raises(UsageError, match="name n2 in stopped= too"):
        Agents("n1")
    agents = Agents(*SPECS)
    agents.daemons.start_held(["n2"])
    settle(agents)
    assert (agents.started, agents.daemons.why_not_started("n2")[-14:]) == ([], "start n1 first")


@pytest.mark.parametrize(("argv", "runs"), [(("migrate",), 1), (("new/migrate",), 2)])
def test_an_upgrade_runs_it_again_only_with_another_command(argv, runs):
    agents = Agents()
    agents.daemons.kill("upgrade", ["n1"])
    agents.daemons.replace("upgrade", "n1", [DB, replace(MIGRATE, argv=argv)])
    assert agents.started.count("migrate") == runs


@pytest.mark.parametrize(("withheld", "runs"), [((), 1), ((*SPECS,), 2)])
def test_a_crash_image_gets_the_migration_that_the_test_has_started(settle, withheld, runs):
    agents = Agents(*withheld)
    for _ in range(2):
        agents.daemons.forget_late_successes()
        agents.daemons.start_held([*SPECS])
        settle(agents)
    assert agents.started.count("migrate") == runs


@pytest.mark.parametrize("field", [{"restarts": True}, {"ready_port": 80}, {"ready_line": "done"}])
def test_it_has_no_other_readiness_and_no_supervisor(field):
    with pytest.raises(UsageError, match=f"leave out `{min(field)}`"):
        replace(MIGRATE, **field)


def test_a_run_stops_dependents_first_even_on_a_leader():
    agents = Agents()
    agents.daemons.stop_last(lambda: ["n2"])
    agents.daemons.stop()
    assert agents.ended == ["app", "migrate", "db"]


def test_peers_and_circles_stop_together():
    peers = dict.fromkeys(SPECS, (replace(DB, after=("db",)),))
    assert [*stop_order(awaited_daemons(peers))] == [[("n1", "db"), ("n2", "db")]]
    circle = {"n1": [replace(DB, after=("app",)), MIGRATE, APP]}
    assert len([*stop_order(awaited_daemons(circle))]) == 1


class Shop(System):
    """Its migration does what the file /srv/mode says, and counts its runs."""

    def __init__(self):
        self.roles = {"web": Role(1, clients=True)}

    def daemons(self, node, topology):
        migrate = "echo ran >>/srv/runs; . /srv/mode; touch /srv/schema"
        app = "test -e /srv/schema && echo serving && exec sleep infinity"
        return [
            replace(MIGRATE, argv=("/bin/sh", "-c", migrate), after=()),
            replace(APP, argv=("/bin/sh", "-c", app), ready_line="serving"),
        ]


@pytest.mark.embedded
def test_a_migration_on_a_host(splitbrain):
    def limit(_node, spec):
        return replace(spec, ready_timeout_s=0.2)

    with splitbrain.start(system=Shop, workload="none", stopped="all") as cluster:
        assert cluster.peer_address("web") == cluster.peer_address("n1")
        assert cluster.run("n1", [sys.executable, "-c", "import msgspec"])

        cluster.run("n1", "echo 'echo no such table; exit 3' >/srv/mode")
        with pytest.raises(StepError, match=r"did not succeed \(status 3\).*no such table"):
            cluster.start("n1")
        cluster.run("n1", "echo 'sleep infinity' >/srv/mode")
        with pytest.raises(StepError, match=r"not ready within 0\.2 s: it has not ended"):
            cluster.start("n1", configure=limit)

        cluster.run("n1", "echo >/srv/mode")
        cluster.start("n1")
        cluster.kill("n1").heal()
        assert cluster.run("n1", "cat /srv/runs").stdout.split() == ["ran"] * 3
    assert not splitbrain.outcomes[0].result.warnings
