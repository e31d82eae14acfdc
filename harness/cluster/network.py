"""The network between hosts: partitions by rules on each victim, and shaped packets.

`AgentNetwork` delegates to six facets, each with its own layers:

- `_Cuts`: a *victim* drops the packets that come from certain peers.
- `_Rejections`: in addition, those peers' sends fail at once instead of timing out.
- `_Packets`: a proxy on the sender *shapes* packets: it delays, drops or changes them.
- `_GroupPackets`: in addition, each receiver drops its share of their multicast and broadcast.
- `_Holds`: that proxy keeps back the packets of one TCP connection until the fault is healed.
- `_Silences`: a node neither closes nor refuses connections for its dead daemons.

Each returns a *proof*: by node, the evidence that the fault took hold.

A node has a main address, in `_addresses`, and may have further ones, which `NodeAddresses` learns
before each fault. A *leak* is a packet that got around a partition all the same.
"""

import contextlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, override

from msgspec.structs import asdict

from splitbrain.cluster.agent_client import AgentChannel, ask
from splitbrain.cluster.host_facets import HostFacet
from splitbrain.cluster.leaks import LeakWatch
from splitbrain.cluster.node_addresses import ASK_S, NodeAddresses
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import CLIENTS, Grudge, Network, PacketFault, PacketFaults
from splitbrain.core.reach import Reach, add_up, take_reach
from splitbrain.core.value import Value

_REJECTING = "{} (rejecting)"
"""The name of the layer that a partition has on the senders."""
_PACKET = "packet of the system"


class AgentNetwork(Network):
    """The `network` facet: partitions by nftables, packet faults by a proxy.

    Rules and routes match all addresses of nodes and no others, so the controller is never cut off.

    is_up: returns whether a node has a network; if not, its packet faults begin once it is back.
    clients: the address that all clients share, if faults can hit them too. They then count as one
        more node, named `CLIENTS`, for which `host` must return an agent in their network.
    watches: whether to watch partitions for leaks. Set it only if a node keeps its network until it
        reboots, unlike a container, which gets a new one at each start.
    """

    def __init__(
        self,
        host: Callable[[str], AgentChannel],
        addresses: Mapping[str, str],
        *,
        is_up: Callable[[str], bool] = lambda _node: True,
        clients: str | None = None,
        watches: bool = False,
    ) -> None:
        self.hits_clients = clients is not None
        everyone = addresses if clients is None else {**addresses, CLIENTS: clients}
        node_addresses = NodeAddresses(host, everyone)
        self._node_addresses = node_addresses
        self._cuts = _Cuts(host, node_addresses)
        self._cuts.watch = LeakWatch(host, node_addresses) if watches else None
        self._rejections = _Rejections(host, node_addresses)
        self._silences = _Silences(host, node_addresses)
        self._can_reject = False
        self._partitions: set[str] = set()
        """The layers of the partitions that `unwatched` has not been asked about yet."""
        self._packets = _Packets(host, node_addresses)
        self._packets.nodes = tuple(addresses)
        self._packets.is_up = is_up
        self._groups = _GroupPackets(host, node_addresses)
        self._groups.is_up = is_up
        self._holds = _Holds(host, node_addresses)
        self._holds.is_up = is_up
        self._holds.attempts = Counter()

    def spare(self, addresses: Iterable[str]) -> None:
        """Exempt the controller's addresses, as the nodes see them, from all partitions."""
        self._node_addresses.controller.update(filter(None, addresses))

    def cut(self, layer: str, grudge: Grudge) -> Value:
        self._partitions.add(layer)
        return self._cuts.cut(layer, grudge)

    @override
    def reject(self, layer: str, grudge: Grudge) -> Value:
        """Cut the network, and let sends across the cut fail at once."""
        proof = self.cut(layer, grudge)
        assert isinstance(proof, dict)
        return {**proof, "rejected": self._rejections.reject(_REJECTING.format(layer), grudge)}

    @override
    def cannot_reject(self) -> str | None:
        """Return why some node cannot make its sends fail at once; None if all can."""
        if self._can_reject:  # asking again would delay each partition
            return None
        reason = self._rejections.cannot_reject(self._packets.nodes)
        self._can_reject = reason is None
        return reason

    @override
    def cannot_silence(self) -> str | None:
        return self.cannot_reject()

    @override
    def silence(self, layer: str, nodes: Sequence[str], *, through_reboot: bool = False) -> None:
        self._node_addresses.update_addresses(self._packets.nodes)
        filtering_nodes = self._node_addresses.main if through_reboot else nodes
        self._silences.apply_layer(layer, dict.fromkeys(filtering_nodes, frozenset(nodes)))

    @override
    def end_silence(self, nodes: Collection[str]) -> None:
        self._silences.end(frozenset(nodes))

    def cannot_shape(self) -> str | None:
        """Return why some node cannot shape packets; None if all can."""
        return self._packets.cannot_shape()

    def shape(self, layer: str, faults: PacketFaults) -> Value:
        proof = self._packets.shape(layer, faults)
        self._groups.shape(layer, faults)
        return proof

    @override
    def hold(self, layer: str, ways: Mapping[str, Sequence[str]]) -> Value:
        return self._holds.hold(layer, ways)

    @override
    def leak(self, layer: str) -> str | None:
        """Describe how packets got around a healed partition; None if no leak was seen."""
        return None if self._cuts.watch is None else self._cuts.watch.leaks.get(layer)

    @override
    def unwatched(self, layer: str) -> str | None:
        """Return why a leak of a healed partition may have gone unseen; None for other faults."""
        if layer not in self._partitions:
            return None
        self._partitions.remove(layer)  # the next run on these hosts uses the same names
        if self._cuts.watch is None:
            return "only embedded, SSH and Vagrant hosts are watched"
        return self._cuts.watch.unwatched.get(layer)

    def take_reach(self, layer: str) -> Reach | None:
        """Return how many of the system's packets a healed layer has affected."""
        rejected = self._rejections.take_reach(_REJECTING.format(layer))
        return add_up([take_reach((self._cuts, self._packets, self._groups), layer), rejected])

    def heal(self, layer: str) -> None:
        self._cuts.heal(layer)
        self._rejections.heal(_REJECTING.format(layer))
        self._groups.heal(layer)
        self._packets.heal(layer)
        self._holds.heal(layer)
        self._silences.heal(layer)

    def apply_again(self, node: str) -> None:
        """Restore the faults of a node that has rebooted. Its held connections have ended."""
        self._silences.apply_again(node)
        self._cuts.apply_again(node)
        self._rejections.apply_again(node)
        self._packets.apply_again(node)
        self._groups.apply_again(node)


class _PeerFacet[T](HostFacet[T]):
    """A facet that acts on what nodes send to each other, by any of their addresses.

    T is what a layer does to one node, such as the set of peers that it drops. The inherited
    `apply_layer(layer, {node: T})` stores that, calls `_apply` for each node, and returns their
    proofs. `_apply` reads its T back as `self._layers.on(node)[layer]`, and sends a command to the
    agent with `ask`. `apply_again` repeats this after a reboot. `kind` names the module of the
    agent that heals the layer.

    `_node_addresses.learn({receiver: senders})` asks these nodes for their further addresses, and
    probes them. Afterwards `of_peers` lists the further addresses of some peers, and
    `reachable(sender, receiver)` only those that answered. With `is_whole=False` a partition may be
    active, so a pair of nodes without any answer is probed again next time.
    """

    def __init__(self, host: Callable[[str], AgentChannel], node_addresses: NodeAddresses) -> None:
        super().__init__(host, node_addresses.main)
        self._node_addresses = node_addresses

    def _by_address(self, node: str, peers: Iterable[str]) -> dict[str, str]:
        """Map each address by which a node reaches one of these peers to that peer."""
        return {
            address: peer
            for peer in peers
            for address in (self._addresses[peer], *self._node_addresses.reachable(node, peer))
        }


def _invert(peers_by_node: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    """Return for each peer the nodes that list it."""
    nodes_by_peer: dict[str, list[str]] = {}
    for node, peers in peers_by_node.items():
        for peer in peers:
            nodes_by_peer.setdefault(peer, []).append(node)
    return nodes_by_peer


class _Cuts(_PeerFacet[frozenset[str]]):
    """Which nodes drop whose packets."""

    kind = "partition"
    counted = _PACKET
    watch: LeakWatch | None = None

    def cut(self, layer: str, grudge: Grudge) -> Value:
        """Make each victim drop every packet from its peers; return the rules read back.

        Each peer sends a probe to its victims. "packets" is the number of packets dropped so far,
        the probes and the system's own. There are none from peers that are down.

        Raises: HarnessError for an unknown node, RemoteError when a rule was not installed.
        """
        self._require_known(peer for peers in grudge.values() for peer in peers)
        peers_by_victim = {victim: peers - {victim} for victim, peers in grudge.items()}
        peers_by_victim = {victim: peers for victim, peers in peers_by_victim.items() if peers}
        with self._lock:
            has_active_partition = bool(list(self._layers))
            self._node_addresses.learn(peers_by_victim, is_whole=not has_active_partition)
            proof = self.apply_layer(layer, peers_by_victim)
            if has_active_partition:  # a packet is counted only by the first layer that drops it
                for overlapping in self._layers:
                    self.doubt_count(overlapping)
        self._probe(peers_by_victim)

        def count_dropped(node: str) -> dict[str, Any]:
            other_addresses = (
                address
                for peer in peers_by_victim[node]
                for address in self._node_addresses.reachable(peer, node)
            )
            expects_ipv6 = any(":" in address for address in other_addresses)
            return ask(self._host(node), "cut-felt", {"layer": layer, "ipv6": expects_ipv6})

        drop_counts = on_nodes(peers_by_victim, count_dropped)
        if self.watch is not None:
            self.watch.begin(layer, peers_by_victim)
        return {node: {**rule, **drop_counts[node]} for node, rule in proof.items()}

    def heal(self, layer: str) -> None:
        super().heal(layer)
        if self.watch is not None:
            self.watch.end(layer)

    def _apply(self, node: str, layer: str) -> Value:
        peers = sorted(self._layers.on(node)[layer])
        addresses: list[Value] = [self._addresses[peer] for peer in peers]
        addresses += self._node_addresses.of_peers(node, peers)

        # The clients share their network with the controller, whose own connections must not be
        # cut. So their rule also names the address to which the packets go.
        destination = {"to": self._addresses[node]} if node == CLIENTS else {}
        answer = ask(
            self._host(node), "cut", {"layer": layer, "addresses": addresses, **destination}
        )
        installed = answer["drops_from"]
        if set(installed) != set(addresses):
            raise RemoteError(node, ("cut",), reason=f"the kernel drops from {installed} instead")
        return {**answer, "peers": list[Value](peers)}

    def _probe(self, grudge: Grudge) -> None:
        """Let each peer send a probe to the nodes that drop its packets, if it can."""
        victims_by_peer = _invert(grudge)

        def send_probes(peer: str) -> None:
            targets: list[Value] = [*self._by_address(peer, victims_by_peer[peer])]
            with contextlib.suppress(RemoteError):
                ask(self._host(peer), "probe", {"addresses": targets}, timeout_s=ASK_S)

        on_nodes(victims_by_peer, send_probes)


class _Rejections(_PeerFacet[Sequence[str]]):
    """To which peers the sends of each node fail at once."""

    kind = "partition"
    counted = _PACKET

    def cannot_reject(self, nodes: Iterable[str]) -> str | None:
        return self._reason("cut-reject-reason", nodes)

    def reject(self, layer: str, grudge: Grudge) -> Value:
        """Reject what a partition drops; return by sender to whom a connection was refused."""
        peers_by_victim = {victim: sorted(grudge[victim] - {victim}) for victim in sorted(grudge)}
        return self.apply_layer(layer, _invert(peers_by_victim))

    def _apply(self, node: str, layer: str) -> Value:
        peers = self._layers.on(node)[layer]
        main: list[Value] = [self._addresses[peer] for peer in peers]
        addresses: list[Value] = [*main, *self._node_addresses.of_peers(node, peers)]
        request: dict[str, Value] = {"layer": layer, "addresses": addresses, "probed": main}
        if node == CLIENTS:  # the controller's own connections begin in their network too
            request["spared"] = [*sorted(self._node_addresses.controller - {self._addresses[node]})]
        refused = ask(self._host(node), "cut-reject", request)["refused"]
        if others := [peer for peer in peers if self._addresses[peer] not in refused]:
            return {"unproved": f"a connection to {', '.join(others)} was not refused"}
        return {"refused": [*peers]}


class _Silences(_PeerFacet[frozenset[str]]):
    """Which nodes are silent. Any other node that has the layer drops their packets."""

    kind = "silence"
    covers_all_addresses = False
    """Whether a node is silent to everybody, and not only to the other nodes and the clients."""

    def end(self, ended_nodes: frozenset[str]) -> None:
        """Take nodes out of all layers. The other nodes of those layers stay silent."""
        with self._lock:
            for node in self._addresses:
                for layer, silent_nodes in self._layers.on(node).items():
                    if node in silent_nodes & ended_nodes or silent_nodes <= ended_nodes:
                        self._heal(node, layer)
                    elif silent_nodes & ended_nodes:
                        self.apply_layer(layer, {node: silent_nodes - ended_nodes})

    def _apply(self, node: str, layer: str) -> Value:
        silent_nodes = self._layers.on(node)[layer]
        if node not in silent_nodes:
            request: dict[str, Value] = {
                "layer": layer,
                "addresses": [*self._list_addresses(node, silent_nodes)],
                "to": self._addresses[node] if node == CLIENTS else None,  # as in `_Cuts`
            }
            return ask(self._host(node), "silence-peer", request)

        peers = self._list_addresses(node, self._addresses.keys() - {node})
        addresses: list[Value] = [*sorted({*peers, *self._node_addresses.controller})]
        request = {"layer": layer, "addresses": None if self.covers_all_addresses else addresses}
        return ask(self._host(node), "silence", request)

    def _list_addresses(self, node: str, peers: Collection[str]) -> list[str]:
        """Return the addresses that some peers have, as a node sees them."""
        main = sorted(self._addresses[peer] for peer in peers)
        further = [] if node == CLIENTS else self._node_addresses.of_peers(node, peers)
        return [*main, *further]


class _ProxyFacet[T](_PeerFacet[T]):
    """A facet for packet faults, which skips the nodes that have no network."""

    kind = "packets"
    is_up: Callable[[str], bool]

    def _heal(self, node: str, layer: str) -> None:
        if self.is_up(node):
            super()._heal(node, layer)
        else:
            self.doubt_count(layer)
        self._layers.remove(layer, node)


class _Holds(_ProxyFacet[Sequence[str]]):
    """Held connections. A reboot of the sender ends its connection, and with it the fault."""

    attempts: Counter[str]
    """For each layer, how many calls of `hold` have found no connection to hold."""

    def hold(self, layer: str, ways: Mapping[str, Sequence[str]]) -> Value:
        """Try one sender with each call, so that two connections are never held at once.

        ways: for each possible sender, its receivers.

        Return None if this sender has sent no data. The next call then tries the next sender.
        """
        self._require_known(peer for peers in ways.values() for peer in peers)
        sender = list(ways)[self.attempts[layer] % len(ways)]
        self._node_addresses.learn({peer: [sender] for peer in ways[sender]}, is_whole=False)
        proof = self.apply_layer(layer, {sender: ways[sender]})
        if proof[sender] is None:
            self.attempts[layer] += 1
            self.heal(layer)
            return None
        del self.attempts[layer]
        return proof

    def _apply(self, node: str, layer: str) -> Value:
        if not self.is_up(node):
            return None
        peers = self._by_address(node, self._layers.on(node)[layer])
        held = ask(self._host(node), "shape-hold", {"layer": layer, "addresses": [*peers]})["held"]
        return {**held, "to": peers.get(held["to"], held["to"])} if held else None


class _Packets(_ProxyFacet[Mapping[str, PacketFault]]):
    """What happens to the packets that nodes send to their peers."""

    counted = _PACKET
    nodes: Sequence[str]

    def cannot_shape(self) -> str | None:
        return self._reason("shape-reason", self.nodes)

    def shape(self, layer: str, faults: PacketFaults) -> Value:
        """Shape what senders send; return, by sender, the device that its packets now take.

        Raises: HarnessError for an unknown node, RemoteError when they take another device.
        """
        self._require_known(peer for peers in faults.values() for peer in peers)
        faults_by_sender = {
            sender: {peer: fault for peer, fault in peers.items() if peer != sender}
            for sender, peers in faults.items()
        }
        self._node_addresses.learn(_invert(faults_by_sender), is_whole=False)
        return self.apply_layer(
            layer, {sender: peers for sender, peers in faults_by_sender.items() if peers}
        )

    def _apply(self, node: str, layer: str) -> Value:
        if not self.is_up(node):
            return {"pending": "the node is down and has no network"}
        faults = self._layers.on(node)[layer]
        peer_by_main_address = {self._addresses[peer]: peer for peer in faults}
        peer_by_address = self._by_address(node, faults)
        request: dict[str, Value] = {
            address: asdict(faults[peer]) for address, peer in peer_by_address.items()
        }
        answer = ask(self._host(node), "shape", {"layer": layer, "faults": request})

        # The agent names the network device by which each address is now routed. Every peer's main
        # address must have one.
        devices = answer["devices"]
        if not set(peer_by_main_address) <= set(devices):
            raise RemoteError(node, ("shape",), reason=f"its packets take {devices} instead")
        return {peer: devices[address] for address, peer in sorted(peer_by_main_address.items())}


class _GroupPackets(_ProxyFacet[Mapping[str, PacketFault]]):
    """What happens to the multicast and broadcast packets that each node gets from its peers."""

    kind = "group_packets"
    counted = _PACKET

    def shape(self, layer: str, faults: PacketFaults) -> None:
        faults_by_receiver: dict[str, dict[str, PacketFault]] = {}
        for sender, receivers in faults.items():
            for receiver, fault in receivers.items():
                if sender != receiver and CLIENTS not in (sender, receiver):
                    faults_by_receiver.setdefault(receiver, {})[sender] = fault
        self.apply_layer(layer, faults_by_receiver)

    def _apply(self, node: str, layer: str) -> Value:
        if not self.is_up(node):
            return None
        senders: dict[str, Value] = {
            address: asdict(fault)
            for sender, fault in self._layers.on(node)[layer].items()
            for address in (self._addresses[sender], *self._node_addresses.of_peers(node, [sender]))
        }
        return ask(self._host(node), "shape-groups", {"layer": layer, "senders": senders})
