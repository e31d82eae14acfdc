"""Replaces the daemons of a node by those of another build, on the same data."""

import contextlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Any, Protocol

import msgspec

from splitbrain.core.builds import Move
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented, implements
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.build_evidence import BuildWatch
from splitbrain.user_code.role_systems import parts_of
from splitbrain.util.polling import tries

_VERSION_LIMIT_S = 10.0
_POLL_S = 0.1
_TRIES_FOR_OLD_VERSION = 3


class ReplacesDaemons(Protocol):
    """Daemons that can be replaced by others."""

    def get_specs(self, node: str) -> Sequence[DaemonSpec]:
        """Return the daemons that a node has now."""

    def ask_about_files(self, node: str, command: str, request: dict[str, Value]) -> dict[str, Any]:
        """Send a node a command of `cluster/agent/builds.py`, and return the answer."""

    def terminate_for_upgrade(self, layer: str, node: str) -> None:
        """Stop the daemons of a node gracefully, and hold them down."""

    def replace(self, layer: str, node: str, specs: Sequence[DaemonSpec]) -> Sequence[DaemonSpec]:
        """Start new daemons in place of those that this fault has stopped; return the old ones.

        Raises: SetupError naming one that does not get ready, with the last lines of its log.
        """


@dataclass(frozen=True, slots=True)
class Upgrades:
    """Upgrades the nodes of a cluster."""

    cluster: Cluster

    def __call__(self, layer: str, node: str, system: System, move: Move | None = None) -> Value:
        """Upgrade a node, and return the proof: what it ran "before" and what it runs "after".

        These are the versions that the node reports, or else the paths of its programs. With a
        `move`, the proof also has the node's "evidence", a `BuildEvidence`.

        system: the system with the new build.
        move: what differs between the two builds; None if that is not given.

        Raises: SetupError naming a daemon that does not get ready.
        """
        topology = self.cluster.topology
        daemons = self.cluster.daemons
        assert implements(daemons, ReplacesDaemons)
        old_specs = daemons.get_specs(node)
        new_specs = system.daemons(node, topology)
        limit_s = _VERSION_LIMIT_S * topology.pace
        # The old daemons are not starting, so a few tries suffice: a busy one may miss a question.
        few_tries = islice(tries(limit_s, _POLL_S), _TRIES_FOR_OLD_VERSION)
        before = _ask_version(system, topology, node, few_tries)
        ask = partial(daemons.ask_about_files, node)
        watch = None if move is None else BuildWatch(self.cluster.host(node), ask, move, old_specs)

        daemons.terminate_for_upgrade(layer, node)
        if watch and move and _needs_install(move, old_specs, new_specs):
            watch.install(system, topology)
        daemons.replace(layer, node, new_specs)

        # Both versions come from the same `system`, so a difference can only come from the node.
        # The new version alone would prove nothing.
        after = None
        if before is not None:
            after = _ask_version(system, topology, node, tries(limit_s, _POLL_S))
        new_program = _find_differing_word(new_specs, old_specs)
        proof: dict[str, Value] = {"before": before, "after": after}
        if before is None or after is None:
            proof = {"before": _find_differing_word(old_specs, new_specs), "after": new_program}
        elif watch is None and before == after and new_program is not None:
            proof = {"before": before, "unproved": "it reports the same version as before"}

        if watch is not None:
            new_version = after if before not in (None, after) else None
            proof["evidence"] = msgspec.to_builtins(watch.conclude(new_specs, new_version))
        return proof


def have_same_commands(old: Sequence[DaemonSpec], new: Sequence[DaemonSpec]) -> bool:
    """Return whether two lists of daemons are started in the same way."""
    return [(spec.argv, spec.env) for spec in old] == [(spec.argv, spec.env) for spec in new]


def _needs_install(move: Move, old: Sequence[DaemonSpec], new: Sequence[DaemonSpec]) -> bool:
    """Return whether the system's `install` must run again for the new build.

    It must if the options change. It also must if the programs change while the commands stay the
    same, since those commands would otherwise start the old programs. In all other cases it is
    skipped, so that the node keeps its files: Redis and ZooKeeper store state in their
    configuration.
    """
    return move.changes_options or (move.changes_programs and have_same_commands(old, new))


def _ask_version(
    system: System, topology: Topology, node: str, attempts: Iterable[None]
) -> str | None:
    """Return the version that a node reports in one of these attempts; None if it does not."""
    # If each role has a system of its own, ask the system of this node's role.
    if topology.roles and (role := topology.role_of(node)) in parts_of(system):
        system = parts_of(system)[role]
        topology = topology.of(role)

    version = implemented(system.version)
    if version is None:
        return None
    single_node = replace(topology, addresses={node: topology.addresses[node]})
    for _ in attempts:
        # Retry after any error, since the daemon may not be answering yet.
        with contextlib.suppress(*ERRORS_AND_EXITS):
            return str(version(single_node))
    return None


def _find_differing_word(specs: Sequence[DaemonSpec], others: Sequence[DaemonSpec]) -> str | None:
    """Return the first word of these commands that the others lack, usually the program."""
    other_words = {word for spec in others for word in spec.argv}
    return next((word for spec in specs for word in spec.argv if word not in other_words), None)
