"""The reference brokers on the controller: options, guarantees, clients."""

from collections.abc import Mapping

from splitbrain.core.client import ClientCoreFactory
from splitbrain.core.host import Topology
from splitbrain.core.operation import PUBSUB, Vocabulary
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.node.pubsub.bugs import BUGS
from splitbrain.system_under_test.reference.node.pubsub.config import Options
from splitbrain.system_under_test.reference.pubsub.client import PubSubClient
from splitbrain.system_under_test.reference.system import ReferenceSystem

AWAY_MS = 5000
"""A subscriber that has not listened for this long is gone; a live one reconnects much sooner."""


class PubSubSystem(ReferenceSystem[Options]):
    """Brokers that deliver messages to the subscribers at any broker.

    The options are those of the nodes, see system_under_test/reference/pubsub/README.md.
    """

    name = node_protocol = "pubsub"
    default_workload = "topics"
    functions = frozenset(PUBSUB.functions)
    messages_are_values = True
    goals: Mapping[str, Value] = {
        "broker offline": {"event": "peer", "status": "offline"},
        "log compacted": {"event": "compacted"},
    }
    recovery_bound_s = 20.0
    node_options = Options
    bugs = BUGS

    def client_core(
        self,
        vocabulary: Vocabulary,
        topology: Topology,
    ) -> ClientCoreFactory:
        """Return a factory of client cores.

        Raises: UsageError for options of unknown nodes.
        """
        self.options_at(topology)
        return lambda: PubSubClient(nodes=topology.nodes)

    def pending_work(
        self, topology: Topology, statuses: Mapping[str, Mapping[str, Value]]
    ) -> str | None:
        """Return which live subscriber is not listening, or lacks messages."""
        if len({status["subscriptions"] for status in statuses.values()}) > 1:
            return "the brokers have different subscriptions"
        away = {
            name: ms for status in statuses.values() for name, ms in _counts(status["away"]).items()
        }
        for name, ms in away.items():
            if ms < AWAY_MS * topology.pace:
                return f"the subscriber of {name} is not connected to any broker"
        for node, status in statuses.items():
            for name, count in _counts(status["waiting"]).items():
                if name not in away:
                    return f"{name} lacks {count} messages of {node}"
        return None


def _counts(value: Value) -> Mapping[str, int]:
    counts = value if isinstance(value, dict) else {}
    return {name: count for name, count in counts.items() if isinstance(count, int)}
