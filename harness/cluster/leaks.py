"""Finds out whether the system's own packets got around a partition.

A partition's firewall rules match the addresses that the nodes had when it began. The probes that
confirm the partition use the same addresses. The system, however, may use another address: one that
was added since, that of a container, or that of a NAT gateway.

So both sides sample the packets that no rule accounts for. A packet got through if the peer sent it
and the victim accepted it. It is recognised by its two addresses or, since NAT changes those, by
its TCP sequence numbers. A program that relays messages sends packets of its own, and is no leak.

A *victim* is a node that should drop the packets of its *peers*. In samples, "ways" are pairs of a
source and a destination address, and "segments" are pairs of TCP sequence numbers.
"""

import contextlib
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from splitbrain.cluster.agent_client import AgentChannel, ask
from splitbrain.cluster.node_addresses import NodeAddresses
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import RemoteError
from splitbrain.core.facets import CLIENTS, Grudge
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

Samples = Mapping[str, Any]
"""What a node has sampled: lists of pairs under "sent_ways", "accepted_ways", "sent_segments" and
"accepted_segments". "flushed" is true if a program has removed the node's firewall rules."""

_ASK_S = 5.0


class LeakWatch:
    """Watches each partition from its beginning to its healing."""

    def __init__(self, host: Callable[[str], AgentChannel], addresses: NodeAddresses) -> None:
        self._host = host
        self._addresses = addresses
        self._grudges: dict[str, Grudge] = {}
        self.leaks: dict[str, str] = {}
        """By healed layer, what got through."""
        self.unwatched: dict[str, str] = {}
        """By layer, why a leak may have gone unseen."""

    def begin(self, layer: str, grudge: Grudge) -> None:
        """Let both sides of a partition sample packets; a node that is down has none."""
        # `CLIENTS` stands for all clients in place of a node. Only nodes sample packets.
        grudge = {
            victim: peers - {CLIENTS} for victim, peers in grudge.items() if victim != CLIENTS
        }
        self._grudges[layer] = grudge
        self.leaks.pop(layer, None)
        self.unwatched.pop(layer, None)

        def start_sampling(node: str) -> None:
            # The request lists the addresses that are not to be sampled. So the node samples what
            # it accepts from unknown addresses, and what it sends to those or to its victims.
            victims = [victim for victim, peers in grudge.items() if node in peers]
            request: dict[str, Value] = {
                "layer": layer,
                "accepted": [*self._addresses.known_ipv4()],
                "sent": [*self._addresses.known_ipv4(without=victims)],
            }
            try:
                answer = ask(self._host(node), "cut-watch", request, timeout_s=_ASK_S)
            except RemoteError as error:
                logger.info("%s is not watched for leaks: %s", layer, error)
                self.unwatched[layer] = f"{node} could not sample packets (see run.log)"
            else:
                # Such a node samples ways, but no segments.
                if answer.get("only_addresses"):
                    self.unwatched[layer] = f"nftables on {node} is too old to see through NAT"

        on_nodes(_sides(grudge), start_sampling)

    def end(self, layer: str) -> None:
        """Collect the samples of a layer, and note a leak in `leaks`; idempotent."""
        grudge = self._grudges.pop(layer, {})

        def collect(node: str) -> Samples:
            with contextlib.suppress(RemoteError):
                return ask(self._host(node), "cut-watch-end", {"layer": layer}, timeout_s=_ASK_S)
            return {}

        samples = on_nodes(_sides(grudge), collect)
        if lost := [
            node for node, node_samples in samples.items() if "sent_ways" not in node_samples
        ]:
            self.unwatched.setdefault(layer, f"{lost[0]} lost its samples, as in a reboot")
        if leak := next(leaks_in(grudge, samples, self._addresses.of), None):
            self.leaks[layer] = leak


def leaks_in(
    grudge: Grudge, samples: Mapping[str, Samples], addresses: Callable[[str], Collection[str]]
) -> Iterator[str]:
    """Describe each way in which packets got through. addresses: returns those of a node."""
    for victim, peers in grudge.items():
        if peers and samples[victim].get("flushed"):
            yield f"a program on {victim} removed its firewall rules, as `nft flush ruleset` does"
        for peer in sorted(peers):
            got_through = f"packets of {peer} got through to {victim}"
            for source, destination in sorted(_common("ways", samples[peer], samples[victim])):
                # Networks inside nodes, such as Docker's, use the same addresses on many nodes. If
                # the peer has the destination address too, the packet may never have left it.
                if destination in addresses(victim) and destination not in addresses(peer):
                    yield f"{got_through} from {source}, which {peer} did not have when it began"
            if _common("segments", samples[peer], samples[victim]):
                yield f"{got_through} from an unknown address: a new one, or that of a NAT gateway"


def _common(kind: str, peer: Samples, victim: Samples) -> set[tuple[Any, ...]]:
    """Return the samples of one kind that the peer has sent and the victim has accepted."""
    sent = peer.get(f"sent_{kind}", ())
    accepted = victim.get(f"accepted_{kind}", ())
    return {*map(tuple, sent)} & {*map(tuple, accepted)}


def _sides(grudge: Grudge) -> list[str]:
    """Return all nodes that a partition involves, whether as victims or as their peers."""
    return sorted({node for victim, peers in grudge.items() for p in peers for node in (victim, p)})
