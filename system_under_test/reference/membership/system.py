"""The reference membership on the controller: options, guarantees, clients."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import cast

from splitbrain.core.client import ClientCoreFactory, Conversation, Request
from splitbrain.core.host import Topology
from splitbrain.core.operation import MEMBERSHIP, Vocabulary
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.conversation import reply_of
from splitbrain.system_under_test.reference.node.membership.bugs import BUGS
from splitbrain.system_under_test.reference.node.membership.config import Options
from splitbrain.system_under_test.reference.system import ReferenceSystem


@dataclass(slots=True, kw_only=True)
class MemberClient:
    """Asks the node that the key names, or its own node when there is no key."""

    nodes: Sequence[str]
    _node: str = ""

    def open(self, node: str, session: int) -> None:
        self._node = node

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        node = key if isinstance(key, str) and key in self.nodes else self._node
        return reply_of((yield Request(node, {"f": f, "argument": argument})))


class MembershipSystem(ReferenceSystem[Options]):
    """Nodes that gossip about who is a member, who is alive and who is suspected or dead.

    The options are those of the nodes, see system_under_test/reference/membership/README.md.
    """

    name = node_protocol = "membership"
    default_workload = "membership"
    functions = frozenset(MEMBERSHIP.functions)
    checkers: Sequence[str] = ("membership",)
    goals: Mapping[str, Value] = {
        "member declared dead": {"event": "member", "status": "dead"},
        "suspicion refuted": {"event": "claim", "reason": "refute"},
    }
    recovery_bound_s = 10.0
    detection_bound_s = 3.0
    """detection_bound_s: how long a silent member may still count as alive, if nothing slows the
    observer."""
    status_request = "view"
    status_fields = frozenset({"members"})
    node_options = Options
    bugs = BUGS
    ordered_links = False  # incarnations order the claims about a member
    messages_are_values = True

    def client_core(
        self,
        vocabulary: Vocabulary,
        topology: Topology,
    ) -> ClientCoreFactory:
        """Return a factory of client cores, which do no I/O.

        Raises: UsageError for options of unknown nodes.
        """
        self.options_at(topology)
        return lambda: MemberClient(nodes=topology.nodes)

    def pending_work(
        self, topology: Topology, statuses: Mapping[str, Mapping[str, Value]]
    ) -> str | None:
        """Return which node's view of a member differs from that member's own state."""
        views = {
            node: cast("Mapping[str, Mapping[str, Value]]", answer["members"])
            for node, answer in statuses.items()
        }
        for node, view in views.items():
            for name in topology.nodes:
                reported = view.get(name, {})
                actual = views[name][name]
                if any(reported.get(part) != value for part, value in actual.items()):
                    status = reported.get("status", "unknown")
                    return f"{node} reports {name} as {status}, not {actual}"
        return None
