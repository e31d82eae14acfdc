"""NATS JetStream as a system under test: Debian's nats-server, and one stream on all nodes.

There are three kinds of Raft groups, each with its own leader: the *meta cluster* of all servers,
the replicas of the stream, and those of each *consumer* (a cursor on the stream). A *view* is one
server's JSON report on all of these. In a group's status, "replicas" lists the followers, and
"current" says whether one has caught up.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.
"""

import asyncio
import http.client
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

from msgspec import Meta
from nats.errors import Error
from nats.js.api import RetentionPolicy, StreamConfig

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.replica import Replica
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.go_module import GoModule
from splitbrain.system_under_test.client.every_node import (
    ask_every_node,
    leading_nodes,
    no_common_leader,
    silent,
)
from splitbrain.system_under_test.client.home import program
from splitbrain.system_under_test.databases.nats.client import DATA_TYPES, PORT, STREAM, connect
from splitbrain.system_under_test.databases.nats.members import change, members, step_down, transfer
from splitbrain.system_under_test.databases.nats.replicas import stored_messages
from splitbrain.system_under_test.databases.shared.database import (
    STOP_TIMEOUT_S,
    Database,
    LevelsBySetting,
)
from splitbrain.system_under_test.databases.shared.stale_reads import STALE_READS
from splitbrain.system_under_test.databases.shared.versions import (
    ask_version,
    parse_series,
    parse_version,
)
from splitbrain.util.polling import wait_until

# The ports for traffic between servers, and for their reports over HTTP.
ROUTES = 6222
MONITORING = 8222
MOST_REPLICAS = 5
START_LIMIT_S = 30.0
ANSWER_LIMIT_S = 2.0
LAME_DUCK_S = 30
"""The longest that a server takes to close its clients before an upgrade. NATS allows no less."""

OF_REGISTERS = ("register", "quorum-register", "sessions", "causal-chains")
"""The workloads that read only the last message of a subject."""
NEED_ALL_MESSAGES = ("set", "log", "queue")
"""The workloads that read all messages of a subject."""


@dataclass(kw_only=True, eq=False)
class Nats(Database):
    """A cluster of NATS servers with one stream, in which every key is a subject."""

    replicas: int = 0
    """Replicas of the stream; 0: one on each node, and at most five."""
    sync_always: bool = False
    """`sync_interval: always`: messages are on disk when they are acknowledged; from NATS 2.10."""
    history: Annotated[int, Meta(ge=0)] = 0
    """`max_msgs_per_subject`: how many values of a register are kept, as in a bucket; 0: all. Only
    for workloads of registers."""
    retention: Literal["limits", "workqueue"] = "limits"
    """With `workqueue` a message is deleted when a consumer acknowledges it. That is for the
    workload `queue`."""

    # The nodes that `change_members` wants to be without a replica.
    _removed: set[str] = field(default_factory=set, init=False)

    name = "nats"
    max_value_bytes = 1_040_000
    """With its headers, a message may have `max_payload`: 1 MiB ("Configuring NATS Server")."""
    documentation = "https://docs.nats.io/jetstream"
    clients = DATA_TYPES
    default_workload = "set"
    packages = ("nats-server",)
    releases = GoModule("nats-server", "github.com/nats-io/nats-server/v2")
    recovery_bound_s = 40.0
    tolerates_after_faults = False  # a former leader may take minutes to rejoin
    failover_s = 9.0
    admin_commands = {"step-down": step_down}
    log_lines = LogLines(alarming=(r"Detected orphaned stream", r"\[FTL\]"))
    goals = {"stream leader changed": {"match": "new stream leader", "count": 2}}

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return settings with which messages are deleted from the middle of the stream."""
        if workload == "queue":
            return {"retention": ("workqueue",)}
        return {"history": (1, 5)} if workload in OF_REGISTERS else {}

    @property
    def survives_power_cut(self) -> bool:  # type: ignore[override]
        """By default it syncs only every two minutes."""
        return self.sync_always

    def install(self, host: Host, topology: Topology) -> None:
        """Write the configuration. Raises: UsageError if the release lacks an option."""
        # A minor version with a single digit is older than 2.10.
        if self.sync_always and re.search(rb"v2\.\d\.", host.run((self._server(), "-v")).stdout):
            message = "NATS before 2.10 cannot sync each message"
            raise UsageError(message, advice="leave out --option sync_always, or add --release")
        address = topology.addresses[host.node]
        sync = ", sync_interval: always" if self.sync_always else ""
        lines = [
            f"server_name: {host.node}",
            f'listen: "{address}:{PORT}"',
            f'http: "{address}:{MONITORING}"',
            f'jetstream {{ store_dir: "{self.data}", max_mem: 64MB, max_file: 1GB{sync} }}',
            f'lame_duck_duration: "{LAME_DUCK_S}s"',
            'lame_duck_grace_period: "1s"',
        ]
        if len(topology.nodes) > 1:
            others = [item for item in topology.addresses.values() if item != address]
            routes = ", ".join(f'"nats://{peer}:{ROUTES}"' for peer in others)
            lines.append(
                f'cluster {{ name: splitbrain, listen: "{address}:{ROUTES}", routes: [{routes}] }}'
            )
        self.write_config(host, "nats.conf", lines)

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """A majority of the stream's replicas serves ("Surviving node loss")."""
        return max(0, self._count_replicas(topology) - 1) // 2

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        argv = (self._server(), "-c", f"{self.config}/nats.conf")
        # In lame-duck mode a server gives up what it leads, and then closes its clients one by one.
        lame_duck: dict[str, Any] = {
            "upgrade_signal": "SIGUSR2",
            "stop_timeout_s": LAME_DUCK_S + STOP_TIMEOUT_S,
        }
        return [self.daemon(topology, *argv, port=PORT, **lame_duck)]

    def _server(self) -> str:
        return program(self.home, ("nats-server",), "/usr/sbin/nats-server")

    def after_start(self, topology: Topology) -> None:
        """Create the stream, once all servers follow one leader, and write it to disk.

        NATS leaves that to the kernel, so a power cut could otherwise remove the whole stream.
        Raises: SetupError when that takes too long.
        """

        def try_to_create() -> str | None:
            reason = self._check_meta_cluster(topology, _ask_all(topology))
            return reason or self._create_stream(topology)

        if reason := wait_until(try_to_create, START_LIMIT_S * topology.pace):
            raise SetupError(f"cannot create the stream: {reason}")
        self.sync_data(topology)

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        # The clients share this table of the next offset to read, by session and subject.
        return {"positions": {}}

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the levels of reads, which are linearizable only with a single replica.

        The stream's leader answers them, and one that is partitioned does so until it notices:
        https://github.com/nats-io/nats-server/pull/7146.
        """
        if self.history:
            # Old messages are deleted, so these workloads get the level None: no promise.
            yield f"history={self.history}", dict.fromkeys(NEED_ALL_MESSAGES)
        if self._count_replicas(topology) > 1:
            yield None, STALE_READS

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        return leading_nodes(
            topology, lambda node: node in _leaders({node: _ask(topology.addresses[node])})
        )

    def can_change_members(self, topology: Topology) -> bool:
        """Return whether each node has a replica, since healing gives one to each."""
        return self._count_replicas(topology) == len(topology.nodes) > 1

    def members(self, topology: Topology) -> tuple[str, ...]:
        """Return the servers that have a replica of the stream."""
        leading = self.primaries(topology)
        return members(topology, leading[0]) if leading else ()

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        leading = self.primaries(topology)
        if not leading:
            return "the stream has no leader"
        if wish == "transfer":
            return transfer(topology, leading[0], node)
        # If all nodes are members, any removal that is still noted has failed.
        if members(topology, leading[0]) == topology.nodes:
            self._removed = set()
        self._removed = self._removed | {node} if wish == "remove" else self._removed - {node}
        return change(topology, leading[0], {*topology.nodes} - self._removed)

    def read_replica(self, topology: Topology, node: str) -> Iterator[Replica]:
        """Yield the counters of the stream, which are equal in the end, and its messages."""
        for stream in _streams(_ask(topology.addresses[node])):
            counters = {name: stream["state"][name] for name in ("messages", "last_seq")}
            yield Replica(counters, part="the stream")
            # The files are compared only if the settings never delete a message.
            if not self.history and self.retention == "limits":
                yield stored_messages(topology.host(node), self.data)

    def find_release(self, home: str | None) -> str | None:
        return ask_version(self._server())

    def supports_upgrade(self, old: str, new: str) -> bool:
        """An earlier minor release may be unable to read the streams of a later one."""
        return parse_series(old) <= parse_series(new)

    def advise_against_upgrade(self, old: str, new: str) -> str | None:
        major, minor, patch = parse_version(old)
        if parse_version(new) < (major, minor, patch - 1):
            return 'NATS goes back only one patch ("Upgrading a Cluster")'
        following = (2, 14) if (major, minor) == (2, 12) else (major, minor + 1)  # there is no 2.13
        if parse_series(new) > following:
            return "each upgrade guide of NATS begins at the minor release before it"
        return None

    def version(self, topology: Topology) -> str:
        return f"NATS {_ask(next(iter(topology.addresses.values())), '/varz')['version']}"

    def survives_wipe(self, topology: Topology) -> bool:
        """A server that starts without data gets the stream from a quorum of the others."""
        return self._count_replicas(topology) >= 3

    def survives_corruption(self, topology: Topology) -> bool:
        """Each stored message has a checksum, and the others have copies."""
        return self._count_replicas(topology) >= 3

    def unsettled(self, topology: Topology) -> str | None:
        """Return why the stream is not fully replicated; a stream lost for good has settled."""
        views = _ask_all(topology)
        if reason := self._check_meta_cluster(topology, views):
            return reason
        streams = _stream_status(views)
        if not streams:  # no server has the stream any more, so waiting would not help
            return None
        leading = _leaders(views)
        if len(leading) != 1:
            return f"{len(leading)} nodes lead the stream"
        replicas = streams[leading[0]].get("replicas") or ()
        lagging = [item["name"] for item in replicas if not item.get("current")]
        lagging = [node for node in lagging if node in topology.nodes]  # a test may leave some out
        if lagging:
            return f"{', '.join(lagging)} lack some messages of the stream"
        return next((f"the consumer {name} has no leader" for name in _leaderless(views)), None)

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether the servers, the stream and its consumers have all their followers."""
        views = _ask_all(topology)
        if self._check_meta_cluster(topology, views):
            return False

        stream = _stream_status(views)
        groups = (stream, *_read_consumer_status(views).values())
        return len(stream) == self._count_replicas(topology) and all(map(_is_in_sync, groups))

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        """Return the server, since it stays out of service after its disk failed.

        It disables JetStream then, or stops the Raft groups that had a write error. Many releases
        report the latter only in their log, so asking the server would miss it.
        """
        return ("nats",)

    @staticmethod
    def _check_meta_cluster(topology: Topology, views: Mapping[str, Any]) -> str | None:
        """Return why not all servers follow one leader of the meta cluster, or None if they do."""
        if len(topology.nodes) == 1:
            # A single server has no meta cluster, and only needs to answer.
            return silent(topology, views)
        clusters = {node: view.get("meta_cluster") or {} for node, view in views.items()}
        followed = {node: cluster.get("leader") or None for node, cluster in clusters.items()}
        if reason := no_common_leader(topology, followed):
            return reason
        # All nodes name the same leader by now. Take the followers from that leader's report.
        followers = clusters[str(followed[topology.nodes[0]])].get("replicas") or ()
        # A server that a test has stopped is not in the topology, but may still count as current.
        current = sum(bool(it.get("current")) for it in followers if it["name"] in topology.nodes)
        missing = len(topology.nodes) - 1 - current
        return f"{missing} servers do not follow the leader" if missing else None

    def _count_replicas(self, topology: Topology) -> int:
        return self.replicas or min(MOST_REPLICAS, len(topology.nodes))

    def _create_stream(self, topology: Topology) -> str | None:
        """Create the stream; return the error, or None."""
        stream = StreamConfig(
            name=STREAM,
            subjects=["register.>", "set.>", "log.>", "task.>"],
            num_replicas=self._count_replicas(topology),
            max_msgs_per_subject=self.history or -1,
            retention=RetentionPolicy(self.retention),
        )

        async def make() -> None:
            connection = await connect(next(iter(topology.addresses.values())))
            try:
                await connection.jetstream(timeout=5).add_stream(stream)
            finally:
                await connection.close()

        try:
            asyncio.run(asyncio.wait_for(make(), 8))
        except (OSError, TimeoutError, Error) as error:
            return f"{type(error).__name__} {error}"
        return None


def _ask(address: str, path: str = "/jsz?streams=true") -> Any:  # noqa: ANN401 - JSON
    """Return a report of a server, by default on JetStream.

    Raises: OSError, HTTPException or ValueError.
    """
    with closing(
        http.client.HTTPConnection(address, MONITORING, timeout=ANSWER_LIMIT_S)
    ) as connection:
        connection.request("GET", path)
        return json.loads(connection.getresponse().read())


def _ask_all(topology: Topology) -> Mapping[str, Any]:
    """Return the JetStream report of each server that answers."""
    path = "/jsz?streams=true&consumers=true"
    return ask_every_node(
        topology, lambda node: _ask(topology.addresses[node], path), limit_s=ANSWER_LIMIT_S
    )


def _is_in_sync(group: Mapping[str, Mapping[str, Any]]) -> bool:
    """Return whether all members of a Raft group follow one of them, and have caught up.

    group: the status that each member reports, by node.
    """
    leaders = {status.get("leader", "") for status in group.values()}
    if len(leaders) != 1 or not leaders <= group.keys():
        return False

    followers = group[leaders.pop()].get("replicas") or ()
    are_current = all(follower.get("current") for follower in followers)
    return are_current and len(followers) == len(group) - 1


def _read_consumer_status(views: Mapping[str, Any]) -> Mapping[str, Mapping[str, Any]]:
    """Return for each consumer its replica status from each server that has it."""
    consumers: dict[str, dict[str, Any]] = {}
    for node, view in views.items():
        for stream in _streams(view):
            for consumer in stream.get("consumer_detail") or ():
                consumers.setdefault(consumer["name"], {})[node] = consumer.get("cluster") or {}
    return consumers


def _leaderless(views: Mapping[str, Any]) -> Sequence[str]:
    """Return the replicated consumers that no server reports to lead."""
    names = []
    for name, group in _read_consumer_status(views).items():
        is_replicated = any(status.get("replicas") for status in group.values())
        is_led = any(status.get("leader") == node for node, status in group.items())
        if is_replicated and not is_led:
            names.append(name)
    return sorted(names)


def _leaders(views: Mapping[str, Any]) -> Sequence[str]:
    """Return the nodes that report to lead the stream."""
    return [node for node, stream in _stream_status(views).items() if stream.get("leader") == node]


def _stream_status(views: Mapping[str, Any]) -> Mapping[str, Mapping[str, Any]]:
    """Return the replica status of the stream from each server that has it."""
    return {
        node: stream.get("cluster") or {"leader": node}  # a single server reports no cluster
        for node, view in views.items()
        for stream in _streams(view)
    }


def _streams(view: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the stream, if a server's report has it."""
    for account in view.get("account_details") or ():
        for stream in account.get("stream_detail") or ():
            if stream["name"] == STREAM:
                yield stream
