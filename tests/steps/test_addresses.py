"""A test's own drivers: against servers on loopback, and in whole runs on embedded hosts."""

import asyncio
import os
import selectors
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from types import SimpleNamespace

import pytest
from driver_steps import ISOLATED, TESTS

from splitbrain import DaemonSpec, UsageError
from splitbrain.cluster.embedded.subnet import LOOPBACK_SUBNETS, ORDINARY_SUBNETS
from splitbrain.cluster.embedded.user_namespace import has_one_id
from splitbrain.core.facets import Testbed
from splitbrain.core.host import Topology
from splitbrain.core.scenario import Sleep
from splitbrain.core.script import ClusterDescription
from splitbrain.engine.controller.faults.effect_recorder import EffectRecorder
from splitbrain.engine.controller.script.borrowing import SOCKETS
from splitbrain.engine.controller.script.relayed_connections import RelayedConnections
from splitbrain.engine.controller.script.sockets import SocketLender, read_to_end
from splitbrain.pytest_plugin.steps import relay, sites
from splitbrain.pytest_plugin.steps.addresses import Addresses
from splitbrain.pytest_plugin.steps.handover import is_moved
from splitbrain.pytest_plugin.steps.socket_hooks import host_owners
from splitbrain.util.linux import find_peer_uid, parse_tcp_table
from splitbrain.util.polling import tries

NODE = "127.0.77.1"
"""Where the stand-in for a node is."""
TCP_NOTSENT_LOWAT = 25  # some builds of Python lack its name
LIMIT_S = 60


def echo(connection):
    connection.sendall(read_to_end(connection))


@contextmanager
def serving(answer, port=0, host=NODE):
    def accept():
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection:
                    answer(connection)

    with socket.create_server((host, port)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("run")


@pytest.fixture
def guards():
    return []


@pytest.fixture
def relayed(folder, guards, monkeypatch):
    """Opens a cluster that seems to be in another network. listed: its node's open ports."""
    # Here even a moved socket is in the test's own network, where it would count as a stray.
    monkeypatch.setattr("splitbrain.pytest_plugin.steps.addresses.list_tcp_sockets", list)

    def open_cluster(*declared, listed=()):
        def list_listeners(*_arguments, **_keywords):
            lines = (f"0: 00000000:{port:04X} 00000000:0000 0A\n" for port in listed)
            return SimpleNamespace(stdout="".join(lines).encode())

        host = SimpleNamespace(run=list_listeners)
        cluster = SimpleNamespace(topology=Topology(addresses={"n1": NODE}), host=lambda _: host)
        specs = {"n1": [DaemonSpec(name="it", argv=("/it",), ports=declared)]}
        stack.enter_context(SocketLender(folder, cluster, lambda: specs).serving())
        description = ClusterDescription(
            nodes=("n1",),
            client_nodes=("n1",),
            roles={},
            recovery_bound_s=1,
            pace=1,
            peer_addresses={"n1": NODE},
            network=-1,
        )
        addresses = Addresses(folder, description, sites.Site(), guards.append)
        addresses.prepare_use("n1", by_alias=True)
        return closing(addresses)

    with ExitStack() as stack:
        yield open_cluster
    host_owners.pop(NODE, None)


def connect_to_relay(host, port):
    """Connect past the wrappers of `socket.socket`, as gevent does."""
    driver = socket.socket()
    driver.settimeout(LIMIT_S)
    try:
        socket.SocketType.connect(driver, (host, port))
    except OSError:
        driver.close()
        raise
    return driver


def list_spoilers(addresses):
    return [remark.text for remark in addresses.collect_remarks() if remark.spoils_test]


def exchange(host, port, data=b"hello"):
    with connect_to_relay(host, port) as driver:
        driver.sendall(data)
        driver.shutdown(socket.SHUT_WR)
        return read_to_end(driver)


def connects_unseen(host, port):
    """Connect as a driver in C would, past the hooks."""
    command = ("bash", "-c", f": </dev/tcp/{host}/{port}")
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


@pytest.mark.thorough
@pytest.mark.linux
def test_large_data_and_the_end_of_a_request_pass(relayed):
    data = os.urandom(20_000_000)
    with serving(echo) as port, relayed(port) as addresses:
        assert exchange(addresses.open("n1"), port, data) == data


@pytest.mark.linux
def test_a_reset_is_not_passed_on_as_an_orderly_end(relayed):
    def leave_unread(connection):
        connection.recv(1)

    with (
        serving(leave_unread) as port,
        relayed(port) as addresses,
        connect_to_relay(addresses.open("n1"), port) as driver,
    ):
        driver.sendall(b"more than one byte")
        with pytest.raises(ConnectionResetError):
            driver.recv(1)


@pytest.mark.linux
@pytest.mark.parametrize("host", ["127.0.0.1", "::ffff:127.0.0.1"])
def test_the_owner_of_a_connection_is_known_only_while_it_is_open(host):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        peer = socket.create_connection((host, listener.getsockname()[1]))
        with listener.accept()[0] as connection:
            with peer:
                assert find_peer_uid(connection) == os.geteuid()
            # The kernel lists a closed socket as root's, whoever has sent its data.
            assert find_peer_uid(connection) in {None, os.geteuid() or None}


@pytest.mark.embedded  # for root, who can be another user
@pytest.mark.skipif(has_one_id(), reason="there is no other user")
def test_the_relay_serves_only_the_user_of_the_run(relayed, folder):
    def greet(connection):
        connection.sendall(b"secret")

    with serving(greet) as port, relayed(port) as addresses:
        command = ("bash", "-c", f"cat </dev/tcp/{addresses.open('n1')}/{port}")
        for user, expected in ((61234, b""), (None, b"secret")):
            done = subprocess.run(command, user=user, cwd="/", capture_output=True, check=False)
            assert done.stdout == expected
        (guard,) = RelayedConnections(folder).collect_guards({})
        assert "another user" in guard


@pytest.mark.linux
def test_ports_come_and_go_with_the_servers(relayed):
    listed = []
    with relayed(listed=listed) as addresses:
        host = addresses.open("n1")
        with serving(echo) as port:
            assert exchange(host, port) == b"hello"  # although the node does not list it
        addresses.follow_step(Sleep(0))
        assert not connects_unseen(host, port)
        with pytest.raises(ConnectionRefusedError):
            exchange(host, port)

        with serving(echo) as port:
            listed.append(port)
            assert connects_unseen(host, port)
        assert list_spoilers(addresses) == []


@pytest.mark.linux
def test_a_slow_node_is_left_to_finish_listing_its_ports(folder):
    answers = threading.Event()
    commands = []

    def list_slowly(argv, **_keywords):
        commands.append(argv)
        answers.wait(LIMIT_S)
        return SimpleNamespace(stdout=b"")

    topology = Topology(addresses={"n1": NODE}, pace=0.1)
    cluster = SimpleNamespace(topology=topology, host=lambda _: SimpleNamespace(run=list_slowly))
    with SocketLender(folder, cluster, dict).serving():
        slow = relay.Relay(folder, {"n1": NODE})
        with closing(slow):
            slow.open("n1", "127.64.0.1")
            slow.refresh()
            assert any(commands for _ in tries(LIMIT_S))
            answers.set()
    assert len(commands) == 1


def test_a_slow_node_is_polled_less_often(folder, monkeypatch):
    now_s = 0.0
    polls_s = []

    def refresh_slowly():
        nonlocal now_s
        polls_s.append(now_s)
        now_s += 5

    monkeypatch.setattr(relay, "time", SimpleNamespace(monotonic=lambda: now_s))
    slow = relay.Relay(folder, {"n1": NODE})
    monkeypatch.setattr(slow, "refresh", refresh_slowly)
    while now_s < 60:
        slow.poll()
        now_s += 0.5
    assert polls_s == [0, 25, 50]


@pytest.mark.linux
def test_each_cluster_has_its_own_addresses_until_it_is_closed(relayed):
    with serving(echo) as port, relayed(port) as first:
        with relayed(port) as second:
            host = second.open("n1")
            assert host != first.open("n1")
            driver = connect_to_relay(host, port)
        with driver, pytest.raises(ConnectionResetError):
            driver.recv(1)
        assert not connects_unseen(host, port)


@pytest.mark.linux
def test_a_program_of_this_machine_is_never_taken_for_a_node(relayed):
    with socket.socket() as other:
        # It has all addresses, but only those on loopback can be reached.
        other.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        other.bind(("", 0))
        other.listen()
        port = other.getsockname()[1]
        advice = f"port {port} of n1 is out of reach: a program of this machine .* embedded"
        with relayed(port) as addresses, pytest.raises(UsageError, match=advice):
            addresses.open("n1")

        listed = []
        with relayed(listed=listed) as addresses:
            with pytest.raises(OSError, match=advice):
                exchange(addresses.open("n1"), port)
            listed.append(port)
            addresses.follow_step(Sleep(0))
            assert len(list_spoilers(addresses)) == 2


@pytest.mark.linux
def test_a_fault_on_clients_that_meets_a_relayed_connection_is_a_guard(relayed, folder):
    watch = RelayedConnections(folder)
    with serving(echo) as port, relayed(port) as addresses:
        host = addresses.open("n1")
        assert watch.collect_guards({"other": {"n2"}, "cut": {"n1"}}) == []
        with socket.create_connection((host, port), LIMIT_S):
            assert watch.collect_guards({"other": {"n2"}, "cut": {"n1"}}) == []
        assert exchange(host, port) == b"hello"
        (guard,) = watch.collect_guards({})
        assert guard.startswith("cut met a relayed connection to n1")


def test_a_node_that_vanishes_is_a_fault_on_its_clients():
    network = SimpleNamespace(silence=lambda *_arguments, **_keywords: None)
    testbed = Testbed(nodes=("n1", "n2"), host=None, daemons=object(), network=network)
    recorder = EffectRecorder(testbed, (), ())
    recorder.testbed.network.silence("it", ["n2"], through_reboot=True)
    assert recorder.client_links == {"n2"}


@pytest.mark.thorough
@pytest.mark.linux
@pytest.mark.parametrize(
    ("family", "spell"),
    [(socket.AF_INET, str), (socket.AF_INET, str.encode), (socket.AF_INET6, "::ffff:{}".format)],
)
def test_a_moved_socket_keeps_its_options_and_its_place_in_a_selector(relayed, family, spell):
    with serving(echo) as port, relayed(port) as addresses:
        for host in (NODE, addresses.open("n1")):
            with socket.socket(family) as driver, selectors.EpollSelector() as selector:
                driver.setblocking(False)
                driver.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 7)
                driver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 5000)
                driver.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, 4096)
                selector.register(driver, selectors.EVENT_WRITE)
                assert any(driver.connect_ex((spell(host), port)) == 0 for _ in tries(LIMIT_S))

                assert is_moved(driver)
                assert selector.select(0)
                assert not os.get_blocking(driver.fileno())
                assert driver.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 7
                assert driver.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) == 10_000
                assert driver.getsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT) == 4096


@pytest.mark.linux
@pytest.mark.parametrize("timeout_s", [None, LIMIT_S])
def test_copies_of_a_socket_move_with_it_and_all_stay_in_their_selector(relayed, timeout_s):
    with (
        serving(echo) as port,
        relayed(port) as addresses,
        socket.socket() as driver,
        driver.dup() as copy,
        socket.socket() as other,
        selectors.EpollSelector() as selector,
    ):
        driver.settimeout(timeout_s)
        copy.set_inheritable(True)
        for it in (driver, copy):
            selector.register(it, selectors.EVENT_WRITE)
        driver.connect((addresses.open("n1"), port))

        assert copy.getpeername() == (NODE, port)
        assert {key.fileobj for key, _ in selector.select(0)} == {driver, copy}
        assert (driver.get_inheritable(), copy.get_inheritable()) == (False, True)
        assert not is_moved(other)


@pytest.mark.linux
def test_udp_reaches_a_node(relayed):
    with socket.socket(type=socket.SOCK_DGRAM) as node, relayed() as addresses:
        node.settimeout(LIMIT_S)
        node.bind((NODE, 0))
        with socket.socket(type=socket.SOCK_DGRAM) as driver:
            driver.sendto(b"hello", (addresses.open("n1"), node.getsockname()[1]))
            assert is_moved(driver)
        assert node.recv(9) == b"hello"


@pytest.mark.linux
def test_a_socket_that_cannot_be_moved_is_stopped_and_spoils_the_test(relayed, folder):
    with serving(echo) as port:
        with relayed(port) as addresses:
            alias = addresses.open("n1")
            (folder / SOCKETS).unlink()
            for host in (NODE, alias):
                with pytest.raises(OSError, match="splitbrain has stopped a connection"):
                    asyncio.run(asyncio.open_connection(host, port))
            with pytest.raises(OSError, match="stopped a connection to n1"):
                connect_to_relay("127.0.19713", port)  # the same address as NODE
            assert list_spoilers(addresses)

        for host in (NODE, alias):
            with pytest.raises(ConnectionRefusedError, match="has ended"):
                socket.create_connection((host, port))
    with serving(echo, host="127.0.77.2") as port:
        assert exchange("127.0.77.2", port) == b"hello"


@pytest.mark.linux
def test_a_local_port_leads_to_a_node_until_its_cluster_is_closed(relayed):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        local = taken.getsockname()[1]
        with relayed() as addresses, pytest.raises(UsageError, match="already in use; choose"):
            addresses.forward("n1", 80, local)

    with serving(echo) as port, relayed() as addresses:
        addresses.forward("n1", port, local)
        assert exchange("127.0.0.1", local) == b"hello"
        with socket.socket() as driver:
            driver.connect(("localhost", local))
            assert driver.getpeername() == (NODE, port)
        with pytest.raises(UsageError, match="already leads to another"):
            addresses.forward("n1", 80, local)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", local))


def test_a_subnet_that_a_test_knows_is_used_again_only_when_none_is_left(monkeypatch):
    monkeypatch.setattr(sites, "_known_subnets", {})
    monkeypatch.setattr(sites, "is_program_private", lambda: True)
    with sites.taking_site() as first, sites.taking_site() as second:
        assert (first.subnet, second.subnet) == (0, 1)
    subnets = []
    for _ in range(len(ORDINARY_SUBNETS) + 2):
        with sites.taking_site() as site:
            site.is_known = True
            subnets.append(site.subnet)
    assert subnets == [*ORDINARY_SUBNETS, 0, 1]


@pytest.mark.linux
def test_a_test_in_the_machines_network_gets_a_loopback_subnet_that_no_other_has(monkeypatch):
    monkeypatch.setattr(sites, "is_program_private", lambda: False)
    with sites.taking_site() as first:
        monkeypatch.setattr(sites, "_first_loopback_subnet", first.subnet)
        with monkeypatch.context() as other_session:
            other_session.setattr(sites, "_open_subnets", set())
            with sites.taking_site() as second:
                assert second.subnet != first.subnet
    assert {first.subnet, second.subnet} <= {*LOOPBACK_SUBNETS}
    with sites.taking_site() as third:
        assert third.subnet == first.subnet


@pytest.mark.linux
@pytest.mark.thorough
def test_the_sessions_of_a_sweep_get_the_same_addresses():
    code = f"from {sites.__name__} import *\nwith taking_site() as site: print(site.subnet)"
    variables = sites.draw_shared_addresses()
    subnet = subprocess.check_output((sys.executable, "-c", code), env=os.environ | variables)
    assert [*variables.values()] == [subnet.decode().strip()]


@pytest.mark.skipif(sys.byteorder != "little", reason="the table is from such a machine")
def test_ports_on_the_loopback_of_a_node_are_left_out():
    table = """0: 0B004D0A:18EB 00000000:0000 0A
        1: 0100007F:0001 00000000:0000 0A
        0: 00000000000000000000000000000000:0050 0:0 0A
        1: 00000000000000000000000001000000:0002 0:0 0A
        2: 0000000000000000FFFF00000100007F:0003 0:0 0A
        nonsense"""
    assert {it.port for it in parse_tcp_table(table) if it.is_exposed} == {6379, 80}


def test_the_simulator_has_only_peer_addresses(start):
    with start() as cluster:
        assert len({cluster.aio.peer_address(node) for node in cluster.nodes}) == 3
        with pytest.raises(UsageError, match="simulated nodes; use --cluster embedded"):
            cluster.address("n1")
        with pytest.raises(UsageError, match="there is no node 'n9'"):
            cluster.peer_address("n9")
        cluster.wait_for_operations(20)


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("option", "count"),
    # CI runs these tests under plain pytest too, as an ordinary user: see test_rootless.py.
    [
        pytest.param(
            "-knot faults", 2, marks=pytest.mark.slow("CI has these drivers in the hosts' network")
        ),
        ("--cluster=embedded", 3),
    ],
    ids=["plain", "embedded"],
)
@pytest.mark.thorough(after=1)
@pytest.mark.packages("redis-server")
def test_real_drivers_reach_their_own_clusters(tmp_path, option, count):
    (tmp_path / "test_it.py").write_text(TESTS)
    command = (*ISOLATED, sys.executable, "-m", "pytest", "-q", "--splitbrain-strict", option)
    session = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert session.returncode == 0, session.stdout + session.stderr
    assert f"{count} passed" in session.stdout
