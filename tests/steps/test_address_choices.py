"""Which address a driver gets, and what the run is told of it. Nothing here connects."""

import socket
from contextlib import contextmanager, nullcontext
from unittest.mock import MagicMock, Mock

import pytest

from splitbrain import UsageError
from splitbrain.cluster.agent.network.loopback import stays_on_node
from splitbrain.cluster.embedded.subnet import LOOPBACK_SUBNETS, Subnet
from splitbrain.core.script import ClusterDescription, UseAddress
from splitbrain.engine.controller.script.relay_process import RELAYED, Event
from splitbrain.engine.controller.script.relayed_connections import RelayedConnections
from splitbrain.pytest_plugin.steps import addresses as module
from splitbrain.pytest_plugin.steps.sites import Site
from splitbrain.util.linux import TcpSocket

PEERS = {"n1": "127.0.77.1", "n2": "127.0.77.2"}
ALIASES = {"n1": "127.64.0.1", "n2": "127.64.0.2"}
ON_LOOPBACK = Subnet(LOOPBACK_SUBNETS[0])
LOOPBACK_PEERS = ON_LOOPBACK.list_nodes(2)
OURS = 5
"""The network of the test."""
TCP = Mock(type=socket.SOCK_STREAM)


@contextmanager
def reserving_aliases(site, **_keywords):
    site.subnet = 64 * 256
    yield


@pytest.fixture
def make(monkeypatch, tmp_path):
    for name in ("Relay", "socket_hooks", "handover", "repeating", "list_tcp_sockets"):
        monkeypatch.setattr(module, name, MagicMock())
    for name in ("host_owners", "port_owners"):
        monkeypatch.setattr(module, name, {})
    monkeypatch.setattr(module, "identify_network", lambda: OURS)
    monkeypatch.setattr(module, "is_program_private", lambda: False)
    monkeypatch.setattr(module, "reserving_subnet", reserving_aliases)
    module.handover.is_moved.return_value = False

    def make_addresses(network=OURS + 1, site=None, peers=PEERS, warn=None):
        description = ClusterDescription(
            nodes=(*peers,),
            client_nodes=(*peers,),
            roles={},
            recovery_bound_s=1,
            pace=1,
            peer_addresses=peers,
            network=network,
        )
        return module.Addresses(tmp_path, description, site or Site(), warn or Mock())

    return make_addresses


def test_a_test_in_the_nodes_network_gets_their_own_addresses(make):
    site = Site()
    addresses = make(OURS, site)
    assert addresses.prepare_use("n2", by_alias=True) == UseAddress("n2")
    assert addresses.prepare_use("n2", by_alias=True) is None
    assert (addresses.open("n2"), site.is_known) == (PEERS["n2"], True)
    assert not module.host_owners
    module.repeating.assert_not_called()


@pytest.mark.parametrize(("network", "is_wrapped"), [(OURS, True), (OURS + 1, True), (None, False)])
def test_connect_is_wrapped_before_the_test_can_look_it_up(make, network, is_wrapped):
    make(network)
    assert module.socket_hooks.install_redirection.called == is_wrapped


def test_nodes_outside_the_clusters_subnet_claim_only_their_own_addresses(make):
    peers = {"n1": "10.1.0.11", "n2": "192.0.2.11"}
    make(peers=peers)
    assert {*module.host_owners} == {*peers.values()}


def test_the_run_learns_all_aliases_once_and_of_each_node_that_is_used(make):
    site = Site()
    addresses = make(site=site)
    assert addresses.prepare_use("n1", by_alias=False) == UseAddress("n1")
    assert addresses.prepare_use("n1", by_alias=True) == UseAddress("n1", ALIASES)
    assert addresses.prepare_use("n2", by_alias=True) == UseAddress("n2")
    assert [addresses.open(node) for node in PEERS] == [*ALIASES.values()]
    assert (site.relayed_nodes, site.is_known) == ({*PEERS}, True)
    module.repeating.assert_called_once()


def test_a_cluster_keeps_the_aliases_of_the_one_that_it_replaces(make):
    addresses = make(OURS, Site(relayed_nodes={"n1"}))
    addresses.prepare_use("n1", by_alias=True)
    assert addresses.open("n1") == ALIASES["n1"]
    assert addresses.redirect(TCP, ALIASES["n1"], 80) == (PEERS["n1"], 80)
    module.handover.move.assert_not_called()


def test_a_node_that_a_driver_has_found_by_itself_is_announced_once(make):
    site = Site()
    addresses = make(site=site)
    addresses.admit(TCP, PEERS["n2"], 80)
    assert (addresses.take_unannounced(), site.is_known) == ([UseAddress("n2")], True)
    assert addresses.take_unannounced() == []
    module.handover.move.assert_called_once()


@pytest.mark.parametrize("network", [OURS - 1, OURS + 1])
def test_threads_in_another_network_are_left_alone(make, monkeypatch, network):
    addresses = make()
    addresses.prepare_use("n1", by_alias=True)
    monkeypatch.setattr(module, "identify_network", lambda: network)
    assert addresses.redirect(TCP, ALIASES["n1"], 80) == (ALIASES["n1"], 80)
    addresses.admit(TCP, PEERS["n1"], 80)
    module.handover.move.assert_not_called()


def test_only_tcp_to_the_alias_of_a_node_is_relayed(make):
    addresses = make()
    addresses.prepare_use("n1", by_alias=True)
    for host, port in ((ALIASES["n2"], 1), (ALIASES["n2"], 0), ("127.64.0.9", 80)):
        addresses.admit(TCP, host, port)
    module.Relay.return_value.prepare_port.assert_called_once_with("n2", 1)
    module.handover.move.assert_not_called()
    with pytest.raises(OSError, match="only TCP is relayed"):
        addresses.admit(Mock(type=socket.SOCK_DGRAM), ALIASES["n2"], 80)
    assert [remark.spoils_test for remark in addresses.collect_remarks()] == [True]


@pytest.mark.parametrize("is_known", [True, False])
def test_only_addresses_that_a_test_has_learned_stay_reserved_after_its_end(make, is_known):
    addresses = make()
    if is_known:
        addresses.reveal_peer_address("n1")
    addresses.close()
    assert {*module.host_owners} == ({*PEERS.values()} if is_known else set())


def test_the_same_forwarding_may_be_asked_for_twice(make):
    site = Site()
    addresses = make(site=site)
    addresses.forward("n1", 80, 8080)
    addresses.forward("n1", 80, 8080)
    for node, port in (("n2", 80), ("n1", 79)):
        with pytest.raises(UsageError, match="already leads to another"):
            addresses.forward(node, port, 8080)
    assert site.is_known


@pytest.mark.parametrize(("count", "is_refused"), [(254, False), (255, True)])
def test_no_more_nodes_get_aliases_than_a_subnet_has(make, count, is_refused):
    addresses = make(peers={f"n{at}": f"127.0.77.{at}" for at in range(1, count + 1)})
    with pytest.raises(UsageError, match="at most 254 nodes") if is_refused else nullcontext():
        addresses.prepare_use("n1", by_alias=True)


@pytest.mark.parametrize(
    "learn",
    [
        lambda addresses: addresses.open("n1"),
        lambda addresses: addresses.reveal_peer_address("n1"),
        lambda addresses: addresses.forward("n1", 80, 8080),
    ],
)
def test_a_driver_that_knows_one_node_on_loopback_can_reach_them_all(make, learn):
    site = Site(ON_LOOPBACK.number)
    opening = module.Relay.return_value.open_peer_addresses
    addresses = make(site=site, peers=LOOPBACK_PEERS)
    assert addresses.prepare_use("n1", by_alias=True) == UseAddress("n1")
    opening.assert_not_called()
    learn(addresses)
    assert opening.call_count == 1
    assert addresses.open("n2") == addresses.reveal_peer_address("n2") == LOOPBACK_PEERS["n2"]
    addresses.admit(TCP, LOOPBACK_PEERS["n2"], 80)
    module.handover.move.assert_called_once()
    assert opening.call_count == 1

    make(site=site, peers=LOOPBACK_PEERS)  # replaces it
    assert opening.call_count == 2


def test_a_cluster_that_has_ended_opens_no_relay(make):
    addresses = make(site=Site(ON_LOOPBACK.number), peers=LOOPBACK_PEERS)
    addresses.close()
    addresses.reveal_peer_address("n1")
    module.Relay.return_value.open_peer_addresses.assert_not_called()


def make_closed_connection(host, port):
    return TcpSocket("127.0.0.1", 50_000, host, port, "06")


@pytest.mark.parametrize(
    ("network", "is_private", "spoils"),
    [(OURS, False, []), (OURS + 1, False, [True]), (OURS + 1, True, [False])],
)
def test_a_connection_to_a_peer_address_that_may_be_somebody_elses_spoils_the_test(
    make, monkeypatch, network, is_private, spoils
):
    monkeypatch.setattr(module, "is_program_private", lambda: is_private)
    addresses = make(network, Site(ON_LOOPBACK.number))
    module.list_tcp_sockets.return_value = [make_closed_connection("127.0.77.9", 80)]
    assert addresses.collect_remarks() == []
    module.list_tcp_sockets.return_value = [make_closed_connection(PEERS["n1"], 80)]
    assert [remark.spoils_test for remark in addresses.collect_remarks()] == spoils


@pytest.mark.parametrize(
    ("listener", "is_relayed", "spoils"),
    [("0.0.0.0", False, [True]), ("::", False, [True]), ("::", True, []), ("127.0.0.1", False, [])],
)
def test_a_connection_that_a_program_of_this_machine_has_got_spoils_the_test(
    make, listener, is_relayed, spoils
):
    endpoint = (LOOPBACK_PEERS["n2"], 80)
    module.Relay.return_value.served = {endpoint} if is_relayed else set()
    listening = TcpSocket(listener, 80, "0.0.0.0", 0, "0A")
    addresses = make(site=Site(ON_LOOPBACK.number), peers=LOOPBACK_PEERS)
    module.list_tcp_sockets.return_value = [listening, make_closed_connection(*endpoint)]
    assert [remark.spoils_test for remark in addresses.collect_remarks()] == spoils
    assert addresses.take_unannounced() == [UseAddress("n2")] * is_relayed

    successor = make(site=Site(ON_LOOPBACK.number), peers=LOOPBACK_PEERS)
    assert (successor.collect_remarks(), successor.take_unannounced()) == ([], [])


def test_a_node_tells_the_addresses_of_nodes_from_its_own_loopback():
    subnets = map(Subnet, (0, LOOPBACK_SUBNETS[0], LOOPBACK_SUBNETS[-1]))
    nodes = [subnet.list_nodes(1)["n1"] for subnet in subnets]
    assert nodes == ["10.77.0.11", "127.128.0.11", "127.254.255.11"]
    assert not any(map(stays_on_node, nodes))
    assert all(map(stays_on_node, ("127.0.0.1", "127.127.255.1", "::1")))


def test_a_relayed_connection_meets_each_fault_once_while_it_is_open(tmp_path):
    def note(text):
        with (tmp_path / RELAYED).open("a") as file:
            file.write(text)

    def list_faults_met(*active):
        return [it.split()[0] for it in watch.collect_guards({fault: {"n1"} for fault in active})]

    watch = RelayedConnections(tmp_path)
    note(f"{Event.OPENED} n1\n{Event.OPENED} n1\n{Event.CLOSED} n1\n{Event.CLOSED} n")
    assert [list_faults_met("a") for _ in range(3)] == [[], ["a"], []]
    assert list_faults_met("b") == []
    note("1\n")
    assert [list_faults_met("c"), list_faults_met()] == [["b"], []]
