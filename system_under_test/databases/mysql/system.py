"""MySQL as a system under test: a single server, or with more nodes a group with one primary.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` says which options weaken the guarantees. It yields pairs such as `("reads=own",
{"list-append": "read-atomic"})`: because of that option, the workload `list-append` is only checked
for `read-atomic`. If several pairs name a workload, the first one applies. The level None means
that nothing is promised to that workload.
"""

import io
import zipfile
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal

import pymysql

from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.replica import Replica
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.releases.conda import CondaPackage
from splitbrain.system_under_test.client.every_node import ask_every_node, leading_nodes, silent
from splitbrain.system_under_test.client.home import program
from splitbrain.system_under_test.databases import galera
from splitbrain.system_under_test.databases.galera import admin
from splitbrain.system_under_test.databases.galera.client import (
    MAX_VALUE_BYTES,
    PORT,
    USER,
    Connection,
    stores_texts,
)
from splitbrain.system_under_test.databases.galera.replicas import replica_of
from splitbrain.system_under_test.databases.mysql.client import DATA_TYPES, MEMBERS, primary_of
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
from splitbrain.system_under_test.databases.shared.stale_reads import STALE_READS
from splitbrain.system_under_test.databases.shared.versions import (
    ask_version,
    parse_series,
    parse_version,
)

GROUP_NAME = "5b1177b2-a1e0-4a66-9a0c-73706c697462"
PYTHON = "/usr/bin/python3"
ANSWER_LIMIT_S = 5.0
LONG_TERM_SERIES = ((5, 7), (8, 0), (8, 4), (9, 7))
WAITS_TO_READ = ("BEFORE", "BEFORE_AND_AFTER")
"""Levels of `group_replication_consistency` with which reads wait for all earlier commits."""


@dataclass(kw_only=True, eq=False)
class MySql(Database):
    """A SQL database; with more than one node they are a group, which elects a primary."""

    isolation: Literal["read-uncommitted", "read-committed", "repeatable-read", "serializable"] = (
        "repeatable-read"
    )
    """Isolation level of transactions."""
    lists: Lists = "value"
    """How `list-append` keeps a list: in one value, or as rows whose scans can show phantoms."""
    group_consistency: Literal[
        "EVENTUAL", "BEFORE_ON_PRIMARY_FAILOVER", "BEFORE", "AFTER", "BEFORE_AND_AFTER"
    ] = "BEFORE"
    """`group_replication_consistency`, what transactions wait for in a group."""
    reads: Literal["primary", "own"] = "primary"
    """Where clients of a group read: at the primary, or each at its own node."""
    settings: Sequence[str] = ()
    """Additional lines of my.cnf, such as "innodb_flush_log_at_trx_commit = 0"."""

    name = "mysql"
    max_value_bytes = MAX_VALUE_BYTES
    stores_texts = staticmethod(stores_texts)
    documentation = (
        "https://dev.mysql.com/doc/refman/9.6/en/innodb-transaction-isolation-levels.html"
    )
    clients = DATA_TYPES
    needed_memory_mb = 390
    usual_nodes = 1
    releases = CondaPackage("mysql-server")
    default_release = "9.6.0"
    recovery_bound_s = 60.0
    tolerates = "minority"
    tolerates_after_faults = False  # a node votes only once it has rejoined
    admin_commands = admin.commands("administrator")
    log_lines = LogLines(alarming=(r"\[ERROR\] .*\[InnoDB\].* corrupt", r"got signal \d+"))

    def install(self, host: Host, topology: Topology) -> None:
        self.write_config(host, "my.cnf", ["[mysqld]", *self._settings(host.node, topology)])
        self.write_config(host, "schema.sql", _schema())
        self.install_script(host, __package__, "start.sh")
        if len(topology.nodes) > 1:
            host.put(_member_program(), f"{self.config}/member.pyz")

    def _settings(self, node: str, topology: Topology) -> Sequence[str]:
        """Return the lines of my.cnf. The user's come last, and so take precedence."""
        address = topology.addresses[node]
        lines = [
            "user = root",
            f"datadir = {self.data}/data",
            "socket = /tmp/mysql.sock",
            "pid-file = /tmp/mysql.pid",
            f"bind-address = {address}",
            f"port = {PORT}",
            "mysqlx = OFF",
            "skip-name-resolve",
            "performance_schema = OFF",
            "innodb_buffer_pool_size = 64M",
            "innodb_redo_log_capacity = 32M",
        ]
        if len(topology.nodes) == 1:
            return [*lines, *self.settings]
        group = {
            "group_name": GROUP_NAME,
            # The daemon `mysql-member` (group_member.py) joins the group, also after errors, and
            # lifts `offline_mode`.
            "start_on_boot": "OFF",
            "ip_allowlist": ",".join(topology.addresses.values()),
            "message_cache_size": "128M",
            # Otherwise a node that fails delays all writes until it is removed from the group.
            "paxos_single_leader": "ON",
            # A node without a majority, or one that was expelled, refuses clients and joins again.
            "member_expel_timeout": 0,
            "unreachable_majority_timeout": round(8 * topology.pace),
            "autorejoin_tries": 0,
            "exit_state_action": "OFFLINE_MODE",
            # By default a node waits a minute if no other one sends it what it missed.
            "recovery_reconnect_interval": 1,
        }
        return [
            *lines,
            f"server_id = {topology.nodes.index(node) + 1}",
            f"report_host = {address}",
            "gtid_mode = ON",
            "enforce_gtid_consistency = ON",
            "super_read_only = ON",
            "offline_mode = ON",
            "plugin_load_add = group_replication.so",
            # `--initialize` loads no plug-ins, and would refuse their settings without "loose-".
            *(f"loose-group_replication_{name} = {value}" for name, value in group.items()),
            *self.settings,
        ]

    def _server(self) -> str:
        return program(self.home, ("mysqld",), "/usr/sbin/mysqld")

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return MySQL and, in a group, the program that keeps it there."""
        command = (f"{self.config}/start.sh", self._server(), self.data, self.config)
        server = self.daemon(topology, *command, port=PORT, ready_s=180.0, restarts=True)
        if len(topology.nodes) == 1:
            return [server]
        address = topology.addresses[node]
        member = self.daemon(
            topology,
            *(PYTHON, f"{self.config}/member.pyz", address, *topology.addresses.values()),
            name="mysql-member",
            data_dirs=(),
            ready=partial(_accepts_clients, address),
            ready_s=240.0,
        )
        return [server, member]

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        settings: dict[str, str] = {"transaction_isolation": self.isolation}
        if len(topology.nodes) > 1:
            settings["group_replication_consistency"] = self.group_consistency
        return {
            "settings": settings,
            "lists": require_ordered(self.lists, self.isolation),
            # Below serializable, a bank transfer must lock the balances that it reads.
            "locks_balances": self.isolation != "serializable",
            "reads_own": self.reads == "own",
        }

    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        """Return the guarantee for a workload.

        With `read-uncommitted`, only `list-append` has a level that can be checked.
        """
        if self.isolation == "read-uncommitted" and workload != "list-append":
            return Guarantee(None, f"isolation={self.isolation}")
        return super().guarantee(workload, topology)

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the levels of transactions, and those of reads that do not wait.

        With `repeatable-read`, reads use a snapshot while writes change newer rows, so that
        transactions which do both get no more than `read-committed`:
        https://dev.mysql.com/doc/refman/9.6/en/innodb-transaction-isolation-levels.html.
        Reads in a group:
        https://dev.mysql.com/doc/refman/9.6/en/group-replication-consistency-guarantees.html.
        """
        level_by_isolation = {
            "serializable": "strict-serializable",
            "read-uncommitted": "read-uncommitted",
        }
        level = level_by_isolation.get(self.isolation, "read-committed")
        if len(topology.nodes) > 1:
            yield from self._list_group_levels(is_serializable=self.isolation == "serializable")
        long_fork = None if self.isolation == "read-committed" else "snapshot-isolation"
        yield f"isolation={self.isolation}", {"list-append": level, "long-fork": long_fork}

    def _list_group_levels(self, *, is_serializable: bool) -> LevelsBySetting:
        """Yield the weaker levels of a group, in which a node may return older data than others.

        A primary that was cut off answers until it notices. Even reads that wait may differ: a
        secondary may show a transaction before its primary has committed it, and reads of the
        primary wait only for transactions that it received from others
        (`transaction_begin_sync_before_execution` in consistency_manager.cc).

        `list-append` is lowered only if transactions are serializable. With any other isolation
        level it gets at most `read-committed` anyway.
        """
        setting = f"group_consistency={self.group_consistency}"
        if self.group_consistency == "EVENTUAL":
            # A new primary may not have applied all that transactions rely on.
            lowered = {"list-append": "read-committed"} if is_serializable else {}
            yield setting, {**lowered, "long-fork": None}
        if self.reads == "own":
            # The primary may show concurrent transactions in another order than the group agreed
            # on, which the secondaries keep: https://bugs.mysql.com/bug.php?id=89195.
            lowered = {"list-append": "read-atomic"} if is_serializable else {}
            yield "reads=own", {**lowered, "long-fork": None}
        if self.group_consistency not in WAITS_TO_READ:
            lowered = {"list-append": "serializable"} if is_serializable else {}
            yield setting, {**STALE_READS, **lowered}
        elif self.reads == "own":
            yield "reads=own", {**STALE_READS, "quorum-register": "regular"}

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        if len(topology.nodes) == 1:
            return tuple(topology.nodes)

        def leads(node: str) -> bool:
            address = topology.addresses[node]
            with closing(Connection(address, ANSWER_LIMIT_S)) as connection:
                return primary_of(connection) == address

        return leading_nodes(topology, leads)

    def read_replica(self, topology: Topology, node: str) -> Replica:
        applied = "select @@global.gtid_executed"
        return replica_of(topology, node, applied, group_replication_consistency="EVENTUAL")

    def find_release(self, home: str | None) -> str | None:
        return ask_version(self._server())

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Skip no series with long-term support. Only those from 8.4 on allow an earlier patch."""
        old_series = parse_series(old)
        new_series = parse_series(new)
        if parse_version(new) < parse_version(old):
            return old_series == new_series and old_series in LONG_TERM_SERIES[2:]
        return not any(old_series < series < new_series for series in LONG_TERM_SERIES)

    def version(self, topology: Topology) -> str:
        address = next(iter(topology.addresses.values()))
        with closing(Connection(address, ANSWER_LIMIT_S)) as connection:
            return f"MySQL {connection.run('select version()')[1][0][0]}"

    def unsettled(self, topology: Topology) -> str | None:
        """Return which node does not answer, lacks others, or has not applied all transactions."""
        answers = _read_states(topology)
        # `silent` names the nodes that did not answer. A single server only has to answer.
        if (reason := silent(topology, answers)) or len(topology.nodes) == 1:
            return reason
        for node, (online, _) in answers.items():
            if online != len(topology.nodes):
                return f"{node} is in a group with {online} nodes online"
        applied = {transactions for _, transactions in answers.values()}
        return "the nodes have applied different transactions" if len(applied) > 1 else None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each node sees all members of the group online."""
        node_count = len(topology.nodes)
        online_counts = [online for online, _ in _read_states(topology).values()]
        return online_counts == [node_count] * node_count


def _read_states(topology: Topology) -> Mapping[str, tuple[int, str]]:
    """Return by node how many members it sees online, and which transactions it has applied."""

    def ask(node: str) -> tuple[int, str]:
        with closing(Connection(topology.addresses[node], ANSWER_LIMIT_S)) as connection:
            states = [state for _, state, _ in connection.run(MEMBERS)[1]]
            ((applied,),) = connection.run("select @@global.gtid_executed")[1]
            return states.count("ONLINE"), applied

    return ask_every_node(topology, ask, limit_s=ANSWER_LIMIT_S)


def _accepts_clients(address: str, host: Host) -> bool:  # noqa: ARG001 - connects as clients do
    """Return True if a node accepts clients. Raises: MySQLError while it is not in its group."""
    try:
        Connection(address, ANSWER_LIMIT_S).close()
    except pymysql.OperationalError as error:
        if error.args[0] != pymysql.constants.ER.ACCESS_DENIED_ERROR:  # a test's own password
            raise
    return True


def _schema() -> Sequence[str]:
    """Return the statements that create accounts and tables before the first start."""
    return [
        f"create database {USER};",
        f"use {USER};",
        package_file(galera.__name__, "schema.sql").decode(),
        f"insert into account values {initial_accounts()};",
        package_file(__package__, "accounts.sql").decode(),
    ]


def _member_program() -> bytes:
    """Return `group_member.py` with PyMySQL, as a program that Python runs on a node."""
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as packed:
        packed.writestr("__main__.py", package_file(__package__, "group_member.py"))
        library = Path(pymysql.__file__).parent
        for path in sorted(library.rglob("*.py")):
            packed.write(path, path.relative_to(library.parent))
    return archive.getvalue()
