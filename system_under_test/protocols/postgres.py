"""Any server that speaks the protocol of PostgreSQL.

The clients are those of the included database. The base class `KnownProtocol` points them at the
user's server, and documents the methods here. Where a workload's consistency level is None, nothing
is promised to it.
"""

import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, ClassVar

from psycopg import Error, IsolationLevel, errors, sql

from splitbrain.core.host import Topology
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.databases.postgres import client
from splitbrain.system_under_test.databases.postgres.client import Connections
from splitbrain.system_under_test.databases.postgres.system import TRANSACTIONS, Isolation
from splitbrain.system_under_test.databases.shared.database import LevelsBySetting, package_file
from splitbrain.system_under_test.databases.shared.sql import (
    Lists,
    initial_accounts,
)
from splitbrain.system_under_test.protocols.protocol import KnownProtocol, Port

_NO_EFFECT_STATES = ("40001", "40P01", "57P03", "0A", "23", "25", "42")
"""SQLSTATEs, or their first two characters, of statements that certainly had no effect.

In order: serialization failure, deadlock, cannot connect now, unsupported feature, violated
constraint, invalid transaction state, and syntax or access error. Other errors prove nothing: a
distributed server may report an unknown outcome as an ordinary error, such as 40003 or XX000."""


@dataclass(kw_only=True, eq=False)
class PostgresProtocol(KnownProtocol):
    """Our clients of PostgreSQL: `client = PostgresProtocol(port=5432, user="app")`."""

    port: Port = client.PORT
    user: str | None = client.USER
    database: str | None = None
    """By default it is named like the user."""
    schema: str | None = "splitbrain"
    """The schema that is created for the tables; None for a server that has no schemas."""
    isolation: Isolation = "serializable"
    """Isolation level of every transaction."""
    lists: Lists = "value"
    """How `list-append` keeps a list: in one value, or as rows whose scans can show phantoms."""

    name = "postgres-protocol"
    clients = client.DATA_TYPES
    # Nothing is promised to `mutex`, since the server releases a lock when its connection ends.
    levels: ClassVar = {"queue": "unordered-queue", "mutex": None}

    def driver_settings(self) -> Mapping[str, Any]:
        login = {"user": self.user, "password": self.password, "dbname": self.database}
        return {"port": self.port, "sslmode": "require" if self.tls else "disable", **login}

    def connect(self, address: str, timeout_s: float) -> Connections:
        connection = client.connect(address, timeout_s)
        connection.deadline_s = time.monotonic() + timeout_s
        # Turn off prepared statements.
        connection.prepare_threshold = None
        connection.isolation_level = IsolationLevel[self.isolation.upper().replace(" ", "_")]
        # The node names stay empty, since the base class records which node a client is using.
        return Connections(writer=connection, reader=connection, nodes=("", ""))

    def start_session(self, connection: Connections) -> bool:
        """Configure a new session, and return whether the node accepts writes.

        A compatible server may not know the read-only flag or the session's isolation level, so
        those errors are ignored.
        """
        self._run_schema_statement(connection, "set search_path to {}")
        with suppress(errors.ProgrammingError, errors.NotSupportedError):
            if connection.writer.execute("show transaction_read_only").fetchone() == ("on",):
                return False
        # psycopg sends the isolation level only with `begin`. This sets it for statements outside
        # of explicit transactions too.
        statement = f"set session characteristics as transaction isolation level {self.isolation}"
        with suppress(errors.ProgrammingError, errors.NotSupportedError):
            connection.writer.execute(statement.encode())
        return True

    def _run_schema_statement(self, connection: Connections, statement: str) -> None:
        """Run a statement with the schema's name in place of `{}`, unless there is no schema."""
        if self.schema is not None:
            connection.writer.execute(sql.SQL(statement).format(sql.Identifier(self.schema)))

    def set_up(self, connection: Connections) -> None:
        self._run_schema_statement(connection, "create schema if not exists {}")
        accounts = f"insert into account values {initial_accounts()} on conflict do nothing"
        for line in (
            *package_file(client.__package__, "schema.sql").splitlines(),
            accounts.encode(),
        ):
            # Skip what the server does not support. Most workloads still run without sequences, for
            # instance.
            with suppress(errors.FeatureNotSupported, errors.SyntaxError):
                connection.writer.execute(line)

    def meaning(self, error: Exception) -> Meaning | None:
        """Return UNKNOWN, or None to let the client classify an error that had no effect."""
        state = error.sqlstate if isinstance(error, Error) else None
        return (
            None if state is not None and state.startswith(_NO_EFFECT_STATES) else Meaning.UNKNOWN
        )

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        # Under `read committed`, another transaction may change the balances that a bank transfer
        # has read, so the transfer must lock them. The stronger levels need no such locks.
        needs_locks = self.isolation == "read committed"
        # The client's argument `connect` is unused, since it connects through this protocol.
        return {
            "connect": None,
            "lists": self.lists,
            "locks_balances": needs_locks,
            "stored_ids": True,  # each number taken from a sequence is also inserted into a table
        }

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return the isolation levels without real-time order, which SQL does not promise."""
        level = TRANSACTIONS[self.isolation].removeprefix("strict-").removeprefix("strong-")
        long_fork = None if self.isolation == "read committed" else "snapshot-isolation"
        yield f"isolation={self.isolation}", {"list-append": level, "long-fork": long_fork}
