"""Packet faults on embedded hosts."""

import json
import socket
import statistics
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.embedded.subnet import Subnet
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import CLIENTS, PacketFault

pytestmark = pytest.mark.embedded

# Sends numbered datagrams to an echo server, and prints the round trips in order of arrival.
_PROBE = """
import json, socket, sys, time
address, count, gap_s, size = sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), int(sys.argv[4])
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.setblocking(False)
sent, received = {}, []
def listen(until_s):
    while True:
        try:
            data, _ = s.recvfrom(65536)
        except BlockingIOError:
            if time.monotonic() > until_s: return
            time.sleep(0.0002)
            continue
        number = int(data[:8])
        received.append((number, 1000 * (time.monotonic() - sent[number]), len(data)))
for number in range(count):
    sent[number] = time.monotonic()
    s.sendto(b"%08d" % number + b"x" * (size - 8), (address, 9998))
    listen(time.monotonic() + gap_s)
listen(time.monotonic() + 1.0)
print(json.dumps(received))
"""
_ECHO = """
import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind(("0.0.0.0", 9998))
print("listening", flush=True)
while True:
    data, peer = s.recvfrom(65536); s.sendto(data, peer)
"""
# Sends a megabyte by TCP to a server that returns it.
_TCP = """
import hashlib, socket, sys, time
data = bytes(range(256)) * (int(sys.argv[2]) // 256)
s = socket.create_connection((sys.argv[1], 9997)); began = time.monotonic()
s.sendall(data); s.shutdown(socket.SHUT_WR)
answer = s.recv(64)
assert answer == hashlib.sha256(data).hexdigest().encode(), answer
print(time.monotonic() - began)
"""
_SINK = """
import hashlib, socket
server = socket.create_server(("0.0.0.0", 9997))
print("listening", flush=True)
while True:
    peer, _ = server.accept(); digest = hashlib.sha256()
    while data := peer.recv(65536): digest.update(data)
    peer.sendall(digest.hexdigest().encode()); peer.close()
"""


@pytest.fixture(scope="module")
def echoing(five):
    """Five hosts with an echo and a sink each."""
    for number, text in enumerate((_ECHO, _SINK)):
        start = f'setsid /usr/bin/python3 -c "$1" >/run/echo{number} 2>&1 </dev/null & '
        wait = f"while ! grep -q listening /run/echo{number}; do sleep 0.01; done"
        for node in five.topology.nodes:
            five.host(node).run(["sh", "-c", start + wait, "sh", text])
    return five


def probe(cluster, sender, receiver, count=20, gap_s=0.005, size=64):
    argv = ["/usr/bin/python3", "-c", _PROBE, cluster.topology.addresses[receiver]]
    done = cluster.host(sender).run([*argv, str(count), str(gap_s), str(size)])
    return json.loads(done.stdout)


def trip_ms(cluster, sender, receiver):
    """Return the shortest round trip, since a busy machine delays some."""
    return min(late for _, late, _ in probe(cluster, sender, receiver))


def send(cluster, sender, receiver, size=1 << 20):
    argv = ["/usr/bin/python3", "-c", _TCP, cluster.topology.addresses[receiver], str(size)]
    return float(cluster.host(sender).run(argv, timeout_s=60.0).stdout)


def undisturbed(cluster):
    for node in cluster.topology.nodes:
        host = cluster.host(node)
        assert b"splitbrain0" not in host.run(["ip", "link"]).stdout
        assert b"splitbrain0" not in host.run(["ip", "route"]).stdout
        assert host.run(["ls", "/var/lib/splitbrain/intent"]).stdout == b""


@pytest.mark.slow("other cases in CI take all its branches")
def test_delay_applies_to_one_direction(echoing):
    assert echoing.network.cannot_shape() is None
    before = trip_ms(echoing, "n1", "n2")
    proof = echoing.network.shape("slow", {"n1": {"n2": PacketFault(delay_ms=80)}})
    assert proof == {"n1": {"n2": "splitbrain0"}}
    assert trip_ms(echoing, "n1", "n2") >= 80
    assert trip_ms(echoing, "n2", "n1") >= 80  # the reply takes this direction
    assert trip_ms(echoing, "n1", "n3") < 80
    echoing.network.heal("slow")
    echoing.network.heal("slow")
    assert trip_ms(echoing, "n1", "n2") < max(40, 10 * before)
    undisturbed(echoing)


def test_layers_add_up_and_are_healed_separately(echoing):
    echoing.network.shape("a", {"n1": {"n2": PacketFault(delay_ms=50)}})
    echoing.network.shape(
        "b", {"n1": {"n2": PacketFault(delay_ms=60), "n3": PacketFault(loss=1.0)}}
    )
    assert trip_ms(echoing, "n1", "n2") >= 110
    assert probe(echoing, "n1", "n3") == []
    echoing.network.heal("a")
    assert 60 <= trip_ms(echoing, "n1", "n2") < 110
    echoing.network.heal("b")
    undisturbed(echoing)


@pytest.mark.slow("other cases in CI take all its branches", but=["uniform"])
@pytest.mark.parametrize("distribution", ["normal", "uniform", "pareto"])
def test_jitter(echoing, distribution):
    fault = PacketFault(delay_ms=60, jitter_ms=15, distribution=distribution)
    echoing.network.shape("jitter", {"n1": {"n2": fault}})
    late = [item for _, item, _ in probe(echoing, "n1", "n2", count=100, gap_s=0.002)]
    echoing.network.heal("jitter")
    assert len(late) == 100
    assert statistics.stdev(late) > 5


@pytest.mark.slow("other cases in CI take all its branches")
def test_loss_duplication_corruption_and_reordering(echoing):
    def received(**fault):
        echoing.network.shape("t", {"n1": {"n2": PacketFault(**fault)}})
        found = probe(echoing, "n1", "n2", count=300, gap_s=0.001)
        echoing.network.heal("t")
        return [number for number, _, _ in found]

    assert 50 <= len(received(loss=0.5)) <= 250
    with_copies = received(duplicate=0.5)
    assert len(set(with_copies)) == 300
    assert 350 <= len(with_copies) <= 550
    assert 50 <= len(received(corrupt=0.5)) <= 250  # dropped by the checksum
    reordered_trips = received(reorder=0.3, delay_ms=20)
    assert sorted(reordered_trips) == list(range(300)) != reordered_trips
    undisturbed(echoing)


def test_a_delay_lets_large_messages_through_links_with_a_small_mtu(echoing):
    def set_mtu(size):
        for node in ("n1", "n2"):
            echoing.host(node).run(["ip", "link", "set", "eth0", "mtu", str(size)])

    set_mtu(1460)
    try:
        delay = PacketFault(delay_ms=5)
        echoing.network.shape("slow", {"n1": {"n2": delay}, "n2": {"n1": delay}})
        assert send(echoing, "n1", "n2", size=20_480) >= 0.005
    finally:
        set_mtu(1500)


@pytest.mark.slow("other cases in CI take all its branches")
def test_rate_limit(echoing):
    quick_s = send(echoing, "n4", "n5")
    echoing.network.shape("rate", {"n4": {"n5": PacketFault(rate_kbit=4000)}})
    slow_s = send(echoing, "n4", "n5")
    echoing.network.heal("rate")
    assert quick_s < 1.9 < slow_s  # 1 MiB at 4 Mbit/s takes 2.1 s


@pytest.mark.node_python
def test_tcp_works_with_all_faults_combined(echoing, wait_until):
    fault = PacketFault(
        delay_ms=2, jitter_ms=1, loss=0.01, duplicate=0.05, corrupt=0.01, reorder=0.1
    )
    echoing.network.shape("all", {"n2": {"n3": fault}, "n3": {"n2": fault}})
    send(echoing, "n2", "n3")

    def counts():
        found = ask(echoing.host("n2"), "shape-counts", {})
        return found["lanes"][echoing.topology.addresses["n3"]]

    wait_until(lambda: counts()["seen"] > 300, "the packets are counted")
    assert counts()["duplicated"] > 0
    echoing.network.heal("all")
    undisturbed(echoing)


def test_packets_take_their_usual_route_when_the_proxy_dies(echoing, wait_until):
    echoing.network.shape("dies", {"n1": {"n2": PacketFault(loss=1.0)}})
    assert probe(echoing, "n1", "n2", count=3) == []
    record = json.loads(echoing.host("n1").get("/run/splitbrain/packet-proxy.json"))
    echoing.host("n1").run(["kill", "-9", str(record["pid"])])
    wait_until(lambda: len(probe(echoing, "n1", "n2", count=3)) == 3, "packets pass")
    echoing.network.heal("dies")
    undisturbed(echoing)


def test_packet_faults_survive_a_reboot_and_spare_the_controller(five):
    everyone = {
        node: {peer: PacketFault(loss=1.0) for peer in five.topology.nodes if peer != node}
        for node in five.topology.nodes
    }
    five.network.shape("all", everyone)
    five.hosts.reboot("n5")
    assert b"splitbrain0" in five.host("n5").run(["ip", "route"]).stdout
    five.network.heal("all")
    undisturbed(five)


def test_strict_reverse_path_filter_is_relaxed_and_restored(echoing):
    switch = "/proc/sys/net/ipv4/conf/eth0/rp_filter"
    host = echoing.host("n1")
    host.run(["sh", "-c", f"echo 1 > {switch}"])
    echoing.network.shape("s", {"n1": {"n2": PacketFault(delay_ms=30)}})
    assert len(probe(echoing, "n1", "n2", count=5)) == 5
    echoing.network.heal("s")
    assert host.run(["cat", switch]).stdout == b"1\n"
    host.run(["sh", "-c", f"echo 0 > {switch}"])


def test_expired_lease_heals_packet_faults_and_is_reported(echoing):
    echoing.network.shape("x", {"n3": {"n1": PacketFault(loss=1.0)}})
    assert ask(echoing.host("n3"), "heal", {}) == {"undone": ["packets"]}
    assert len(probe(echoing, "n3", "n1", count=3)) == 3
    echoing.network.heal("x")
    undisturbed(echoing)


def test_unknown_node_is_an_error(five):
    with pytest.raises(HarnessError, match="'n9', which is not a node"):
        five.network.shape("x", {"n1": {"n9": PacketFault(loss=1.0)}})


def client_trips_ms(cluster, node, count=5):
    """Return the round trips of datagrams from this process, which is where clients run."""
    argv = [sys.executable, "-c", _PROBE, cluster.topology.addresses[node], str(count), "0.005"]
    done = subprocess.run([*argv, "64"], capture_output=True, check=True, timeout=60)
    return [late for _, late, _ in json.loads(done.stdout)]


@pytest.mark.slow("other cases in CI take all its branches", but=["out"])
@pytest.mark.parametrize("direction", ["in", "out"])
def test_packets_of_clients_are_late_in_one_direction_and_ssh_is_not(echoing, direction):
    fault = PacketFault(delay_ms=400)
    ways = {CLIENTS: {"n1": fault}} if direction == "in" else {"n1": {CLIENTS: fault}}
    proof = echoing.network.shape("late", ways)
    assert proof == {sender: dict.fromkeys(ways[sender], "splitbrain0") for sender in ways}
    assert min(client_trips_ms(echoing, "n1")) >= 400
    assert min(client_trips_ms(echoing, "n2")) < 400
    assert trip_ms(echoing, "n2", "n1") < 400
    controlled = echoing.host("n1").run(["ip", "route", "get", Subnet().control]).stdout
    assert b"splitbrain0" not in controlled
    echoing.network.heal("late")
    assert min(client_trips_ms(echoing, "n1")) < 400
    undisturbed(echoing)
    assert b"splitbrain0" not in subprocess.run(["ip", "link"], capture_output=True).stdout


# Writes down what each connection has sent, and then closes it.
_LEDGER = """
import socketserver
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        print(self.request.recv(64).decode(), flush=True)
socketserver.ThreadingTCPServer.allow_reuse_address = True
server = socketserver.ThreadingTCPServer(("0.0.0.0", 9996), Handler)
print("listening", flush=True)
server.serve_forever()
"""
# Sends numbers, each on a new connection. Gives one up, sends "later", and prints it and its port.
_GIVES_UP = """
import itertools, socket, struct, sys, time
def ask(text, timeout_s):
    with socket.create_connection((sys.argv[1], 9996), 30) as s:
        # Closing resets it, so that the kernel does not send the request again.
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        s.settimeout(timeout_s); s.sendall(text.encode())
        try: s.recv(1)
        except TimeoutError: return s.getsockname()[1]
for number in itertools.count():
    if port := ask(str(number), 3): break
    time.sleep(0.02)
ask("later", 30)
print(number, port)
"""


@pytest.mark.slow("other cases in CI take all its branches", but=["beside0"])
@pytest.mark.parametrize("beside", [{}, {"n1": {"n2": PacketFault(delay_ms=1)}}])
def test_a_held_request_arrives_at_healing_after_a_later_one(five, wait_until, beside):
    network, server, proofs = five.network, five.host("n2"), []
    start = ': >/run/ledger; /usr/bin/python3 -c "$1" >>/run/ledger 2>&1 </dev/null & echo $!'
    pid = int(server.run(["sh", "-c", start, "sh", _LEDGER]).stdout)

    def arrived():
        return server.get("/run/ledger").decode().split()

    def holds():
        proofs.append(network.hold("held", {"n3": ["n2"], "n1": ["n2"]}))
        return proofs[-1]

    wait_until(arrived, "the server listens")
    assert not holds()  # n3 sends nothing
    undisturbed(five)
    with ThreadPoolExecutor() as pool:
        argv = ["/usr/bin/python3", "-c", _GIVES_UP, five.topology.addresses["n2"]]
        sender = pool.submit(five.host("n1").run, argv, timeout_s=60.0)
        wait_until(holds, "a connection is held")
        number, port = sender.result().stdout.decode().split()
    held = {"from_port": int(port), "to": "n2", "to_port": 9996, "bytes": len(number)}
    assert proofs[-1] == {"n1": held}
    network.shape("beside", beside)
    assert number not in arrived()
    network.heal("held")
    wait_until(lambda: arrived()[-2:] == ["later", number], "the held request arrives")
    network.heal("beside")
    server.run(["sh", "-c", f"kill {pid}"])
    undisturbed(five)


@pytest.mark.slow("other cases in CI take all its branches")
def test_hosts_are_controlled_while_clients_reach_nobody(echoing):
    lost, nodes = PacketFault(loss=1.0), echoing.topology.nodes
    both = {CLIENTS: dict.fromkeys(nodes, lost), **{node: {CLIENTS: lost} for node in nodes}}
    echoing.network.shape("silence", both)
    for node in nodes:
        echoing.host(node).close()  # so that a new connection is made
        assert echoing.host(node).run(["cat", "/run/splitbrain/lease"], timeout_s=10.0).stdout
        assert client_trips_ms(echoing, node, count=2) == []
    echoing.hosts.reboot("n4")
    assert b"splitbrain0" in echoing.host("n4").run(["ip", "route"]).stdout
    echoing.network.heal("silence")
    undisturbed(echoing)


def test_every_ssh_connection_comes_from_the_control_address(five, wait_until):
    listing = ["cat", "/proc/net/tcp"]

    def peers():
        rows = five.host("n1").run(listing).stdout.decode().split("\n")[1:]
        fields = [row.split() for row in rows if row]
        return [row[2][:8] for row in fields if row[1].endswith(":0016") and row[3] == "01"]

    address = socket.inet_aton(Subnet().control)[::-1].hex().upper()
    wait_until(lambda: len(peers()) >= 2, "the controller and the lease are connected")
    assert set(peers()) == {address}
