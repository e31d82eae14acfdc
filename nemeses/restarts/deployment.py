"""Knows which build each node has, and which moves the system forbids from there.

A run that takes a path which the system's makers forbid would accuse it of a failure that they have
announced. These paths are refused:

- A change between two releases that `supports_upgrade` denies.
- A rollback of a system that has none.
- A rollback after the *point of no return*. That is passed when the upgrade is finalized, or, for a
  system with `is_upgrade_final`, once all nodes have the new build.
- A node before its turn in `upgrade_order`, if `needs_upgrade_order` holds for the two releases.
  That depends on who leads, so it is refused only when the fault is injected.

A path that the system only advises against is taken, and the report warns of it.

Faults that are known before the run are tried on a `Deployment` of their own. The nemesis `upgrade`
keeps another one for the steps of a test, and for what really happens.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Protocol

from splitbrain.core.builds import Build, Move
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.roles import Roles, require_role
from splitbrain.core.system import System


class Builds(Protocol):
    """The builds that a run can use. Its methods raise UsageError for any other."""

    def complete(self, build: Build) -> Build:
        """Return a build with its home and all its options."""

    def create_system(self, build: Build) -> System:
        """Return the system with the programs and options of a build."""

    def create_owner(self, build: Build) -> System:
        """Like `create_system`, but for a role that runs another system, return only that."""

    def find_release(self, build: Build) -> str | None:
        """Return the release of a build's programs, if that is known."""

    def changes_commands(self, build: Build, node: str, topology: Topology) -> bool:
        """Return whether a build starts a node's daemons otherwise than the first build does."""


class Deployment:
    """The builds of a run's nodes. get_topology: is called late, since hosts start after this."""

    def __init__(self, builds: Builds, get_topology: Callable[[], Topology]) -> None:
        self.builds = builds
        self.get_topology = get_topology
        self._build_by_node: dict[str, Build] = {}
        """The build of each node that was moved, as its fault named it."""
        self._no_return: dict[str, str] = {}
        """Why a node cannot be rolled back any more."""

    def plan_move(self, node: str, build: Build) -> Move:
        """Return the move that brings a node to a build."""
        return Move(self.builds.complete(self._get_build(node, build)), self.builds.complete(build))

    def note_move(self, node: str, build: Build) -> None:
        self._build_by_node[node] = build
        if build.is_empty or self.list_nodes_without(build):
            return
        old = self.builds.find_release(Build(role=build.role))
        new = self.builds.find_release(build)
        if old and new and self.builds.create_owner(build).is_upgrade_final(old, new):
            self._close_way_back(build, f"once all its nodes have run {new}")

    def note_finalized(self, build: Build) -> None:
        self._close_way_back(build, "once its upgrade is finalized")

    def list_nodes_without(self, build: Build) -> list[str]:
        """Return the nodes that a build is for, and that do not have it yet."""
        moves = {node: self.plan_move(node, build) for node in self._list_nodes(build)}
        return [
            node
            for node, move in moves.items()
            if (move.changes_programs or move.changes_options) and self._is_needed(node, build)
        ]

    def list_changed_nodes(self, build: Build) -> list[str]:
        """Return the nodes that a rollback would change, or whose commands a build changes."""
        nodes = self._list_nodes(build)
        if build.is_empty:
            return [node for node in nodes if not self._get_build(node, build).is_empty]
        topology = self.get_topology()
        return [node for node in nodes if self.builds.changes_commands(build, node, topology)]

    def explain_forbidden(self, nodes: Sequence[str], build: Build) -> str | None:
        """Return why nodes may not move to a build, or None. An empty build is a rollback."""
        owner = self.builds.create_owner(build)
        new = self.builds.find_release(build)
        for node in nodes:
            current = self._get_build(node, build)
            old = self.builds.find_release(current)
            is_supported = not (old and new) or old == new or owner.supports_upgrade(old, new)
            # A system without a general rollback may allow one between some releases.
            allows_pair = is_supported and implemented(owner.supports_upgrade)
            if not build.is_empty:
                if not is_supported:
                    return describe_unsupported(owner, str(old), str(new))
            elif node in self._no_return:
                return f"{owner.name} has no rollback {self._no_return[node]}"
            elif not (current.is_empty or owner.can_roll_back or allows_pair):
                return f"{owner.name} has no rollback: leave it out"
        return None

    def describe_doubts(self, nodes: Sequence[str], build: Build) -> list[str]:
        """Return a warning for each change of release that the system advises against."""
        owner = self.builds.create_owner(build)
        if not implemented(owner.advise_against_upgrade):
            return []
        new = self.builds.find_release(build)
        olds = {self.builds.find_release(self._get_build(node, build)) for node in nodes}
        return [
            f"going from {old} to {new} is not advised, so a failure may be no defect: {advice}"
            for old in sorted(filter(None, olds - {new}))
            if new and (advice := owner.advise_against_upgrade(old, new))
        ]

    def has_order(self, build: Build) -> bool:
        """Return whether the system says in which order its nodes move to a build."""
        return self.builds.create_owner(build).upgrade_order is not None

    def needs_order(self, build: Build) -> bool:
        """Return whether some node may move to a build only in the system's order."""
        owner = self.builds.create_owner(build)
        if owner.upgrade_order is None:
            return False
        new = self.builds.find_release(build)
        currents = (self._get_build(node, build) for node in self._list_nodes(build))
        olds = {self.builds.find_release(current) for current in currents} - {new}
        return any(old and new and owner.needs_upgrade_order(old, new) for old in olds)

    def sort_nodes(
        self, nodes: Sequence[str], build: Build, primaries: Collection[str]
    ) -> list[str]:
        """Return nodes in the order in which they move to a build; equal ones keep their order."""
        late = self._select_late(nodes, build, primaries)
        return sorted(nodes, key=late.__contains__)

    def explain_wrong_order(
        self, nodes: Collection[str], build: Build, primaries: Collection[str]
    ) -> str | None:
        """Return why nodes may not move to a build before the others do, or None."""
        behind = self.list_nodes_without(build)
        if len(behind) < 2 or not self.needs_order(build):
            return None
        owner = self.builds.create_owner(build)
        rule = f"{owner.name} takes this build only {owner.upgrade_order}"
        if not primaries:
            return f"{rule}, and no node reports to be a primary: wait for one"

        late = self._select_late(behind, build, primaries)
        skipped = [node for node in behind if node not in late and node not in nodes]
        if skipped and not late.isdisjoint(nodes):
            return f"{rule}: begin with {' '.join(skipped)}"
        return None

    def _select_late(
        self, nodes: Sequence[str], build: Build, primaries: Collection[str]
    ) -> set[str]:
        """Return those of the nodes that move to a build after the others."""
        order = self.builds.create_owner(build).upgrade_order
        if order is None:
            return set()
        is_rollback = build.is_empty
        are_primaries_late = (order == "followers-first") != is_rollback
        return {node for node in nodes if (node in primaries) == are_primaries_late}

    def _get_build(self, node: str, wanted: Build) -> Build:
        return self._build_by_node.get(node, Build(role=wanted.role))

    def _list_nodes(self, build: Build) -> Sequence[str]:
        topology = self.get_topology()
        return list_nodes_for_build(build, topology.roles, topology.nodes)

    def _is_needed(self, node: str, build: Build) -> bool:
        """Return False for a spared node, such as a load balancer, that a build leaves as it is."""
        topology = self.get_topology()
        is_spared = any(role.spared and node in role.nodes for role in topology.roles.values())
        if not is_spared or build.role is not None:
            return True
        return self.builds.changes_commands(build, node, topology)

    def _close_way_back(self, build: Build, when: str) -> None:
        self._no_return |= dict.fromkeys(self._list_nodes(build), when)


def describe_unsupported(system: System, old: str, new: str) -> str:
    """Return the error message for two releases that `supports_upgrade` denies."""
    return f"{system.name} has no rolling upgrade from {old} to {new}: choose a nearer release"


def list_nodes_for_build(build: Build, roles: Roles, nodes: Sequence[str]) -> tuple[str, ...]:
    """Return the nodes of the build's role, or else all nodes of the tested system."""
    if build.role is not None:
        return require_role(build.role, roles).nodes

    # A role with a `system` runs a different one, such as a database behind the tested service.
    nodes_of_other_systems = {node for role in roles.values() if role.system for node in role.nodes}
    return tuple(node for node in nodes if node not in nodes_of_other_systems)
