"""DNS faults on embedded hosts: for libc and for programs that query servers themselves."""

import json

import pytest

from splitbrain.cluster.agent_client import ask
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import DnsFault

pytestmark = pytest.mark.embedded

WRONG = "192.0.2.7"

# Queries any server for the address of a name directly, by UDP or TCP.
_ASK = """
import socket, struct, sys
server, name, kind, limit_s = sys.argv[1:]
question = b"".join(bytes([len(part)]) + part.encode() for part in name.split(".")) + b"\\0"
message = struct.pack(">6H", 4711, 0x0100, 1, 0, 0, 0) + question + struct.pack(">2H", 1, 1)
if kind == "tcp":
    with socket.create_connection((server, 53), timeout=float(limit_s)) as s:
        s.sendall(struct.pack(">H", len(message)) + message)
        answer = s.makefile("rb").read(2 + len(message) + 16)[2:]
else:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        s.settimeout(float(limit_s)); s.sendto(message, (server, 53)); answer, _ = s.recvfrom(4096)
assert answer[:2] == message[:2] and answer[6:8] == b"\\0\\1", answer
print(socket.inet_ntoa(answer[-4:]))
"""
_STATE = "cat /etc/hosts /etc/resolv.conf /etc/nsswitch.conf; nft list ruleset; ls {intents}"


def look_up(cluster, node, name, limit_s=10):
    """Look a name up by libc; return its address, "" for none, and the time."""
    script = (
        "import socket, sys, time, json; began = time.monotonic(); found = ''\n"
        "try: found = socket.gethostbyname(sys.argv[1])\n"
        "except OSError: pass\n"
        "print(json.dumps([found, time.monotonic() - began]))"
    )
    once = f"RES_OPTIONS=timeout:{limit_s} attempts:1"
    argv = ["env", once, "/usr/bin/python3", "-c", script, name]
    return json.loads(cluster.host(node).run(argv).stdout)


def ask_itself(cluster, node, name, kind="udp", limit_s=10):
    """Query another node, which has no name server, like a program with its own servers."""
    server = cluster.topology.addresses["n3"]
    argv = ["/usr/bin/python3", "-c", _ASK, server, name, kind, str(limit_s)]
    done = cluster.host(node).run(argv, check=False)
    return done.stdout.decode().strip()


def state(cluster, node="n1"):
    script = _STATE.format(intents="/var/lib/splitbrain/intent")
    return cluster.host(node).run(["sh", "-c", script], check=False).stdout


def test_wrong_address_is_returned_for_every_lookup(five):
    right, before = five.topology.addresses["n2"], state(five)
    assert five.dns.cannot_fail() is None
    assert look_up(five, "n1", "n2")[0] == right
    proof = five.dns.fail("wrong", {"n1": DnsFault(address=WRONG)})["n1"]
    assert (proof["name"], proof["addresses"]) == ("n2", [WRONG])
    assert proof["other_servers"] == "redirected"
    assert look_up(five, "n1", "n2")[0] == WRONG
    assert look_up(five, "n1", "localhost")[0] == "127.0.0.1"
    assert ask_itself(five, "n1", "n2") == ask_itself(five, "n1", "n2", "tcp") == WRONG
    assert look_up(five, "n2", "n3")[0] == five.topology.addresses["n3"]
    five.dns.heal("wrong")
    five.dns.heal("wrong")
    assert look_up(five, "n1", "n2")[0] == right
    assert state(five) == before


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_silent_name_server(five):
    proof = five.dns.fail("silent", {"n1": DnsFault(silent=True)})["n1"]
    assert "error" in proof
    assert look_up(five, "n1", "n2", limit_s=1)[0] == ""
    for kind in ("udp", "tcp"):
        assert ask_itself(five, "n1", "n2", kind, limit_s=1) == ""
    five.dns.heal("silent")
    assert look_up(five, "n1", "n2")[0] == five.topology.addresses["n2"]


@pytest.mark.slow("other cases in CI take all its branches")
def test_delays_of_layers_add_up(five):
    before = state(five)
    right = five.topology.addresses["n2"]
    five.dns.fail("a", {"n1": DnsFault(delay_ms=200)})
    found, took_s = look_up(five, "n1", "n2")
    assert (found, took_s >= 0.2) == (right, True)
    assert ask_itself(five, "n1", "n2") == right
    five.dns.fail("b", {"n1": DnsFault(delay_ms=300, address=WRONG)})
    found, took_s = look_up(five, "n1", "n2")
    assert (found, took_s >= 0.5) == (WRONG, True)
    five.dns.heal("a")
    assert look_up(five, "n1", "n2")[0] == WRONG
    five.dns.heal("b")
    assert state(five) == before


@pytest.mark.slow("other cases in CI take all its branches")
def test_busy_node_may_answer_later(five):
    """Its name server is paused for a while, as on an overloaded node."""
    host = five.host("n1")
    five.dns.fail("first", {"n1": DnsFault(address="192.0.2.8")})
    server = json.loads(host.get("/run/splitbrain/dns-server.json"))["pid"]
    rest = f"kill -STOP {server}; (sleep 3; kill -CONT {server}) >/dev/null 2>&1 </dev/null &"
    host.run(["sh", "-c", rest])
    proof = five.dns.fail("second", {"n1": DnsFault(address=WRONG)})["n1"]
    assert proof["addresses"] == [WRONG]


def test_dns_fault_survives_a_reboot_and_is_healed(five):
    before = state(five)
    five.dns.fail("stays", {"n1": DnsFault(address=WRONG)})
    five.hosts.reboot("n1")
    assert look_up(five, "n1", "n2")[0] == WRONG
    assert ask(five.host("n1"), "heal", {}) == {"undone": ["dns"]}
    assert look_up(five, "n1", "n2")[0] == five.topology.addresses["n2"]
    five.dns.heal("stays")
    assert state(five) == before


@pytest.mark.slow("other cases in CI take all its branches")
def test_expired_lease_heals_dns(five, wait_until):
    host = five.host("n4")
    before = state(five, "n4")
    five.dns.fail("left", {"n4": DnsFault(silent=True)})
    wait_until(lambda: _expire(host) and "n4" in five.expired(), "the watchdog heals")
    assert [event["undone"] for event in five.expired()["n4"]] == [["dns"]]
    assert look_up(five, "n4", "n2")[0] == five.topology.addresses["n2"]
    five.dns.heal("left")
    assert state(five, "n4") == before


def _expire(host):
    """Let the lease expire, which is renewed each second."""
    return host.run(["sh", "-c", "echo 1.0 > /run/splitbrain/lease"]).exit_status == 0


def test_unknown_node_is_an_error(five):
    with pytest.raises(HarnessError, match="'n9', which is not a node"):
        five.dns.fail("x", {"n9": DnsFault(silent=True)})
