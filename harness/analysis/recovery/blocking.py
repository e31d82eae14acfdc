"""Tells under which faults even a correct system may serve nothing."""

from collections.abc import Collection, Sequence
from itertools import product

from splitbrain.core.effects import STOPPING_EFFECTS, Effect
from splitbrain.core.facets import CLIENTS
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.roles import Roles

BLOCKING = (*STOPPING_EFFECTS, Effect.DENIES_WRITES)
"""The effects under which a node need not answer. A daemon may stop when its disk fails."""


def list_needed_groups(client_nodes: Collection[str], roles: Roles) -> Sequence[frozenset[str]]:
    """Return the groups of nodes of which a system may need at least one node each.

    The first group has the nodes to which clients connect.
    """
    groups = (client_nodes, *(role.nodes for role in roles.values()))
    return [frozenset(group) for group in groups if group]


def find_blocked_groups(
    fault: FaultLife, groups: Sequence[frozenset[str]]
) -> Sequence[frozenset[str]]:
    """Return the groups that a fault took out, or cut off from another group altogether.

    An example is an application's only database. The first group also counts if it is cut off from
    the clients. One direction of a link is enough: a request needs both.
    """
    if fault.is_rolling:
        # A rolling restart takes one node at a time, so it blocks only a group of one node.
        return [group for group in groups if len(group) == 1 and group <= {*fault.nodes}]

    stopped = fault.hit(*BLOCKING)
    # A link is stored as the set of its two ends, which drops its direction.
    cut = {*map(frozenset, find_cut_links(fault))}

    def is_cut_off(group: frozenset[str]) -> bool:
        others = [*groups, frozenset({CLIENTS})] if group == groups[0] else groups
        return any(cut.issuperset(map(frozenset, product(group, other))) for other in others)

    return [group for group in groups if group <= stopped or is_cut_off(group)]


def find_cut_links(fault: FaultLife) -> set[tuple[str, str]]:
    """Return each node of a partition with each peer whose packets it drops."""
    match fault.resolved:
        case {"detail": {"grudge": dict(grudge)}} if Effect.CUTS_MESSAGES in fault.effects:
            return {
                (node, str(peer))
                for node, peers in grudge.items()
                if isinstance(peers, list)
                for peer in peers
            }
        case _:
            return set()
