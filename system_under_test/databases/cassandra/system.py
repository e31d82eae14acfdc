"""Cassandra as a system under test: a ring of all nodes, with three replicas of each key.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.
"""

import re
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal

from cassandra import ConsistencyLevel, DriverException
from cassandra.cluster import NoHostAvailable, Session
from cassandra.query import SimpleStatement

from splitbrain.core.client import Ok
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.guarantee import KEEPS_WRITES
from splitbrain.core.host import Host, Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.conda import CondaPackage
from splitbrain.releases.maven import MavenProject
from splitbrain.system_under_test.client.every_node import ask_every_node, silent
from splitbrain.system_under_test.client.home import server_jar
from splitbrain.system_under_test.databases.cassandra.client import (
    DATA_TYPES,
    KEYSPACE,
    PORT,
    Counters,
    Registers,
    Sets,
    close,
    connect,
)
from splitbrain.system_under_test.databases.shared.admin import Command
from splitbrain.system_under_test.databases.shared.database import (
    Database,
    LevelsBySetting,
)
from splitbrain.system_under_test.databases.shared.java import QUICK_START
from splitbrain.system_under_test.databases.shared.versions import find_version, parse_series
from splitbrain.util.polling import wait_until

JAVA = "/usr/bin/java"
LIST_JAVAS = f"echo {JAVA}; command -v java; ls /usr/lib/jvm/*/bin/java"
"""Prints the programs that a host may have, its default first."""
REPLICAS = 3
START_LIMIT_S = 120.0
ANSWER_LIMIT_S = 5.0

OPENED_MODULES = """
    java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.ref
    java.base/java.lang.reflect java.base/java.math java.base/java.net java.base/java.nio
    java.base/java.util java.base/java.util.concurrent java.base/java.util.concurrent.atomic
    java.base/jdk.internal.loader java.base/jdk.internal.math java.base/jdk.internal.misc
    java.base/jdk.internal.module java.base/jdk.internal.ref java.base/jdk.internal.reflect
    java.base/jdk.internal.util.jar java.base/sun.nio.ch java.rmi/sun.rmi.registry
    java.management.rmi/com.sun.jmx.remote.internal.rmi java.rmi/sun.rmi.server java.sql/java.sql
    jdk.management/com.sun.management.internal jdk.unsupported/sun.misc
"""
"""Packages of Java that Cassandra accesses by reflection, as in its `jvm17-server.options`."""

LOGBACK = """<configuration>
  <appender name="CONSOLE" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{ISO8601} %-5p [%t] %C{0} - %m%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="CONSOLE" /></root>
</configuration>
"""
CREATE_KEYSPACE = f"""CREATE KEYSPACE IF NOT EXISTS {KEYSPACE}
    WITH replication = {{{{'class': 'SimpleStrategy', 'replication_factor': {{replicas}}}}}}"""
"""The braces are escaped twice: for this f-string, and for the `format` that fills in
`replicas`."""
TABLES = {"registers": "value text", "sets": "elements set<text>", "counters": "total counter"}
"""The column of each table, beside its key."""

STALE_REGISTERS: Mapping[str, str | None] = {
    "register": "eventual",
    "quorum-register": "eventual",
    **dict.fromkeys(("sessions", "causal-chains", "deletions")),
}
"""The guarantee for each workload when a read and an earlier write may have no replica in common.
`dict.fromkeys` gives its workloads None, which means that nothing is promised."""
UNREPAIRED_REGISTERS: Mapping[str, str | None] = {
    "register": "regular",
    **dict.fromkeys(("sessions", "causal-chains")),
}
"""The guarantees when two reads may have no replica in common. The first read may show a write that
is under way, and the second the older value, since only quorum reads write back what they return.
https://cassandra.apache.org/doc/latest/cassandra/managing/operating/read_repair.html"""
STALE_OTHERS: Mapping[str, str | None] = {"counter": "eventual", "monotonic": None}
"""The guarantees in both cases above for the data types that have no lightweight transactions."""

# Cassandra's own "consistency level": how many replicas must answer a request. It is not the same
# as the levels of `weaker_levels`, which are the guarantees that checkers test.
Level = Literal["ONE", "TWO", "QUORUM", "ALL"]


class _Releases(MavenProject):
    """Releases before 4.0 run only on Java 8, which Debian lacks, so it is fetched with them."""

    def fetch(self, version: str, target: Path) -> None:
        super().fetch(version, target)
        if re.match(r"[0-3]\.", version):
            CondaPackage("openjdk").fetch("8.0.412", target / "java")


@dataclass(kw_only=True, eq=False)
class Cassandra(Database):
    """A ring in which all nodes are equal: clients choose how many replicas must answer."""

    read: Level = "QUORUM"
    """Consistency level of reads."""
    write: Level = "QUORUM"
    """Consistency level of writes."""
    lightweight_transactions: bool = False
    """Whether registers are read and written by Paxos, which adds compare-and-set."""
    timestamps: Literal["client", "server"] = "client"
    """Whose clock decides which write is the latest."""
    commitlog_sync: Literal["periodic", "batch"] = "batch"
    """`commitlog_sync`. With Cassandra's own default, `periodic`, a write is acknowledged before it
    is in the log for good, and is lost if its replicas are killed within 100 ms."""
    heap_mb: int = 300
    """Java heap size of a node."""

    name = "cassandra"
    # Set elements get a quarter of this size, which keeps them below Cassandra's limit for them.
    max_value_bytes = 250_000
    """Elements get a quarter: "CQL limits" allows those of a set 65,535 bytes."""
    documentation = "https://cassandra.apache.org/doc/latest/cassandra/architecture/guarantees.html"
    clients = DATA_TYPES
    needed_memory_mb = 400
    usual_nodes = 3
    packages_with_home = ("default-jre-headless",)
    releases = _Releases("org.apache.cassandra", "cassandra-all", "cassandra.xml")
    default_release = "5.0.9"
    recovery_bound_s = 90.0
    failover_s = 8.0
    log_lines = LogLines(alarming=("CorruptSSTableException", "Exiting due to error"))

    @property
    def functions(self) -> frozenset[str]:  # type: ignore[override]
        """The operations of all data types; only lightweight transactions compare."""
        return super().functions - ({"cas"} if not self.lightweight_transactions else set())

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Let hunts try lightweight transactions, for the workloads that use registers."""
        return {"lightweight_transactions": (True,)} if workload in STALE_REGISTERS else {}

    def install(self, host: Host, topology: Topology) -> None:
        index = topology.nodes.index(host.node)
        address = topology.addresses[host.node]
        seeds = ",".join(topology.addresses.values())
        is_periodic = self.commitlog_sync == "periodic"
        lines = [
            "cluster_name: splitbrain",
            "partitioner: org.apache.cassandra.dht.Murmur3Partitioner",
            "endpoint_snitch: SimpleSnitch",
            "num_tokens: 1",
            # Space the nodes evenly over the ring of tokens, which goes from -2**63 to 2**63.
            f"initial_token: {2**64 * index // len(topology.nodes) - 2**63}",
            "auto_bootstrap: false",  # all nodes start together, without data
            "seed_provider:",
            "  - class_name: org.apache.cassandra.locator.SimpleSeedProvider",
            f"    parameters: [{{seeds: '{seeds}'}}]",
            f"listen_address: {address}",
            f"rpc_address: {address}",
            f"commitlog_sync: {self.commitlog_sync}",
            *(["commitlog_sync_period: 10000ms"] if is_periodic else []),  # the default
            "commitlog_segment_size: 8MiB",
            "commitlog_total_space: 64MiB",
            "memtable_heap_space: 64MiB",
            "memtable_offheap_space: 64MiB",
            "file_cache_size: 32MiB",
            *(f"concurrent_{kind}: 8" for kind in ("reads", "writes", "counter_writes")),
            "hints_flush_period: 1000ms",
        ]
        # Before 4.0, units are part of the names: "size: 8MiB" becomes "size_in_mb: 8".
        if self._is_before_4():
            lines = [re.sub(r": (\d+)MiB$", r"_in_mb: \1", line) for line in lines]
            lines = [re.sub(r": (\d+)ms$", r"_in_ms: \1", line) for line in lines]
            lines += ["start_native_transport: true"]
            lines += [] if is_periodic else ["commitlog_sync_batch_window_in_ms: 2"]
        else:
            self._install_java(host)
        self.write_config(host, "cassandra.yaml", lines)
        host.put(LOGBACK.encode(), f"{self.config}/logback.xml")

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return how many replicas may fail while reads, writes and Paxos's quorum still work."""
        replicas = self._replicas(topology)
        levels = (self.read, self.write, "QUORUM")
        return max(0, replicas - max(_count_required_replicas(level, replicas) for level in levels))

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        replicas = self._replicas(topology)
        for option, level in (("read", self.read), ("write", self.write)):
            if _count_required_replicas(level, replicas) > replicas:
                # Only the level TWO can exceed the number of replicas.
                raise UsageError(f"{option}={level} needs 2 nodes, and there is 1")
        options = [f"@{self.config}/jvm.options", *_module_options()]
        if self._is_before_4():
            options = [f"-javaagent:{path}" for path in self._jar().parent.glob("jamm-*.jar")]
        argv = (
            self._java(),
            *options,
            "-Xms64m",  # Cassandra locks the initial heap in memory, whether or not it is used
            f"-Xmx{self.heap_mb}m",
            "-Xss512k",
            *QUICK_START,
            f"-Dcassandra.config=file://{self.config}/cassandra.yaml",
            f"-Dcassandra.storagedir={self.data}",
            f"-Dlogback.configurationFile={self.config}/logback.xml",
            "-Dcassandra.memtable_row_overhead_computation_step=1000",  # saves some seconds
            "-Dcassandra.ring_delay_ms=1000",
            "-Dcassandra.migration_delay_ms=1000",  # how long a node may lack a new table
            "-Dcassandra.skip_wait_for_gossip_to_settle=0",
            "-Dcassandra-foreground=yes",
            "-Dcassandra.jmx.local.port=7199",  # for nodetool
            "-cp",
            f"{self._jar().parent}/*",
            "org.apache.cassandra.service.CassandraDaemon",
        )
        return [self.daemon(topology, *argv, port=PORT, ready_s=300.0)]

    def _is_before_4(self) -> bool:
        return self.home is not None and re.search(r"-[0-3]\.", self._jar().name) is not None

    def _java(self) -> str:
        if self._is_before_4():
            return self._bundled_java() or JAVA
        return f"{self.config}/java"

    def _bundled_java(self) -> str | None:
        java = Path(self.home or "", "java/bin/java")
        return str(java) if java.exists() else None

    def _install_java(self, host: Host) -> None:
        """Link to a Java that fits, and write its options. Raises: SetupError if there is none.

        Cassandra installs a security manager. Java allows that only on request from version 18 on,
        and not at all from 24 on; version 11 does not understand the request.
        """
        java, version = _choose_java(host, self._bundled_java())
        options = ["-Djava.security.manager=allow"] if version >= 18 else []
        self.write_config(host, "jvm.options", options)
        host.run(("ln", "-sf", java, self._java()))

    def _jar(self) -> Path:
        stems = ("lib/cassandra-all", "lib/apache-cassandra")
        return server_jar(self.home, *stems, system="Cassandra", release=self.default_release)

    def after_start(self, topology: Topology) -> None:
        """Create the tables, and perform the first requests, which take longest.

        Raises: SetupError when that takes too long.
        """
        previous_reason: str | None = None

        def try_to_set_up() -> str | None:
            nonlocal previous_reason
            # A node that was still starting when a table was announced may never fetch it.
            # If the previous attempt failed for that reason, drop all tables and create them anew.
            lacks_table = "INCOMPATIBLE_SCHEMA" in (previous_reason or "")
            previous_reason = None
            try:
                self._create_tables(topology, drop_first=lacks_table)
            except (DriverException, NoHostAvailable) as error:
                return str(error)
            previous_reason = self.unsettled(topology) or self._first_requests(topology)
            return previous_reason

        if reason := wait_until(try_to_set_up, START_LIMIT_S * topology.pace):
            raise SetupError(f"Cassandra does not serve requests: {reason}")

    def _create_tables(self, topology: Topology, *, drop_first: bool) -> None:
        address = topology.addresses[topology.nodes[0]]
        with _session(address, ANSWER_LIMIT_S * topology.pace, keyspace=None) as session:
            if drop_first:
                session.execute(f"DROP KEYSPACE IF EXISTS {KEYSPACE}")
            session.execute(CREATE_KEYSPACE.format(replicas=self._replicas(topology)))
            for name, column in TABLES.items():
                columns = f"key text PRIMARY KEY, {column}"
                session.execute(f"CREATE TABLE IF NOT EXISTS {KEYSPACE}.{name} ({columns})")

    def _first_requests(self, topology: Topology) -> str | None:
        """Change and read each data type by each node; return an error if that fails."""

        def ask(node: str) -> str | None:
            for kind, change in ((Registers, "write"), (Sets, "add"), (Counters, "increment")):
                client = kind(topology.addresses, **self.client_options(kind, topology))
                # The session -1 and the key "first" serve only this warm-up.
                client.open(node, -1)
                with closing(client):
                    for f, argument in ((change, 1), ("read", None)):
                        reply = client.invoke(f, "first", argument, ANSWER_LIMIT_S)
                        if not isinstance(reply, Ok):
                            return f"{node}: {reply.error}"
            return None

        return _first_reason(topology, ask)

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        options = {
            "read": self.read,
            "write": self.write,
            "client_timestamps": self.timestamps == "client",
        }
        if kind is Registers:
            options["lightweight_transactions"] = self.lightweight_transactions
        return options

    @property
    def facts(self) -> Mapping[str, Value]:  # type: ignore[override]
        """With weaker settings, a write is acknowledged before it is on disk."""
        # Only the mode "batch" syncs the commit log before it acknowledges a write.
        return {**collect_promises(self), KEEPS_WRITES: self.commitlog_sync == "batch"}

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Yield the levels that apply if a read need not overlap a write, or another read.

        Two requests may have no replica in common if together they need no more than all replicas.
        Lightweight transactions protect registers in both cases.
        """
        replicas = self._replicas(topology)
        read_replicas = _count_required_replicas(self.read, replicas)
        write_replicas = _count_required_replicas(self.write, replicas)

        read_may_miss_write = read_replicas + write_replicas <= replicas
        if read_may_miss_write:
            registers = {} if self.lightweight_transactions else STALE_REGISTERS
            yield f"read={self.read} and write={self.write}", {**registers, **STALE_OTHERS}

        reads_may_be_disjoint = 2 * read_replicas <= replicas
        if reads_may_be_disjoint:
            registers = {} if self.lightweight_transactions else UNREPAIRED_REGISTERS
            yield f"read={self.read}", {**registers, **STALE_OTHERS}

        if replicas > 1:  # two concurrent reads may each lack an element that the other one has
            yield None, {"set": "eventual"}

    def find_release(self, home: str | None) -> str | None:
        return find_version(self._jar().name)

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Allow no earlier minor release, and one major release at a time."""
        old_series = parse_series(old)
        new_series = parse_series(new)
        return old_series <= new_series and new_series[0] <= old_series[0] + 1

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each node can read from all replicas, and so sees them as up."""

        def ask(node: str) -> None:
            # One row is enough, and it does not exist, so that this repairs nothing.
            query = f"SELECT key FROM {next(iter(TABLES))} WHERE key = 'rejoined'"
            with _session(topology.addresses[node], ANSWER_LIMIT_S * topology.pace) as session:
                session.execute(SimpleStatement(query, consistency_level=ConsistencyLevel.ALL))

        return _first_reason(topology, ask) is None

    def version(self, topology: Topology) -> str:
        with _session(topology.addresses[topology.nodes[0]], ANSWER_LIMIT_S) as session:
            row = session.execute("SELECT release_version FROM system.local").one()
        return f"Cassandra {row.release_version}"

    @property
    def admin_commands(self) -> Mapping[str, Command]:  # type: ignore[override]
        def nodetool(command: str, topology: Topology, node: str) -> object:
            java = (self._java(), *QUICK_START, "-cp", f"{self._jar().parent}/*")
            modules = () if self._is_before_4() else _module_options()
            argv = (*java, *modules, "org.apache.cassandra.tools.NodeTool", command, KEYSPACE)
            return topology.host(node).run(argv).stdout.decode(errors="replace")

        return {command: partial(nodetool, command) for command in ("flush", "compact", "repair")}

    def unsettled(self, topology: Topology) -> str | None:
        """Read everything from all replicas, which repairs the replicas that missed writes."""

        def ask(node: str) -> str | None:
            address = topology.addresses[node]
            limit_s = ANSWER_LIMIT_S * topology.pace
            try:
                with _session(address, limit_s) as session:
                    for table in TABLES:
                        query = f"SELECT * FROM {table}"
                        everywhere = SimpleStatement(query, consistency_level=ConsistencyLevel.ALL)
                        # Fetch all pages of the result, and discard them.
                        deque(session.execute(everywhere), maxlen=0)
            except (DriverException, NoHostAvailable) as error:
                return f"{node}: {error}"
            return None

        return _first_reason(topology, ask)

    @staticmethod
    def _replicas(topology: Topology) -> int:
        return min(REPLICAS, len(topology.nodes))


def _module_options() -> Sequence[str]:
    """Return the options with which Cassandra 4 and later may use Java's internals."""
    packages = OPENED_MODULES.split()
    return [
        f"--add-{access}={package}=ALL-UNNAMED"
        for package in packages
        for access in ("opens", "exports")
    ]


def _choose_java(host: Host, bundled: str | None) -> tuple[str, int]:
    """Return the path and version of a host's first Java that Cassandra 4 and later can use."""
    installed = host.run(("sh", "-c", LIST_JAVAS), check=False).stdout.decode().splitlines()
    unfit = set()
    for java in dict.fromkeys([bundled, *installed] if bundled else installed):
        said = host.run((java, "-version"), check=False).stderr
        if match := re.search(rb'version "(?:1\.)?(\d+)', said):
            if 11 <= (version := int(match[1])) <= 23:
                return java, version
            unfit.add(version)
    found = f"only Java {' and '.join(map(str, sorted(unfit)))}" if unfit else "none"
    message = f"Cassandra needs Java 11 to 23, and {host.node} has {found}"
    raise SetupError(message, advice="install openjdk-17-jre-headless or openjdk-21-jre-headless")


def _count_required_replicas(level: str, replicas: int) -> int:
    """Return how many replicas must answer at a consistency level."""
    return {"ONE": 1, "TWO": 2, "QUORUM": replicas // 2 + 1, "ALL": replicas}[level]


@contextmanager
def _session(address: str, limit_s: float, keyspace: str | None = KEYSPACE) -> Iterator[Session]:
    session = connect(address, limit_s, keyspace)
    try:
        yield session
    finally:
        close(session.cluster)


def _first_reason(topology: Topology, ask: Callable[[str], str | None]) -> str | None:
    """Ask each node for a reason to wait; return the first one, or that a node does not answer."""
    answers = ask_every_node(topology, ask, limit_s=2 * ANSWER_LIMIT_S)
    return silent(topology, answers) or next(filter(None, answers.values()), None)
