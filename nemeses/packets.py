"""Packet faults: packets are delayed, dropped, duplicated, corrupted, reordered or rate-limited.

`params["shape"]` is one of

- "delay": packets are late by `delay_ms`, plus or minus `jitter_ms` with the distribution
  `distribution` ("normal", "uniform", "pareto").
- "loss", "duplicate", "corrupt": hits the share of packets (from 0 to 1) in the parameter of the
  same name. Corrupted TCP packets fail their checksum, so they are lost as well.
- "reorder": the share `reorder` overtakes the others, which are late by `delay_ms`.
- "rate": the link carries `rate_kbit` kbit/s.
- "mixed": any of these together.
- "hold": what one TCP connection sends in one direction arrives only when the fault is healed.
  Without "peers" that may also be a client's request. Random schedules do not draw it.

All shapes except "hold" hit every TCP, UDP or ICMP packet between `target` and all other nodes.
Multicast and broadcast packets can only be lost; a run warns if others were spared.
`params["direction"]` is "both" (the default), "out" or "in", as seen from the target.
`params["peers"]`, a list of nodes, limits the fault to links with these. With "clients" it hits the
packets between the target and all clients instead; on a single node that is the default.

The network shapes packets for each sender and receiver, while a fault names targets such as
"leader". So `resolve` turns target, peers and direction into *links*, the receivers of each sender,
and `inject` passes these to the network with a `PacketFault`.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal

import msgspec
from msgspec import structs

from splitbrain.core import fault_targets as targets
from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, NotInjectedYetError
from splitbrain.core.facets import CLIENTS, DISTRIBUTIONS, PacketFault, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import (
    ShapedFault,
    copy_fields,
    read_detail,
    require_facet,
    require_nodes,
    why_cannot_hit_clients,
)

_CANNOT_HOLD = "this cluster cannot hold a TCP connection: use embedded hosts, or another shape"
_LINKS = "ways"
_PACKET_FAULT = "trouble"
"""Keys in the detail of a resolved fault. Stored runs have them, so they cannot change."""
_SHARES = ("loss", "duplicate", "corrupt", "reorder")
_REQUIRED_PARAMETER = {"delay": "delay_ms", "rate": "rate_kbit", **{name: name for name in _SHARES}}
_USUAL_RANGES: Mapping[str, Mapping[str, tuple[float, float]]] = {
    "delay": {"delay_ms": (10.0, 500.0), "jitter_ms": (1.0, 100.0)},
    "loss": {"loss": (0.02, 0.4)},
    "duplicate": {"duplicate": (0.05, 0.5)},
    "corrupt": {"corrupt": (0.01, 0.2)},
    "reorder": {"reorder": (0.1, 0.5), "delay_ms": (5.0, 50.0)},
    "rate": {"rate_kbit": (64.0, 4096.0)},
}
"""For each shape, the ranges from which random schedules draw its parameters."""
_HARSH_RANGES: Mapping[str, Mapping[str, tuple[float, float]]] = {
    "delay": {"delay_ms": (1.0, 3000.0)},
    "loss": {"loss": (0.05, 1.0)},
}
"""Wider ranges, which `Packets.varied` uses in place of the usual ones."""
_PARTIAL_RANGES: Mapping[str, Mapping[str, tuple[float, float]]] = {
    "loss": {"loss": (0.1, 0.4)},
    "reorder": {"reorder": (0.3, 0.7), "delay_ms": (20.0, 300.0)},
}
"""The ranges for `Packets.partial`. With them, most writes reach one replica long before another,
and still succeed."""
SHAPES = (*_USUAL_RANGES, "mixed")
Milliseconds = Annotated[float, msgspec.Meta(ge=0, le=60_000)]
Share = Annotated[float, msgspec.Meta(ge=0, le=1)]


class PacketParameters(msgspec.Struct, frozen=True, kw_only=True):
    """What happens to packets, and on which links; see the module."""

    shape: Literal["delay", "loss", "duplicate", "corrupt", "reorder", "rate", "mixed", "hold"] = (
        "mixed"
    )
    direction: Literal["both", "out", "in"] = "both"
    peers: Any = "all"
    distribution: Literal["normal", "uniform", "pareto"] = "normal"
    delay_ms: Milliseconds = 0.0
    jitter_ms: Milliseconds = 0.0
    rate_kbit: Annotated[float, msgspec.Meta(ge=0)] = 0.0
    loss: Share = 0.0
    duplicate: Share = 0.0
    corrupt: Share = 0.0
    reorder: Share = 0.0

    def __post_init__(self) -> None:
        needed = _REQUIRED_PARAMETER.get(self.shape)
        if needed is not None and not getattr(self, needed):
            raise ValueError(f'the shape {self.shape!r} needs "{needed}"')

        nonzero_names = [
            name for name in (*_REQUIRED_PARAMETER.values(), "jitter_ms") if getattr(self, name)
        ]
        if nonzero_names and self.shape == "hold":
            raise ValueError(
                f'the shape "hold" lasts until it is healed: leave out "{nonzero_names[0]}"'
            )
        if not nonzero_names and self.shape != "hold":
            message = (
                f"it does nothing to packets: give one of {', '.join(_REQUIRED_PARAMETER.values())}"
            )
            raise ValueError(message)
        if isinstance(self.peers, dict):
            message = '"peers" cannot refer to another fault: say a list of nodes, or one name'
            raise ValueError(message)  # noqa: TRY004 - all invalid options raise ValueError
        if self.reorder and not self.delay_ms:
            raise ValueError('to be overtaken takes a "delay_ms"')


class Packets(ShapedFault[PacketParameters]):
    """Shapes packets between nodes; see the module for how."""

    kind = "packets"
    effects = (Effect.DELAYS_MESSAGES,)
    parameters = PacketParameters
    facet = "network"
    unavailable_reason = "this cluster does not support network faults"
    shapes = tuple(_USUAL_RANGES)

    def unavailable(self, testbed: Testbed) -> str | None:
        if testbed.network is None:
            return self.unavailable_reason
        if len(testbed.nodes) < 2 and not testbed.network.hits_clients:
            return "packet faults need at least two nodes"
        return testbed.network.cannot_shape()

    def refused(self, fault: Fault, testbed: Testbed) -> str | None:
        """Return why this cluster cannot inject this particular fault, or None if it can."""
        can_hold = testbed.network is not None and testbed.network.hold is not None
        if fault.params.get("shape") == "hold" and not can_hold:
            return _CANNOT_HOLD
        return why_cannot_hit_clients(testbed) if fault.params.get("peers") == CLIENTS else None

    def random_targets(self, context: DrawContext) -> Sequence[str]:
        candidates = ["one", "majority", "all"]
        if len(context.nodes) >= 3:
            candidates.append("minority")
        # `powers` contains "primaries" if the run can find out which node leads.
        return [*candidates, "leader"] if "primaries" in context.powers else candidates

    def random_parameters(self, rng: Keyed, shape: str) -> Mapping[str, Value]:
        return _draw_parameters(rng, shape, _USUAL_RANGES[shape])

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Return the fault with a random shape, direction and peers, from the harsh ranges."""
        shape = rng.child("shape").choice(self.shapes)
        params = _draw_parameters(
            rng, shape, {**_USUAL_RANGES[shape], **_HARSH_RANGES.get(shape, {})}
        )
        params["direction"] = rng.child("direction").choice(("both", "out", "in"))
        params["peers"] = _draw_peers(rng.child("peers"), fault.target, context.nodes)
        # If the cluster can hit the clients' packets, one fault in four does so.
        if "clients" in context.powers and rng.child("clients").integer(4) == 0:
            params["peers"] = CLIENTS
        return structs.replace(fault, params=params)

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return parameters for a fault that a hunt aims at this target.

        Three cases are equally likely: a held connection, a delay that outlasts a failover, and a
        random shape.
        """
        delay_ms = min(60_000, round(1000 * context.failover_s * rng.uniform(1, 2.5)))
        direction = rng.choice(("in", "in", "out"), 1)  # "in" is twice as likely
        shape = rng.choice(self.shapes, 2)
        long_delay: dict[str, Value] = {
            "shape": "delay",
            "delay_ms": delay_ms,
            "direction": direction,
        }
        return rng.choice(({"shape": "hold"}, long_delay, self.random_parameters(rng, shape)), 3)

    def mild(self, rng: Keyed) -> Mapping[str, Value]:
        """Return the parameters of a short delay, which a hunt keeps for a whole run.

        In half of the cases the delay is uneven, so that some packets overtake others.
        """
        delay_ms = round(rng.log_uniform(4, 30), 1)
        jitter_ms = rng.choice((0.0, delay_ms / 2), 1)
        return {"shape": "delay", "delay_ms": delay_ms, "jitter_ms": jitter_ms}

    def partial(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return parameters for a hunt under which only some packets are lost or late."""
        shape = rng.choice(("loss", "loss", "reorder"))
        return _draw_parameters(rng, shape, _PARTIAL_RANGES[shape])

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        nodes = nodes_of(fault, view)
        peers = _resolve_peers(parameters, view)
        links = _list_links(nodes, peers, parameters.direction)
        if not links:
            raise HarnessError(f"the fault {fault.id!r} is on no link between two nodes")

        stored_links: dict[str, Value] = {sender: list[Value](links[sender]) for sender in links}
        detail: dict[str, Value]
        if parameters.shape == "hold":
            may_hold_client_request = "peers" not in fault.params and parameters.direction != "out"
            if may_hold_client_request:
                stored_links[CLIENTS] = [*nodes]
            # Only one connection is held, and the order of the senders decides which. Store that
            # random order, so that a replay uses it too.
            senders = view.rng.child("senders").shuffled(sorted(stored_links))
            detail = {"shape": "hold", _LINKS: stored_links, "senders": [*senders]}
        else:
            packet_fault: dict[str, Value] = structs.asdict(copy_fields(parameters, PacketFault))
            detail = {"shape": parameters.shape, _PACKET_FAULT: packet_fault, _LINKS: stored_links}
        return ResolvedFault(fault=fault, nodes=nodes, detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Shape packets; the proof is the path that they take now.

        Raises: HarnessError when packets cannot be shaped, or when a replayed fault names nodes
        that do not exist here.
        """
        network = require_facet(testbed.network, self.unavailable_reason)
        links = read_detail(resolved, _LINKS, dict[str, list[str]])
        link_ends = {*links, *(peer for peers in links.values() for peer in peers)}
        require_nodes(sorted(link_ends - {CLIENTS}), testbed)
        if resolved.fault.params.get("shape") == "hold":
            return Injection(resolved=resolved, proof=_hold_connection(testbed, resolved, links))
        packet_fault = read_detail(resolved, _PACKET_FAULT, PacketFault)
        faults_by_sender = {
            sender: dict.fromkeys(peers, packet_fault) for sender, peers in links.items()
        }
        return Injection(
            resolved=resolved, proof=network.shape(resolved.fault.id, faults_by_sender)
        )


def _resolve_peers(parameters: PacketParameters, view: ClusterView) -> Sequence[str]:
    """Return the other ends of the target's links: some nodes, or the clients."""
    if parameters.peers == CLIENTS:
        return (CLIENTS,)
    if parameters.peers == "all":
        is_single_node = len(view.everyone) <= 1
        return (CLIENTS,) if is_single_node else view.everyone
    return targets.resolve(parameters.peers, view)


def _hold_connection(
    testbed: Testbed, resolved: ResolvedFault, links: Mapping[str, Sequence[str]]
) -> Value:
    """Return the connection whose data is held. Raises: NotInjectedYetError until there is one."""
    network = require_facet(testbed.network, _CANNOT_HOLD)
    hold = require_facet(network.hold, _CANNOT_HOLD)
    senders = [name for name in read_detail(resolved, "senders", list[str]) if name in links]
    if not network.hits_clients:
        senders = [name for name in senders if name != CLIENTS]
    if not senders:
        raise HarnessError(f"the fault {resolved.fault.id!r} is on no link of this cluster")
    proof: Value = hold(resolved.fault.id, {sender: links[sender] for sender in senders})
    if proof is None:
        raise NotInjectedYetError(f"no TCP connection of {', '.join(resolved.nodes)} carries data")
    return proof


def _draw_parameters(
    rng: Keyed, shape: str, ranges: Mapping[str, tuple[float, float]]
) -> dict[str, Value]:
    params: dict[str, Value] = {"shape": shape}
    for name, (low, high) in ranges.items():
        params[name] = round(rng.child(name).log_uniform(low, high), 3)
    if shape == "delay":
        params["distribution"] = rng.child("distribution").choice(DISTRIBUTIONS)
    return params


def _draw_peers(rng: Keyed, target: Value, nodes: Sequence[str]) -> Value:
    """Choose the peers: all nodes, two named ones, or one follower if the target is the leader.

    A single named peer might turn out to be the target itself, which would leave no link to hit.
    That is why two are named.
    """
    # Both calls of `integer` toss a coin. The 1 in `integer(2, 1)` labels the second toss.
    if rng.integer(2) == 1 or len(nodes) < 3:
        return "all"
    if target == "leader" and rng.integer(2, 1) == 1:
        return "one-follower"
    return [*sorted(rng.child("nodes").sample(nodes, 2))]


def _list_links(nodes: Sequence[str], peers: Sequence[str], direction: str) -> dict[str, list[str]]:
    """Return, for each sender, the receivers to which its packets are hit."""
    pairs = {(node, peer) for node in nodes for peer in peers if node != peer}
    links: set[tuple[str, str]] = set()
    if direction in ("both", "out"):
        links |= pairs
    if direction in ("both", "in"):
        links |= {(peer, node) for node, peer in pairs}
    senders = sorted({sender for sender, _ in links})
    return {
        sender: sorted(receiver for source, receiver in links if source == sender)
        for sender in senders
    }
