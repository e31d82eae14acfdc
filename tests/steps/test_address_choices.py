"""Which address a driver gets, and what the run is told of it. Nothing here connects."""

import socket
from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import pytest

from splitbrain import UsageError
from splitbrain.controller.script.relay_process import RELAYED, Event
from splitbrain.controller.script.relayed_connections import RelayedConnections
from splitbrain.core.script import ClusterDescription, UseAddress
from splitbrain.pytest_plugin.steps import addresses as module
from splitbrain.pytest_plugin.steps.relay import claiming_loopback
from splitbrain.pytest_plugin.steps.sites import Site

PEERS = {"n1": "127.0.77.1", "n2": "127.0.77.2"}
ALIASES = {"n1": "127.64.0.1", "n2": "127.64.0.2"}
OURS = 5
"""The network of the test."""
TCP = Mock(type=socket.SOCK_STREAM)


@pytest.fixture
def make(monkeypatch, tmp_path):
    for name in ("Relay", "socket_hooks", "handover", "repeating", "list_tcp_sockets"):
        monkeypatch.setattr(module, name, MagicMock())
    for name in ("host_owners", "port_owners"):
        monkeypatch.setattr(module, name, {})
    monkeypatch.setattr(module, "identify_network", lambda: OURS)
    monkeypatch.setattr(module, "is_program_private", lambda: False)
    monkeypatch.setattr(module, "claiming_loopback", lambda _site: nullcontext("127.64.0"))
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


@pytest.mark.parametrize(("network", "is_stray"), [(OURS, False), (OURS + 1, True)])
def test_a_peer_address_is_a_mistake_only_outside_of_the_nodes_network(make, network, is_stray):
    warn = Mock()
    addresses = make(network, warn=warn)
    addresses.expect_program(["client", "127.0.77.9"])
    addresses.note_error(f"{PEERS['n2']}: Connection refused")
    addresses.note_error("127.0.77.9: Network is unreachable")
    assert (warn.called, addresses.collect_remarks()) == (False, [])
    addresses.expect_program(["client", PEERS["n1"]])
    addresses.note_error(f"{PEERS['n1']}: Network is unreachable")
    assert warn.call_count == len(addresses.collect_remarks()) == is_stray


@pytest.mark.linux
def test_aliases_stay_within_their_range_and_are_free_again_afterwards():
    def claim(block):
        with claiming_loopback(Site(loopback_block=block)) as subnet:
            return [*map(int, subnet.split("."))]

    count = 190 * 256
    assert claim(0) == claim(count) == [127, 64, 0]
    assert claim(count - 1) == [127, 253, 255]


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
