"""Finds all addresses of the nodes, so that a partition can cut them all.

Nodes may talk to each other by other addresses than the main ones, which clients use. So each
node is asked for its further addresses, and its peers probe which of them they reach.
"""

import contextlib
import ipaddress
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from splitbrain.cluster.agent_client import AgentChannel, ask
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import CLIENTS
from splitbrain.core.value import Value

ASK_S = 2.0


@dataclass(slots=True)
class NodeAddresses:
    """The further addresses that nodes have besides their main one, and those that peers reach."""

    _host: Callable[[str], AgentChannel]
    main: Mapping[str, str]
    """By node, its address in the topology."""
    controller: set[str] = field(default_factory=set)
    """The source addresses of the controller and its clients. Partitions never cut these, even if
    a node has the same address on one of its own bridges."""
    _further: dict[str, tuple[str, ...]] = field(default_factory=dict)
    _reached: dict[tuple[str, str], tuple[str, ...]] = field(default_factory=dict)
    """By sender and receiver, the receiver's further addresses that the sender reaches."""

    def learn(self, grudge: Mapping[str, Iterable[str]], *, is_whole: bool) -> None:
        """Ask the nodes of a partition for their addresses, and probe those that are new.

        is_whole: no partition is active, so an address that does not answer need not be probed
            again.
        """
        pairs = {(sender, receiver) for receiver, senders in grudge.items() for sender in senders}
        self.update_addresses(sorted({node for pair in pairs for node in pair}))

        probes = self._plan_probes(pairs)
        answers = on_nodes(probes, lambda sender: self._probe(sender, probes[sender]))
        for sender, answered in answers.items():
            owner_by_address = probes[sender]
            for receiver in set(owner_by_address.values()):
                reachable = tuple(
                    address for address in answered if owner_by_address.get(address) == receiver
                )

                # During a partition silence proves nothing, so the pair is probed again later.
                if reachable or is_whole:
                    self._reached[sender, receiver] = reachable

    def update_addresses(self, nodes: Iterable[str]) -> None:
        """Ask nodes for their addresses. If those have changed, forget the node's probes."""
        for node, addresses in on_nodes(nodes, self._query_addresses).items():
            if addresses is not None and addresses != self._further.get(node):
                self._further[node] = addresses
                self._reached = {
                    pair: reachable for pair, reachable in self._reached.items() if node not in pair
                }
                self.controller |= _own_address_towards(self.main[node])

    def _plan_probes(self, pairs: set[tuple[str, str]]) -> dict[str, dict[str, str]]:
        """Return for each sender the addresses that it has yet to probe, each with its node."""
        probes: dict[str, dict[str, str]] = {}
        for sender, receiver in sorted(pairs):
            if (sender, receiver) in self._reached:
                continue
            for address in map(ipaddress.ip_address, self.of_peers(sender, [receiver])):
                if not address.is_link_local:
                    probes.setdefault(sender, {})[str(address)] = receiver
        return probes

    def of(self, node: str) -> Collection[str]:
        """Return all known addresses of a node."""
        return {self.main[node], *self._further.get(node, ())}

    def of_peers(self, node: str, peers: Iterable[str]) -> list[str]:
        """Return the further addresses of peers; those of IPv6 only if the node has IPv6.

        Addresses that the node has itself are left out: container bridges, and the NAT of virtual
        machines, have the same address on many nodes.
        """
        local_addresses = self._further.get(node, ())
        has_ipv6 = any(":" in address for address in local_addresses)
        others = {address for peer in peers for address in self._further.get(peer, ())}
        others -= {*local_addresses, *self.main.values(), *self.controller}
        return sorted(address for address in others if has_ipv6 or ":" not in address)

    def reachable(self, sender: str, receiver: str) -> tuple[str, ...]:
        """Return the receiver's further addresses that the sender reaches."""
        return self._reached.get((sender, receiver), ())

    def known_ipv4(self, without: Collection[str] = ()) -> list[str]:
        """Return the IPv4 addresses of the controller and of all nodes not in `without`."""
        addresses = {
            address for node in self.main if node not in without for address in self.of(node)
        }
        return sorted(address for address in addresses | self.controller if ":" not in address)

    def _query_addresses(self, node: str) -> tuple[str, ...] | None:
        """Return a node's further addresses, or None if it is down and the old ones should stay."""
        with contextlib.suppress(RemoteError):
            addresses = ask(self._host(node), "addresses", {}, timeout_s=ASK_S)["addresses"]
            if node == CLIENTS:
                # This pseudo-node stands for all clients. The controller's connections come from
                # the same network and must not be cut, so only IPv6 addresses are returned.
                return tuple(address for address in addresses if ":" in address)
            return tuple(address for address in addresses if address != self.main[node])
        return None

    def _probe(self, sender: str, addresses: Iterable[str]) -> list[str]:
        """Return those of the addresses that a node reaches."""
        with contextlib.suppress(RemoteError):
            request: dict[str, Value] = {"addresses": [*addresses]}
            return list(ask(self._host(sender), "reach", request, timeout_s=ASK_S)["reached"])
        return []


def _own_address_towards(address: str) -> set[str]:
    """Return the address from which this machine would reach another, if any; nothing is sent."""
    with contextlib.suppress(OSError, ValueError), socket.socket(type=socket.SOCK_DGRAM) as udp:
        # Connecting a UDP socket only selects a route and a source address, so any port will do.
        udp.connect((str(ipaddress.IPv4Address(address)), 9))
        return {udp.getsockname()[0]}
    return set()
