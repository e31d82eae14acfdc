"""Packet faults of the simulated network: their delays, and the count of messages that met them."""

import statistics

import pytest

from splitbrain.cluster.sim.network import SimNetwork
from splitbrain.cluster.sim.record import Recorder
from splitbrain.cluster.sim.swarm import CALM, MS
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.facets import PacketFault

NODES = ("n1", "n2", "n3")


def make_network():
    time = VirtualTime()
    recorder = Recorder(time, lambda _payload: "message", {})
    takers = dict.fromkeys(NODES, lambda _message: True)
    return SimNetwork(
        time=time, nodes=NODES, seed=1, swarm=CALM, ordered=False, takers=takers,
        recorder=recorder,
    )  # fmt: skip


def test_pareto_jitter_keeps_the_mean_delay():
    network = make_network()
    fault = PacketFault(delay_ms=100, jitter_ms=40, distribution="pareto")
    network.shape("slow", {"n1": {"n2": fault}})
    for _ in range(10_000):
        network.send("n1", "n2", b"x")
    usual_ns = network.time.now_ns + CALM.latency_ns
    delays_ms = [(at_ns - usual_ns) / MS for at_ns, *_ in network.time.pending()]
    assert statistics.mean(delays_ms) == pytest.approx(100, abs=3)


@pytest.mark.parametrize(
    "inject",
    [
        lambda network: network.cut("fault", {"n2": frozenset({"n1"})}),
        lambda network: network.shape("fault", {"n1": {"n2": PacketFault(delay_ms=5)}}),
    ],
)
def test_only_messages_on_the_faulty_link_count(inject):
    def send_during_fault(network, receiver):
        inject(network)
        network.send("n1", receiver, b"x")
        network.heal("fault")
        return network.take_reach("fault")

    network = make_network()
    assert [send_during_fault(network, node).met for node in ("n2", "n3", "n2")] == [1, 0, 1]
