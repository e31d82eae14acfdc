"""Kafka as a system under test: each node is a broker and a controller.

Here "controller" is Kafka's word for the servers that agree on its metadata. All logs share the
topic `TOPIC`. Each queue is a topic of its own, which clients read through a *share group*: Kafka
hands each record to one member of the group. Broker ids count the nodes from 1.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from typing import Annotated, Any, Literal

import confluent_kafka
from confluent_kafka import IsolationLevel, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AlterConfigOpType,
    ClusterMetadata,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
)
from msgspec import Meta

from splitbrain.core.client import Ok
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.maven import MavenProject
from splitbrain.system_under_test.client.every_node import ask_every_node, silent
from splitbrain.system_under_test.client.home import server_jar
from splitbrain.system_under_test.databases.kafka.client import (
    DATA_TYPES,
    GROUP,
    PARTITIONS,
    PORT,
    TOPIC,
    Logs,
    Member,
    Queues,
    code_of,
    open_admin,
    queue_topic,
    settings,
)
from splitbrain.system_under_test.databases.kafka.features import (
    parse_levels,
    raise_features,
    raise_metadata_version,
)
from splitbrain.system_under_test.databases.kafka.replicas import read_replica
from splitbrain.system_under_test.databases.shared.database import (
    Database,
    LevelsBySetting,
)
from splitbrain.system_under_test.databases.shared.java import QUICK_START
from splitbrain.system_under_test.databases.shared.versions import parse_series
from splitbrain.util.polling import wait_until

CONTROLLER_PORT = 9093
CLUSTER_ID = "c3BsaXRicmFpbi1rYWZrYQ"
"""16 bytes in Base64, as Kafka requires."""
FORMAT_LIMIT_S = 120.0
START_LIMIT_S = 120.0
ANSWER_LIMIT_S = 3.0
QUEUES = 12
"""How many topics for queues are created in advance, since creating one on demand may take longer
than an operation is allowed to."""
_WARM_UP_QUEUE = -1
"""The number of a further queue, which only `Kafka._warm_up` uses."""

LOG4J = """rootLogger.level = INFO
rootLogger.appenderRef.console.ref = CONSOLE
appender.console.type = Console
appender.console.name = CONSOLE
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %d{ISO8601} %-5p [%t:%c{1}] %m%n%throwable
"""


def _elect_leaders(topology: Topology, node: str) -> object:
    """Hand each partition back to its preferred leader. Raises: KafkaException."""
    # In confluent-kafka 2.16 the method raises SystemError if it is given a timeout of its own.
    limit = {"socket.timeout.ms": round(1000 * ANSWER_LIMIT_S)}
    with open_admin(settings(topology.addresses[node]) | limit) as admin:
        election = admin.elect_leaders(confluent_kafka.ElectionType.PREFERRED)
        return f"{len(election.result())} partitions"


@dataclass(kw_only=True, eq=False)
class Kafka(Database):
    """A cluster whose topics are replicated; brokers choose their controller by KRaft."""

    acks: Literal["all", 1] = "all"
    """`acks`: whether a record counts as sent when all in-sync replicas have it, or the leader."""
    replicas: Annotated[int, Meta(ge=1)] = 3
    """Replicas of each partition; at most one on each node."""
    min_insync_replicas: Annotated[int, Meta(ge=1)] = 2
    """`min.insync.replicas`: with fewer replicas in sync, records with `acks=all` are refused."""
    unclean_leader_election: bool = False
    """`unclean.leader.election.enable`: whether a replica that lacks records may lead."""
    flush_messages: Annotated[int, Meta(ge=0)] = 0
    """`flush.messages`: after how many records a log is synced to disk; 0: the kernel decides."""
    transactions: bool = False
    """Whether records are sent in transactions, some of which are aborted. It needs `acks=all`."""
    records_per_transaction: Annotated[int, Meta(ge=1)] = 1
    """How many records a transaction sends, to several partitions. Set it above 1 to find torn
    transactions."""
    segment_ms: Annotated[int, Meta(ge=0)] = 0
    """`segment.ms`: after how long a log continues in a new file; 0: Kafka's default."""
    heap_mb: int = 200
    """Java heap size of a node."""

    name = "kafka"
    max_value_bytes = 990_000
    """The producer's `message.max.bytes` is 1,000,000 (librdkafka's CONFIGURATION.md)."""
    documentation = "https://kafka.apache.org/documentation/#replication"
    clients = DATA_TYPES
    default_workload = "log"
    needed_memory_mb = 190
    usual_nodes = 3
    driver_may_crash = True  # librdkafka has failed an assertion about transactions
    packages_with_home = ("default-jre-headless",)
    releases = MavenProject("org.apache.kafka", "kafka_2.13", "kafka.xml")
    default_release = "4.4.0"
    recovery_bound_s = 90.0
    tolerates_after_faults = False  # only a replica that is in sync may lead
    failover_s = 12.0
    consistency_levels = {"queue": "total-queue"}
    admin_commands = {"elect-leaders": _elect_leaders}
    # A wipe deletes a node's data except for these files. Each node is also a controller, and since
    # the set of voting controllers is fixed, none of them may forget how it has voted.
    kept_by_wipe = ("meta.properties", "bootstrap.checkpoint", "__cluster_metadata-0*")
    log_lines = LogLines(alarming=(r"\bFATAL\b", "Encountered fatal fault"))
    goals = {
        "controller changed": {"match": "Becoming the active controller", "count": 2},
        "replica out of sync": "Shrinking ISR",
        "log recovered after a crash": "Recovering unflushed segment",
        "segment rolled": "Rolled new log segment",
    }

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.transactions and self.acks != "all":
            raise UsageError("kafka: transactions need acks=all")

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return settings with which logs have many segments, and aborted transactions."""
        drawable: dict[str, Sequence[Value]] = {"segment_ms": (1000,)}
        if workload == "log" and self.acks == "all":
            drawable |= {"transactions": (True,), "records_per_transaction": (2, 4)}
        return drawable

    @property
    def survives_power_cut(self) -> bool:  # type: ignore[override]
        """By default it relies on replication, and leaves syncing to the kernel."""
        return self.flush_messages == 1

    def install(self, host: Host, topology: Topology) -> None:
        broker_id = topology.nodes.index(host.node) + 1
        address = topology.addresses[host.node]
        voters = ",".join(
            f"{voter}@{other}:{CONTROLLER_PORT}"
            for voter, other in enumerate(topology.addresses.values(), 1)
        )
        internal_replicas = min(3, len(topology.nodes))
        lines = [
            "process.roles=broker,controller",
            f"node.id={broker_id}",
            f"controller.quorum.voters={voters}",
            "controller.listener.names=CONTROLLER",
            f"listeners=PLAINTEXT://{address}:{PORT},CONTROLLER://{address}:{CONTROLLER_PORT}",
            f"log.dirs={self.data}",
            "log.cleaner.dedupe.buffer.size=4000000",  # 128 MB by default
            "auto.create.topics.enable=false",
            # A broker exits if it finds no controller within this time, by default a minute.
            "initial.broker.registration.timeout.ms=600000",
            "replica.lag.time.max.ms=10000",
            "unclean.leader.election.interval.ms=2000",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
            *_configure_internal_topics(internal_replicas),
            f"transaction.state.log.min.isr={min(2, internal_replicas)}",
            f"share.coordinator.state.topic.min.isr={min(2, internal_replicas)}",
            # A record that a client received and did not acknowledge is soon delivered again.
            "group.share.min.record.lock.duration.ms=1000",
            "group.share.record.lock.duration.ms=3000",
            "group.share.delivery.count.limit=10",  # the highest value; then the record is dropped
            # A client takes part in a group at once.
            "group.share.min.heartbeat.interval.ms=500",
            "group.share.heartbeat.interval.ms=500",
            "group.share.assignment.interval.ms=0",
        ]
        self.write_config(host, "server.properties", lines)
        host.put(LOG4J.encode(), f"{self.config}/log4j2.properties")
        tool = ("kafka.tools.StorageTool", "format", "--ignore-formatted", "-t", CLUSTER_ID)
        argv = (*self._java(), *tool, "-c", f"{self.config}/server.properties")
        host.run(argv, timeout_s=FORMAT_LIMIT_S * topology.pace)

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return 1 if a partition still accepts writes with one replica down, otherwise 0.

        It is never more, since Kafka's internal topics have three replicas and need two.
        """
        replicas = min(self.replicas, len(topology.nodes))
        has_spare = len(topology.nodes) >= 3 and replicas > self.min_insync_replicas
        return 1 if has_spare else 0

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        argv = (*self._java(), "kafka.Kafka", f"{self.config}/server.properties")
        return [self.daemon(topology, *argv, port=PORT, ready_s=300.0)]

    def _java(self) -> Sequence[str]:
        """Return the command that runs a class of Kafka."""
        return (
            "/usr/bin/java",
            f"-Xmx{self.heap_mb}m",
            *QUICK_START,
            f"-Dlog4j2.configurationFile={self.config}/log4j2.properties",
            "-cp",
            f"{self._jar().parent}/*",
        )

    def _jar(self) -> Path:
        stems = ("lib/kafka-clients", "libs/kafka-clients")
        return server_jar(self.home, *stems, system="Kafka", release=self.default_release)

    def after_start(self, topology: Topology) -> None:
        """Create the topics, and perform the first requests, which take longest.

        Raises: SetupError when that takes too long.
        """
        address = next(iter(topology.addresses.values()))

        queues: list[str] = []
        # A test without a workload may pin a driver that knows no share groups.
        if self._has_share_groups() and hasattr(confluent_kafka, "ShareConsumer"):
            queues = [queue_topic(number) for number in (_WARM_UP_QUEUE, *range(QUEUES))]

        def try_to_create_topics() -> str | None:
            try:
                self.create_topics(len(topology.nodes), PARTITIONS, address, TOPIC)
                if queues:
                    self.create_topics(len(topology.nodes), 1, address, *queues)
                    read_from_beginning(address)
            except KafkaException as error:
                return str(error)
            return self.unsettled(topology)

        limit_s = START_LIMIT_S * topology.pace
        reason = wait_until(try_to_create_topics, limit_s)
        if not reason:
            reason = self._warm_up(topology, queues, limit_s)
        if reason:
            raise SetupError(f"Kafka does not serve requests: {reason}")

    def _warm_up(self, topology: Topology, topics: Sequence[str], limit_s: float) -> str | None:
        """Use each partition and the warm-up queue; return the error if that keeps failing.

        topics: the topics of all queues, beginning with that of the warm-up queue.
        """
        logs = Logs(topology.addresses, **self.client_options(Logs, topology))
        queues = self._make_warm_up_queue_client(topology, topics)
        requests: list[tuple[Logs | Queues, str, str]] = [
            (logs, f, f"first-{number}")
            for number in range(2 * PARTITIONS)
            for f in ("send", "poll")
        ]
        if topics:
            requests += [(queues, "enqueue", "first"), (queues, "dequeue", "first")]

        def send_remaining_requests() -> str | None:
            """Send requests until one fails, and return its error. The next call resumes there."""
            while requests:
                client, f, key = requests[0]
                reply = client.invoke(f, key, None, ANSWER_LIMIT_S)
                if not isinstance(reply, Ok):
                    return reply.error
                del requests[0]
            return None

        with closing(logs), closing(queues):
            for client in (logs, queues):
                client.open(topology.nodes[0], -1)  # a session that the load does not use
            return wait_until(send_remaining_requests, limit_s)

    def _make_warm_up_queue_client(self, topology: Topology, topics: Sequence[str]) -> Queues:
        # A client takes the number for its first queue from `unused`.
        options = {**self.client_options(Queues, topology), "unused": count(_WARM_UP_QUEUE)}
        if topics:
            # The share group takes a second to prepare a topic when a member first subscribes to
            # it. So let the member that reads the warm-up queue subscribe to all topics.
            warm_up_topic = topics[0]
            options["members"] = {(topology.nodes[0], warm_up_topic): Member(topics)}
        return Queues(topology.addresses, **options)

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        """Return the arguments of `Queues` or `Logs`. All clients share the containers in them."""
        # The dictionaries, sets and counters below are created once, so clients see each other's
        # changes to them. The class `Queues` describes its arguments.
        if kind is Queues:
            return {
                "acks": self.acks,
                "topics": {},
                "unused": count(),
                "received": {queue_topic(number): set() for number in range(QUEUES)},
                "members": {},
                "connected": set(),
                "create": partial(self.create_topics, len(topology.nodes), 1),
            }
        return {
            "acks": self.acks,
            "positions": {},
            "transactional": self.transactions,
            "records_per_transaction": self.records_per_transaction,
        }

    def clients_share(self, vocabulary: Vocabulary) -> bool:
        """Return whether clients need to know what others received, as those of queues do."""
        return "dequeue" in vocabulary.functions

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Promise nothing (None) to the workload `queue` if the release has no share groups."""
        if self.home is not None and not self._has_share_groups():
            yield (
                f"release {self._jar_version()} (queues need --release 4.2 or later)",
                {"queue": None},
            )

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that lead partitions, those with the most first."""
        led_counts = {
            node: _leaders(metadata).count(topology.nodes.index(node) + 1)
            for node, metadata in _ask_all(topology).items()
        }
        leaders = [node for node, led_count in led_counts.items() if led_count]
        return tuple(sorted(leaders, key=lambda node: -led_counts[node]))

    read_replica = staticmethod(read_replica)

    def find_release(self, home: str | None) -> str | None:
        return self._jar_version()

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Allow no earlier minor release, and 4.0 or later only from 3.3 on."""
        if parse_series(old) < (3, 3) and parse_series(new) >= (4, 0):
            return False
        return parse_series(old) <= parse_series(new)

    def finalize_upgrade(self, topology: Topology) -> None:
        """Raise the features to the levels of the running release, like `--release-version`."""
        node = topology.nodes[0]
        server = topology.addresses[node], PORT
        limit_s = ANSWER_LIMIT_S * topology.pace
        if parse_series(self._jar_version()) < (4, 0):  # there that option raises nothing else
            raise_metadata_version(server, limit_s)
            return

        # A broker also supports the levels of previews, so ask which ones belong to the release.
        argv = (*self._java(), "kafka.tools.StorageTool", "version-mapping")
        mapping = topology.host(node).run(argv, timeout_s=FORMAT_LIMIT_S * topology.pace).stdout
        raise_features(server, parse_levels(mapping), limit_s)

    def version(self, topology: Topology) -> str:
        return f"Kafka {self._jar_version()}"

    def _jar_version(self) -> str:
        return self._jar().stem.removeprefix("kafka-clients-")

    def _has_share_groups(self) -> bool:
        """Return whether the release has share groups enabled, as those since 4.2 do."""
        major, minor = self._jar_version().split(".")[:2]
        return (int(major), int(minor)) >= (4, 2)

    def survives_wipe(self, topology: Topology) -> bool:
        """A broker that starts without its partitions fetches them from their leaders."""
        return self.acks == "all" and min(self.replicas, len(topology.nodes)) >= 3

    def unsettled(self, topology: Topology) -> str | None:
        if reason := self._check_replication(topology):
            return reason
        return _check_open_transactions(topology) if self.transactions else None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each broker sees all replicas of all partitions in sync."""
        return self._check_replication(topology) is None

    def _check_replication(self, topology: Topology) -> str | None:
        views = _ask_all(topology)
        if reason := silent(topology, views):
            return reason
        for node, metadata in views.items():
            if not metadata.topics:
                return f"{node} knows no topic"
            partitions = _partitions(metadata)
            unhealthy_count = sum(
                part.leader < 0 or len(part.isrs) < len(part.replicas) for part in partitions
            )
            if unhealthy_count:
                return f"{unhealthy_count} partitions lack a leader or an in-sync replica"
        return None

    def create_topics(
        self, brokers: int, partitions: int, address: str, *names: str, limit_s: float = 3.0
    ) -> None:
        """Create those topics that do not exist. Raises: KafkaException."""
        replicas = min(self.replicas, brokers)
        config = {
            "min.insync.replicas": str(min(self.min_insync_replicas, replicas)),
            "unclean.leader.election.enable": str(self.unclean_leader_election).lower(),
        }
        if self.flush_messages:
            config["flush.messages"] = str(self.flush_messages)
        if self.segment_ms:
            config["segment.ms"] = str(self.segment_ms)
        topics = [NewTopic(name, partitions, replicas, config=config) for name in names]
        with open_admin(settings(address)) as admin:
            for created in admin.create_topics(topics, request_timeout=limit_s).values():
                try:
                    created.result()
                except KafkaException as error:
                    if code_of(error) != KafkaError.TOPIC_ALREADY_EXISTS:
                        raise


def _configure_internal_topics(replicas: int) -> list[str]:
    lines: list[str] = []
    for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
        lines += [f"{topic}.num.partitions=3", f"{topic}.replication.factor={replicas}"]
    return lines


def read_from_beginning(address: str) -> None:
    """Let the share group begin with the first record of each topic. Raises: KafkaException."""
    begin = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    group = ConfigResource(ConfigResource.Type.GROUP, GROUP, incremental_configs=[begin])
    with open_admin(settings(address)) as admin:
        admin.incremental_alter_configs([group], request_timeout=ANSWER_LIMIT_S)[group].result()


def _ask_all(topology: Topology) -> Mapping[str, ClusterMetadata]:
    """Return what each responding broker knows of all topics."""

    def ask(node: str) -> ClusterMetadata:
        with open_admin(settings(topology.addresses[node])) as admin:
            return admin.list_topics(timeout=ANSWER_LIMIT_S)

    return ask_every_node(topology, ask, limit_s=ANSWER_LIMIT_S)


def _partitions(metadata: ClusterMetadata) -> Sequence[Any]:
    return [part for topic in metadata.topics.values() for part in topic.partitions.values()]


def _leaders(metadata: ClusterMetadata) -> Sequence[int]:
    return [part.leader for part in _partitions(metadata)]


def _check_open_transactions(topology: Topology) -> str | None:
    """Return a reason to wait if a transaction is open, or None.

    A transaction is open if the committed records end earlier than all records.
    """
    latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
    request = {TopicPartition(TOPIC, number): latest for number in range(PARTITIONS)}
    ends = []
    try:
        with open_admin(settings(topology.addresses[topology.nodes[0]])) as admin:
            for level in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED):
                futures = admin.list_offsets(request, isolation_level=level, request_timeout=3)
                ends.append(
                    {part.partition: future.result().offset for part, future in futures.items()}
                )
    except KafkaException as error:
        return str(error)
    return None if ends[0] == ends[1] else "a transaction is open"
