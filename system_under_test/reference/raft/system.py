"""The reference Raft on the controller: options, clients, members.

This adapter lets a run test splitbrain's own implementation of Raft. The base class starts the
nodes, and sends them admin requests with `ask_all`. This module adds what is specific to Raft: its
promises, the choice of a client, when it has settled, and how its members are changed.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, cast

import msgspec

from splitbrain.core.client import ClientCore, ClientCoreFactory
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.operation import (
    BANK,
    COUNTER,
    DELETE,
    IDS,
    KEYED_STORE,
    LOCKS,
    LOG,
    QUEUE,
    SET,
    TRANSACTIONS,
    Vocabulary,
)
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.conversation import LeaderClient
from splitbrain.system_under_test.reference.node.raft.bugs import BUGS
from splitbrain.system_under_test.reference.node.raft.config import Options
from splitbrain.system_under_test.reference.raft.client import TypedClient, unwritten
from splitbrain.system_under_test.reference.session_client import SessionClient
from splitbrain.system_under_test.reference.system import (
    ReplicatedSystem,
    SystemOptions,
    require_nodes,
)

REGISTERS = Vocabulary.of(*KEYED_STORE, DELETE)
DATA_TYPES = (REGISTERS, SET, COUNTER, BANK, IDS, QUEUE, LOG, LOCKS, TRANSACTIONS)
LONGEST_ELECTION_NS = 2_000_000_000
"""The longest election timeout for which the system promises to tolerate lost nodes. Five such
elections fit into the recovery bound of 10 s, so four of them may end in a split vote."""


class RaftSystemOptions(SystemOptions, frozen=True, kw_only=True):
    """Options of Raft that a single node cannot validate."""

    voters: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)] | None = None
    """The initial members; the other nodes wait to be added. None: all nodes."""
    retry: bool = False
    """Clients open sessions, and retry when leadership or a connection was lost; an operation takes
    effect at most once."""


class RaftSystem(ReplicatedSystem[Options]):
    """Any number of nodes, usually five, that replicate one key-value store.

    The options are `RaftSystemOptions` and those of the nodes, see reference/raft/README.md.
    """

    name = node_protocol = "raft"
    max_value_bytes = 5000
    """Nodes take 1 MiB, but each snapshot has all values, and may be sent in tiny chunks."""
    default_workload = "register"
    functions = frozenset(f.name for vocabulary in DATA_TYPES for f in vocabulary)
    ordered_links = False  # Raft does not rely on the order of messages
    messages_are_values = True  # simulated nodes may share decoded messages
    checkers: Sequence[str] = ("raft",)
    # Shrinking may lower this option as far as 2, so that snapshots happen sooner.
    thresholds: Mapping[str, int] = {"snapshot_entries": 2}
    recovery_bound_s = 10.0
    tolerates = "minority"
    consistency_levels = {"queue": "fifo-queue", "mutex": "exclusive"}
    # Events in the traces of the nodes that show which parts of Raft a run has exercised.
    goals: Mapping[str, Value] = {
        "leader changed": {"match": {"event": "lead"}, "count": 2},
        "leader without a quorum stepped down": {"event": "step-down", "reason": "quorum-lost"},
        "uncommitted entries dropped": {"event": "truncate"},
        "node restarted with a log": {"event": "boot", "last_index": {"at_least": 1}},
        "snapshot taken": {"event": "snapshot"},
        "snapshot installed": {"event": "install"},
        "members changed": {"event": "config"},
    }
    # The fields of a node's complete status. "applied" and "last" are indexes in its log.
    status_fields = frozenset({"role", "term", "leader", "applied", "last", "members"})
    node_options = Options
    bugs = BUGS
    system_options = RaftSystemOptions
    # The options of the system as a whole. Those of the nodes are in `common_options`, and in
    # `specific_options` for nodes with settings of their own.
    own: RaftSystemOptions

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return options that change how Raft works, but not what it guarantees.

        Each comes with the values that a hunt may choose instead of the default.
        """
        options: dict[str, Sequence[Value]] = {
            "batch_entries": (1, 4),
            "snapshot_entries": (10, 50, 200),
            "snapshot_chunk_bytes": (200, 5000),
            "pre_vote": (False,),
            "retry": (True,),
        }
        # These ranges of timeouts suit the default heartbeat, but perhaps not one that the user
        # set.
        if "heartbeat_ms" not in self._options:
            options["election_ms"] = ([200, 400], [300, 2000], [1000, 1500])
        # Nodes refuse to read by lease without `check_quorum`.
        if not self.common_options.lease_reads:
            options["check_quorum"] = (False,)
        return options

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | None:
        """Return how many lost nodes the system tolerates; None: as `tolerates` declares.

        Nothing is promised unless every node votes, and has time for several elections.
        """
        if self.own.voters is not None:
            return 0
        for options in (self.common_options, *self.specific_options.values()):
            if options.election_ns is None:  # such a node never becomes a candidate
                return 0
            _, max_timeout_ns = options.election_ns
            if max_timeout_ns > LONGEST_ELECTION_NS:
                return 0
        return None

    def configuration(self, node: str, topology: Topology) -> Mapping[str, Value]:
        """Return the content of a node's configuration file.

        Raises: UsageError for options that do not fit these nodes.
        """
        voters = self.own.voters
        return {
            **super().configuration(node, topology),
            "voters": None if voters is None else [*voters],
        }

    def client_core(self, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
        """Return a factory of client cores, which do no I/O.

        Raises: UsageError for options that do not fit these nodes, and for banks with keys.
        """
        self.options_at(topology)  # called only to validate the options
        if "transfer" in vocabulary and vocabulary.keyed:
            message = "raft has one bank, whose transfers name both accounts and have no key"
            raise UsageError(message)

        def make_register_client() -> ClientCore:
            if self.own.retry:
                return SessionClient(known=topology.nodes)
            return LeaderClient(known=topology.addresses)

        uses_only_registers = vocabulary.functions.keys() <= REGISTERS.functions.keys()
        if uses_only_registers:
            return make_register_client
        # `unwritten` is what a key of this data type reads as before its first write.
        return lambda: TypedClient(core=make_register_client(), unwritten=unwritten(vocabulary))

    def options_at(self, topology: Topology) -> Mapping[str, Options]:
        """Return the options of each node.

        Raises: UsageError for unknown nodes, and for a lease that other nodes do not respect.
        """
        require_nodes(self.own.voters or (), topology)
        options = super().options_at(topology)
        _require_respected_leases(options)
        return options

    def pending_work(
        self,
        topology: Topology,
        statuses: Mapping[str, Mapping[str, Value]],
    ) -> str | None:
        """Return why there is no single leader that all follow, or which node lags behind it.

        None means that the system has settled.
        """
        leaders = [node for node, status in statuses.items() if status["role"] == "leader"]
        if len(leaders) != 1:
            return "nobody leads" if not leaders else f"{' and '.join(leaders)} both lead"

        leader = statuses[leaders[0]]
        members = leader["members"]
        for node, status in statuses.items():
            if isinstance(members, list) and node not in members:
                continue  # it waits to be added
            if status["term"] != leader["term"] or status["leader"] != leaders[0]:
                return f"{node} does not follow {leaders[0]}"
            if status["applied"] != leader["last"]:
                return f"{node} has applied {status['applied']} of {leader['last']} entries"
        return None

    def members(self, topology: Topology) -> tuple[str, ...]:
        """Return the members according to the latest leader; empty during a change."""
        answers = self.ask_all(topology, "members").values()
        leader_answers = [answer for answer in answers if answer.get("role") == "leader"]
        if not leader_answers:
            return ()

        latest = max(leader_answers, key=lambda answer: cast("int", answer["term"]))
        members = latest.get("members")
        is_changing = latest.get("committed") is not True or latest.get("change") is not None
        if is_changing or not isinstance(members, list):
            return ()
        return tuple(str(member) for member in members)

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        """Request a change from all nodes; return None if a leader accepts it, or else the errors.

        wish: "add", "remove", or "transfer" to make `node` the leader.
        """
        answers = self.ask_all(topology, f"{wish} {node}")
        if any(answer.get("ok") is True for answer in answers.values()):
            return None
        reasons = sorted({str(answer.get("error")) for answer in answers.values()})
        return ", ".join(reasons) or "nobody answers"


def _require_respected_leases(options: Mapping[str, Options]) -> None:
    """Raise a UsageError unless all nodes withhold their votes for as long as any lease lasts.

    During its lease a leader answers reads alone, trusting that no other leader can be elected.
    """
    for node, node_options in options.items():
        if not node_options.lease_reads:
            continue
        for other, other_options in options.items():
            if not other_options.lease_reads or other_options.lease_ns < node_options.lease_ns:
                raise UsageError(
                    f'raft: where reads are "lease" at {node}, {other} must have that, too, '
                    "and as great a least election timeout"
                )
