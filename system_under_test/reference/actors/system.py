"""The actor system on the controller: options, guarantees, clients.

This is a reference system: one that comes with splitbrain, and in which bugs can be planted. Its
nodes run the code in `reference/node/actors`. The base class installs and starts them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import cast

from splitbrain.core.client import Answer, ClientCoreFactory, Conversation, Ok, Request
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.operation import Vocabulary
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.conversation import reply_of
from splitbrain.system_under_test.reference.node.actors.account import OPENING_BALANCE
from splitbrain.system_under_test.reference.node.actors.bugs import BUGS
from splitbrain.system_under_test.reference.node.actors.config import Options
from splitbrain.system_under_test.reference.node.actors.messages import FUNCTIONS, home_of
from splitbrain.system_under_test.reference.system import ReferenceSystem


@dataclass(slots=True)
class ActorClient:
    """Talks to one node; sessions have no state."""

    _node: str = ""

    def open(self, node: str, session: int) -> None:
        self._node = node

    def exchange(self, f: str, key: Value, argument: Value) -> Conversation:
        """Ask an actor. An actor that was asked to fail reports that as its answer."""
        # This client does no I/O, so that it also works in the simulator. The caller sends the
        # request that it yields, and passes the response back in.
        response = yield Request(self._node, {"f": f, "key": key, "argument": argument})
        if (
            f == "fail"
            and isinstance(response, Answer)
            and response.body.get("error") == "actor-failed"
        ):
            return Ok()
        return reply_of(response)


class ActorSystem(ReferenceSystem[Options]):
    """Nodes that run actors, each reachable from every node by its path.

    The options are those of the nodes, see system_under_test/reference/actors/README.md.
    """

    name = node_protocol = "actors"
    default_workload = "counter"
    recovery_bound_s = 10.0
    functions = frozenset(FUNCTIONS)
    checkers: Sequence[str] = ("actors",)
    # Events that at least one run should reach, each with the fields of its trace record.
    goals: Mapping[str, Value] = {
        "message to a missing actor": {"event": "dead-letter"},
        "ask timed out": {"event": "resolved", "by": "timeout"},
        "log compacted": {"event": "compacted"},
    }
    # A node whose status lacks this field counts as not answering.
    status_fields = frozenset({"busy"})
    node_options = Options
    bugs = BUGS
    # Shrinking may lower this option as far as 2, so that logs are compacted sooner.
    thresholds: Mapping[str, int] = {"compact_records": 2}

    @property
    def facts(self) -> Mapping[str, Value]:  # type: ignore[override]
        """Guarantees: which actors persist on every node, and the opening balance of accounts."""
        # `persisted` has the kinds of actor that survive a crash. Single nodes may override the
        # common options, and a kind is promised only if all nodes persist it.
        persisted_by_node = (options.persisted for options in self.specific_options.values())
        persisted = self.common_options.persisted.intersection(*persisted_by_node)
        return {
            **collect_promises(self),
            "persisted": cast("Value", sorted(persisted)),
            "opening_balance": OPENING_BALANCE,
        }

    def client_core(self, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
        """Return a factory of client cores.

        Raises: UsageError for an operation that no actor supports, or options of an unknown node.
        """
        self.options_at(topology)  # called only to validate the options
        unknown = sorted(set(vocabulary.functions) - self.functions)
        if unknown:
            message = f"actors have no operation {unknown[0]!r}; they have {', '.join(FUNCTIONS)}"
            raise UsageError(message)
        if not vocabulary.keyed:
            message = "actors have no operation that reads all accounts at once"
            raise UsageError(message, advice="use the workload accounts")
        return ActorClient

    def pending_work(
        self, topology: Topology, statuses: Mapping[str, Mapping[str, Value]]
    ) -> str | None:
        """Return which node is busy, or has not yet learned that an actor it watches is gone."""
        for node in topology.nodes:
            if statuses[node]["busy"]:
                return f"{node} has work in progress"

        # A *life* identifies one run of an actor, from its start to its stop. "watched" has the
        # life that each watcher knows, or None if it knows none yet. That must be the current life
        # on the actor's *home*, the node on which it runs.
        for node, status in statuses.items():
            for path, life in cast("list[tuple[str, Value]]", status["watched"]):
                home = statuses[home_of(path, tuple(sorted(topology.nodes)))]
                if life is None or cast("Mapping[str, Value]", home["lives"]).get(path) != life:
                    return f"{node} has not noticed that {path} has stopped"
        return None
