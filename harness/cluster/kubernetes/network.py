"""Partitions of pods, which also hold for Services and for pods that are replaced meanwhile.

Rules by address are not enough, for two reasons. A packet that passes through a Service may arrive
with another source address. So each node marks its packets with its own *tag* in the DSCP field of
the IP header, and receivers drop packets by tag.

Also, a replacement pod has an address that no rule names yet. A node is *vacant* from the loss of
its pod until the new pod has its rules. Meanwhile, the nodes that are cut off from it get a list of
the known addresses, and treat any other as possibly that of the new pod.

For example, n1 is cut off from n2, whose tag is 7, and then the pod of n2 is replaced:

    cut           n1 drops the packets that have the address of n2, or the tag 7.
    vacate("n2")  In addition, n1 connects only with known addresses, and so not with the new pod.
    occupy("n2")  The new pod gets its rules, n1 blocks the new address, and that restriction ends.
"""

import threading
from collections.abc import Callable, Collection, Mapping

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.kubernetes.host import PodHost
from splitbrain.cluster.network import AgentNetwork
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.facets import Grudge
from splitbrain.core.value import Value

TAGS = (*range(3, 64, 4), *range(1, 64, 4))
"""The tags that nodes get, in order: 3, 7, 11, ..., 63, and then 1, 5, 9, ..., 61.

The first series is the DSCP values that are reserved for local use. An even value means "no tag".
"""


class PodNetwork(AgentNetwork):
    """The `network` facet of pods. The base class drops by address, and this one adds the tags.

    bystanders: returns the addresses that are certainly not those of new pods.
    """

    def __init__(
        self,
        host: Callable[[str], PodHost],
        addresses: Mapping[str, str],
        bystanders: Callable[[], Collection[str]],
    ) -> None:
        super().__init__(host, addresses, is_up=lambda node: node not in self._vacant)
        self._silences.covers_all_addresses = True  # a Service hides the address of a peer
        self._host = host
        self._addresses = addresses
        self._bystanders = bystanders
        self._tags = dict(zip(addresses, TAGS, strict=False))
        self._grudges: dict[str, Grudge] = {}
        """The active partitions, by the name of their layer."""
        self._vacant: set[str] = set()
        # The rules that each node has; None if it is unknown whether they arrived.
        self._sent_rules: dict[str, Value] = {}
        self._lock = threading.RLock()

    def cut(self, layer: str, grudge: Grudge) -> Value:
        """Partition the pods, and return for each node the proof that it drops packets."""
        with self._lock:
            self._grudges[layer] = grudge
            self._send_rules()
            proof = super().cut(layer, grudge)
            self._cuts.doubt_count(layer)  # what is dropped by its tag is not counted by layer
            assert isinstance(proof, dict)
            counts = on_nodes(proof, lambda node: ask(self._host(node), "pod-cut-tagged", {}))
        for node, node_proof in proof.items():
            assert isinstance(node_proof, dict)
            _complete_proof(node_proof, tagged_packets=counts[node]["packets"])
        return proof

    def heal(self, layer: str) -> None:
        with self._lock:
            self._grudges.pop(layer, None)
            super().heal(layer)
            self._send_rules()

    def vacate(self, node: str) -> None:
        """Expect a new pod for a node, at an unknown address; idempotent."""
        with self._lock:
            self._vacant.add(node)
            self._send_rules()

    def occupy(self, node: str) -> None:
        """End a node's vacancy: apply all active faults to its new pod, then let it connect."""
        with self._lock:
            self._sent_rules.pop(node, None)
            # Send the base class's rules by address again: those on the other nodes still name the
            # old pod's address, and the new pod has no rules yet. `_cuts` makes receivers drop
            # packets, and `_rejections` makes sends fail at once.
            on_nodes(self._addresses, self._cuts.apply_again)
            on_nodes(self._addresses, self._rejections.apply_again)
            self._vacant.discard(node)
            self._send_rules()

            # Aim the other nodes' packet faults, such as delays, at the new address. The caller
            # restores those of the new pod itself.
            on_nodes(self._addresses.keys() - {node}, self._packets.apply_again)
            on_nodes(self._addresses.keys() - {node}, self._groups.apply_again)

    def _send_rules(self) -> None:
        """Send each node its rules if they have changed, or remove them if it needs none."""

        def send(node: str) -> None:
            rules = self._build_rules(node)
            if rules is None and node in self._sent_rules:
                ask(self._host(node), "heal", {"kind": "pod_partition", "layer": None})
                del self._sent_rules[node]
            elif rules is not None and rules != self._sent_rules.get(node):
                # Record the node first, so that it is healed later even if its answer is lost.
                self._sent_rules[node] = None
                ask(self._host(node), "pod-cut", rules)
                self._sent_rules[node] = rules

        on_nodes(self._addresses, send)

    def _build_rules(self, node: str) -> dict[str, Value] | None:
        """Return a node's request `pod-cut`; None if no partition involves the node."""
        grudges = self._grudges.values()
        dropped_peers = {peer for grudge in grudges for peer in grudge.get(node, ())} - {node}
        peers_dropping_node = {
            other for grudge in grudges for other in grudge if node in grudge[other]
        }
        if not dropped_peers and not peers_dropping_node:
            return None

        expects_new_peer = bool(self._vacant & (dropped_peers | peers_dropping_node))
        dropped_address_by_tag: dict[str, Value] = {
            str(self._tags[peer]): self._addresses[peer]
            for peer in dropped_peers
            if peer in self._tags
        }
        pod = self._host(node).pod
        return {
            "tag": self._tags[node],
            "cut": dropped_address_by_tag,
            # The only addresses with which the node may open connections; None allows all.
            "known": [*self._list_known_addresses()] if expects_new_peer else None,
            # The kubelet's probes must still get through.
            "machine": pod and pod.machine_address,
            "probed": [*pod.probed_ports] if pod else [],
        }

    def _list_known_addresses(self) -> list[str]:
        """Return the addresses that cannot be that of a vacant node's new pod."""
        occupied = (
            address for node, address in self._addresses.items() if node not in self._vacant
        )
        return sorted({*occupied, *self._bystanders()} - {""})


def _complete_proof(proof: dict[str, Value], *, tagged_packets: int) -> None:
    """Add to a node's proof how many packets came with the tag of a peer that is cut off.

    The entry "unproved" is the reason why the fault may not have taken hold.
    """
    proof["tagged_packets"] = tagged_packets
    # "packets" counts the dropped packets. Peers send a probe to UDP port 9 so that there are some.
    if proof.get("packets") == 0 and "unproved" in proof:
        proof["unproved"] = f"{proof['unproved']} (network policies must allow UDP port 9)"
    if not tagged_packets:
        proof.setdefault("unproved", "the network clears DSCP: Services may not be cut")
