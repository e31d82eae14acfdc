"""RabbitMQ as a system under test: Debian's rabbitmq-server, in one cluster of all nodes.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.
"""

import base64
import contextlib
import http.client
import json
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal

from msgspec import Meta

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value, canonical
from splitbrain.releases.conda import CondaPackage
from splitbrain.system_under_test.client.connected_client import client_for
from splitbrain.system_under_test.client.home import program_directory
from splitbrain.system_under_test.client.names import value_of
from splitbrain.system_under_test.databases.rabbitmq.client import (
    DATA_TYPES,
    PORT,
    QUORUM,
    Locks,
    major,
)
from splitbrain.system_under_test.databases.shared.database import Database
from splitbrain.system_under_test.databases.shared.versions import (
    find_version,
    parse_series,
    parse_version,
)
from splitbrain.util.polling import wait_until

MANAGEMENT = 15672
START_LIMIT_S = 30.0
COOKIE = b"SPLITBRAIN"
BROKERS = "/api/nodes?columns=name,running,partitions"
QUEUES = "/api/queues?disable_stats=true&enable_queue_totals=true"
"""The request that lists the queues. It asks the queues themselves instead of the statistics, which
are seconds old. After a partition some brokers even have none: their collector stops for good when
it sees two connections to another broker."""
FEATURE_FLAGS = "/api/feature-flags"
REBALANCE = "/api/rebalance/queues"
LEADERLESS = "/api/health/checks/quorum-queues-without-elected-leaders/all-vhosts/"
"""The health check for queues that never elected a leader, which `QUEUES` lists as running. Its
status is 503 if there are any, and 404 on older brokers, which lack the check."""
CRASHES = (
    r"\bBOOT FAILED\b",
    r"\bKernel pid terminated\b",
    r"_alloc: Cannot (?:re)?allocate \d+ bytes of memory\b",
)
"""How a broker logs that it cannot start, and how Erlang's runtime reports a fatal error."""
STOPPED_WHILE_STARTING = r"\bBOOT FAILED\b(?:.*\n){4}.*\bexit:terminating\b"
"""Matches the harmless boot failure of a broker that is told to stop while it is still starting."""
LOGGED_AGAIN = r"^BOOT FAILED(?:.*\n){1,5}.*\[error\] .* BOOT FAILED\b"
"""A broker reports a boot failure twice: on standard error and in its log. This matches the first
report when the second interrupts it. Only the second has the reason, so the first is ignored."""
SCRIPTS = ("sbin", "lib/rabbitmq/sbin", "lib/rabbitmq/bin")
"""Where the scripts are: in RabbitMQ's own archives, in conda-forge's package, and in Debian's."""
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
REQUEST_ERRORS = (OSError, http.client.HTTPException, ValueError)

# Idle brokers must not busy-wait on the processors that all nodes share.
FRUGAL = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"


@dataclass(kw_only=True, eq=False)
class RabbitMQ(Database):
    """A cluster of brokers; each queue is replicated on all nodes."""

    queue: Literal["quorum", "mirrored"] = "quorum"
    """`mirrored` means classic queues with the policy `ha-mode: all`."""
    partitions: Literal["ignore", "pause_minority", "autoheal"] = "pause_minority"
    """How brokers handle a partition, `cluster_partition_handling`."""
    tick_s: int = 15
    """`net_ticktime`, after which they notice it."""
    wal_kb: Annotated[int, Meta(ge=0)] = 0
    """`raft.wal_max_size_bytes`, at which the log is written to segments; 0: RabbitMQ's default."""
    sync_after_start: bool = False
    """Whether the disks are synced before the load, as if the cluster had been running for long."""

    name = "rabbitmq"
    max_value_bytes = 1_100_000
    """`max_message_size` is 16 MiB from 4.0 on, and was more before ("Configuration")."""
    documentation = "https://www.rabbitmq.com/docs/reliability"
    clients = DATA_TYPES
    default_workload = "queue"
    needed_memory_mb = 100
    usual_nodes = 3
    packages = ("rabbitmq-server",)
    releases = CondaPackage("rabbitmq-server")
    recovery_bound_s = 90.0
    tolerates_after_faults = False  # a restarted broker may wait for its peers
    consistency_levels = {"queue": "total-queue"}
    admin_commands = {
        "rebalance": lambda topology, node: _ask(topology.addresses[node], "POST", REBALANCE)
    }
    log_lines = LogLines(alarming=CRASHES, ordinary=(STOPPED_WHILE_STARTING, LOGGED_AGAIN))
    goals = {"queue leader changed": {"match": "detected a new leader", "count": 2}}
    _has_locks = False

    @property
    def packages_with_home(self) -> Sequence[str]:  # type: ignore[override]
        """Erlang, unless it is in the home too."""
        return () if Path(str(self.home), "bin/erl").exists() else ("erlang-nox",)

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return settings for a small WAL, quick failure detection and a sync after the start."""
        return {"wal_kb": (64,), "tick_s": (5,), "sync_after_start": (True,)}

    def install(self, host: Host, topology: Topology) -> None:
        address = topology.addresses[host.node]
        lines = [
            f"listeners.tcp.1 = {address}:{PORT}",
            f"management.tcp.ip = {address}",
            f"management.tcp.port = {MANAGEMENT}",
            "loopback_users = none",
            "log.console = true",
            "log.console.level = info",
            "log.file = false",
            "disk_free_limit.absolute = 10MB",
            "vm_memory_high_watermark.absolute = 1GB",
            "collect_statistics_interval = 1000",
            f"cluster_partition_handling = {self.partitions}",
            f"net_ticktime = {self.tick_s}",
            "cluster_formation.peer_discovery_backend = classic_config",
        ]
        if self.wal_kb:
            lines.append(f"raft.wal_max_size_bytes = {self.wal_kb * 1000}")
        for number, node in enumerate(topology.nodes, 1):
            lines.append(f"cluster_formation.classic_config.nodes.{number} = rabbit@{node}")
        self.write_config(host, "rabbitmq.conf", lines)
        self.write_config(host, "enabled_plugins", ["[rabbitmq_management]."])
        host.put(COOKIE, f"{self.data}/.erlang.cookie", mode=0o400)

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return "minority" for quorum queues, which serve with a majority, and otherwise 0.

        Brokers must first notice the failure, so three times `tick_s` has to fit into the recovery
        bound.
        """
        is_in_time = 3 * self.tick_s <= self.recovery_bound_s
        return "minority" if self.queue == "quorum" and is_in_time else 0

    def promises_failover(self, vocabulary: Vocabulary) -> bool:
        """Return False for locks, since a client of the failed node may hold one."""
        return "acquire" not in vocabulary

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        environment = {
            "HOME": self.data,
            "RABBITMQ_NODENAME": f"rabbit@{node}",
            "RABBITMQ_CONFIG_FILE": f"{self.config}/rabbitmq",
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{self.config}/enabled_plugins",
            "RABBITMQ_MNESIA_BASE": f"{self.data}/mnesia",
            "RABBITMQ_LOG_BASE": "/tmp",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": FRUGAL,
        }
        programs = "/usr/lib/rabbitmq/bin"
        if self.home is not None:
            programs = program_directory(self.home, ("rabbitmq-server", "rabbitmq-env"), SCRIPTS)
            environment["PATH"] = f"{self.home}/bin:{SYSTEM_PATH}"
        server = f"{programs}/rabbitmq-server"
        return [self.daemon(topology, server, port=PORT, ready_s=240.0, env=environment)]

    def after_start(self, topology: Topology) -> None:
        """Sync the disks, and set the policy that mirrors classic queues, if these are selected.

        Raises: UsageError when the brokers are too new for that, SetupError when they do not answer
        in time.
        """
        if self.sync_after_start:
            self.sync_data(topology)
        if self.queue != "mirrored":
            return
        address = next(iter(topology.addresses.values()))

        def try_to_mirror() -> str | None:
            try:
                _mirror_queues(address)
            except REQUEST_ERRORS as error:  # the management API starts after the broker
                return str(error)
            return None

        if reason := wait_until(try_to_mirror, START_LIMIT_S * topology.pace):
            raise SetupError(f"cannot mirror the queues: {reason}")

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        # Remember for `_unsettled_queue` whether this run uses locks.
        self._has_locks = kind is Locks
        size = {"x-quorum-initial-group-size": len(topology.nodes)}
        # All clients share the dict "creators", where they record which of them creates each lock.
        return {"arguments": {**QUORUM, **size} if self.queue == "quorum" else {}, "creators": {}}

    def clients_share(self, vocabulary: Vocabulary) -> bool:
        """Return whether clients share state, as those of locks do.

        Only one of them may publish the message that represents a lock.
        """
        return client_for(vocabulary, self.clients, self.name) is Locks

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that lead queues, those with most queues first."""
        for address in topology.addresses.values():
            with contextlib.suppress(*REQUEST_ERRORS):
                queues = _ask(address, "GET", QUEUES)
                leaders = Counter(
                    str(queue.get("leader") or queue.get("node")).partition("@")[2]
                    for queue in queues
                )
                return tuple(node for node, _ in leaders.most_common() if node in topology.nodes)
        return ()

    def find_release(self, home: str | None) -> str | None:
        """Return the version in the name of the broker's own Erlang application."""
        applications = Path(home or "/usr/lib/rabbitmq").rglob("rabbit_common-[0-9]*")
        return find_version(next(applications).name)

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Allow no downgrade, and one series at a time; 4.2 and 4.1 also follow 3.13 and 4.0."""
        major, minor = parse_series(old)
        if parse_version(new) < parse_version(old):
            return False
        may_skip = (major, minor) >= (3, 13) and parse_series(new) <= (4, 2)
        return may_skip or parse_series(new) <= (major, minor + 1)

    def finalize_upgrade(self, topology: Topology) -> None:
        """Enable all stable feature flags."""
        address = next(iter(topology.addresses.values()))
        for flag in _ask(address, "GET", FEATURE_FLAGS):
            if flag["state"] != "enabled" and flag.get("stability") != "experimental":
                _ask(address, "PUT", f"{FEATURE_FLAGS}/{flag['name']}/enable", {})

    def version(self, topology: Topology) -> str:
        overview = _ask(next(iter(topology.addresses.values())), "GET", "/api/overview")
        return f"RabbitMQ {overview['rabbitmq_version']}"

    def unsettled(self, topology: Topology) -> str | None:
        for node, address in topology.addresses.items():
            try:
                brokers = _ask(address, "GET", BROKERS)
                queues = _ask(address, "GET", QUEUES)
                health = _ask(address, "GET", LEADERLESS, allowed_statuses=(404, 503)) or {}
            except REQUEST_ERRORS as error:
                return f"{node} does not answer: {error}"
            running = sum(bool(broker.get("running")) for broker in brokers)
            if running < len(topology.nodes):
                return f"{node} sees {running} brokers"
            if self.partitions != "ignore" and any(broker.get("partitions") for broker in brokers):
                return f"{node} still sees a partition"
            for queue in queues:
                if reason := self._unsettled_queue(queue, len(topology.nodes)):
                    return f"the queue {_key_of(queue)} {reason}"
            # Report the first queue without a leader, if there is one.
            for queue in health.get("queues", ()):
                return f"the queue {_key_of(queue)} has no leader"
        return None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each broker sees all others, and all replicas of each queue online.

        Raises: as `_ask`.
        """
        node_count = len(topology.nodes)
        for address in topology.addresses.values():
            brokers = _ask(address, "GET", BROKERS)
            running = sum(bool(broker.get("running")) for broker in brokers)
            if running < node_count or any(broker.get("partitions") for broker in brokers):
                return False

            queues = _ask(address, "GET", QUEUES)
            if any(self._describe_replica_problem(queue, node_count) for queue in queues):
                return False
        return True

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        """Return the broker if it does not answer, or if some of its replicas have stopped.

        Its Raft library gives up after repeated disk errors. The broker then runs on without its
        queues or its metadata, refuses logins, and keeps other brokers from starting.
        """
        try:
            queues = _ask(topology.addresses[node], "GET", QUEUES)
        except REQUEST_ERRORS:
            return (self.name,)
        # For each queue, the brokers whose replica is not online.
        stopped = ({*queue.get("members", ())} - {*(queue.get("online") or ())} for queue in queues)
        return (self.name,) if any(f"rabbit@{node}" in nodes for nodes in stopped) else ()

    def _describe_replica_problem(self, queue: Mapping[str, Any], node_count: int) -> str | None:
        """Return a reason if a queue is not running or lacks online replicas; otherwise None."""
        if queue.get("state") != "running":
            return f"is {queue.get('state')}"
        if self.queue == "quorum" and len(queue.get("online") or ()) < node_count:
            return f"has {len(queue.get('online') or ())} replicas"
        return None

    def _unsettled_queue(self, queue: Mapping[str, Any], node_count: int) -> str | None:
        if reason := self._describe_replica_problem(queue, node_count):
            return reason
        # A held lock is an unacknowledged message, so with locks that is no reason to wait.
        if queue.get("messages_unacknowledged") and not self._has_locks:
            return "waits for acknowledgements of clients that are gone"
        return None


def _key_of(queue: Mapping[str, Any]) -> str:
    """Return the key of a queue as JSON, or its name if no client of ours declared it."""
    try:
        return canonical(value_of(queue["name"]))
    except ValueError:
        return str(queue["name"])


def _mirror_queues(address: str) -> None:
    """Set the policy that mirrors classic queues on all brokers.

    Raises: as `_ask`, UsageError when the brokers are too new for that.
    """
    version = _ask(address, "GET", "/api/overview")["rabbitmq_version"]
    if major(version) >= 4:
        message = f"RabbitMQ {version} has no mirrored queues; they ended with version 3"
        raise UsageError(message, advice="leave out --option queue=mirrored")
    policy: Value = {
        "pattern": ".*",
        "apply-to": "queues",
        "definition": {"ha-mode": "all", "ha-sync-mode": "automatic"},
    }
    _ask(address, "PUT", "/api/policies/%2F/mirrored", policy)


def _ask(
    address: str, method: str, path: str, body: Value = None, allowed_statuses: Sequence[int] = ()
) -> Any:  # noqa: ANN401 - JSON
    """Send a request to a broker's management API, and return the decoded answer.

    allowed_statuses: HTTP statuses from 300 on that do not count as errors.
    Raises: OSError, HTTPException or ValueError when there is no valid answer.
    """
    login = base64.b64encode(b"guest:guest").decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    with closing(http.client.HTTPConnection(address, MANAGEMENT, timeout=2.0)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
        if response.status >= 300 and response.status not in allowed_statuses:
            raise ValueError(f"{method} {path}: {response.status} {text[:100]!r}")
        return json.loads(text) if text else None
