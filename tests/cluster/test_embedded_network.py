"""Partitions on embedded hosts: directed, layered, and separate from other firewall rules."""

import contextlib
import socket
import subprocess

import pytest

from splitbrain.cluster.agent_client import ask
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import CLIENTS, PacketFault
from splitbrain.core.fault import find_unproved_reason

pytestmark = pytest.mark.embedded

# Checks whether a datagram of one host arrives at another: one direction only.
_LISTEN = """
import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind(("0.0.0.0", 9999)); s.settimeout(20)
seen = set()
print("listening", flush=True)
while True:
    data, _ = s.recvfrom(100)
    with open("/run/arrived", "a") as f: f.write(data.decode() + "\\n")
"""
_SEND = (
    "import socket, sys; s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM);"
    "[s.sendto(sys.argv[1].encode(), (a, 9999)) for a in sys.argv[2:]]"
)


@pytest.fixture(scope="module")
def arrived(five, wait_until):
    """Return which hosts receive datagrams from which: a set of (from, to)."""
    nodes = five.topology.nodes
    argv = 'setsid /usr/bin/python3 -c "$1" >/run/listening 2>&1 </dev/null & '
    wait = "while ! grep -q listening /run/listening; do sleep 0.01; done"
    listen = _LISTEN.replace("s.settimeout(20)", "s.settimeout(None)")
    for node in nodes:
        five.host(node).run(["sh", "-c", argv + wait, "sh", listen])
    count = iter(range(10_000))

    def among(word: str) -> set[tuple[str, str]]:
        pairs = set()
        for node in nodes:
            lines = five.host(node).get("/run/arrived").decode().splitlines()
            pairs |= {(line.split()[1], node) for line in lines if line.split()[0] == word}
        return pairs

    def ask_all(expected: set[tuple[str, str]]) -> set[tuple[str, str]]:
        # Expected datagrams may be late; the others were sent at the same time.
        word = f"w{next(count)}"
        for node in nodes:
            others = [five.topology.addresses[other] for other in nodes if other != node]
            argv = ["/usr/bin/python3", "-c", _SEND, f"{word} {node}", *others]
            five.host(node).run(argv)
        with contextlib.suppress(AssertionError):
            wait_until(lambda: expected <= among(word), "who hears whom")
        return among(word)

    return ask_all


def everyone(cluster):
    nodes = cluster.topology.nodes
    return {(a, b) for a in nodes for b in nodes if a != b}


def tables(cluster, node):
    return cluster.host(node).run(["nft", "list", "ruleset"]).stdout.decode()


@pytest.mark.smoke
def test_partition_is_directed_and_returns_its_rules(five, arrived):
    assert arrived(everyone(five)) == everyone(five)
    proof = five.network.cut("one-way", {"n1": frozenset({"n2", "n3"})})
    dropped = proof["n1"].pop("packets")
    assert dropped >= 1  # probes of its peers
    assert proof == {"n1": {"drops_from": ["10.77.0.12", "10.77.0.13"], "peers": ["n2", "n3"]}}
    assert arrived(everyone(five) - {("n2", "n1"), ("n3", "n1")}) == everyone(five) - {
        ("n2", "n1"),
        ("n3", "n1"),
    }
    five.network.heal("one-way")
    assert arrived(everyone(five)) == everyone(five)
    assert tables(five, "n1") == ""


@pytest.mark.slow("other cases in CI take all its branches")
def test_asking_the_kernel_whether_it_rejects_leaves_no_rule(five):
    assert five.network.cannot_reject() is None
    assert b"reject" not in five.host("n1").run(["nft", "list", "ruleset"]).stdout


def test_a_partition_that_rejects_lets_sends_fail_until_it_is_healed(five, arrived):
    def send(to):
        argv = ["/usr/bin/python3", "-c", _SEND, "once n1", five.topology.addresses[to]]
        return five.host("n1").run(argv, check=False).stderr.decode()

    grudge = {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})}
    proof = five.network.reject("loud", grudge)
    assert proof["rejected"] == {"n1": {"refused": ["n2"]}, "n2": {"refused": ["n1"]}}
    assert find_unproved_reason(proof) is None
    assert "PermissionError" in send("n2")
    assert send("n3") == ""
    assert find_unproved_reason(five.network.cut("silent", grudge)) is None
    five.network.heal("loud")
    assert five.network.leak("loud") is None
    assert send("n2") == ""
    five.network.heal("silent")
    assert arrived(everyone(five)) == everyone(five)
    assert tables(five, "n1") == ""


def test_a_partition_that_rejects_resets_an_open_connection(five, wait_until):
    server = (
        "server = socket.create_server(('', 9998)); print('listening', flush=True)\n"
        "connection, _ = server.accept(); print('connected', flush=True)\n"
        "while not os.path.exists('/run/send'): time.sleep(0.01)\n"
        "connection.send(b'x'); connection.recv(1)"
    )
    address = five.topology.addresses["n1"]
    client = f"socket.create_connection(('{address}', 9998)).recv(1)"

    def start(node, code):
        detached = 'exec >/run/told 2>&1 </dev/null; setsid /usr/bin/python3 -c "$1" &'
        five.host(node).run(["sh", "-c", detached, "sh", f"import os, socket, time\n{code}"])

    def await_server(word):
        wait_until(lambda: word in five.host("n1").get("/run/told").decode(), word)

    start("n1", server)
    await_server("listening")
    start("n2", client)
    await_server("connected")
    five.network.reject("loud", {"n2": frozenset({"n1"})})
    five.host("n1").run(["touch", "/run/send"])
    await_server("ConnectionResetError")
    five.network.heal("loud")


@pytest.mark.smoke
def test_layers_add_up_in_any_order_of_healing(five, arrived):
    for first, second in (("a", "b"), ("b", "a")):
        cuts = {
            "a": {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})},
            "b": {"n1": frozenset({"n2", "n3"})},
        }
        gone = {"a": {("n2", "n1"), ("n1", "n2")}, "b": {("n2", "n1"), ("n3", "n1")}}
        for layer, grudge in cuts.items():
            five.network.cut(layer, grudge)
        assert (
            arrived(everyone(five) - gone["a"] - gone["b"])
            == everyone(five) - gone["a"] - gone["b"]
        )
        five.network.heal(first)
        assert arrived(everyone(five) - gone[second]) == everyone(five) - gone[second]
        five.network.heal(second)
        five.network.heal(second)
        assert arrived(everyone(five)) == everyone(five)


@pytest.mark.smoke
def test_controller_is_never_cut_off(five):
    nodes = five.topology.nodes
    five.network.cut("all", {node: frozenset(nodes) for node in nodes})
    try:
        for node in nodes:
            assert five.host(node).run(["true"]).exit_status == 0
            five.host(node).close()
            assert five.host(node).run(["true"]).exit_status == 0
    finally:
        five.network.heal("all")


def test_other_firewall_rules_are_unchanged(five):
    host = five.host("n4")
    host.run(["nft", "add", "table", "inet", "somebody"])
    five.network.cut("mine", {"n4": frozenset({"n1"})})
    five.network.heal("mine")
    assert tables(five, "n4").startswith("table inet somebody")
    host.run(["nft", "delete", "table", "inet", "somebody"])


def test_unknown_node_is_an_error(five):
    with pytest.raises(HarnessError, match="'n9', which is not a node"):
        five.network.cut("x", {"n1": frozenset({"n9"})})
    with pytest.raises(HarnessError, match="'controller', which is not a node"):
        five.network.cut("x", {"n1": frozenset({"controller"})})
    assert tables(five, "n1") == ""


def test_partly_failed_partition_can_be_healed(five, monkeypatch):
    real = five.host

    def host(node):
        if node == "n2":
            raise RemoteError("n2", ("cut",), reason="it is away")
        return real(node)

    monkeypatch.setattr(five.network._cuts, "_host", host)
    grudge = {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})}
    with pytest.raises(RemoteError, match="n2: cut: it is away"):
        five.network.cut("half", grudge)
    assert "drop" in tables(five, "n1")
    with pytest.raises(RemoteError, match="it is away"):
        five.network.heal("half")
    monkeypatch.undo()
    five.network.heal("half")
    assert tables(five, "n1") == tables(five, "n2") == ""


def test_any_layer_name_and_many_addresses(five):
    layer = 'évil "name"; drop\n{}' * 10
    nodes = frozenset(five.topology.nodes)
    proof = five.network.cut(layer, {"n1": nodes})
    assert proof["n1"]["peers"] == ["n2", "n3", "n4", "n5"]
    five.network.heal(layer)
    assert tables(five, "n1") == ""


def test_intent_is_recorded_while_a_fault_is_active(five):
    def intents():
        return five.host("n5").run(["ls", "/var/lib/splitbrain/intent"]).stdout

    assert intents() == b""
    five.network.cut("a", {"n5": frozenset({"n1"})})
    five.network.cut("b", {"n5": frozenset({"n2"})})
    assert intents() == b"partition\npartition_watch\n"
    five.network.heal("a")
    assert intents() == b"partition\npartition_watch\n"
    five.network.heal("b")
    assert intents() == b""
    assert ask(five.host("n5"), "heal", {}) == {"undone": []}


_LISTEN_6 = """
import socket
s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
s.bind(("::", 9998))
print("listening", flush=True)
while True:
    data, peer = s.recvfrom(100)
    s.sendto(b"arrived", peer)
"""
_ASK_6 = """
import socket, sys
s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
s.settimeout(float(sys.argv[2]))
s.sendto(b"x", (sys.argv[1], 9998))
print(s.recvfrom(100)[0].decode())
"""


@pytest.fixture
def dual(five):
    """Three nodes with IPv6; returns a function that checks whether one answers another."""
    nodes, addresses = ("n1", "n2", "n3"), {}
    for number, node in enumerate(nodes, start=1):
        addresses[node] = f"fd00:77::{number}"
        script = (
            "echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6;"
            f"ip -6 addr add {addresses[node]}/64 dev eth0 nodad;"
            "rm -f /run/listening6;"  # that of the previous test would end the wait too early
            'setsid /usr/bin/python3 -c "$1" >/run/listening6 2>&1 </dev/null & echo $! >/run/six;'
            "while ! grep -q listening /run/listening6; do sleep 0.01; done"
        )
        five.host(node).run(["sh", "-c", script, "sh", _LISTEN_6])

    def answers(asker, node, limit_s=0.3):
        argv = ["/usr/bin/python3", "-c", _ASK_6, addresses[node], str(limit_s)]
        return five.host(asker).run(argv, check=False).stdout == b"arrived\n"

    assert answers("n1", "n2", 10)
    assert answers("n2", "n3", 10)
    yield answers
    end = "kill $(cat /run/six); echo 1 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6"
    for node in nodes:
        five.host(node).run(["sh", "-c", end])


def test_partition_drops_ipv4_and_ipv6(five, dual):
    both = {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})}
    for _ in range(2):
        proof = five.network.cut("both", both)
        assert find_unproved_reason(proof) is None
        assert "fd00:77::2" in proof["n1"]["drops_from"]
        assert "10.77.0.12" in proof["n1"]["drops_from"]
        assert proof["n1"]["packets"] >= 1
        assert proof["n1"]["packets_ipv6"] >= 1
        assert not dual("n1", "n2")
        assert not dual("n2", "n1")
        assert dual("n1", "n3", 10)
        assert dual("n3", "n2", 10)
        five.network.heal("both")
        assert dual("n1", "n2", 10)


def test_packet_faults_apply_to_ipv6(five, dual):
    lossy, slow = PacketFault(loss=1.0), PacketFault(delay_ms=5.0)
    proof = five.network.shape("loss", {"n1": {"n2": lossy}, "n4": {"n2": lossy}})
    assert find_unproved_reason(proof) is None
    assert proof == {"n1": {"n2": "splitbrain0"}, "n4": {"n2": "splitbrain0"}}
    assert not dual("n1", "n2")
    assert dual("n1", "n3", 10)
    five.network.heal("loss")
    assert dual("n1", "n2", 10)
    five.network.shape("slow", {"n1": {"n2": slow}})
    assert dual("n1", "n2", 10), "they arrive, after a while"
    five.network.heal("slow")


def test_directed_partition_keeps_the_other_direction_of_ipv6(five, dual):
    """A node that is cut off can still resolve the hardware address of its peer."""
    five.host("n1").run(["ip", "-6", "neigh", "flush", "dev", "eth0"])
    five.network.cut("deaf", {"n1": frozenset({"n2"})})
    before = _counter(five, "n2")
    five.host("n1").run(["/usr/bin/python3", "-c", _ASK_6, "fd00:77::2", "0.3"], check=False)
    assert _counter(five, "n2") > before, "it is sent, though the answer is dropped"
    five.network.heal("deaf")


def _counter(cluster, node):
    """Return how many IPv6 datagrams a node has received."""
    text = cluster.host(node).run(["cat", "/proc/net/snmp6"]).stdout.decode()
    return int(next(line.split()[1] for line in text.splitlines() if "Udp6InDatagrams" in line))


@pytest.mark.parametrize(
    ("method", "error"), [("cut", TimeoutError), ("reject", ConnectionRefusedError)]
)
def test_clients_are_cut_off_from_nodes_and_ssh_is_not(five, arrived, method, error):
    """The clients are in the network of this process."""

    def reaches(node: str) -> bool:
        address = (five.topology.addresses[node], 22)
        with contextlib.suppress(error):
            socket.create_connection(address, timeout=0.5).close()
            return True
        return False

    grudge = {"n1": frozenset({CLIENTS}), CLIENTS: frozenset({"n1"})}
    proof = getattr(five.network, method)("cut", grudge)
    assert find_unproved_reason(proof) is None
    assert (proof["n1"]["peers"], proof[CLIENTS]["peers"]) == ([CLIENTS], ["n1"])
    assert arrived(everyone(five)) == everyone(five)  # by commands over SSH
    assert (reaches("n1"), reaches("n2")) == (False, True)
    five.network.heal("cut")
    assert reaches("n1")
    assert tables(five, "n1") == ""


def test_controller_keeps_its_mac_address_when_a_host_is_connected(five):
    """A bridge takes the lowest address of its ports, unless it has its own.

    Hosts would go on sending to the old one, after each reboot of another host.
    """

    def ip(command):
        return subprocess.run(["ip", *command.split()], check=True, capture_output=True).stdout

    with five.entered():
        before = ip("-brief link show br0")
        ip("link add lowest address 00:00:00:00:00:02 master br0 type veth peer name its-peer")
        after = ip("-brief link show br0")
        ip("link delete lowest")
    assert after == before
