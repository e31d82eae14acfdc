"""Resolves `Fault.target` to node names, without querying the cluster.

A target is a list of nodes, or one of these names:

- "one": any node.
- "minority": the largest group of fewer than half of the nodes, such as 2 of 5.
- "majority": the smallest group of more than half of the nodes, such as 3 of 5.
- "all": every node.
- "primaries": all nodes that claim to be leader.
- "leader": the most recent of these.
- "one-follower": any node that does not claim to be leader.

If there is no leader, the last three match no node: the fault waits for one for `PATIENCE_S`
(`controller/faults/fault_scheduler.py`) and is then missed. It never hits another node instead.

"matched" is the node whose log or trace has fulfilled the condition that the fault waited for.

{"same": ID} is the nodes that another fault of the schedule hits. {"others": ID, "size": N} is N of
the nodes that it does not hit, or all of them without a size.

The name of a role means all its nodes, and {"role": ROLE, "nodes": NAME} applies one of the
names above to that role. If a target names no role, roles that are marked `spared` are not hit, and
"minority" and "majority" choose that share of each remaining role.

In a `ClusterView`, `nodes` are the candidates for this fault, and `everyone` is the whole cluster.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from splitbrain.core.errors import HarnessError, NobodyToHitError, UsageError
from splitbrain.core.fault import (
    ClusterView,
    Fault,
    Others,
    Same,
    parse_fault_reference,
    split_role,
)
from splitbrain.core.value import Value


def resolve(target: Value, view: ClusterView) -> tuple[str, ...]:
    """Return the nodes of a target, in the order of the view.

    Raises: UsageError for an invalid target, NobodyToHitError for one that matches no node now,
    HarnessError for one that never does.
    """
    if isinstance(target, list):
        return _resolve_list(target, view)

    reference = parse_fault_reference(target)
    if reference is not None:
        return _sort_nodes(_resolve_reference(reference, view), view)

    if isinstance(target, str) and target in view.roles and target not in _CHOOSERS:
        return _sort_nodes(view.roles[target].nodes, view)
    if not isinstance(target, str) or target not in _CHOOSERS:
        names = ", ".join((*_CHOOSERS, *view.roles))
        message = f"{target!r} is not a target; use {names}, a list of nodes or another fault's"
        raise UsageError(message)
    return _sort_nodes(_CHOOSERS[target](view), view)


def _choose_one(view: ClusterView) -> Iterable[str]:
    return [view.rng.choice(view.nodes)]


def _choose_minority(view: ClusterView) -> Iterable[str]:
    nodes = sample_each_role(view, lambda count: (count - 1) // 2)
    if not nodes:
        raise HarnessError(f"{len(view.nodes)} nodes have no minority to hit")
    return nodes


def _choose_majority(view: ClusterView) -> Iterable[str]:
    return sample_each_role(view, lambda count: count // 2 + 1)


def sample_each_role(view: ClusterView, size: Callable[[int], int]) -> Sequence[str]:
    """Return random nodes of each role, or of the whole cluster if there are no roles.

    size: takes the number of nodes in a role, and returns how many of them to choose.
    """
    roles = [[node for node in view.nodes if node in role.nodes] for role in view.roles.values()]
    groups = [nodes for nodes in roles if nodes] or [[*view.nodes]]
    return [node for nodes in groups for node in view.rng.sample(nodes, size(len(nodes)))]


def _choose_all(view: ClusterView) -> Iterable[str]:
    return view.nodes


def _choose_primaries(view: ClusterView) -> Iterable[str]:
    leaders = [node for node in view.primaries if node in view.nodes]
    if not leaders:
        raise NobodyToHitError("no node considers itself leader, or the system cannot report it")
    return leaders


def _choose_leader(view: ClusterView) -> Iterable[str]:
    return list(_choose_primaries(view))[:1]


def _choose_follower(view: ClusterView) -> Iterable[str]:
    leading = _choose_primaries(view)
    followers = [node for node in view.nodes if node not in leading]
    if not followers:
        # If each queue or data partition has its own leader, every node may be a leader. The first
        # one in the list leads the most, so treat the others as followers.
        followers = list(leading)[1:]
    if not followers:
        raise NobodyToHitError("the only node considers itself leader: there is no follower")
    return [view.rng.choice(followers)]


def _choose_matched(view: ClusterView) -> Iterable[str]:
    if view.matched is None:
        raise HarnessError("no node has matched its condition")
    if view.matched not in view.nodes:
        raise HarnessError(f"{view.matched} has matched its condition, but may not be hit by it")
    return [view.matched]


def targets_matched_node(target: Value) -> bool:
    """Return whether a target is the node that fulfils the fault's condition."""
    _, nodes = split_role(target)
    return nodes == "matched"


_CHOOSERS: Mapping[str, Callable[[ClusterView], Iterable[str]]] = {
    "one": _choose_one,
    "minority": _choose_minority,
    "majority": _choose_majority,
    "all": _choose_all,
    "primaries": _choose_primaries,
    "leader": _choose_leader,
    "one-follower": _choose_follower,
    "matched": _choose_matched,
}
NAMES = tuple(_CHOOSERS)
"""The targets that have a name."""


def _resolve_reference(reference: Same | Others, view: ClusterView) -> Iterable[str]:
    victims = view.victims.get(reference.fault)
    if not victims:
        raise NobodyToHitError(f"the fault {reference.fault!r} has not hit any node yet")
    if isinstance(reference, Same):
        return victims

    others = [node for node in view.nodes if node not in victims]
    if not others:
        raise HarnessError(f"the fault {reference.fault!r} hits every node: there are no others")
    return others if reference.size is None else view.rng.sample(others, reference.size)


def _resolve_list(target: list[Value], view: ClusterView) -> tuple[str, ...]:
    unknown = [node for node in target if node not in view.everyone]
    if unknown:
        raise UsageError(f"there is no node {unknown[0]!r}; there are {', '.join(view.everyone)}")
    if not target:
        raise UsageError("the target is an empty list of nodes")
    return _sort_nodes([str(node) for node in target], view)


def _sort_nodes(nodes: Iterable[str], view: ClusterView) -> tuple[str, ...]:
    wanted = set(nodes)
    return tuple(node for node in view.everyone if node in wanted)


def nodes_of(fault: Fault, view: ClusterView) -> tuple[str, ...]:
    """Return the nodes that a fault hits; one random node if it has no target.

    Raises: UsageError for an invalid target, HarnessError for one that matches nothing now.
    """
    return resolve("one" if fault.target is None else fault.target, view)
