"""With --attach, faults hit the process that answers clients, or are refused."""

import contextlib

import pytest

from splitbrain.cluster.agent.network.forwarded_ports import rule_targets
from splitbrain.cluster.agent.network.listener import Endpoint
from splitbrain.cluster.inventory.attached import AttachedDaemons
from splitbrain.core.errors import HarnessError
from splitbrain.core.system import DaemonSpec

PROGRAM = """#!/usr/bin/python3 -IS
import os, socket, subprocess, sys
role, port = sys.argv[1], int(sys.argv[2])
if "LISTEN_FDS" in os.environ or role == "worker":
    server = socket.socket(fileno=int(sys.argv[3]))
else:
    server = socket.create_server(("0.0.0.0", port), reuse_port=True)
open(f"/tmp/pids/{role}", "w").write(str(os.getpid()))
inherited = [str(port), str(server.fileno())]
if role == "manager":
    subprocess.Popen(["sleep", "600"])
    subprocess.Popen([sys.argv[0], "server", *inherited], pass_fds=[server.fileno()],
                     env={"LISTEN_FDS": "1"})
elif role == "master":
    subprocess.Popen([sys.argv[0], "worker", *inherited], pass_fds=[server.fileno()])
if role in ("manager", "master", "idle"):
    os.read(os.pipe()[0], 1)
held = []
while True:
    held.append(server.accept())
    if role == "relay":
        held.append(socket.create_connection(("127.0.0.1", port + 1)))
"""
CONTAINER = """
unshare -n sh -c 'ip link set lo up; ip address add 192.0.2.2/32 dev lo; exec /tmp/p server 9000' &
"""
DNAT = "nft 'table ip n { chain p { type nat hook prerouting priority -100; %s; }; }'"
RULE = "tcp dport 8000 dnat to 192.0.2.2:9000"


@pytest.fixture
def attach(one, wait_until):
    """Run a script that starts these roles; return the daemons, and the process id of each role."""
    host = one.host("n1")
    host.put(PROGRAM.encode(), "/tmp/p", mode=0o755)
    host.run(["sh", "-c", "mkdir -p /tmp/pids; ln -sf p /tmp/systemd"])

    def pids():
        found = host.run(["sh", "-c", "cd /tmp/pids; grep -r ."], check=False).stdout.decode()
        return {role: int(pid) for role, pid in (line.split(":") for line in found.split())}

    def start(script, *roles):
        host.run(["sh", "-c", f"exec >/dev/null 2>&1 </dev/null; {script}"])
        wait_until(lambda: pids().keys() >= {*roles}, "they listen")
        daemons = AttachedDaemons(one.host, one.topology.addresses, {"n1": "true"})
        daemons.start({"n1": [DaemonSpec(name="db", argv=(), ready_port=8000)]})
        assert daemons.running("n1") == {"db": True}
        return daemons, pids()

    yield start
    with contextlib.suppress(HarnessError):
        host.run(["kill", "-9", *map(str, pids().values())])
    host.run(["sh", "-c", "rm /tmp/pids/* /run/splitbrain/daemons/*; nft flush ruleset"])


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("script", "hit", "spared"),
    [
        ("/tmp/p manager 8000 &", ["server"], ["manager"]),
        ("/tmp/p master 8000 &", ["master", "worker"], []),
        ("setsid /tmp/p server 8000 & setsid /tmp/p twin 8000 &", ["server", "twin"], []),
        (
            f"{CONTAINER} /tmp/p idle 8000 -container-ip 192.0.2.2 -container-port 9000 &",
            ["server"],
            ["idle"],
        ),
        (f"{DNAT % RULE}; /tmp/p idle 8000 & {CONTAINER}", ["server"], ["idle"]),
        (
            f"{DNAT % ('ip daddr 192.0.2.9 ' + RULE)}; /tmp/p twin 8000 & {CONTAINER}",
            ["twin"],
            ["server"],
        ),
    ],
    ids=["socket activation", "workers", "reused port", "docker-proxy", "DNAT", "DNAT of others"],
)
def test_the_servers_are_killed_and_no_other_holder_of_the_port(attach, script, hit, spared):
    daemons, pids = attach(script, *hit, *spared)
    assert daemons.kill("first", ["n1"]) == {"n1": {"db": sorted(pids[role] for role in hit)}}
    assert daemons.running("n1") == {"db": False}
    assert daemons.kill("second", ["n1"]) == {"n1": {"db": []}}


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("script", "roles", "why"),
    [
        ("/tmp/systemd server 8000 &", ["server"], "systemd holds its port 8000"),
        ("/tmp/p server 8001 & /tmp/p relay 8000 &", ["server", "relay"], "to 127.0.0.1:8001"),
    ],
    ids=["manager", "relay"],
)
def test_a_fault_is_refused_if_the_server_cannot_be_found(attach, script, roles, why):
    daemons, _ = attach(script, *roles)
    for fault in (daemons.pause, daemons.kill, daemons.terminate):
        with pytest.raises(HarnessError, match=why):
            fault("layer", ["n1"])
    daemons.heal("layer")
    assert daemons.running("n1") == {"db": True}


def test_only_rules_for_the_port_at_the_address_of_the_node_count():
    rules = """
-A DOCKER ! -i docker0 -p tcp -m tcp --dport 80 -j DNAT --to-destination 172.17.0.2:8080
-A DOCKER -d 127.0.0.1/32 ! -i docker0 -p tcp -m tcp --dport 80 -j DNAT --to-destination 172.17.0.3
-A DOCKER -p udp -m udp --dport 80 -j DNAT --to-destination 172.17.0.4:80
iifname != "docker0" tcp dport 8080 counter packets 0 bytes 0 dnat to 172.17.0.5:80
ip daddr 192.0.2.1 tcp dport 80 dnat ip to 172.17.0.6
"""
    found = [*rule_targets(rules, Endpoint("192.0.2.1", 80))]
    assert found == [("172.17.0.2", 8080), ("172.17.0.6", 80)]
