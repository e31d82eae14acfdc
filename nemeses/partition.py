"""Network partitions: which nodes drop whose packets.

`params["shape"]` is one of

- "halves": two halves; with an odd number of nodes the bigger one is a majority.
- "one": one node alone.
- "leader": the most recent leader alone.
- "majority": a minority of random size against the majority.
- "group": the nodes of `target` against all others.
- "majorities-ring": every node sees a majority, each a different one.
- "bridge": two halves that share one node.
- "one-way": a group that sends but does not receive, or the reverse; `params["direction"]` is
  "deaf" or "mute", and random by default.
- "clients": the nodes of `target`, by default all, against all clients. It is the only shape, and
  the default, for a cluster of one node.

`target` overrides the group of "one", "majority" and "one-way"; a target without a shape means
"group". `params["grudge"]`, an object that maps victims to the peers whose packets they drop, needs
no shape.

With a role as the target, "one", "group" and "one-way" cut its nodes off from all others. The other
shapes divide the role, while the nodes of other roles reach both sides. `params["peers"]`, such as
another role, cuts only the links with these nodes.

With `params["reject"]`, sends across the cut fail at once instead of timing out. If it is
"if-supported", hosts that cannot reject packets drop them. Hunts use that, since they plan a run
before its hosts can be asked.

The proof of a rejecting partition is that a test connection of each sender was refused.

A partition goes through three stages:

1. Its parameters are chosen: by the user, by `draw` for a random schedule, or by `varied`, `aimed`
   or `partial` for a hunt.
2. When it is due, `resolve` turns them into a grudge. Isolating n1 among three nodes gives
   {n1: [n2, n3], n2: [n1], n3: [n1]}. If n1 is only deaf, the grudge is {n1: [n2, n3]}.
3. `inject` passes the grudge to the cluster's network.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, get_args

import msgspec
from msgspec import structs

from splitbrain.core import fault_targets as targets
from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.facets import CLIENTS, Grudge, Network, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import in_turn
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses import grudges
from splitbrain.nemeses.shared.node_fault import NodeFault, require_facet, why_cannot_hit_clients

Shape = Literal[
    "halves",
    "one",
    "leader",
    "majority",
    "group",
    "majorities-ring",
    "bridge",
    "one-way",
    "clients",
]
SHAPES: tuple[str, ...] = get_args(Shape)
_OVERLAPPING_SHAPES = ("majorities-ring", "bridge")
"""The shapes that cut no group off entirely. They need at least three nodes."""
_GROUP_TARGETS: Mapping[str, Value] = {
    "one": "one",
    "leader": "leader",
    "one-way": "one",
    "clients": "all",
}
"""For these shapes, the target that is cut off if the fault names none."""
_CANNOT_REJECT = "this cluster can only drop packets: leave out `reject`, or use --cluster embedded"
_ONLY_CLIENTS = 'the only node has no peer to be cut off from: use the shape "clients"'


class PartitionParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which nodes are cut off from which; see the module."""

    shape: Shape | None = None
    direction: Literal["deaf", "mute"] | None = None
    grudge: Any = None
    peers: str | list[str] = "all"
    reject: bool | Literal["if-supported"] = False


class Partition(NodeFault[PartitionParameters]):
    """Cuts the network between nodes; see the module for the shapes."""

    kind = "partition"
    effects = (Effect.CUTS_MESSAGES,)
    parameters = PartitionParameters
    facet = "network"
    unavailable_reason = "this cluster does not support network partitions"

    def unavailable(self, testbed: Testbed) -> str | None:
        network = testbed.network
        if network is not None and len(testbed.nodes) < 2 and not network.hits_clients:
            return "a partition needs at least two nodes"
        return super().unavailable(testbed)

    def refused(self, fault: Fault, testbed: Testbed) -> str | None:
        """Return why this cluster cannot inject this particular fault, or None if it can."""
        can_reject = testbed.network is not None and testbed.network.reject is not None
        if self.read_parameters(fault).reject is True and not can_reject:
            return self.unavailable(testbed) or _CANNOT_REJECT
        shape = fault.params.get("shape")
        if shape == "clients":
            return why_cannot_hit_clients(testbed)
        has_only_clients = len(testbed.nodes) == 1 and why_cannot_hit_clients(testbed) is None
        return _ONLY_CLIENTS if has_only_clients and shape is not None else None

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        # The base class calls this parameter `shape`, but it is not the shape of a partition.
        context = shape
        # `in_turn` divides the run into time slots, and cycles through the shapes to fill them.
        turns = in_turn(rng, context, _list_drawable_shapes(context))
        return [slot.fault(self.kind, params={"shape": name}) for slot, name in turns]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Return the fault with a random shape, and with a target that suits the shape.

        Mostly the target is cut off from the other nodes, in one direction or both. If the cluster
        supports it, one fault in eight cuts the target off from the clients instead.
        """
        # `powers` names the optional features of the cluster and the system.
        is_turn_of_clients = "clients" in context.powers and rng.child("clients").integer(8) == 0
        if is_turn_of_clients or _has_only_clients(context):
            return structs.replace(fault, params={"shape": "clients"})

        has_few_nodes = len(context.nodes) < 3
        # A shape that is listed more often is more likely.
        shapes = ["group", "group", "one-way"] * 2
        if not has_few_nodes:
            shapes += _OVERLAPPING_SHAPES
        shape = rng.choice(shapes)
        if shape in _OVERLAPPING_SHAPES:
            return structs.replace(fault, target=None, params={"shape": shape})
        # Some node must remain on the other side of the cut.
        target = "one" if fault.target == "all" or has_few_nodes else fault.target
        params: dict[str, Value] = {"shape": shape}
        if shape == "one-way":
            params["direction"] = rng.child("direction").choice(("deaf", "mute"))
        return structs.replace(fault, target=target, params=params)

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        """Return parameters for a hunt's partition of this target; None if nothing can be cut."""
        if target == "all":
            return _draw_partition_of_all(rng, context.nodes)

        shapes = ["group"] * 7 + ["one-way"] * 2
        if "clients" in context.powers:
            shapes.append("clients")
        shape = rng.choice(shapes)
        # For a fault with a target, "group" is the default.
        return {} if shape == "group" else {"shape": shape}

    def partial(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return parameters for a hunt that cut only one direction, or only some links."""
        nodes = rng.shuffled(context.nodes)
        if target != "all":
            return {"shape": "one-way"}
        if len(nodes) < 3:
            return {"grudge": {nodes[0]: [nodes[-1]]}}
        return {"shape": rng.child("shape").choice(_OVERLAPPING_SHAPES)}

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        """Decide which nodes drop whose packets.

        Raises: UsageError for an invalid shape or target, HarnessError where it cannot apply now,
        because there is no leader or there are too few nodes.
        """
        parameters = self.read_parameters(fault)
        shape = parameters.shape or _choose_default_shape(fault, view)
        group: tuple[str, ...] = ()
        if parameters.grudge is not None:
            shape = "custom"
            grudge = grudges.from_value(parameters.grudge, view.everyone)
        elif shape in _OVERLAPPING_SHAPES:
            shuffled = view.rng.child("order").shuffled(view.nodes)
            make = grudges.bridge if shape == "bridge" else grudges.majorities_ring
            grudge = make(shuffled)
        else:
            group = _choose_group(shape, fault, view)
            grudge = _make_grudge(shape, group, parameters.direction, view)
        if parameters.peers != "all":
            grudge = _restrict_to_peers(targets.resolve(fault.params["peers"], view), grudge, group)
        if not grudge:
            raise HarnessError(f"the partition {fault.id!r} would cut nothing")

        detail: dict[str, Value] = {"shape": shape, "grudge": grudges.to_value(grudge)}
        # If no group is cut off, the fault hits all nodes that drop packets.
        nodes = group or tuple(node for node in view.everyone if node in grudge)
        return ResolvedFault(fault=fault, nodes=nodes, detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Cut the network; the proof is its rules, and the packets that did not get through.

        Raises: HarnessError when the network cannot be cut, or when a replayed fault names nodes
        that do not exist here.
        """
        network = require_facet(testbed.network, self.unavailable_reason)
        detail = resolved.detail
        stored_grudge = detail.get("grudge") if isinstance(detail, dict) else None
        sides = (*testbed.nodes, CLIENTS) if network.hits_clients else testbed.nodes
        grudge = grudges.from_value(stored_grudge, sides)
        cut = _choose_cut(network, self.read_parameters(resolved.fault))
        return Injection(resolved=resolved, proof=cut(resolved.fault.id, grudge))


def _draw_partition_of_all(rng: Keyed, nodes: Sequence[str]) -> Mapping[str, Value] | None:
    """Draw a ring or a bridge two times in three, and otherwise isolate every node."""
    if len(nodes) < 2:
        return None
    if len(nodes) >= 3 and rng.integer(3) != 0:
        # The last argument of `choice` only labels the draw, to make it independent.
        return {"shape": rng.choice(_OVERLAPPING_SHAPES, 1)}
    grudge: Value = {node: [peer for peer in nodes if peer != node] for node in nodes}
    return {"grudge": grudge}


def _choose_cut(
    network: Network, parameters: PartitionParameters
) -> Callable[[str, Grudge], Value]:
    """Return the method that drops or rejects. Raises: HarnessError if it cannot do as asked."""
    if not parameters.reject:
        return network.cut

    if network.reject is None:
        problem = _CANNOT_REJECT
    elif reason := network.cannot_reject():
        problem = f"{reason}: leave out `reject`"
    else:
        return network.reject

    if parameters.reject == "if-supported":
        return network.cut
    raise HarnessError(problem)


def _restrict_to_peers(peers: Sequence[str], grudge: Grudge, group: Sequence[str]) -> Grudge:
    """Return the part of a grudge that cuts links to or from one of `peers`.

    Peers that belong to `group`, the nodes being cut off, are ignored. For example, if n1 is cut
    off from n2 and n3, and the peers are n1 and n2, only the link between n1 and n2 stays cut.
    """
    outside_peers = frozenset(peers).difference(group)
    restricted = {}
    for receiver, senders in grudge.items():
        dropped_senders = senders if receiver in outside_peers else senders & outside_peers
        if dropped_senders:
            restricted[receiver] = dropped_senders
    return restricted


def _has_only_clients(context: DrawContext) -> bool:
    """Return whether the whole cluster is one node, which can be cut off from its clients."""
    node_count = sum(len(role.nodes) for role in context.roles.values()) or len(context.nodes)
    return node_count == 1 and "clients" in context.powers


def _choose_default_shape(fault: Fault, view: ClusterView) -> str:
    if len(view.everyone) == 1:
        return "clients"
    return "halves" if fault.target is None else "group"


def _list_drawable_shapes(context: DrawContext) -> Sequence[str]:
    if _has_only_clients(context):
        return ["clients"]
    # A role with a single node cannot be divided, but that node can be cut off from other roles.
    if context.roles and len(context.nodes) == 1:
        return ["one", "one-way"]
    shapes = ["halves", "one", "one-way"]
    if len(context.nodes) >= 3:
        shapes += ["majority", "majorities-ring", "bridge"]
    if "primaries" in context.powers:  # the system can tell which node leads
        shapes.append("leader")
    return shapes


def _choose_group(shape: str, fault: Fault, view: ClusterView) -> tuple[str, ...]:
    """Return the nodes to cut off: those of the target, or else as many as the shape needs."""
    if fault.target is not None:
        return targets.resolve(fault.target, view)
    if shape in _GROUP_TARGETS:
        return targets.resolve(_GROUP_TARGETS[shape], view)
    if shape == "group":
        raise UsageError(f'the partition {fault.id!r} has the shape "group" and needs a target')

    # Only the shapes "halves" and "majority" remain. For "majority", a minority is cut off.
    def choose_size(count: int) -> int:
        if shape == "halves":
            return count // 2
        largest_minority = (count - 1) // 2
        if largest_minority == 0:
            return 0
        return 1 + view.rng.child("size").integer(largest_minority)

    chosen = targets.sample_each_role(view, choose_size)
    if not chosen:
        message = f"{len(view.nodes)} nodes cannot be split into a majority and a minority"
        raise HarnessError(message)
    return tuple(node for node in view.nodes if node in chosen)


def _make_grudge(
    shape: str, group: Sequence[str], direction: str | None, view: ClusterView
) -> Grudge:
    """Return the grudge that cuts a group off from the clients, the cluster or its own role."""
    if shape == "clients":
        return grudges.isolate((*group, CLIENTS), group)
    # `view.everyone` is the whole cluster, while `view.nodes` may be only the fault's role.
    if shape in ("one", "group"):
        return grudges.isolate(view.everyone, group)
    if shape != "one-way":
        return grudges.isolate(view.nodes, group)

    if direction is None:
        direction = view.rng.child("direction").choice(("deaf", "mute"))
    make = grudges.deaf if direction == "deaf" else grudges.mute
    return make(view.everyone, group)
