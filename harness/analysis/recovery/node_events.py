"""What a run has recorded about its nodes that may keep them from serving.

After healing, the clients of every node must get answers again. This module finds the nodes that
are exempt from that, and the events that may explain an outage. It reads a `Service`, which holds
the evidence of a finished run, with its faults and history.
"""

from collections.abc import Collection
from functools import cached_property

from splitbrain.analysis.recovery.model import NEVER, Service
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import find_erased_nodes, nodes_hit
from splitbrain.core.rules import Rule, recorded_rules

_EXIT_MARKS = ("ended by itself", "ends by itself")
"""What the harness writes to the log of a daemon that exits."""
RESTART_MARK = "splitbrain: it ended by itself, and was started again"


class NodeEvents:
    """The nodes of one run, by what has happened to them. A daemon that exits exempts none."""

    def __init__(self, service: Service) -> None:
        self._service = service

    @cached_property
    def expected_to_serve(self) -> Collection[str]:
        """The nodes with clients that must serve after healing."""
        # `node_masks` selects the operations of each node's clients, so only such nodes are keys.
        return [node for node in self._service.node_masks if node not in self.exempt]

    @cached_property
    def exempt(self) -> set[str]:
        """The nodes that need not serve after healing: the test or the user has said so."""
        return {
            *self.removed,
            *self.left_cluster,
            *self._service.stopped_nodes,
            *(self.damaged if self._service.facts.stops_on_corruption else ()),
        }

    def explain_too_many_stopped(self) -> str | None:
        """Return why the system need not serve at all without the nodes that are stopped."""
        nodes = ", ".join(self._service.stopped_nodes)
        text = f"the test left {nodes} stopped, which `tolerates` does not cover"
        return text if self._service.may_need_stopped_nodes else None

    @cached_property
    def damaged(self) -> Collection[str]:
        """The nodes whose files a fault has damaged, or erased without the system's promise."""
        faults = self._service.faults
        return nodes_hit(faults, Effect.DAMAGES_FILES) | find_erased_nodes(faults)

    @cached_property
    def removed(self) -> Collection[str]:
        """The nodes whose membership a fault has changed."""
        return {node for fault in self._service.faults for node in fault.changed_members}

    @cached_property
    def left_cluster(self) -> Collection[str]:
        """The nodes that the workload itself may have taken out of the cluster."""
        service = self._service
        # A workload may have an operation that removes a node, whose name is the operation's key.
        kind = service.facts.leave_operation
        if kind is None or kind not in service.kind_masks:
            return ()
        leaves = service.history.take(service.kind_masks[kind])
        return {str(leave.key) for leave in leaves if leave.may_take_effect}

    @cached_property
    def down(self) -> set[str | None]:
        """The nodes with a daemon that did not run at the end of the run."""
        notes = self._service.evidence.notes
        return {
            record.node for record in recorded_rules(notes, Rule.DOWN_DAEMON, Rule.ENDED_DAEMON)
        }

    @cached_property
    def exited(self) -> set[str]:
        """The nodes whose logs show that a daemon exited by itself at some time."""
        return {
            log.node
            for log in self._service.evidence.logs or ()
            if any(mark in piece for piece in log.pieces() for mark in _EXIT_MARKS)
        }


def explain_failed_disks(service: Service, at_ns: int = NEVER) -> str | None:
    """Return advice if nodes had a disk error before a time, and no fault restarted them since."""
    healed = [life for life in service.faults if (life.healed_ns or NEVER) <= at_ns]
    nodes: set[str] = set()
    for life in sorted(healed, key=lambda life: life.healed_ns or 0):
        # A fault that ends the process leads to a restart, which clears an earlier disk error. A
        # fault that denies writes causes a new one.
        nodes = (nodes - life.hit(Effect.ENDS_PROCESS)) | life.hit(Effect.DENIES_WRITES)
    return suggest_restart(nodes) if nodes else None


def suggest_restart(nodes: Collection[str]) -> str:
    """Return advice for nodes that had a disk error.

    `to_restart` is the method by which a system asks the harness to restart some of its daemons.
    """
    return (
        f"{', '.join(sorted(nodes))} had a disk error: if the system needs a restart after that "
        "by design, return its daemon from `to_restart`"
    )
