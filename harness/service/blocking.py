"""Tells under which faults even a correct system may serve nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from splitbrain.core.effects import STOPPING, Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.roles import Roles

BLOCKING = (*STOPPING, Effect.DENIES_WRITES)
"""The effects under which a node need not answer. A daemon may stop when its disk fails."""


def needed_groups(client_nodes: Collection[str], roles: Roles) -> Sequence[frozenset[str]]:
    """Return the groups of nodes of which a system may need at least one node each."""
    groups = (client_nodes, *(role.nodes for role in roles.values()))
    return [frozenset(group) for group in groups if group]


def blocks_service(fault: FaultLife, groups: Iterable[frozenset[str]]) -> bool:
    """Return whether a fault took out a whole group, such as an application's only database."""
    return any(group <= fault.hit(*BLOCKING) for group in groups)
