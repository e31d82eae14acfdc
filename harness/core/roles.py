"""Roles: groups of nodes that run the same daemons, such as coordinators, storage and gateways."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.options import options_of
from splitbrain.core.value import Value, convert_if_valid

if TYPE_CHECKING:
    # A name, a class or a `System`. That class has roles, so importing it would make a circle.
    type _System = Any
else:
    _System = str  # msgspec decodes stored roles, which always give their system by name

ROLES = "node_roles"
"""The name of the fact that records the roles of a run."""


class Role(msgspec.Struct, frozen=True, omit_defaults=True):
    """One role of a system: `roles = {"store": Role(3, system="etcd"), "gateway": Role(2)}`."""

    count: int = 1
    """The number of its nodes."""
    system: _System | None = None
    """A system that its nodes run instead of one's own daemons: a name, class or instance."""
    options: Mapping[str, Any] = {}
    """The options of that system."""
    spared: bool = False
    """Whether faults leave it alone, unless they name it or one of its nodes."""
    clients: bool = False
    """Whether clients connect to its nodes. If no role says so, all without a `system` serve."""
    leader: bool = False
    """Whether the system's `primaries` and `members` are among its nodes."""
    nodes: tuple[str, ...] = ()
    """The names of its nodes, which the run fills in."""
    tolerates: int | str | None = None
    """How many of its nodes may fail while the system serves on: "minority", or a number."""


Roles = Mapping[str, Role]


def assign_nodes_to_roles(declared: Roles, carried: Roles, nodes: Sequence[str]) -> Roles:
    """Return the roles with their nodes.

    declared: the roles that the system declares.
    carried: the roles that the cluster defines, each with its nodes.

    If the cluster defines no roles, the declared roles take the nodes in order. Otherwise the
    cluster's roles are returned. One that the system declares too gets its nodes from the cluster,
    and all other settings from the system.

    Raises: UsageError unless every node gets one role.
    """
    if not carried:
        return _assign_in_order(declared, nodes)

    for name in declared:
        require_role(name, carried)  # raises if the cluster lacks this role
    _require_one_role_each(carried, nodes)
    return {
        name: structs.replace(declared.get(name, role), count=len(role.nodes), nodes=role.nodes)
        for name, role in carried.items()
    }


def _assign_in_order(roles: Roles, nodes: Sequence[str]) -> Roles:
    """Return the roles after each has taken the next `count` nodes."""
    needed = node_count(roles)
    if needed is not None and needed != len(nodes):
        counts = ", ".join(f"{role.count} {name}" for name, role in roles.items())
        message = f"the system's roles need {needed} nodes ({counts}), not {len(nodes)}"
        raise UsageError(message, advice=f"use --nodes {needed}, or change their counts")

    unassigned = iter(nodes)
    return {
        name: structs.replace(role, nodes=tuple(islice(unassigned, role.count)))
        for name, role in roles.items()
    }


def _require_one_role_each(roles: Roles, nodes: Sequence[str]) -> None:
    """Check that the roles name each of the nodes once, and no other node."""
    role_counts = Counter(node for role in roles.values() for node in role.nodes)
    for node in nodes:
        if role_counts[node] != 1:
            raise UsageError(f"the node {node} has {role_counts[node]} roles", advice="give it one")
    for node in role_counts:
        if node not in nodes:
            raise UsageError(f"{node!r} has a role, and is not among the nodes {', '.join(nodes)}")


def node_count(roles: Roles) -> int | None:
    """Return how many nodes the roles need; None if there are no roles."""
    return sum(role.count for role in roles.values()) or None


def require_role(name: Value, roles: Roles) -> Role:
    """Return a role. Raises: UsageError if there is none of this name."""
    if not isinstance(name, str) or name not in roles:
        hint = did_you_mean(str(name), [*roles]) if roles else "no node has a role"
        raise UsageError(f"there is no role {name!r}; {hint}")
    return roles[name]


def split_aim(nemesis: str) -> tuple[str, str | None]:
    """Split "kill@gateway" into the nemesis and its target role; "kill" has the role None."""
    aimed = re.fullmatch(r"(.+)@([\w-]+)", nemesis)
    return (nemesis, None) if aimed is None else (aimed[1], aimed[2])


def roles_from(value: object, source: str) -> Roles:
    """Read roles from JSON or YAML: each a list of nodes, or an object with "nodes" and settings.

    Raises: UsageError that begins with `source`.
    """
    if not isinstance(value, Mapping):
        raise UsageError(f"{source}: roles must be like {{store: [db1, db2], gateway: [web]}}")
    roles = {}
    for name, entry in value.items():
        owner = f"{source}: the role {name!r}"
        fields = entry if isinstance(entry, Mapping) else {"nodes": entry}
        role = options_of(Role, fields, owner=owner, word="field")
        if not role.nodes:
            raise UsageError(f"{owner} has no nodes")
        roles[str(name)] = role
    return roles


def recorded_roles(facts: Mapping[str, Value]) -> Roles:
    """Read the roles from a run's facts. There are none if the fact is missing or damaged."""
    return convert_if_valid(facts.get(ROLES), dict[str, Role]) or {}
