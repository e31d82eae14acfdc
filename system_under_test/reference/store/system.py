"""The reference store on the controller: options, guarantees, clients.

Each key has N replicas, of which R must answer a read and W a write. A *cell* is a replica's state
of one key, and *siblings* are concurrent versions in it. A *hint* is a write that is kept for an
unreachable replica. *Anti-entropy* repairs replicas whose root hashes differ.

The base class sorts the user's options: `own` has those of the clients, `common_options` those of
all nodes, and `specific_options` those of each node with settings of its own. `_options` has only
the options of nodes that the user has set, without defaults.
"""

from collections.abc import Mapping, Sequence
from typing import cast

import msgspec

from splitbrain.core.client import ClientCoreFactory
from splitbrain.core.encoded_dumps import EncodedDumps
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.operation import STORE, Vocabulary
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.node.store.bugs import BUGS
from splitbrain.system_under_test.reference.node.store.config import Conflict, Level, Options
from splitbrain.system_under_test.reference.node_client import DUMP_TIMEOUT_S
from splitbrain.system_under_test.reference.store.client import Sessions, StoreClient
from splitbrain.system_under_test.reference.system import ReplicatedSystem, SystemOptions

_QUORUM_WORKLOADS = ("register", "quorum-register", "cart", "deletions")


class StoreSystemOptions(SystemOptions, frozen=True, kw_only=True):
    """Options that clients use."""

    level: Level = Level.STRONG
    """The level of keys without a prefix."""
    sessions: Sessions = Sessions.MOVE
    """"move": each operation of a session goes to the next node; or "stay"."""


class StoreSystem(ReplicatedSystem[Options]):
    """Nodes that replicate one key-value store, at four levels of consistency.

    The options are `StoreSystemOptions` and those of the nodes, see reference/store/README.md.
    """

    name = node_protocol = "store"
    max_value_bytes = 5000
    """Nodes take 1 MiB, but they write each value to their traces."""
    default_workload = "quorum-register"
    recovery_bound_s = 10.0
    functions = frozenset(STORE.functions)
    checkers: Sequence[str] = ("convergence", "ring")
    # Events in the traces of the nodes that show which parts of the store a run has exercised.
    goals: Mapping[str, Value] = {
        "node offline": {"event": "peer", "status": "offline"},
        "read repaired": {"event": "repaired"},
        "hint delivered": {"event": "handed-off"},
        "log compacted": {"event": "compacted"},
    }
    status_fields = frozenset({"hints", "open", "roots", "causal", "leader", "applied", "last"})
    settle_limit_s = 30.0
    """After a restart, thousands of tombstones take about 10 s to be confirmed again."""
    node_options = Options
    bugs = BUGS
    system_options = StoreSystemOptions
    own: StoreSystemOptions

    @property
    def facts(self) -> Mapping[str, Value]:  # type: ignore[override]
        options = self.common_options
        # A key can choose its level or its handling of conflicts by a prefix, as in "causal/x".
        prefixes: list[Value] = [*map(str, Level), *map(str, Conflict)]
        return {
            "initial": None,
            **collect_promises(self),
            "level": str(self.own.level),
            "levels": prefixes,
            "n": options.n,
            "r": options.read_quorum,
            "w": options.write_quorum,
            "replication": str(options.replication),
            "vnodes": options.vnodes,
            "ring_bits": options.ring_bits,
            "sloppy": options.sloppy,
            "write_availability": str(options.write_availability),
            "stale_reads": options.stale_reads,
            "conflict": str(options.conflict),
            "timestamps": str(options.timestamps),
            # Whether replicas converge by themselves. That needs anti-entropy, since a node may
            # crash before it has stored a hint.
            "mends": all(
                node_options.anti_entropy_ns is not None
                for node_options in (options, *self.specific_options.values())
            ),
        }

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return options that change how the store works, but not what it guarantees.

        `replication` changes the defaults of R and W, so it is drawn only if the user has set no
        quorum. The workload `cart` also gets quorums that do not overlap, since it requires only
        that acknowledged writes arrive eventually.
        """
        options: dict[str, Sequence[Value]] = {
            "vnodes": (1, 4, 64),
            "ring_bits": (8,),
            "read_repair": (False,),
            "hinted_handoff": (False,),
            "suspect_ms": (200, 1000),
            "hint_ms": (20, 400),
            "causal_sync_ms": (20, 1000),
            "compact_records": (20, 500),
        }
        if self.common_options.anti_entropy_ns is not None:
            options["anti_entropy_ms"] = (50, 1000)
        quorum_settings = self._options.keys() & {"n", "r", "w", "write_availability"}
        if not quorum_settings:
            options["replication"] = ("simple", "ring")
            if workload == "cart":
                options |= {"sloppy": (True,), "write_availability": ("any",), "r": (1,)}
        return options

    def tolerates_for(self, workload: str, params: Mapping[str, Value], topology: Topology) -> int:
        """Return how many nodes may be lost: at most a minority, and R and W must still be met.

        A causal session waits for what it has seen, which only the lost node may have. So there is
        no promise for workloads that may use that level.
        """
        is_causal = Level.CAUSAL in (self.own.level, params.get("level"))
        if is_causal or workload not in _QUORUM_WORKLOADS:
            return 0

        node_count = len(topology.nodes)
        spare_replicas = min(
            min(options.n, node_count) - max(options.read_quorum, options.write_quorum)
            for options in (self.common_options, *self.specific_options.values())
        )
        return max(0, min(spare_replicas, (node_count - 1) // 2))

    def judged_by(self, workload: str, params: Mapping[str, Value]) -> Sequence[str]:
        """Return the checkers of versions, if the workload creates any.

        The sequential level has one log and no versions; only carts have siblings.
        """
        if workload == "sessions" and params.get("level", "sequential") == "sequential":
            return ()
        version_checkers = ("durability", "quorum", "vector-clocks")
        return (*version_checkers, "siblings") if workload == "cart" else version_checkers

    def client_core(self, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
        """Return a factory of client cores.

        There is no compare-and-set, which would need consensus.
        Raises: UsageError for sets, and for options of unknown nodes.
        """
        # `add` without `remove` is the vocabulary of a set. A cart has both.
        if "add" in vocabulary and "remove" not in vocabulary:
            message = "the store has no sets: concurrent additions may be lost"
            raise UsageError(message, advice="use the workload cart")
        self.options_at(topology)  # called only to validate the options

        def make() -> StoreClient:
            return StoreClient(
                nodes=topology.nodes, level=self.own.level, sessions=self.own.sessions
            )

        return make

    def dump(self, topology: Topology) -> Mapping[str, Value]:
        """Return the state of each replica that answers.

        A node with many cells leaves them out of its answer, and reports in `parts` how many
        further requests are needed to fetch them.
        """
        dumps = {node: {**answer} for node, answer in self.ask_all(topology, "dump").items()}
        parts = max((cast("int", dump.pop("parts", 0)) for dump in dumps.values()), default=0)
        if not parts:
            return {**dumps}

        cells_by_node = self._fetch_cells(topology, list(dumps), parts)
        encoded_dumps = {}
        for node in list(cells_by_node):
            # Release each node's cells as soon as they are encoded.
            encoded_dumps[node] = _encode_json({**dumps[node], "cells": cells_by_node.pop(node)})
        return EncodedDumps(encoded_dumps)

    def _fetch_cells(
        self, topology: Topology, nodes: Sequence[str], parts: int
    ) -> dict[str, list[msgspec.Raw]]:
        """Return each node's cells as JSON text, which takes less memory than decoded objects.

        A node that fails to send a part is left out, since its dump would look like lost writes.
        """
        cells_by_node: dict[str, list[msgspec.Raw]] = {node: [] for node in nodes}
        for part in range(parts):
            answers = self.ask_all(topology, f"cells {part}", timeout_s=DUMP_TIMEOUT_S)
            for node in list(cells_by_node):
                if "cells" in answers.get(node, ()):
                    cells = cast("Sequence[Value]", answers[node]["cells"])
                    cells_by_node[node].extend(map(_encode_json, cells))
                else:
                    del cells_by_node[node]
        return cells_by_node

    def pending_work(
        self, topology: Topology, statuses: Mapping[str, Mapping[str, Value]]
    ) -> str | None:
        """Return which node holds hints or open requests, or where replicas differ."""
        for node in topology.nodes:
            reason = _describe_pending_work(node, topology.nodes[0], statuses)
            if reason is not None:
                return reason
        return None


def _encode_json(value: object) -> msgspec.Raw:
    return msgspec.Raw(msgspec.json.encode(value))


def _describe_pending_work(
    node: str, first_node: str, statuses: Mapping[str, Mapping[str, Value]]
) -> str | None:
    """Return which hints and requests a node still has, or how it differs from the others."""
    status = statuses[node]
    leader = statuses[first_node]["leader"]
    if status["hints"] or status["open"]:
        return f"{node} holds {status['hints']} hints and has {status['open']} open requests"
    # The leader and its log belong to the sequential level. `last` is the log's last index.
    if leader is None or status["leader"] != leader:
        return f"{node} and {first_node} follow different leaders"
    if status["applied"] != statuses[str(leader)]["last"]:
        return f"{node} has not applied the whole log"
    if status["causal"] != statuses[first_node]["causal"]:
        return f"{node} and {first_node} have not applied the same causal writes"

    # A node has one root hash for each peer, which must equal that peer's hash for this node.
    for other, root in cast("Mapping[str, Value]", status["roots"]).items():
        other_roots = cast("Mapping[str, Value]", statuses[other]["roots"])
        # A node without anti-entropy has no root hashes.
        if other_roots and other_roots.get(node) != root:
            return f"{node} and {other} hold different cells"
    return None
