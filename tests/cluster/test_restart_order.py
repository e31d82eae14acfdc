"""Daemons that faults have ended start again in the order of `after`."""

import json
import threading

import pytest

from splitbrain.cluster import daemons as module
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.core.system import DaemonSpec

NODES = ("n1", "n2", "n3")


class Agent:
    """The agent of a node with one daemon, which is ready when the test says so."""

    def __init__(self, node: str) -> None:
        self.node = node
        self.runs = self.is_ready = True

    def converse(self, _argv: object, line: bytes, *, timeout_s: float) -> bytes:
        message = json.loads(line)
        command, request, answer = message["command"], message["request"], {}
        if command == "kill":
            self.runs = self.is_ready = False
        elif command == "start" and not self.runs:
            self.runs, answer = True, {request["daemons"][0]["name"]: 1}
        elif command == "running":
            answer = dict.fromkeys(request["names"], self.runs)
        elif command == "await_ready":
            answer = {"lacks": None if self.is_ready else "its port"}
        return json.dumps({"answer": answer}).encode()


class Cluster:
    def __init__(self, *daemons: tuple[str, tuple[str, ...]]) -> None:
        self.agents = {node: Agent(node) for node in NODES}
        self.daemons = AgentDaemons(self.agents.get, dict.fromkeys(NODES, ""), {})
        specs = [[DaemonSpec(name=name, argv=(), after=after)] for name, after in daemons]
        self.daemons.start(dict(zip(NODES, specs, strict=True)))

    def running(self) -> set[str]:
        return {node for node, agent in self.agents.items() if agent.runs}

    def get_ready(self, *nodes: str) -> None:
        for node in nodes:
            self.agents[node].is_ready = True


@pytest.fixture
def chain():
    """Each node starts after the one before."""
    cluster = Cluster(("seed", ()), ("middle", ("seed",)), ("last", ("middle",)))
    yield cluster
    cluster.get_ready(*NODES)
    cluster.daemons.stop()


def test_each_daemon_starts_when_the_one_before_is_ready(chain, wait_until):
    chain.daemons.kill("all", NODES)
    chain.daemons.heal("all")
    assert chain.running() == {"n1"}
    assert chain.daemons.starting(["n3"]) == "not ready yet: last on n3"
    chain.get_ready("n1")
    wait_until(lambda: "n2" in chain.running(), "the second starts")
    assert "n3" not in chain.running()
    chain.get_ready("n2", "n3")
    wait_until(lambda: chain.daemons.starting(NODES) is None, "all are ready")
    assert chain.running() == {*NODES}


def test_a_daemon_waits_for_an_earlier_healing_but_not_for_an_active_fault(chain):
    chain.daemons.kill("seed", ["n1"])
    chain.daemons.kill("middle", ["n2"])
    chain.daemons.heal("middle")
    assert chain.running() == {"n2", "n3"}
    chain.daemons.kill("middle", ["n2"])
    chain.daemons.heal("seed")
    chain.daemons.heal("middle")
    assert chain.running() == {"n1", "n3"}


def test_a_daemon_that_is_hit_while_it_waits_stays_down(chain, wait_until):
    chain.daemons.kill("both", ["n1", "n2"])
    chain.daemons.heal("both")
    waiting = chain.daemons._starting["n2", "middle"]
    chain.daemons.kill("again", ["n2"])
    chain.get_ready("n1")
    wait_until(lambda: not waiting.is_alive(), "it has given up")
    assert chain.running() == {"n1", "n3"}


def test_a_node_that_is_back_first_waits_for_the_seed_to_boot(chain, wait_until):
    for node in ("n1", "n2"):
        chain.agents[node].runs = False
    with chain.daemons.rebooting(["n1", "n2"]):
        first = threading.Thread(target=chain.daemons.restart, args=["n2"])
        first.start()
        wait_until(lambda: chain.daemons.starting(["n2"]), "it waits")
        assert chain.running() == {"n3"}
        chain.daemons.restart("n1")
        first.join()
    wait_until(lambda: chain.running() == {*NODES}, "all run")


def test_peers_that_get_ready_only_together_do_not_wait_for_ever(monkeypatch, wait_until):
    monkeypatch.setattr(module, "_PEER_LIMIT_S", 0.01)
    cluster = Cluster(*[("db", ("db",))] * 3)
    cluster.daemons.kill("all", NODES)
    cluster.daemons.heal("all")
    wait_until(lambda: cluster.running() == {*NODES}, "all run, though none is ready")
    cluster.get_ready(*NODES)
