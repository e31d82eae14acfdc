"""MariaDB as a system under test: Debian's packages, all nodes in one Galera cluster.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.

Galera's own settings and status variables begin with `wsrep`. Its *primary component* is the part
of the cluster that has a quorum.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.replica import Replica
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.system_under_test.client.every_node import ask_every_node, silent
from splitbrain.system_under_test.client.home import program_directory
from splitbrain.system_under_test.databases.galera import admin
from splitbrain.system_under_test.databases.galera.client import (
    DATA_TYPES,
    MAX_VALUE_BYTES,
    PORT,
    USER,
    Connection,
    stores_texts,
)
from splitbrain.system_under_test.databases.galera.replicas import replica_of
from splitbrain.system_under_test.databases.shared.database import (
    Database,
    LevelsBySetting,
    package_file,
)
from splitbrain.system_under_test.databases.shared.sql import (
    Lists,
    initial_accounts,
    require_ordered,
)
from splitbrain.system_under_test.databases.shared.versions import ask_version, parse_series

LIBRARY = "libgalera_smm.so"
ANSWER_LIMIT_S = 5.0
WAIT_FOR_READS = 1
"""The bit of `wsrep_sync_wait` that makes reads wait for all earlier commits of the cluster."""
WAIT_FOR_UPDATES = 2
"""The bit that makes updates and deletes wait too, so that they find rows from other nodes."""

WITH_STALE_READS: Mapping[str, str | None] = {
    "register": "sequential",
    "set": "eventual",
    "quorum-register": "eventual",
    "monotonic": "session",
    "counter": "eventual",
    "deletions": None,
}
"""Levels when each node answers reads from what it has applied so far."""


@dataclass(kw_only=True, eq=False)
class Galera(Database):
    """A multi-primary database; with a single node it is MariaDB without Galera."""

    isolation: Literal["read-uncommitted", "read-committed", "repeatable-read", "serializable"] = (
        "repeatable-read"
    )
    """Isolation level of transactions."""
    lists: Lists = "value"
    """How `list-append` keeps a list: in one value, or as rows whose scans can show phantoms."""
    sync_wait: int = 7
    """`wsrep_sync_wait`, which kinds of statements wait for all earlier commits of the cluster; 7:
    all."""
    flush: Literal[0, 1, 2] = 1
    """`innodb_flush_log_at_trx_commit`; 1: every commit is synced."""
    snapshot_isolation: bool | None = None
    """`innodb_snapshot_isolation`, which rejects writes to rows that were changed since they were
    read; None: the server's default. That is on since MariaDB 11.6.2."""
    locking_reads: bool = True
    """Transfers lock the balances that they read, unless the isolation level protects them."""

    name = "galera"
    max_value_bytes = MAX_VALUE_BYTES
    stores_texts = staticmethod(stores_texts)
    documentation = "https://galeracluster.com/library/documentation/isolation-levels.html"
    clients = DATA_TYPES
    needed_memory_mb = 120
    usual_nodes = 3
    packages = ("mariadb-server", "galera-4", "rsync")
    packages_with_home = ("galera-4", "rsync")
    recovery_bound_s = 60.0
    tolerates = "minority"
    # A node that has just recovered cannot help in the next failover: it counts towards the quorum
    # only once it has rejoined.
    tolerates_after_faults = False
    failover_s = 6.0
    admin_commands = admin.commands(USER)
    log_lines = LogLines(
        alarming=("Inconsistent by consensus", r"\[ERROR\] InnoDB: .*corrupt", r"got signal \d+")
    )

    def install(self, host: Host, topology: Topology) -> None:
        self.write_config(host, "my.cnf", ["[mysqld]", *self._settings(host.node, topology)])
        self.write_config(host, "schema.sql", _schema())
        self.install_script(host, __package__, "start.sh")
        self.install_script(host, __package__, "choose_first.py")

    def _settings(self, node: str, topology: Topology) -> Sequence[str]:
        address = topology.addresses[node]
        lines = [
            f"datadir = {self.data}/data",
            "socket = /tmp/mariadb.sock",
            "pid-file = /tmp/mariadb.pid",
            f"bind-address = {address}",
            f"port = {PORT}",
            "skip-name-resolve",
            "performance_schema = OFF",
            "innodb_buffer_pool_size = 64M",
            "innodb_log_file_size = 32M",
            "innodb_autoinc_lock_mode = 2",
            "binlog_format = ROW",
            f"innodb_flush_log_at_trx_commit = {self.flush}",
        ]
        if self.snapshot_isolation is not None:
            lines.append(
                f"innodb_snapshot_isolation = {'ON' if self.snapshot_isolation else 'OFF'}"
            )
        if len(topology.nodes) == 1:
            return lines
        provider = {
            "gcache.size": "32M",
            "gmcast.listen_addr": f"tcp://{address}:4567",
            "evs.keepalive_period": "PT0.5S",
            "evs.suspect_timeout": "PT2S",
            "evs.inactive_timeout": "PT4S",
            "evs.install_timeout": "PT4S",
        }
        return [
            *lines,
            "wsrep_on = ON",
            "wsrep_cluster_name = splitbrain",
            f"wsrep_cluster_address = gcomm://{','.join(topology.addresses.values())}",
            f"wsrep_node_address = {address}",
            f"wsrep_node_name = {node}",
            "wsrep_sst_method = rsync",
            "wsrep_slave_threads = 2",
            f'wsrep_provider_options = "{";".join(f"{k}={v}" for k, v in provider.items())}"',
        ]

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the MariaDB daemon, which exits when it has lost the other nodes for long."""
        first = topology.nodes[0]
        is_alone = len(topology.nodes) == 1
        # For start.sh: the first node bootstraps the cluster, and the others join it.
        role = "alone" if is_alone else "first" if node == first else "joins"
        if self.home is not None:
            program_directory(self.home, ("mariadbd",))  # raises if the program is missing
        return [
            self.daemon(
                topology,
                *(f"{self.config}/start.sh", self.data, self.config, role),
                topology.addresses[node],
                ",".join(topology.addresses.values()),
                self._find_library(),
                *(() if self.home is None else (self.home,)),
                name="mariadb",
                port=PORT,
                ready_line=None if is_alone else "Synchronized with group, ready for connections",
                ready_s=90.0,
                restarts=True,
            )
        ]

    def _find_library(self) -> str:
        """Return the path of Galera itself: in the home if it is there, or else Debian's."""
        libraries = [] if self.home is None else [*Path(self.home, "lib").rglob(LIBRARY)]
        return str(next(iter(libraries), f"/usr/lib/galera/{LIBRARY}"))

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        settings: dict[str, str | int] = {"tx_isolation": self.isolation}
        if len(topology.nodes) > 1:
            settings["wsrep_sync_wait"] = self.sync_wait
        locks_balances = self.locking_reads and self.isolation != "serializable"
        return {
            "settings": settings,
            # This rejects lists=rows with read-uncommitted, which would count rolled-back rows.
            "lists": require_ordered(self.lists, self.isolation),
            "locks_balances": locks_balances,
        }

    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        """Return the guarantee for a workload.

        With `read-uncommitted`, only `list-append` has a level that can be checked.
        """
        if self.isolation == "read-uncommitted" and workload != "list-append":
            return Guarantee(None, f"isolation={self.isolation}")
        return super().guarantee(workload, topology)

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the levels with these settings, alone or with Galera.

        Isolation levels: https://mariadb.com/docs/server/reference/sql-statements/transactions.
        Between nodes: https://galeracluster.com/library/documentation/isolation-levels.html.
        """
        is_cluster = len(topology.nodes) > 1
        level, setting = self._choose_transaction_level(is_cluster=is_cluster)
        has_snapshots = self.isolation != "read-committed"
        long_fork = "snapshot-isolation" if has_snapshots else None
        yield setting, {"list-append": level, "long-fork": long_fork}
        if level == "read-committed" and not self.locking_reads:
            yield f"{setting} and locking_reads=false", {"bank": None}
        if is_cluster and not self.sync_wait & WAIT_FOR_READS:
            yield f"sync_wait={self.sync_wait}", WITH_STALE_READS
        if is_cluster and not self.sync_wait & WAIT_FOR_UPDATES:
            yield f"sync_wait={self.sync_wait}", {"register": "sequential", "deletions": None}

    def _choose_transaction_level(self, *, is_cluster: bool) -> tuple[str, str]:
        """Return the isolation level of transactions, and the setting that causes it.

        With `repeatable-read`, reads use a snapshot while writes change newer rows, so that
        transactions which do both get no more than `read-committed`. `serializable` holds only
        between transactions of the same node.
        """
        setting = f"isolation={self.isolation}"
        if self.isolation == "serializable" and not is_cluster:
            return "strict-serializable", setting
        if self.isolation == "repeatable-read" and self.snapshot_isolation and not is_cluster:
            return "strong-snapshot-isolation", "snapshot_isolation=true"
        is_dirty = self.isolation == "read-uncommitted"
        return "read-uncommitted" if is_dirty else "read-committed", setting

    def read_replica(self, topology: Topology, node: str) -> Replica:
        position_query = (
            "show status where variable_name rlike 'wsrep_(local_state_uuid|last_committed)'"
        )
        return replica_of(topology, node, position_query, wsrep_sync_wait=0)

    def find_release(self, home: str | None) -> str | None:
        folder = "/usr/sbin" if home is None else program_directory(home, ("mariadbd",))
        return ask_version(f"{folder}/mariadbd")

    def supports_upgrade(self, old: str, new: str) -> bool:
        """MariaDB has no downgrade to an earlier major release, such as from 11.4 to 10.11."""
        return parse_series(old) <= parse_series(new)

    def version(self, topology: Topology) -> str:
        address = next(iter(topology.addresses.values()))
        with closing(Connection(address, ANSWER_LIMIT_S)) as connection:
            rows = connection.run("select version()")[1]
        return f"MariaDB {str(rows[0][0]).partition('-')[0]}"

    def unsettled(self, topology: Topology) -> str | None:
        states = _read_states(topology)
        if reason := _check_membership(topology, states):
            return reason
        if len(topology.nodes) == 1:
            return None

        last_commits = {state["wsrep_last_committed"] for state in states.values()}
        # A lagging node matters only if its reads do not wait for earlier commits.
        lags = len(last_commits) > 1 and not self.sync_wait & WAIT_FOR_READS
        return "the nodes have applied different transactions" if lags else None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each node is synced, in a primary component of all nodes."""
        return _check_membership(topology, _read_states(topology)) is None


def _read_states(topology: Topology) -> Mapping[str, Mapping[str, str]]:
    """Return Galera's status variables from each node that answers."""

    def ask(node: str) -> Mapping[str, str]:
        with closing(Connection(topology.addresses[node], ANSWER_LIMIT_S)) as connection:
            return dict(connection.run("show status like 'wsrep_%%'")[1])

    return ask_every_node(topology, ask, limit_s=ANSWER_LIMIT_S)


def _check_membership(topology: Topology, states: Mapping[str, Mapping[str, str]]) -> str | None:
    """Describe a node that does not answer or is not a full member; None if there is none."""
    if reason := silent(topology, states):
        return reason
    if len(topology.nodes) == 1:  # a single node runs without Galera
        return None

    for node, state in states.items():
        size = state["wsrep_cluster_size"]
        component_status = state["wsrep_cluster_status"]
        if component_status != "Primary" or size != str(len(topology.nodes)):
            return f"{node} is in a {component_status} component of {size}"
        if state["wsrep_local_state_comment"] != "Synced":
            return f"{node} is {state['wsrep_local_state_comment']}"
    return None


def _schema() -> Sequence[str]:
    """Return the statements that create the database before its first start."""
    return [
        f"create database {USER};",
        f"use {USER};",
        package_file(__package__, "schema.sql").decode(),
        f"insert into account values {initial_accounts()};",
        "flush privileges;",
        f"create user '{USER}'@'%' identified by '';",
        f"grant all on *.* to '{USER}'@'%';",
    ]
