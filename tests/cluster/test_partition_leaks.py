"""Partitions and packet faults cover every way between nodes, or the way around them is noticed."""

from unittest.mock import Mock

import pytest

from splitbrain.cluster import leaks
from splitbrain.cluster.agent.faults import partition_watch
from splitbrain.cluster.agent.tool import RefusedError
from splitbrain.cluster.leaks import leaks_in
from splitbrain.cluster.network import AgentNetwork
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import PacketFault

APART = {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})}
SECOND = "ip address add 192.0.2.${HOSTNAME#n}/24 dev eth0"
CONTAINER = """
unshare -n setsid /usr/bin/python3 -ISc '
import socket
server = socket.create_server(("0.0.0.0", 9000))
print(flush=True)
while True: server.accept()' >/run/inner 2>&1 </dev/null & echo $! >/run/inner.pid
until [ -s /run/inner ]; do sleep 0.01; done
ip link add outer type veth peer name inner netns $!
ip address add 198.51.100.1/24 dev outer; ip link set outer up
nsenter -t $! -n sh -c 'ip address add 198.51.100.2/24 dev inner; ip link set inner up
ip route add default via 198.51.100.1'
echo 1 >/proc/sys/net/ipv4/ip_forward
"""


def nat(hook, rule):
    chain = f"chain c {{ type nat hook {hook} priority {-100 if hook == 'prerouting' else 100};"
    return f"nft 'table ip {hook}_nat {{ {chain} {rule}; }}; }}'"


@pytest.fixture
def shell(five):
    """Run a script on nodes; what it does to their networks is undone."""

    def run(script, *nodes):
        return [five.host(node).run(["bash", "-ec", script]).stdout for node in nodes]

    yield run
    undo = "nft flush ruleset; ip address flush to 192.0.2.0/24; ip route flush root 192.0.2.0/24"
    run(
        f"{undo}; [ ! -e /run/inner ] || kill $(cat /run/inner.pid); rm -f /run/inner", *APART, "n3"
    )


@pytest.fixture
def connects(five):
    def attempt(node, address, port=22, *, limit_s=10):
        argv = ["timeout", str(limit_s), "bash", "-c", f"exec 3<>/dev/tcp/{address}/{port}"]
        return five.host(node).run(argv, check=False).exit_status == 0

    return attempt


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_faults_cover_a_second_address(five, shell, connects):
    shell(SECOND, "n1", "n2", "n3")
    for inject in (
        lambda: five.network.cut("fault", APART),
        lambda: five.network.shape("fault", {"n2": {"n1": PacketFault(loss=1.0)}}),
    ):
        inject()
        assert not connects("n2", "192.0.2.1", limit_s=0.3)
        assert connects("n3", "192.0.2.1")
        five.network.heal("fault")
        assert five.network.leak("fault") is None
        assert five.network.unwatched("fault") is None
        assert connects("n2", "192.0.2.1")
    assert shell("nft list ruleset", *APART) == [b"", b""]


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_faults_cover_a_forwarded_port(five, shell, connects):
    shell(CONTAINER + nat("prerouting", "tcp dport 8000 dnat to 198.51.100.2:9000"), "n1")
    address = five.topology.addresses["n1"]
    for inject in (
        lambda: five.network.cut("fault", {"n1": frozenset({"n2"})}),
        lambda: five.network.shape("fault", {"n1": {"n2": PacketFault(loss=1.0)}}),
    ):
        inject()
        assert not connects("n2", address, 8000, limit_s=0.3)
        assert connects("n3", address, 8000)
        five.network.heal("fault")
        assert five.network.leak("fault") is None
    five.network.shape("slow", {"n1": {"n2": PacketFault(delay_ms=5.0)}})
    assert connects("n2", address, 8000)


@pytest.mark.embedded
def test_an_address_that_is_added_during_a_partition_is_a_leak(five, shell, connects):
    shell(SECOND, "n1")
    five.network.cut("cut", {"n1": frozenset({"n2"})})
    shell(f"{SECOND}; echo >/dev/udp/192.0.2.1/9", "n2")
    assert connects("n3", five.topology.addresses["n1"])
    five.network.heal("cut")
    assert "packets of n2 got through to n1 from 192.0.2.2" in five.network.leak("cut")


@pytest.mark.embedded
def test_a_connection_through_a_nat_gateway_is_a_leak(five, shell, connects):
    first, gateway = (five.topology.addresses[node] for node in ("n1", "n3"))
    shell(f"ip route add 192.0.2.0/24 via {gateway}", "n1", "n2")
    rules = (nat("prerouting", f"ip daddr 192.0.2.1 dnat to {first}"),)
    rules += (nat("postrouting", "ct status dnat snat to 192.0.2.2"),)
    shell("\n".join(("echo 1 >/proc/sys/net/ipv4/ip_forward", *rules)), "n3")
    five.network.cut("cut", APART)
    assert connects("n2", "192.0.2.1")
    five.network.heal("cut")
    assert "that of a NAT gateway" in five.network.leak("cut")


@pytest.mark.embedded
def test_rules_that_another_program_removes_are_a_leak(five, shell):
    five.network.cut("cut", APART)
    shell("nft flush ruleset", "n2")
    five.network.heal("cut")
    assert "a program on n2 removed its firewall rules" in five.network.leak("cut")


@pytest.mark.parametrize(
    ("rejected", "samples", "why"),
    [
        ("tcp sequence", {"sent_ways": []}, "too old to see through NAT"),
        ("typeof", {}, "could not sample packets"),
        ("nothing", {}, "lost its samples"),
    ],
)
def test_a_watch_that_does_not_work_says_why(monkeypatch, rejected, samples, why):
    def nft(*lines):
        if any(rejected in line for line in lines):
            raise RefusedError("syntax error")

    def ask(node, command, request, timeout_s):
        try:
            return partition_watch.begin(request) if command == "cut-watch" else samples
        except RefusedError as error:
            raise RemoteError(node, [command]) from error

    monkeypatch.setattr(partition_watch, "nft", nft)
    monkeypatch.setattr(partition_watch, "_LAYERS", Mock())
    monkeypatch.setattr(leaks, "ask", ask)
    watch = leaks.LeakWatch(str, Mock(known_ipv4=lambda without=(): ()))
    watch.begin("cut", APART)
    watch.end("cut")
    assert why in watch.unwatched["cut"]


@pytest.mark.embedded
def test_a_network_without_a_watch_says_so(five):
    network = AgentNetwork(five.host, five.topology.addresses)  # as that of containers and pods
    network.cut("cut", APART)
    network.heal("cut")
    assert "only embedded, SSH and Vagrant hosts" in network.unwatched("cut")
    assert network.unwatched("kill") is None


def test_like_addresses_inside_two_nodes_and_traffic_of_others_are_no_leak():
    inside = [["172.17.0.2", "172.17.0.1"], ["172.17.0.2", "172.17.0.3"]]
    samples = {
        "n1": {"accepted_ways": inside, "accepted_segments": [[1, 2]], "sent_segments": [[1, 2]]},
        "n2": {"sent_ways": inside, "sent_segments": [[1, 3]]},
    }
    assert [*leaks_in({"n1": frozenset({"n2"})}, samples, lambda _: ["172.17.0.1"])] == []
