"""What a run has recorded about its nodes that may keep them from serving.

After healing, the clients of every node must get answers again. This module finds the nodes that
are exempt from that, and the events that may explain an outage. It reads a `Service`, which holds
the evidence of a finished run, with its faults and history.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property

from splitbrain.core.effects import Effect
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.service.model import NEVER, Outage, Service

_EXIT_MARKS = ("ended by itself", "ends by itself")
"""What the harness writes to the log of a daemon that exits."""
RESTART_MARK = "splitbrain: it ended by itself, and was started again"


class NodeEvents:
    """The nodes of one run, by what has happened to them.

    Four properties are about daemons that stopped. `down_at_end` and `down_without_blame` come from
    the rules that the controller recorded, and exempt a node from serving. `exited` and
    `exited_without_restart` come from the daemons' logs, and cover exits at any time of the run.
    """

    def __init__(self, service: Service) -> None:
        self._service = service

    @cached_property
    def expected_to_serve(self) -> Collection[str]:
        """The nodes with clients that must serve after healing."""
        # `node_masks` selects the operations of each node's clients, so only such nodes are keys.
        return [node for node in self._service.node_masks if node not in self.exempt]

    @cached_property
    def exempt(self) -> set[str | None]:
        """The nodes that need not serve after healing."""
        return {
            *self.down_without_blame,
            *self.down_at_end,
            *self.damaged,
            *self.removed,
            *self.left_cluster,
        }

    @cached_property
    def damaged(self) -> Collection[str]:
        """The nodes whose files a fault has damaged or erased."""
        return nodes_hit(self._service.faults, Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA)

    @cached_property
    def removed(self) -> Collection[str]:
        """The nodes whose membership a fault has changed."""
        return {node for fault in self._service.faults for node in fault.changed_members}

    @cached_property
    def left_cluster(self) -> Collection[str]:
        """The nodes that the workload itself may have taken out of the cluster."""
        service = self._service
        # A workload may have an operation that removes a node, whose name is the operation's key.
        kind = Facts(service.evidence.facts).leave_operation
        if kind is None or kind not in service.kind_masks:
            return ()
        leaves = service.history.take(service.kind_masks[kind])
        return {str(leave.key) for leave in leaves if leave.may_take_effect}

    @cached_property
    def down_at_end(self) -> set[str | None]:
        """The nodes with a daemon that stays down, although the run tried to start it."""
        return self._find_nodes(Rule.DOWN_DAEMON)

    @cached_property
    def down_without_blame(self) -> set[str | None]:
        """The nodes with a daemon that had exited by the end of the run, but is not blamed.

        For example, a fault may have damaged its files.
        """
        return self._find_nodes(Rule.ENDED_DAEMON)

    @cached_property
    def exited(self) -> set[str]:
        """The nodes whose logs show that a daemon exited by itself at some time."""
        nodes = set()
        for log in self._service.evidence.logs or ():
            if any(mark in piece for piece in log.pieces() for mark in _EXIT_MARKS):
                nodes.add(log.node)
        return nodes

    @cached_property
    def exited_without_restart(self) -> set[str]:
        """The nodes with a daemon that exited by itself, and was not started again at once."""
        nodes = set()
        for log in self._service.evidence.logs or ():
            exits = 0
            restarts = 0
            for piece in log.pieces():
                restarts += piece.count(RESTART_MARK)
                # The mark of a restart contains the words of an exit, so it is removed first.
                exits += sum(map(piece.replace(RESTART_MARK, "").count, _EXIT_MARKS))
            if exits > restarts:
                nodes.add(log.node)
        return nodes

    def find_restarted(self, outage: Outage) -> Collection[str]:
        """Return the nodes whose daemons a fault may have restarted while an outage lasted.

        An outage is observed in a period without faults, but may outlast it. This considers the
        faults that began after that period, and before the system served again. Disk errors count
        too, since a daemon that exits after them is started again when they are healed.
        """
        meanwhile = range(outage.period.until_ns, outage.served_again_ns or NEVER)
        faults = [fault for fault in self._service.faults if (fault.begun_ns or 0) in meanwhile]
        return nodes_hit(faults, Effect.ENDS_PROCESS, Effect.DENIES_WRITES)

    def _find_nodes(self, rule: Rule) -> set[str | None]:
        return {record.node for record in recorded_rules(self._service.evidence.notes, rule)}


def find_failed_disks(service: Service, at_ns: int = NEVER) -> Collection[str]:
    """Return the nodes that had a disk error before a time, and that no fault restarted since."""
    healed = [life for life in service.faults if (life.healed_ns or NEVER) <= at_ns]
    nodes: set[str] = set()
    for life in sorted(healed, key=lambda life: life.healed_ns or 0):
        # A fault that ends the process leads to a restart, which clears an earlier disk error. A
        # fault that denies writes causes a new one.
        nodes = (nodes - life.hit(Effect.ENDS_PROCESS)) | life.hit(Effect.DENIES_WRITES)
    return nodes


def suggest_restart(nodes: Collection[str]) -> str | None:
    """Return advice for nodes that had a disk error, if there are any.

    `to_restart` is the method by which a system asks the harness to restart some of its daemons.
    """
    if not nodes:
        return None
    return (
        f"{', '.join(sorted(nodes))} had a disk error: if the system needs a restart after that "
        "by design, return its daemon from `to_restart`"
    )
