"""Shapes of network partitions, as pure functions from nodes to a grudge.

A grudge maps each victim to the peers whose packets it drops. Unless stated otherwise a cut works
in both directions, as TCP needs both. Functions keep the order of `nodes`; for a random partition
shuffle them first.
"""

from collections.abc import Iterable, Mapping, Sequence

from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import Grudge
from splitbrain.core.value import Value


def split(*groups: Iterable[str]) -> Grudge:
    """Cut every group off from every other one, in both directions.

    Raises: HarnessError when a node is in two groups.
    """
    members = [tuple(group) for group in groups]
    everyone = [node for group in members for node in group]
    if len(set(everyone)) != len(everyone):
        raise HarnessError("a partition cannot put one node into two groups")
    return _drop_empty_entries(
        {node: set(everyone) - set(group) for group in members for node in group}
    )


def isolate(nodes: Sequence[str], group: Iterable[str]) -> Grudge:
    """Cut a group off from all other nodes, in both directions; the group stays connected."""
    inside = set(group)
    return split(
        [node for node in nodes if node in inside], [node for node in nodes if node not in inside]
    )


def bridge(nodes: Sequence[str]) -> Grudge:
    """Cut two halves off from each other, with the middle node connected to both.

    The middle node is the bridge.

    Raises: HarnessError for fewer than three nodes.
    """
    if len(nodes) < 3:
        raise HarnessError(f"a bridge needs three nodes, and there are {len(nodes)}")
    middle = len(nodes) // 2
    return split(nodes[:middle], nodes[middle + 1 :])


def deaf(nodes: Sequence[str], group: Iterable[str]) -> Grudge:
    """Let a group send to the others, but receive nothing from them."""
    inside = set(group)
    outside = [node for node in nodes if node not in inside]
    return _drop_empty_entries({node: set(outside) for node in nodes if node in inside})


def mute(nodes: Sequence[str], group: Iterable[str]) -> Grudge:
    """Let a group receive from the others, but drop everything that it sends."""
    inside = set(group)
    return _drop_empty_entries({node: set(inside) for node in nodes if node not in inside})


def majorities_ring(nodes: Sequence[str]) -> Grudge:
    """Let every node see a majority, each a different one, so that no two agree on the members.

    Links work in both directions. The remaining links are those of the Harary graph H(k, n) with k
    = n // 2, which has the fewest links of all graphs where each node has k neighbours (Harary,
    "The maximum connectivity of a graph", PNAS 1962).

    Raises: HarnessError for fewer than three nodes.
    """
    count = len(nodes)
    if count < 3:
        raise HarnessError(f"a ring of majorities needs three nodes, and there are {count}")

    neighbours: dict[int, set[int]] = {index: {index} for index in range(count)}
    for left, right in _list_harary_links(count, count // 2):
        neighbours[left].add(right)
        neighbours[right].add(left)

    return _drop_empty_entries(
        {
            node: {nodes[other] for other in range(count) if other not in neighbours[index]}
            for index, node in enumerate(nodes)
        }
    )


def _list_harary_links(count: int, degree: int) -> Iterable[tuple[int, int]]:
    """Yield links that give each of `count` nodes on a ring at least `degree` neighbours.

    Each node is linked to the `degree // 2` nearest nodes on either side. If `degree` is odd, it is
    also linked to the node opposite.
    """
    for index in range(count):
        for distance in range(1, degree // 2 + 1):
            yield index, (index + distance) % count
    if degree % 2:
        # An odd number of nodes cannot be paired off, so one node then gets two such links.
        for index in range((count + 1) // 2):
            yield index, (index + count // 2) % count


def to_value(grudge: Grudge) -> dict[str, Value]:
    """Return a grudge as JSON, sorted."""
    return {victim: [*sorted(grudge[victim])] for victim in sorted(grudge)}


def from_value(value: object, nodes: Sequence[str]) -> Grudge:
    """Parse a grudge from JSON.

    Raises: HarnessError when it is invalid or names an unknown node.
    """
    if not isinstance(value, Mapping) or not value:
        message = 'a grudge is an object of nodes with lists of their peers: {"n1": ["n2"]}'
        raise HarnessError(message)
    grudge: dict[str, set[str]] = {}
    for victim, peers in value.items():
        if not isinstance(peers, (list, tuple)) or not all(isinstance(p, str) for p in peers):
            raise HarnessError(f"the grudge of {victim!r} is not a list of nodes")
        grudge[str(victim)] = set(peers)
    _require_valid_nodes(grudge, nodes)
    return _drop_empty_entries(grudge)


def _require_valid_nodes(grudge: Mapping[str, set[str]], nodes: Sequence[str]) -> None:
    for victim, peers in grudge.items():
        unknown = sorted(({victim} | peers) - set(nodes))
        if unknown:
            raise HarnessError(f"there is no node {unknown[0]!r}; there are {', '.join(nodes)}")
        if victim in peers:
            raise HarnessError(f"{victim} cannot be cut off from itself")


def _drop_empty_entries(grudge: Mapping[str, set[str]]) -> Grudge:
    return {victim: frozenset(peers) for victim, peers in grudge.items() if peers}
