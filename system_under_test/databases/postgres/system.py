"""PostgreSQL: the first node is the primary, the others are hot standbys that stream from it.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` says which options weaken the guarantees. It yields pairs such as `("reads=own",
{"list-append": "read-atomic"})`: because of that option, the workload `list-append` is only checked
for `read-atomic`. If several pairs name a workload, the first one applies. The level None means
that nothing is promised to that workload.
"""

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal

from splitbrain.core.host import Host, Topology
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.conda import CondaPackage
from splitbrain.system_under_test.client.every_node import ask_every_node, silent
from splitbrain.system_under_test.client.home import program_directory
from splitbrain.system_under_test.databases.postgres import admin
from splitbrain.system_under_test.databases.postgres.client import (
    DATA_TYPES,
    PORT,
    Connections,
    accepts_connections,
    connect,
)
from splitbrain.system_under_test.databases.postgres.replicas import read_replica
from splitbrain.system_under_test.databases.shared.database import (
    Database,
    LevelsBySetting,
    package_file,
)
from splitbrain.system_under_test.databases.shared.sql import (
    Lists,
    initial_accounts,
)
from splitbrain.system_under_test.databases.shared.stale_reads import STALE_READS
from splitbrain.system_under_test.databases.shared.versions import ask_version

PROGRAMS = ("postgres", "initdb", "pg_basebackup", "pg_isready")
_ANSWER_LIMIT_S = 1.0
_SCHEMA_LIMIT_S = 20.0

Isolation = Literal["read committed", "repeatable read", "serializable"]

TRANSACTIONS: Mapping[str, str] = {
    "serializable": "strict-serializable",
    "repeatable read": "strong-snapshot-isolation",
    "read committed": "read-committed",
}
"""Levels of transactions by isolation level. A snapshot includes all earlier commits, so real-time
order holds. https://www.postgresql.org/docs/current/transaction-iso.html"""

AT_STANDBYS: Mapping[str, str | None] = {
    **STALE_READS,
    "monotonic": "session",
    "list-append": "read-atomic",
    "long-fork": None,
}
"""Levels when each client writes to the primary and reads from its own standby, which shows the
data of some earlier moment: https://www.postgresql.org/docs/current/hot-standby.html.

Sessions do not read their own writes there, and a standby may apply two concurrent transactions in
another order than the primary showed them.
"""

ACCESS = (
    "local all all trust",
    "host all all 0.0.0.0/0 trust",
    "host replication all 0.0.0.0/0 trust",
)
SETTINGS: Mapping[str, str | int] = {
    "shared_buffers": "64MB",
    "max_connections": 100,
    "wal_level": "replica",
    "max_wal_senders": 10,
    "wal_keep_size": "256MB",
    "hot_standby": "on",
    "wal_receiver_timeout": "5s",
    "wal_sender_timeout": "5s",
    "wal_retrieve_retry_interval": "500ms",
    "deadlock_timeout": "100ms",
    "log_min_messages": "warning",
}


CRASHES = (r"\bPANIC:  ", r"server process \(PID \d+\) was terminated by signal (?:4|6|7|8|11)\b")
"""Log lines that report a crash; signal 9 is excluded, since faults and the kernel send it."""
END_OF_WAL = r"\bLOG:  invalid magic number 0000 in (?:log|WAL) segment"
"""Recovery has reached a page that was never written. That sounds like damage, but is normal."""


@dataclass(kw_only=True, eq=False)
class Postgres(Database):
    """A primary for transactions, and hot standbys to read from."""

    isolation: Isolation = "serializable"
    """Isolation level of every transaction."""
    lists: Lists = "value"
    """How `list-append` keeps a list: in one value, or as rows whose scans can show phantoms."""
    reads: Literal["primary", "own"] = "primary"
    """Where clients read: at the primary, or each at its own node, which may lag behind."""
    settings: Sequence[str] = ()
    """Additional lines of postgresql.conf, such as "synchronous_commit = off"."""
    mixed_commits: bool = False
    """Half of the clients do not wait until their commits are on disk, a choice that PostgreSQL
    gives to each session."""
    stored_ids: bool = False
    """A transaction that takes a number from a sequence also stores it, as `serial` columns do."""

    name = "postgres"
    max_value_bytes = 1_100_000
    """A field may have 1 GB (the appendix "PostgreSQL Limits")."""
    documentation = "https://www.postgresql.org/docs/current/transaction-iso.html"
    clients = DATA_TYPES
    packages = ["postgresql"]
    refuses_root = True
    releases = CondaPackage("postgresql")
    upgrade_order = "followers-first"  # "Log-Shipping Standby Servers", under "Planning"
    recovery_bound_s = 20.0
    # No service is promised while any node is down. That holds even with the failover manager
    # Patroni, which promotes a standby only if its data is recent enough.
    tolerates = 0
    consistency_levels = {"queue": "unordered-queue"}
    admin_commands = admin.COMMANDS
    log_lines = LogLines(alarming=CRASHES, ordinary=(END_OF_WAL,))
    goals = {"recovered after a crash": "database system was not properly shut down"}
    _stop_signal = "SIGINT"  # the fast shutdown; after SIGTERM it waits for its clients to leave

    def __post_init__(self) -> None:
        super().__post_init__()
        # Each new connection takes the next value as its `synchronous_commit`.
        self._commit_modes = itertools.cycle(("on", "off") if self.mixed_commits else ("on",))

    def find_release(self, home: str | None) -> str | None:
        if home is None:  # the hosts use the newest of Debian's packages
            servers = Path("/usr/lib/postgresql").glob("*/bin/postgres")
            return ask_version(str(max(servers, key=lambda server: float(server.parts[-3]))))
        return ask_version(f"{self._programs()}/postgres")

    def supports_upgrade(self, old: str, new: str) -> bool:
        """A server starts only on the data of its own major release."""
        # Before 10, a major release had two numbers, such as 9.6.
        numbers = 2 if old.startswith(("8.", "9.")) else 1
        return old.split(".")[:numbers] == new.split(".")[:numbers]

    # The values that a hunt may try for each option.
    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return isolation levels, frequent checkpoints, ids that survive a crash, and scans."""
        return {
            "isolation": ("repeatable read", "serializable"),
            "settings": (["checkpoint_timeout = 30s", "max_wal_size = 32MB"],),
            "stored_ids": (True,),
            **({"lists": ("rows",)} if workload == "list-append" else {}),
        }

    def install(self, host: Host, topology: Topology) -> None:
        self._install_programs(host)
        lines = [f"{name} = '{value}'" for name, value in self._settings(host).items()]
        lines += [f"port = {PORT}", "unix_socket_directories = '/tmp'", *self.settings]
        self.write_config(host, "postgresql.conf", lines)
        self.write_config(host, "pg_hba.conf", ACCESS)
        self.install_script(host, __package__, "start.sh")

    def _settings(self, host: Host) -> Mapping[str, str | int]:
        """Return `SETTINGS` by the names that the installed release knows."""
        supported_settings = host.run([f"{self._programs()}/postgres", "--describe-config"]).stdout
        settings = {**SETTINGS}
        # Older releases count segments of 16 MB instead, so 16 of them are the same 256 MB.
        if b"wal_keep_segments" in supported_settings:
            settings["wal_keep_segments"] = 16
            del settings["wal_keep_size"]
        return settings

    def _install_programs(self, host: Host) -> None:
        """Install the script that runs PostgreSQL's programs, and a link to installed ones."""
        self.install_script(host, __package__, "as-postgres.sh")
        if self.home is None:
            newest = (
                "find /usr/lib/postgresql -mindepth 2 -maxdepth 2 -name bin | sort -V | tail -n 1"
            )
            host.run(["sh", "-c", f'ln -sfn "$({newest})" {self.config}/bin'])

    def _programs(self) -> str:
        """Return the directory of PostgreSQL's programs on a host."""
        if self.home is None:
            return f"{self.config}/bin"
        return program_directory(self.home, PROGRAMS)

    def postgres_daemon(
        self, node: str, topology: Topology, *command: str, ports: Sequence[int] = (PORT,)
    ) -> DaemonSpec:
        """Return a daemon that runs a command as PostgreSQL's user, in the data directory."""
        return self.daemon(
            topology,
            *(f"{self.config}/as-postgres.sh", self._programs(), self.data, *command),
            ports=ports,
            ready=partial(answers, topology.addresses[node]),
            ready_s=90.0,
            # The first process ends the others in order, so that the shutdown is clean.
            stop_signal=self._stop_signal,
            stop_target="first",
        )

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        # Only a standby gets a further argument: the address of the primary.
        primary = () if node == topology.nodes[0] else (topology.addresses[topology.nodes[0]],)
        command = (f"{self.config}/start.sh", topology.addresses[node], *primary)
        return [self.postgres_daemon(node, topology, *command)]

    def after_start(self, topology: Topology) -> None:
        make_schema(topology.addresses[topology.nodes[0]], topology.pace)

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        setting = f"isolation={self.isolation}"
        is_read_committed = self.isolation == "read committed"
        transactions = {"list-append": TRANSACTIONS[self.isolation]}
        # The first level that is yielded for a workload applies. For `list-append`, read committed
        # is weaker than the level in `AT_STANDBYS`, so it has to come first.
        if is_read_committed:
            yield setting, transactions
        if self.reads == "own" and len(topology.nodes) > 1:
            yield "reads=own", AT_STANDBYS
        yield (
            setting,
            {**transactions, "long-fork": None if is_read_committed else "snapshot-isolation"},
        )

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        return {
            "connect": partial(self._connect, topology),
            # Only `read committed` does not protect the balances that a transfer has read.
            "locks_balances": self.isolation == "read committed",
            "stored_ids": self.stored_ids,
            "lists": self.lists,
        }

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        # `standbys` gives None for a node that is not a standby.
        return tuple(node for node, follows in standbys(topology).items() if follows is None)

    read_replica = staticmethod(read_replica)

    def version(self, topology: Topology) -> str:
        with connect(
            topology.addresses[topology.nodes[0]], _ANSWER_LIMIT_S * topology.pace
        ) as connection:
            row = connection.execute("show server_version").fetchone()
        return f"PostgreSQL {str((row or ['?'])[0]).partition(' ')[0]}"

    def unsettled(self, topology: Topology) -> str | None:
        streaming = standbys(topology)
        if reason := silent(topology, streaming):
            return reason
        for node, is_streaming in streaming.items():
            is_standby = is_streaming is not None
            if is_standby and not is_streaming:
                return f"{node} does not stream"
        return _check_replay(topology) if self.reads == "own" else None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether one node is the primary, and all others stream from it."""
        states = [*standbys(topology).values()]
        return states.count(None) == 1 and states.count(True) == len(topology.nodes) - 1

    def _connect(self, topology: Topology, node: str, timeout_s: float) -> Connections:
        """Connect to the first node for writes, and to the node chosen by `reads` for reads."""
        first = topology.nodes[0]
        writer = connect(
            topology.addresses[first],
            timeout_s,
            default_transaction_isolation=self.isolation,
            synchronous_commit=next(self._commit_modes),
        )
        if self.reads == "primary" or node == first:
            return Connections(writer=writer, reader=writer, nodes=(first, first))
        # A standby does not support serializable transactions.
        level = "repeatable read" if self.isolation == "serializable" else self.isolation
        try:
            reader = connect(
                topology.addresses[node], timeout_s, default_transaction_isolation=level
            )
        except BaseException:
            writer.close()
            raise
        return Connections(writer=writer, reader=reader, nodes=(first, node))


def answers(address: str, host: Host) -> bool:  # noqa: ARG001 - connects as clients do
    """Return whether a node accepts connections, even if a test has made it refuse our login."""
    return accepts_connections(address, _ANSWER_LIMIT_S)


def make_schema(address: str, pace: float) -> None:
    """Create the tables on a primary, and the accounts."""
    with connect(address, _SCHEMA_LIMIT_S * pace) as connection:
        connection.execute(package_file(__package__, "schema.sql"))
        accounts = f"insert into account values {initial_accounts()} on conflict do nothing"
        connection.execute(accounts.encode())


def _check_replay(topology: Topology) -> str | None:
    """Return a reason to wait if a standby lags behind, otherwise None.

    The primary's position in the WAL may keep moving. So all nodes are asked twice, and the second
    time each must have reached the highest position of the first time.
    """
    # Subtracting '0/0' turns the position into a number.
    question = """select (case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
        else pg_current_wal_flush_lsn() end) - '0/0'"""

    def ask(node: str) -> int:
        with connect(topology.addresses[node], _ANSWER_LIMIT_S * topology.pace) as connection:
            return int(connection.execute(question).fetchall()[0][0])

    before, now = (ask_every_node(topology, ask, limit_s=_ANSWER_LIMIT_S) for _ in range(2))
    late = [node for node, position in now.items() if position < max(before.values(), default=0)]
    reason = silent(topology, before) or silent(topology, now)
    return reason or (f"{late[0]} has not replayed everything" if late else None)


def standbys(topology: Topology) -> Mapping[str, bool | None]:
    """Return whether each responding node streams from its primary; None: it is not a standby."""
    question = """select pg_is_in_recovery(),
        exists (select from pg_stat_wal_receiver where status = 'streaming')"""

    def ask(node: str) -> bool | None:
        with connect(topology.addresses[node], _ANSWER_LIMIT_S * topology.pace) as connection:
            row = connection.execute(question).fetchone()
        assert row is not None
        is_standby, is_streaming = row
        return bool(is_streaming) if is_standby else None

    return ask_every_node(topology, ask, limit_s=_ANSWER_LIMIT_S)
