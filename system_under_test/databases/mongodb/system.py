"""MongoDB as a system under test: one replica set with a member on each node.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

import pymongo
from msgspec import Meta
from pymongo.errors import ConnectionFailure, OperationFailure

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.guarantee import KEEPS_WRITES
from splitbrain.core.host import Host, Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.operation import OPENING_BALANCES, Vocabulary
from splitbrain.core.replica import Replica
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.conda import CondaPackage
from splitbrain.system_under_test.client.every_node import (
    LEADER_LIMIT_S,
    ask_every_node,
    no_common_leader,
)
from splitbrain.system_under_test.client.home import program
from splitbrain.system_under_test.databases.mongodb import admin
from splitbrain.system_under_test.databases.mongodb.client import (
    COLLECTIONS,
    DATA_TYPES,
    DATABASE,
    PORT,
    Connections,
    Document,
    connections,
    hello,
    node_at,
)
from splitbrain.system_under_test.databases.mongodb.members import change, member, members
from splitbrain.system_under_test.databases.mongodb.replicas import replica_of
from splitbrain.system_under_test.databases.shared.database import (
    Database,
    LevelsBySetting,
    mentions,
)
from splitbrain.system_under_test.databases.shared.stale_reads import STALE_READS
from splitbrain.system_under_test.databases.shared.versions import ask_version, parse_series
from splitbrain.util.polling import wait_until

REPLICA_SET = "splitbrain"
START_LIMIT_S = 60.0
ANSWER_LIMIT_S = 2.0
TRANSACTION_LIMIT_S = 10
"""How long a transaction whose client is gone may block others. MongoDB's default is a minute."""
ALREADY_INITIALIZED = 23
"""The code of the error for a node that is already a member."""
_OPLOG_TIMEOUT = "oplogNetworkTimeoutBufferSeconds"
_QUIESCE_TIMEOUT = "shutdownTimeoutMillisForSignaledShutdown"
_END_OF_BACKTRACE = r'"Writing fatal message","attr":\{"message":"\x5cn"'
"""Matches the empty fatal message that ends a backtrace.

It is listed as ordinary, because it may come seconds after the messages that say what happened.
"""
_CLOSE_LIMIT_S = 0.05
"""Closing a connection ends its sessions, and for that the driver would wait for a stopped node."""


@dataclass(kw_only=True, eq=False)
class MongoDb(Database):
    """A replica set: its primary accepts writes, and the others elect another one if it fails."""

    w: Literal["majority"] | Annotated[int, Meta(ge=1)] = "majority"
    """How many members have a write when it is acknowledged. This is the write concern."""
    journal: bool = True
    """Whether they have it on disk by then. It sets `j` and
    `writeConcernMajorityJournalDefault`."""
    read: Literal["linearizable", "majority", "local"] = "linearizable"
    """Read concern outside of transactions, which always read a snapshot."""
    journal_ms: Annotated[int, Meta(ge=1, le=500)] = 100
    """How often the journal is synced if no write waits for it. It sets `commitIntervalMs`."""
    election_ms: int = 2000
    """Silence of the primary after which the others elect another one. It sets
    `electionTimeoutMillis`."""
    retries: bool = False
    """Whether clients use the driver as applications do: it finds the primary, and retries reads,
    writes and whole transactions. MongoDB promises that each still takes effect at most once. It
    sets `retryReads` and `retryWrites`, and uses `with_transaction`."""

    _cached_connections: Connections | None = field(default=None, init=False)
    _client_connections: list[Connections] = field(default_factory=list, init=False)

    name = "mongodb"
    max_value_bytes = 1_100_000
    """A document may have 16 MiB ("MongoDB Limits and Thresholds")."""
    documentation = "https://www.mongodb.com/docs/manual/reference/read-concern-linearizable/"
    clients = DATA_TYPES
    needed_memory_mb = 150
    usual_nodes = 3
    releases = CondaPackage("mongodb")
    default_release = "8.3.7"
    recovery_bound_s = 30.0
    failover_s = 4.0
    consistency_levels = {"queue": "fifo-queue"}
    admin_commands = admin.COMMANDS
    # The alarming patterns match the severity F (fatal), in JSON logs and in plain-text logs.
    log_lines = LogLines(
        alarming=(r'"s":"F"', r"^\S+ F +[A-Z-]+ +\["), ordinary=(_END_OF_BACKTRACE,)
    )
    goals = {
        "primary stepped down": "Invalidating sessions for stepdown",
        "operations rolled back": "Operations reverted by rollback",
    }

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return frequent elections, a journal that is synced seldom, and the driver's retries."""
        return {"election_ms": (1000,), "journal_ms": (500,), "retries": (True,)}

    def stores_texts(self, vocabulary: Vocabulary) -> bool:
        """Return False for queues and logs: each is one document, which every change rewrites."""
        return "enqueue" not in vocabulary and "send" not in vocabulary

    def install(self, host: Host, topology: Topology) -> None:
        """Write the configuration.

        If the release has the setting `_OPLOG_TIMEOUT`, it is lowered. Secondaries then notice
        after a second, instead of five, that the node from which they replicate is gone. Until they
        do, a new primary gets no majority for its writes.
        """
        address = topology.addresses[host.node]
        lines = [
            f"net: {{port: {PORT}, bindIp: {address}, unixDomainSocket: {{enabled: false}}}}",
            f"replication: {{replSetName: {REPLICA_SET}}}",
            "storage:",
            f"  dbPath: {self.data}",
            f"  journal: {{commitIntervalMs: {self.journal_ms}}}",
            "  wiredTiger: {engineConfig: {cacheSizeGB: 0.25}}",
            "setParameter:",
            "  diagnosticDataCollectionEnabled: false",
            f"  transactionLifetimeLimitSeconds: {TRANSACTION_LIMIT_S}",
        ]
        if mentions(host, self._server(), _OPLOG_TIMEOUT):
            lines.append(f"  {_OPLOG_TIMEOUT}: {math.ceil(topology.pace)}")
        if mentions(host, self._server(), _QUIESCE_TIMEOUT):
            lines.append(f"  {_QUIESCE_TIMEOUT}: 1000")  # by default, each stop takes 15 s
        self.write_config(host, "mongod.conf", lines)

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return how many nodes may fail.

        An election needs a majority ("Replica Set Elections"), and a write needs `w` members.
        Nothing is promised unless five election timeouts fit into the recovery bound.
        """
        if 5 * self.election_ms > 1000 * self.recovery_bound_s:
            return 0
        nodes = len(topology.nodes)
        needed = max(nodes // 2 + 1, 0 if self.w == "majority" else self.w)
        return max(0, nodes - needed)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        if isinstance(self.w, int) and self.w > len(topology.nodes):
            message = f"w={self.w} needs {self.w} nodes, and there are {len(topology.nodes)}"
            raise UsageError(message)
        arguments = ("--config", f"{self.config}/mongod.conf")
        return [self.daemon(topology, self._server(), *arguments, port=PORT, ready_s=60.0)]

    def _server(self) -> str:
        return program(self.home, ("mongod",), "/usr/bin/mongod")

    def after_start(self, topology: Topology) -> None:
        """Initiate the replica set, and create the collections.

        Raises: SetupError when that takes too long.
        """

        def try_to_initiate() -> str | None:
            try:
                self._initiate(topology)
            except (ConnectionFailure, OperationFailure) as error:
                return str(error)
            return self.unsettled(topology)

        if reason := wait_until(try_to_initiate, START_LIMIT_S * topology.pace):
            raise SetupError(f"cannot initiate the replica set: {reason}")
        database = self._connections(topology)[self.primaries(topology)[0]][DATABASE]
        with pymongo.timeout(START_LIMIT_S * topology.pace):
            for name in COLLECTIONS:
                database.create_collection(name)
            balances = [{"_id": name, "value": value} for name, value in OPENING_BALANCES.items()]
            database["account"].insert_many(balances)

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        concerns = {"w": self.w, "journal": self.journal, "readConcernLevel": self.read}
        shared = connections(topology, retries=self.retries, **concerns)
        self._client_connections.append(shared)
        return {"shared": shared, "retries": self.retries}

    def after_end(self, topology: Topology) -> None:
        """Close all connections, which clients share and so leave open."""
        for by_node in (self._cached_connections or {}, *self._client_connections):
            for connection in by_node.values():
                with pymongo.timeout(_CLOSE_LIMIT_S):
                    connection.close()
        self._cached_connections, self._client_connections = None, []

    @property
    def facts(self) -> Mapping[str, Value]:  # type: ignore[override]
        """The promises, and whether acknowledged writes survive failovers and crashes."""
        return {**collect_promises(self), KEEPS_WRITES: self.w == "majority" and self.journal}

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the levels of transactions, and of reads that a deposed primary may answer."""
        if self.read != "linearizable" and len(topology.nodes) > 1:
            if self.read == "local":  # such reads may show writes that are rolled back later
                yield "read=local", {"set": None, "log": None}
            if self.w != "majority":  # a deposed primary acknowledges writes as well
                yield f"read={self.read} and w={self.w}", {"register": "eventual"}
            yield f"read={self.read}", STALE_READS
        yield None, {"list-append": "strong-snapshot-isolation"}

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        answers = self._ask_all(topology, LEADER_LIMIT_S)
        leading = [
            (answer["electionId"], node)
            for node, answer in answers.items()
            if answer.get("isWritablePrimary")
        ]
        # A deposed primary may still claim the role, so put the most recently elected first.
        return tuple(node for _, node in sorted(leading, reverse=True))

    def members(self, topology: Topology) -> tuple[str, ...]:
        leading = self.primaries(topology)
        return members(topology, self._connections(topology), leading[0]) if leading else ()

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        leading = self.primaries(topology)
        if not leading:
            return "there is no primary"
        return change(topology, self._connections(topology), leading[0], wish, node)

    def read_replica(self, topology: Topology, node: str) -> Replica:
        return replica_of(self._connections(topology)[node], topology.pace)

    def find_release(self, home: str | None) -> str | None:
        return ask_version(self._server())

    def supports_upgrade(self, old: str, new: str) -> bool:
        """A release starts on the data of the one before it, or of the last major one."""
        major, minor = parse_series(new)
        if major < 5:  # every even minor number was a major release
            earlier = [(major, minor - 2)] if minor else [(major - 1, 6)]
        elif minor:
            earlier = [(major, minor - 1), (major, 0)]
        else:
            earlier = [(4, 4)] if major == 5 else [(major - 1, 0), (major - 1, 3)]
        return parse_series(old) in [(major, minor), *earlier]

    def finalize_upgrade(self, topology: Topology) -> None:
        """Raise the feature compatibility version to that of the running release."""
        major, minor = parse_series(self.version(topology))
        confirmation: dict[str, Any] = {"confirm": True} if major >= 7 else {}
        primary = self._connections(topology)[self.primaries(topology)[0]]
        with pymongo.timeout(START_LIMIT_S * topology.pace):
            version = f"{major}.{minor}"
            primary.admin.command("setFeatureCompatibilityVersion", version, **confirmation)

    def version(self, topology: Topology) -> str:
        with pymongo.timeout(ANSWER_LIMIT_S):
            information = self._connections(topology)[topology.nodes[0]].server_info()
        return f"MongoDB {information['version']}"

    def survives_wipe(self, topology: Topology) -> bool:
        """A member that starts without data copies that of another one: an initial sync."""
        return len(topology.nodes) >= 3 and self.w == "majority"

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether all other members are secondaries of one primary."""
        return self.unsettled(topology) is None

    def unsettled(self, topology: Topology) -> str | None:
        answers = self._ask_all(topology, ANSWER_LIMIT_S)
        primary_by_node = {
            node: node_at(answer.get("primary"), topology.addresses)
            for node, answer in answers.items()
        }
        if reason := no_common_leader(topology, primary_by_node):
            return reason
        for node, answer in answers.items():
            role_field = "isWritablePrimary" if primary_by_node[node] == node else "secondary"
            if not answer.get(role_field):
                return (
                    f"{node} is not ready to be a {role_field.removeprefix('isWritable').lower()}"
                )
        return None

    def _ask_all(self, topology: Topology, limit_s: float) -> Mapping[str, Document]:
        """Return what each node that answers says of its role."""
        connections = self._connections(topology)

        def ask(node: str) -> Document:
            return hello(connections[node], limit_s * topology.pace)

        return ask_every_node(topology, ask, limit_s=limit_s)

    def _connections(self, topology: Topology) -> Connections:
        """Return the connections for administrative requests, and open them on first use."""
        if self._cached_connections is None:
            self._cached_connections = connections(topology)
        return self._cached_connections

    def _initiate(self, topology: Topology) -> None:
        """Make all nodes members of one replica set; do nothing if that set exists already."""
        election_ms = round(self.election_ms * topology.pace)
        configuration = {
            "_id": REPLICA_SET,
            "members": [member(topology, node) for node in topology.nodes],
            "writeConcernMajorityJournalDefault": self.journal,
            "settings": {
                "electionTimeoutMillis": election_ms,
                "heartbeatIntervalMillis": election_ms // 4,
            },
        }
        first = self._connections(topology)[topology.nodes[0]]
        with pymongo.timeout(START_LIMIT_S):
            try:
                first.admin.command("replSetInitiate", configuration)
            except OperationFailure as error:
                if error.code != ALREADY_INITIALIZED:
                    raise
