"""Which ports of a node the relay listens on, and what it says of the others. Nothing connects."""

import errno
import os
import socket
import sys
from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import msgspec
import pytest

from splitbrain import DaemonSpec, UsageError
from splitbrain.core.errors import HarnessError
from splitbrain.engine.controller.script.sockets import SocketLender
from splitbrain.pytest_plugin.steps import relay, socket_hooks

ALIAS = "127.64.0.1"
NODE = "127.0.77.1"


class Machine:
    """`errors` has the ports, or the hosts, that it cannot bind."""

    def __init__(self, folder):
        self.errors, self.exposed, self.listening = {}, [], set()
        self.listed, self.refusing, self.probed = [], [], []
        self.host = Mock(run=self._list)
        topology = Mock(pace=60, addresses={"n1": NODE})
        cluster = Mock(host=lambda _node: self.host, topology=topology)
        self.specs = {}
        self.lender = SocketLender(folder, cluster, lambda: self.specs)
        self.relay = relay.Relay(folder, {"n1": NODE})

    def _list(self, _argv, *, timeout_s, check):
        self.limit_s = timeout_s
        lines = (f"0: 00000000:{port:04X} 00000000:0000 0A\n" for port in self.listed)
        return Mock(stdout="".join(lines).encode())

    def ask(self, _folder, request):
        further = frozenset(msgspec.json.decode(request)["further"])
        return nullcontext(msgspec.json.encode(self.lender._examine_ports("n1", further)))

    def refuses(self, _node, port):
        self.probed.append(port)
        return port in self.refusing

    def bind(self, endpoint, _family=None):
        if number := self.errors.get(endpoint[1]) or self.errors.get(endpoint[0]):
            raise OSError(number, os.strerror(number))
        bound = MagicMock(
            listen=lambda _backlog: self.listening.add(endpoint),
            shutdown=lambda _how: self.listening.remove(endpoint),
        )
        bound.__enter__.return_value = bound
        return bound


@pytest.fixture
def machine(monkeypatch, tmp_path):
    machine = Machine(tmp_path)
    machine.relay._to_process = Mock()
    monkeypatch.setattr(socket, "send_fds", Mock())
    monkeypatch.setattr(SocketLender, "_refuses", machine.refuses)
    monkeypatch.setattr(relay, "asking_run", machine.ask)
    monkeypatch.setattr(relay, "read_to_end", bytes)
    monkeypatch.setattr(relay, "_bind", machine.bind)
    monkeypatch.setattr(relay, "list_tcp_sockets", lambda: machine.exposed)
    return machine


@pytest.mark.parametrize(("declared", "ports"), [((), {80}), ((22, 81, 82), {22, 80, 81})])
def test_ports_of_the_operating_system_count_only_if_declared_and_listed_ones_are_not_probed(
    machine, declared, ports
):
    machine.specs["n1"] = [DaemonSpec(name="db", argv=(), ports=declared)]
    machine.listed, machine.refusing = [22, 111, 5355, 80], [82]
    assert machine.relay.open("n1", ALIAS) == []
    assert machine.listening == {(ALIAS, port) for port in ports}
    assert sorted(machine.probed) == [*declared[1:]]
    machine.relay.close()
    machine.relay.refresh()
    assert not machine.listening


def test_a_forwarded_port_follows_only_its_own_port_of_the_node(machine):
    machine.listed = [79, 80, 81]
    machine.relay.forward("n1", 80, 8080)
    assert machine.listening == {("127.0.0.1", 8080)}
    machine.host.run, machine.refusing = Mock(side_effect=HarnessError("it is down")), [80]
    machine.relay.refresh()
    assert not machine.listening


@pytest.mark.parametrize(
    ("host", "number", "is_refused"),
    [
        ("::1", errno.EADDRNOTAVAIL, False),
        ("::1", errno.EPERM, False),
        ("::1", errno.EADDRINUSE, True),
        ("127.0.0.1", errno.EACCES, True),
    ],
)
def test_forwarding_needs_no_ipv6_but_no_other_program_may_have_its_port(
    machine, host, number, is_refused
):
    machine.errors[host] = number
    with pytest.raises(UsageError, match="local port 8080") if is_refused else nullcontext():
        machine.relay.forward("n1", 80, 8080)


def test_a_port_that_needs_root_is_a_guard_and_stops_a_driver(machine):
    machine.listed, machine.errors[80] = [80, 8080], errno.EACCES
    machine.exposed = [Mock(port=port, is_wildcard=port != 80) for port in (79, 80, 81)]
    (guard,) = machine.relay.open("n1", ALIAS)
    assert "cannot reach port 80 of n1, since only root" in guard
    machine.relay.prepare_port("n1", 8080)
    with pytest.raises(OSError, match="only root can relay port 80"):
        machine.relay.prepare_port("n1", 80)


@pytest.mark.parametrize(
    ("number", "is_exposed", "reason"),
    [
        (errno.EACCES, True, "a program of this machine listens"),
        (errno.EADDRINUSE, False, "a program of this machine listens"),
        (errno.EPERM, False, f"cannot listen on {ALIAS}"),
    ],
)
def test_a_node_with_a_port_that_cannot_be_relayed_gets_no_address(
    machine, number, is_exposed, reason
):
    machine.listed, machine.errors[80] = [80, 8080], number
    machine.exposed = [Mock(port=80, is_wildcard=is_exposed)]
    with pytest.raises(UsageError, match=f"port 80 of n1 is out of reach: {reason}"):
        machine.relay.open("n1", ALIAS)
    machine.relay.refresh()
    assert not machine.listening


def test_a_taken_port_is_a_problem_only_at_an_address_that_the_test_has_asked_for(machine):
    machine.listed, machine.errors[80] = [80, 8080], errno.EADDRINUSE
    machine.relay.open_peer_addresses()
    with pytest.raises(UsageError, match="port 80 of n1 is out of reach"):
        machine.relay.open("n1", NODE)
    machine.relay.refresh()
    assert machine.listening == machine.relay.served == {(NODE, 8080)}
    assert not machine.relay.problems

    machine.errors = {}
    machine.relay.open("n1", NODE)
    machine.listed, machine.errors[81] = [81], errno.EADDRINUSE
    machine.relay.refresh()
    assert ["port 81 of n1" in problem for problem in machine.relay.problems] == [True]


def test_a_server_at_its_nodes_own_loopback_address_is_relayed(machine):
    def make_line(host, port):
        return (
            f"0: {int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X} {0:08}:0 0A"
        )

    table = "\n".join([make_line(NODE, 80), make_line("127.0.0.1", 81)])
    machine.host.run = Mock(return_value=Mock(stdout=table.encode()))
    machine.relay.open_peer_addresses()
    assert machine.listening == {(NODE, 80)}


@pytest.mark.parametrize(
    ("family", "given", "used"),
    [
        (socket.AF_INET, ("localhost", 8080), ("127.0.77.1", 80)),
        (socket.AF_INET, (ALIAS, 0), ("127.0.77.1", 80)),
        (socket.AF_INET, (ALIAS, 65535), ("127.0.77.1", 80)),
        (socket.AF_INET6, (f"::ffff:{ALIAS}", 1, 0, 0), ("::ffff:127.0.77.1", 80)),
        (socket.AF_INET, ("127.0.0.1", 8081), None),
        (socket.AF_INET, ("127.0.0.2", 8080), None),
        (socket.AF_INET, (ALIAS, 65536), None),
        (socket.AF_INET, (ALIAS, -1), None),
        (socket.AF_INET, (ALIAS, "80"), None),
        (socket.AF_UNIX, (ALIAS, 80), None),
    ],
)
def test_only_valid_destinations_of_a_cluster_are_redirected(monkeypatch, family, given, used):
    owner = Mock(redirect=lambda *_: ("127.0.77.1", 80))
    monkeypatch.setattr(socket_hooks, "host_owners", {ALIAS: owner})
    monkeypatch.setattr(socket_hooks, "port_owners", {8080: owner})
    send_to = socket_hooks._add_redirection(lambda _driver, *arguments: arguments)
    assert send_to(Mock(family=family), b"data", 0, given) == (b"data", 0, used or given)


def test_a_slow_node_gets_more_time_to_list_its_ports_since_a_timeout_ends_its_connection(machine):
    machine.relay.open("n1", ALIAS)
    assert machine.limit_s > 10 * machine.lender.cluster.topology.pace
