"""What hosts count of the system's own doings during a fault. Probes must not be counted."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from splitbrain.core.facets import DnsFault, PacketFault, Skew
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded

_SEND = """
import contextlib, socket, sys
for _ in range(3):
    with contextlib.suppress(OSError):
        socket.socket(type=socket.SOCK_DGRAM).sendto(b"x", (sys.argv[1], 9000))
"""
# Receives on port 9000 until the sender's unicast datagram "end"; prints how many others came.
_RECEIVE = """
import socket, sys
port = socket.socket(type=socket.SOCK_DGRAM); port.bind(("", 9000)); port.settimeout(10)
group = socket.inet_aton("239.1.1.1") + socket.inet_aton(sys.argv[1])
port.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
print(sum(1 for _ in iter(lambda: port.recv(9), b"end")))
"""
_SEND_TO_GROUP = """
import socket, sys
port = socket.socket(type=socket.SOCK_DGRAM); port.bind((sys.argv[1], 0))
port.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
for _ in range(int(sys.argv[3])): port.sendto(sys.argv[4].encode(), (sys.argv[2], 9000))
"""
CUT = {"n1": frozenset({"n2"}), "n2": frozenset({"n1"})}


def run_python(cluster, node, program, *arguments):
    return cluster.host(node).run(["/usr/bin/python3", "-c", program, *arguments]).stdout


def heal_and_count(facet, layer):
    facet.heal(layer)
    return facet.take_reach(layer).met


@pytest.mark.slow("other cases in CI take all its branches", but=["shape"])
@pytest.mark.parametrize(
    "inject",
    [
        lambda network: network.cut("fault", CUT),
        lambda network: network.reject("fault", CUT),
        lambda network: network.shape("fault", {"n1": {"n2": PacketFault(delay_ms=5)}}),
    ],
    ids=["cut", "reject", "shape"],
)
def test_only_packets_of_the_system_on_the_faulty_link_count(five, inject, request):
    if "reject" in request.node.name and (reason := five.network.cannot_reject()):
        pytest.skip(reason)
    inject(five.network)
    run_python(five, "n1", _SEND, five.topology.addresses["n3"])
    assert heal_and_count(five.network, "fault") == 0

    inject(five.network)
    run_python(five, "n1", _SEND, five.topology.addresses["n2"])
    assert 1 <= heal_and_count(five.network, "fault") <= 3
    assert five.network.take_reach("fault") is None


def test_a_partition_behind_another_one_is_not_called_unmet(five):
    five.network.cut("first", CUT)
    five.network.cut("second", CUT)
    run_python(five, "n1", _SEND, five.topology.addresses["n2"])
    assert {heal_and_count(five.network, layer) for layer in ("second", "first")} == {3, None}


def test_only_lookups_of_the_system_count(five):
    look_up = "import socket, sys; socket.gethostbyname(sys.argv[1])"
    five.dns.fail("fault", {"n1": DnsFault(delay_ms=1)})
    run_python(five, "n1", look_up, five.topology.addresses["n2"])
    assert heal_and_count(five.dns, "fault") == 0

    five.dns.fail("fault", {"n1": DnsFault(delay_ms=1)})
    run_python(five, "n1", look_up, "n2")
    assert heal_and_count(five.dns, "fault") == 1


@pytest.mark.parametrize(
    ("group", "fault", "least", "most"),
    [
        ("239.1.1.1", PacketFault(loss=1), 0, 0),
        ("255.255.255.255", PacketFault(corrupt=0.5), 15, 85),
        ("239.1.1.1", PacketFault(delay_ms=5), 100, 100),
    ],
)
def test_group_packets_are_lost_or_reported_as_spared(five, wait_until, group, fault, least, most):
    addresses = five.topology.addresses
    five.network.shape("fault", {"n1": {"n2": fault}})
    with ThreadPoolExecutor() as pool:
        counts = {
            node: pool.submit(run_python, five, node, _RECEIVE, addresses[node])
            for node in ("n2", "n3")
        }
        for node in counts:  # 239.1.1.1, as the kernel lists it
            list_groups = partial(five.host(node).run, ["cat", "/proc/net/igmp"])
            wait_until(lambda ask=list_groups: b"010101EF" in ask().stdout, "it has joined")
        run_python(five, "n1", _SEND_TO_GROUP, addresses["n1"], group, "100", "x")
        five.network.heal("fault")
        for node in counts:
            run_python(five, "n1", _SEND_TO_GROUP, addresses["n1"], addresses[node], "1", "end")

    received = int(counts["n2"].result())
    assert least <= received <= most
    assert int(counts["n3"].result()) == 100
    reach = five.network.take_reach("fault")
    assert (reach.met, bool(reach.spared)) == (100 - received, received == 100)
    assert b"splitbrain" not in five.host("n2").run(["nft", "list", "ruleset"]).stdout


@pytest.mark.parametrize(
    ("argv", "is_met"),
    [
        (("/bin/sleep", "600"), False),
        (("/bin/sh", "-c", "while sleep 0.01; do env -i /bin/date >/run/shown; done"), True),
        # Without the library the process is patched, and its readings are not counted.
        (("/usr/bin/env", "-i", "/bin/sleep", "600"), None),
    ],
)
def test_only_daemons_that_read_the_skewed_clock_count(five, wait_until, argv, is_met):
    five.start({"n1": [DaemonSpec(name="reader", argv=argv)]})
    try:
        five.clocks.skew("fault", {"n1": Skew(offset_ns=-9 * 365 * 86_400 * 10**9)})
        if is_met:
            year = five.host("n1").run(["date", "+%Y"]).stdout.strip()
            show = partial(five.host("n1").run, ["sh", "-c", "cat /run/shown; true"])
            wait_until(lambda: show().stdout.split()[-1:] not in ([], [year]), "the year is wrong")
        met = heal_and_count(five.clocks, "fault")
        assert (None if met is None else met > 0) is is_met
    finally:
        five.stop()
