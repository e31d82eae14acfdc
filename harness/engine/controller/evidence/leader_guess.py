"""Guesses the leader from the packets that nodes receive, for systems that cannot name it.

Faults that aim at the leader need such a guess. Three methods are tried in this order:

- `peers`: the *hub*, which is the node that exchanges clearly the most packets with the others.
- `clients`: the node that gets far more packets from clients than any other.
- `turn`: no node stands out, so the nodes take turns.

Where only two nodes still talk, neither is a hub. The method `peers` then compares the sizes of
their packets with a `LeaderProfile`, which has learnt what the leaders of this run send.

Each role of a system may have its own leader. The role None stands for a system without roles.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from splitbrain.core.cluster import Cluster
from splitbrain.core.randomness import Keyed
from splitbrain.engine.controller.evidence.leader_profile import LeaderProfile, PacketSizes

Heard = Mapping[str, Mapping[str, Sequence[int]]]
"""By receiver and then by sender, the number of recent packets and their bytes."""
_PACKETS = 0
_BYTES = 1
"""The positions of these two numbers."""

_HUB_MARGIN = 1.3
"""The factor by which the score of a hub must exceed that of all other nodes."""
_LARGE_MARGIN = 3
"""The larger factor by which a node must exceed the others in bytes sent or in client packets."""
_MIN_PACKETS = 4
"""A node with fewer packets is taken to be idle."""


@dataclass(frozen=True, slots=True)
class Traffic:
    """What the running nodes of one role have received in the last moments."""

    heard: Heard
    sizes: PacketSizes
    """Only the packets between these nodes."""


class Guess(NamedTuple):
    """The method that applies, and the leader that it finds; None for the method `turn`."""

    method: str
    node: str | None


def find_hub(heard: Heard, former: str | None = None) -> str | None:
    """Return the node that exchanges clearly the most packets with the most others, if any.

    For example, n1 exchanges 100 packets each with n2 and n3, which do not talk to each other. Each
    link adds its square root to the score of both ends. So n1 wins with 20, against 10 and 10.

    former: the hub of the previous guess. It wins a tie between two nodes if it is one of them.
    Otherwise a tied node wins if it sends the other far more bytes than it gets back.
    """

    def count_packets(sender: str, receiver: str) -> int:
        return heard[receiver].get(sender, (0, 0))[_PACKETS]

    def count_bytes(sender: str, receiver: str) -> int:
        return heard[receiver].get(sender, (0, 0))[_BYTES]

    scores = {}
    for node in heard:
        link_packets = [
            count_packets(node, peer) + count_packets(peer, node) for peer in heard if peer != node
        ]
        if sum(link_packets) >= _MIN_PACKETS:
            # With the square root, many links count for more than one busy link.
            scores[node] = sum(map(math.sqrt, link_packets))

    candidates = _find_top_nodes(scores)
    if len(candidates) == 2:
        if former in candidates:
            return former
        first, second = candidates
        sent_bytes = {first: count_bytes(first, second), second: count_bytes(second, first)}
        candidates = _find_top_nodes(sent_bytes, _LARGE_MARGIN)
    return candidates[0] if len(candidates) == 1 else None


def _count_peers(heard: Heard, node: str) -> int:
    """Return from how many of the other nodes a node has received packets."""
    other_nodes = heard.keys() - {node}
    return len(heard[node].keys() & other_nodes)


def _find_top_nodes(scores: Mapping[str, float], factor: float = _HUB_MARGIN) -> list[str]:
    """Return the nodes whose score is within a factor of the highest."""
    return [node for node, score in scores.items() if score * factor >= max(scores.values())]


class LeaderGuesser:
    """Guesses the leaders of one run, and learns from its earlier guesses."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._cluster = cluster
        self._seed = seed
        self.method_counts = Counter[str]()
        """How often each of the three methods has chosen a leader."""
        self._former_hubs: dict[str | None, str | None] = {}
        """The last hub of each role."""
        self._profiles = defaultdict[str | None, LeaderProfile](LeaderProfile)

    def guess_or_take_turns(self, role: str | None, traffic: Traffic) -> str:
        """Return the likely leader of a role, or else the node whose turn it is."""
        method, node = self.guess_leader(role, traffic)
        if node is None:
            node = self._choose_by_turns(role, traffic.heard)
        self.method_counts[method] += 1
        return node

    def _choose_by_turns(self, role: str | None, heard: Heard) -> str:
        topology = self._cluster.topology
        all_nodes = topology.nodes if role is None else topology.roles[role].nodes
        running_nodes = list(heard)
        connected_nodes = [node for node in running_nodes if _count_peers(heard, node)]
        nodes = connected_nodes or running_nodes or list(all_nodes)

        # Each round has its own order, so that a kind of fault does not always hit one node.
        round_number, turn = divmod(self.method_counts["turn"], len(nodes))
        order = Keyed.of(self._seed, "turn", round_number).sample(nodes, len(nodes))
        return order[turn]

    def guess_leader(self, role: str | None, traffic: Traffic) -> Guess:
        """Return the node that stands out, if any. This does not add to `method_counts`."""
        if (hub := self._guess_from_peers(role, traffic)) is not None:
            return Guess("peers", hub)
        if (busiest := self._guess_from_clients(traffic.heard)) is not None:
            return Guess("clients", busiest)
        return Guess("turn", None)

    def _guess_from_peers(self, role: str | None, traffic: Traffic) -> str | None:
        """Return the hub of a role, if any.

        A hub is *reliable* if it receives packets from at least two other nodes. The role's profile
        learns from a reliable hub which packet sizes a leader sends. Without a reliable hub, the
        profile's choice is preferred.
        """

        def is_reliable(node: str) -> bool:
            return _count_peers(traffic.heard, node) > 1

        profile = self._profiles[role]
        former_hub = self._former_hubs.get(role)
        hub = find_hub(traffic.heard, former_hub)
        if hub is not None and is_reliable(hub):
            profile.learn(traffic.sizes, hub)
        else:
            hub = profile.choose_leader(traffic.sizes) or hub

        # Remember the hub to break later ties. A new hub must be reliable for that, but the former
        # one is kept even if it now hears only one peer.
        if hub != former_hub:
            self._former_hubs[role] = hub if hub and is_reliable(hub) else None
        return hub

    def _guess_from_clients(self, heard: Heard) -> str | None:
        """Return the node that gets by far the most packets from senders that are not nodes."""
        nodes = self._cluster.topology.nodes
        client_packets = {}
        for node, senders in heard.items():
            client_packets[node] = sum(
                totals[_PACKETS] for sender, totals in senders.items() if sender not in nodes
            )

        busiest = _find_top_nodes(client_packets, _LARGE_MARGIN)
        if len(busiest) == 1 and client_packets[busiest[0]] >= _MIN_PACKETS:
            return busiest[0]
        return None
