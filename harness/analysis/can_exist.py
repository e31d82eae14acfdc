"""Says whether a cluster can have leaders, a design of replication, or partitions.

Reports ask before they mention any of these. A lone PostgreSQL calls itself a primary, and one of
two stateless servers has the most traffic, but neither was elected.
"""

from collections.abc import Collection
from typing import NamedTuple

from splitbrain.core.roles import Roles


class CanExist(NamedTuple):
    """What the shape of a cluster allows. That does not mean that it has them."""

    leaders: bool
    """Whether it can have leaders, and thus a design such as "elected leader" or "leaderless"."""
    partitions: bool
    """Whether its nodes can be partitioned from each other."""
    leaderless_nodes: frozenset[str]
    """The nodes of the roles that cannot have a leader."""


def can_exist(node_count: int, roles: Roles, stateless: Collection[str] = ()) -> CanExist:
    """Return what can exist in a cluster.

    stateless: the roles that keep no data, and among whose nodes the system reports no leader.
    """
    # The system's own roles may elect a leader among them, as "primary" and "standby" do.
    stateful_roles = [
        name for name, role in roles.items() if role.system is None and name not in stateless
    ]

    # A role with a `system` is a separate system, such as a database, and so is a group by itself.
    # Only a group of several nodes can have a leader.
    groups = [stateful_roles, *([name] for name, role in roles.items() if role.system is not None)]
    roles_with_leader: set[str] = set()
    for names in groups:
        if sum(roles[name].count for name in names) > 1:
            roles_with_leader.update(names)

    return CanExist(
        leaders=bool(roles_with_leader) if roles else node_count > 1,
        partitions=node_count > 1,
        leaderless_nodes=frozenset(
            node
            for name, role in roles.items()
            if name not in roles_with_leader
            for node in role.nodes
        ),
    )
