"""Any server that speaks the protocol of MySQL.

The clients are those of the included database. The base class `KnownProtocol` points them at the
user's server, and documents the methods here. Where a workload's consistency level is None, nothing
is promised to it.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from msgspec import Meta
from pymysql import MySQLError

from splitbrain.core.host import Topology
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.databases.galera import client
from splitbrain.system_under_test.databases.galera.client import Connection
from splitbrain.system_under_test.databases.shared.database import LevelsBySetting, package_file
from splitbrain.system_under_test.databases.shared.sql import (
    Lists,
    initial_accounts,
)
from splitbrain.system_under_test.protocols.protocol import KnownProtocol, Port

_CODES = {1046: Meaning.ABSENT, 1290: Meaning.MOVED}
"""Error 1046 means that no database is selected, and 1290 that the server is read-only."""


@dataclass(kw_only=True, eq=False)
class MySqlProtocol(KnownProtocol):
    """Our clients of MySQL and MariaDB: `client = MySqlProtocol(port=3306, user="app")`."""

    port: Port = client.PORT
    user: str | None = "root"
    database: Annotated[str, Meta(pattern=r"^[\w-]+$")] = "splitbrain"
    """The database for the tables, which is created unless it exists."""
    isolation: Literal["read committed", "repeatable read", "serializable"] = "repeatable read"
    """Isolation level of every transaction."""
    lists: Lists = "value"
    """How `list-append` keeps a list: in one value, or as rows whose scans can show phantoms."""

    name = "mysql-protocol"
    usual_value_bytes = client.MAX_VALUE_BYTES
    stores_texts = staticmethod(client.stores_texts)
    clients = client.DATA_TYPES

    def driver_settings(self) -> Mapping[str, Any]:
        tls = {"ssl_disabled": False, "ssl": {"check_hostname": False}} if self.tls else {}
        # None overrides the client's default database and `init_command`. `start_session` does
        # their work instead, and tolerates what a server lacks.
        login = {"user": self.user, "password": self.password or "", "database": None}
        return {"port": self.port, "init_command": None, **login, **tls}

    def connect(self, address: str, timeout_s: float) -> Connection:
        return Connection(address, timeout_s)

    def start_session(self, connection: Connection) -> bool:
        """Configure a new session, and return whether the node accepts writes."""
        connection.run(f"set session transaction isolation level {self.isolation}")
        with suppress(MySQLError):  # another storage engine has no such variable
            connection.run(f"set session innodb_lock_wait_timeout = {client.LOCK_WAIT_S}")
        with suppress(MySQLError):  # otherwise a key that is too long may be cut off silently
            connection.run("set session sql_mode = concat(@@sql_mode, ',STRICT_ALL_TABLES')")
        with suppress(MySQLError):  # the database may not exist before `set_up` has run
            connection.run(f"use `{self.database}`")
        # `run` returns the number of rows, and the rows.
        rows = connection.run("show variables like 'read_only'")[1]
        return not any(value in ("ON", "1") for _, value in rows)

    def set_up(self, connection: Connection) -> None:
        if not connection.run("show databases like %s", self.database)[1]:
            connection.run(f"create database `{self.database}`")
        connection.run(f"use `{self.database}`")
        for line in package_file(client.__package__, "schema.sql").decode().splitlines():
            connection.run(line.replace("create table", "create table if not exists"))
        connection.run(f"insert ignore into account values {initial_accounts()}")

    def meaning(self, error: Exception) -> Meaning | None:
        return _CODES.get(error.args[0]) if isinstance(error, MySQLError) and error.args else None

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        return {
            "settings": {},
            "lists": self.lists,
            "locks_balances": self.isolation != "serializable",
        }

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Yield the isolation setting with the consistency level of each workload under it.

        With `repeatable read`, MySQL reads from a snapshot but writes to the newest rows. So
        transactions that do both get only `read-committed`.
        """
        level = "serializable" if self.isolation == "serializable" else "read-committed"
        long_fork = None if self.isolation == "read committed" else "snapshot-isolation"
        yield f"isolation={self.isolation}", {"list-append": level, "long-fork": long_fork}
