"""ZooKeeper as a system under test: Debian's package, in one ensemble of all nodes.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.
"""

import shlex
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.maven import MavenProject
from splitbrain.system_under_test.client.every_node import ask_every_node, silent
from splitbrain.system_under_test.databases.shared.database import Database, LevelsBySetting
from splitbrain.system_under_test.databases.shared.java import QUICK_START
from splitbrain.system_under_test.databases.shared.versions import (
    find_version,
    parse_series,
    parse_version,
)
from splitbrain.system_under_test.databases.zookeeper.client import DATA_TYPES, PORT, SESSION_S
from splitbrain.system_under_test.databases.zookeeper.members import change, members_of, server_line
from splitbrain.system_under_test.databases.zookeeper.replicas import read_replica

JARS = ("zookeeper", "slf4j-log4j12", "log4j-1.2")
ANSWER_LIMIT_S = 2.0
INIT_LIMIT = 10
"""The ticks that a follower may take to connect to a leader and catch up."""
SYNC_LIMIT = 5
"""The ticks of silence after which a leader and a follower give each other up."""
ELECTION_MARGIN = 1.5
"""The factor by which a failover may exceed the sum of the two limits. Both may run out in one
failover, and an election follows each of them."""

LOG4J = """log4j.rootLogger=INFO, CONSOLE
log4j.appender.CONSOLE=org.apache.log4j.ConsoleAppender
log4j.appender.CONSOLE.layout=org.apache.log4j.EnhancedPatternLayout
log4j.appender.CONSOLE.layout.ConversionPattern=%d{ISO8601} %-5p [%t:%C{1}] \\
    %m %throwable{1}%n%throwable
"""
LOGBACK = """<configuration>
  <appender name="CONSOLE" class="ch.qos.logback.core.ConsoleAppender">
    <encoder>
      <pattern>%d{ISO8601} %-5p [%t:%C{0}] %m %throwable{1}%n</pattern>
    </encoder>
  </appender>
  <root level="INFO"><appender-ref ref="CONSOLE" /></root>
</configuration>
"""
"""The logging configuration for upstream releases, which use Logback from 3.8 on."""
LEADER_IS_GONE = (
    r"Severe unrecoverable error.*"
    r'(?:java\.net\.SocketException|because "this\.learner\.sock" is null)'
)
"""What a follower logs when it loses its leader while sending it something.

This is harmless: the follower then looks for a new leader, as after any loss of its leader. The
null socket is ZOOKEEPER-4409, fixed in 3.9.3.
"""

WITH_STALE_READS: Mapping[str, str | None] = {
    "register": "ordered-sequential",
    "quorum-register": "eventual",
    "set": "eventual",
}
"""The consistency level of each workload with several servers. Reads may be stale even with `sync`,
because a leader that is cut off keeps answering `sync` until it notices the partition.
https://zookeeper.apache.org/doc/r3.8.0/zookeeperInternals.html ("Consistency Guarantees")."""


@dataclass(kw_only=True, eq=False)
class ZooKeeper(Database):
    """An ensemble of all nodes. Each server answers reads from its own state."""

    sync: bool = True
    """Whether a read first asks the server to catch up with the leader."""
    tick_ms: int = 2000
    """`tickTime`; a partitioned follower keeps serving for five more ticks."""
    heap_mb: int = 128
    """Java heap size of a server."""

    name = "zookeeper"
    can_transfer_leadership = False
    max_fill_bytes = 24 * 1024 * 1024  # all data is in the heap
    max_value_bytes = 100_000
    """A whole transaction must fit `jute.maxbuffer`, just under 1 MiB (Administrator's Guide)."""
    documentation = "https://zookeeper.apache.org/doc/r3.8.0/zookeeperInternals.html#sc_consistency"
    clients = DATA_TYPES
    packages = ("zookeeper",)
    packages_with_home = ("default-jre-headless",)
    releases = MavenProject("org.apache.zookeeper", "zookeeper", "zookeeper.xml")
    recovery_bound_s = 45.0
    failover_s = 10.0
    consistency_levels = {"queue": "fifo-queue"}
    kept_by_wipe = ("myid",)
    log_lines = LogLines(
        alarming=(
            "Severe unrecoverable error",
            "Unable to load database on disk",
            "exiting abnormally",
        ),
        ordinary=(LEADER_IS_GONE,),
    )

    def stores_texts(self, vocabulary: Vocabulary) -> bool:
        """Return False for sets and queues, whose elements are the names of znodes."""
        return "add" not in vocabulary and "enqueue" not in vocabulary

    def install(self, host: Host, topology: Topology) -> None:
        lines = [
            f"tickTime={self.tick_ms}",
            f"initLimit={INIT_LIMIT}",
            f"syncLimit={SYNC_LIMIT}",
            f"dataDir={self.data}",
            "maxClientCnxns=0",
            "admin.enableServer=false",
            "4lw.commands.whitelist=mntr",
            "reconfigEnabled=true",
            "skipACL=yes",  # otherwise only an administrator may change members
        ]
        servers = [server_line(node, topology) for node in topology.nodes]
        if self._is_before_3_5():  # the address for clients has settings of its own
            servers = [line.partition(";")[0] for line in servers]
            lines += [f"clientPort={PORT}", f"clientPortAddress={topology.addresses[host.node]}"]
        # Release 3.4 may have written no snapshot yet, and later ones start on such data only with
        # this setting ("Upgrade FAQ"). 3.4 ignores it, and an upgrade keeps the file.
        if self._is_before_3_5() or self._has_logs_without_snapshot(host):
            lines.append("snapshot.trust.empty=true")
        self.write_config(host, "zoo.cfg", [*lines, *servers])
        host.put(LOG4J.encode(), f"{self.config}/log4j.properties")
        host.put(LOGBACK.encode(), f"{self.config}/logback.xml")
        host.put(f"{topology.nodes.index(host.node) + 1}\n".encode(), f"{self.data}/myid")

    def _has_logs_without_snapshot(self, host: Host) -> bool:
        names = host.run(["ls", f"{self.data}/version-2"], check=False).stdout
        return b"log." in names and b"snapshot." not in names

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """A majority serves (Administrator's Guide), given time for `syncLimit` and `initLimit`."""
        # Promise to survive the loss of a minority only if a failover fits into the recovery bound.
        timeouts_s = (SYNC_LIMIT + INIT_LIMIT) * self.tick_ms / 1000
        return "minority" if ELECTION_MARGIN * timeouts_s <= self.recovery_bound_s else 0

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        argv = (
            "/usr/bin/java",
            f"-Xmx{self.heap_mb}m",
            *QUICK_START,
            "-Dzookeeper.jmx.log4j.disable=true",
            "-cp",
            ":".join([self.config, *self._jars()]),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            f"{self.config}/zoo.cfg",
        )
        return [self.daemon(topology, *argv, port=PORT, ready_s=60.0)]

    def _jars(self) -> Sequence[str]:
        """Return the entries of Java's class path. Raises: UsageError if the home has no jars."""
        if self.home is None:
            return [f"/usr/share/java/{jar}.jar" for jar in JARS]
        if not [*Path(self.home, "lib").glob("zookeeper-[0-9]*.jar")]:
            message = f"{self.home} has no lib/zookeeper-VERSION.jar"
            raise UsageError(message, advice="name the directory of an unpacked binary release")
        return [f"{self.home}/lib/*"]

    def _is_before_3_5(self) -> bool:
        return self.home is not None and any(Path(self.home, "lib").glob("zookeeper-3.[0-4].*.jar"))

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        return {
            "sync": self.sync,
            # Shared by the clients: the newest transaction id that each session has seen.
            "seen": {},
            # Whether the server can return a znode's metadata when it creates the znode.
            "has_create2": not self._is_before_3_5(),
            # A server limits the timeout of a session to 20 ticks.
            "session_s": min(SESSION_S, 20 * self.tick_ms / 1000),
        }

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the levels of reads; a single server is linearizable."""
        if len(topology.nodes) > 1:
            yield None, WITH_STALE_READS

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        states = _states(topology, enough=_leads)
        return tuple(node for node, state in states.items() if _leads(state))

    def can_change_members(self, topology: Topology) -> bool:
        """The command `reconfig` exists from release 3.5 on."""
        return not self._is_before_3_5()

    def members(self, topology: Topology) -> tuple[str, ...]:
        return members_of(topology)

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        return change(topology, wish, node)

    read_replica = staticmethod(read_replica)

    def find_release(self, home: str | None) -> str | None:
        jars = Path(home, "lib") if home else Path("/usr/share/java")
        return find_version(next(jars.glob("zookeeper-[0-9]*.jar")).name)

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Allow no earlier minor release, and 3.5 or later only from 3.4.6 on."""
        if parse_version(old) < (3, 4, 6) and parse_series(new) >= (3, 5):
            return False
        return parse_series(old) <= parse_series(new)

    def advise_against_upgrade(self, old: str, new: str) -> str | None:
        if parse_series(old) < (3, 5) <= parse_series(new) and parse_version(new) < (3, 5, 6):
            return "before 3.5.6, ZooKeeper cannot start on data of 3.4 without a snapshot"
        return None

    def version(self, topology: Topology) -> str:
        state = next(iter(_states(topology).values()))
        return f"ZooKeeper {state['zk_version'].partition('-')[0]}"

    def survives_wipe(self, topology: Topology) -> bool:
        """Return whether a server may lose its data, which it then fetches from the others.

        The Administrator's Guide advises wiping a damaged server, if all others are up.
        """
        return len(topology.nodes) >= 3

    @property
    def admin_commands(self) -> Mapping[str, str]:  # type: ignore[override]
        """Purging deletes all but the last three snapshots, and the logs before them."""
        java = ("/usr/bin/java", "-cp", ":".join([self.config, *self._jars()]))
        purge = ("org.apache.zookeeper.server.PurgeTxnLog", self.data, "-n", "3")
        return {"purge": shlex.join((*java, *purge))}

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether all other servers are in sync with one leader."""
        return self.unsettled(topology) is None

    def unsettled(self, topology: Topology) -> str | None:
        states = _states(topology)
        if (reason := silent(topology, states)) or len(topology.nodes) == 1:
            return reason
        leading = [state for state in states.values() if state["zk_server_state"] == "leader"]
        if len(leading) != 1:
            return f"{len(leading)} servers lead"
        missing = len(topology.nodes) - 1 - int(float(leading[0]["zk_synced_followers"]))
        return f"{missing} servers do not follow the leader" if missing else None


def _leads(state: Mapping[str, str]) -> bool:
    return state.get("zk_server_state") in ("leader", "standalone")


def _states(
    topology: Topology, enough: Callable[[Mapping[str, str]], bool] | None = None
) -> Mapping[str, Mapping[str, str]]:
    """Return the answer of each serving server to the status command `mntr`.

    enough: once an answer passes this test, the other servers are awaited only briefly.
    """

    def ask(node: str) -> Mapping[str, str]:
        with socket.create_connection(
            (topology.addresses[node], PORT), timeout=ANSWER_LIMIT_S
        ) as connection:
            connection.sendall(b"mntr")
            text = connection.makefile("rb").read().decode(errors="replace")
        return dict(row.split("\t", 1) for row in text.splitlines() if "\t" in row)

    states = ask_every_node(topology, ask, limit_s=ANSWER_LIMIT_S, enough=enough)
    return {node: state for node, state in states.items() if "zk_server_state" in state}
