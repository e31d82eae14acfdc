"""Which nodes a test keeps stopped, how it has changed their daemons, and what that postpones.

A *stopped* node is one that the test has not started yet, or has stopped for good. Nothing waits
for it, starts it or blames it, not even the final phase. A layer of the daemons' facet, which no
fault heals, holds it down. Before its first start, only daemons that serve all nodes run on it.

A system is set up (`after_start`) once no more nodes are stopped than it can do without. If that is
not so at the beginning, the step that starts the last needed node sets it up.
"""

import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Protocol, cast

from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.crash_states import Layout
from splitbrain.core.errors import UsageError
from splitbrain.core.operating import PutFile, SpecChange, SpecChanges
from splitbrain.core.quorum import Quorum
from splitbrain.core.spec_changes import apply_changes
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.hosts import Specs


class OperatedDaemons(Protocol):
    """The facet `daemons` of hosts on which the harness starts each `DaemonSpec` itself."""

    adjust_specs: Callable[[str, Sequence[DaemonSpec]], Sequence[DaemonSpec]] | None

    def get_specs(self, node: str) -> Sequence[DaemonSpec]:
        """Return the daemons that a node has now."""

    def set_specs(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Let a node's daemons start in this way from now on."""

    def withhold(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Keep a node's daemons from starting with the others."""

    def forget_late_successes(self) -> None:
        """Let the daemons that run once, and that the test has started, run again."""

    def list_held_down(self, node: str) -> list[str]:
        """Return the daemons of a node that a fault, or the test, has ended and holds down."""

    def check_again(self, node: str, names: Collection[str]) -> Callable[[], bool]:
        """Find out anew whether running daemons are ready; the function tells if that is open."""

    def are_idle(self, node: str, names: Collection[str]) -> bool:
        """Return whether started daemons are ready by their specs, and wait for requests."""

    def mark_log(self, node: str, name: str, line: str) -> None:
        """Append a line to a daemon's log."""

    def read_log_end(self, node: str, name: str, size: int) -> str:
        """Return the last bytes of a daemon's log."""


def find_operated_daemons(cluster: Cluster) -> OperatedDaemons | None:
    """Return the daemons' facet; None if the harness does not start the daemons from specs."""
    return cast("OperatedDaemons", cluster.daemons) if daemons_facet(cluster).starts_specs else None


def require_operated_daemons(cluster: Cluster, what: str) -> OperatedDaemons:
    """Return the daemons' facet. Raises: UsageError, which says that `what` cannot work here."""
    daemons = find_operated_daemons(cluster)
    if daemons is None:
        message = (
            f"{what} needs daemons that splitbrain starts on hosts, which {cluster.name} lacks"
        )
        raise UsageError(message, advice="use embedded, Vagrant or SSH hosts without --attach")
    return daemons


def list_withheld(specs: Sequence[DaemonSpec]) -> Sequence[DaemonSpec]:
    """Return the daemons that `stopped=` keeps from starting on a node."""
    return [spec for spec in specs if not spec.serves_all_nodes] or specs


@dataclass
class NodeSetup:
    """What a test has made of the nodes of one run. In other runs it stays empty."""

    stopped: set[str] = field(default_factory=set)
    never_started: set[str] = field(default_factory=set)
    changes: dict[str, tuple[SpecChange, ...]] = field(default_factory=dict)
    """All changes so far to the daemons of each node, in order."""
    edits: int = 0
    """How often the test has changed daemons, written a file, or kept nodes from starting."""
    slowest_start_s: float = 0.0
    """The longest time that a node has taken to get ready."""
    postponed_set_up: Callable[[], None] | None = None
    """Sets the system up, if that is yet to be done."""
    put_files: list[PutFile] = field(default_factory=list)
    layouts: list[Layout] = field(default_factory=list)
    """In a run that records its files, how all this has changed over time."""

    def note_layout(
        self, specs: Specs, quorum: Quorum, starting: SpecChanges | None = None
    ) -> None:
        """Add to `layouts`. starting: the nodes that are about to start, with their changes."""
        starting = starting or {}
        stopped = self.stopped.difference(starting)
        changes = {n: (*self.changes.get(n, ()), *starting.get(n, ())) for n in specs}
        can_serve = not stopped or quorum.allows(stopped)
        layout = Layout(
            at_ns=time.monotonic_ns(),
            stopped=tuple(sorted(stopped)),
            changes={node: changes[node] for node in changes if changes[node]},
            files=tuple(self.put_files),
            is_set_up=self.postponed_set_up is None and (bool(self.layouts) or can_serve),
            is_restorable=can_serve
            and not any(spec.serves_all_nodes for node in stopped for spec in specs[node])
            and all(put.content.file is None for put in self.put_files),
        )
        self.layouts.append(layout)

    def can_set_up(self, quorum: Quorum) -> bool:
        return not self.stopped or quorum.allows(self.stopped)

    def adjust(self, node: str, specs: Sequence[DaemonSpec]) -> Sequence[DaemonSpec]:
        """Return daemons as the system declares them, with the test's changes."""
        return apply_changes(specs, self.changes.get(node, ()))

    def withhold(self, cluster: Cluster, specs: Specs, stopped: Collection[str]) -> None:
        """Keep nodes from starting. stopped: nodes, roles, or "all"."""
        daemons = require_operated_daemons(cluster, "stopped=")
        topology = cluster.topology
        groups = {
            "all": topology.nodes,
            **{name: role.nodes for name, role in topology.roles.items()},
            **{node: (node,) for node in topology.nodes},
        }
        for name in stopped:
            if name not in groups:
                nodes = ", ".join(topology.nodes)
                raise UsageError(f"stopped= names {name!r}, but the nodes are {nodes}")
            self.stopped.update(groups[name])
        self.never_started.update(self.stopped)
        for node in sorted(self.stopped):
            daemons.withhold(node, list_withheld(specs[node]))
