"""Clients of MySQL, one for each data type, on the same tables as those of MariaDB.

`run` sends a statement to the primary, and `query` sends it to the node that is chosen for reads.
The base class sets `has_changed` once an operation has sent a request that may change data.
"""

import contextlib
import socket
import time
from collections.abc import Iterator, Mapping
from typing import ClassVar

import pymysql

from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.databases.galera.client import Connection, MariaClient
from splitbrain.system_under_test.databases.shared.sql import Lists, Rows, sql_clients

MEMBERS = """
    select member_host, member_state, member_role
    from performance_schema.replication_group_members
"""


class NoPrimaryError(Exception):
    """No node that answers knows a primary that is online."""


class ReplicaConnection(Connection):
    """A connection for reads to the client's own node, with one for writes to the primary."""

    primary: Connection

    def close(self) -> None:
        with contextlib.suppress(Exception):
            self.primary.close()
        super().close()


class MySqlClient(MariaClient):
    """Talks to the primary of a group.

    reads_own: it reads from its own node instead.
    """

    # All these errors mean that the operation had no effect. After MOVED and ABSENT, unlike after
    # REFUSED, the client must also connect anew.
    codes: ClassVar = {
        1049: Meaning.ABSENT,  # no such database
        1146: Meaning.ABSENT,  # no such table
        1062: Meaning.REFUSED,  # duplicate row
        1205: Meaning.REFUSED,  # lock wait timeout
        1213: Meaning.REFUSED,  # deadlock
        1290: Meaning.MOVED,  # the server is read-only: it is not the primary
        # Group replication reports these four errors when a transaction begins.
        3796: Meaning.MOVED,
        3797: Meaning.MOVED,
        3798: Meaning.MOVED,
        3799: Meaning.MOVED,
    }
    # MySQL's syntax for an upsert, and for the new value of the column `{}` in it.
    on_conflict = "as new on duplicate key update"
    inserted = "new.{}"

    def __init__(
        self,
        addresses: Mapping[str, str],
        settings: Mapping[str, str | int],
        *,
        locks_balances: bool = False,
        lists: Lists = "value",
        reads_own: bool = False,
    ) -> None:
        super().__init__(addresses, settings, locks_balances=locks_balances, lists=lists)
        self._reads_own = reads_own
        self._primary: str | None = None

    def connect(self, timeout_s: float) -> Connection:
        if len(self.addresses) == 1:
            return super().connect(timeout_s)
        deadline_s = time.monotonic() + timeout_s
        self._primary = self._find_primary(deadline_s)
        address = self.addresses[self._primary]
        primary = Connection(address, _left_s(deadline_s), **self._settings)
        if not self._reads_own:
            return primary
        try:
            replica = ReplicaConnection(self.address, _left_s(deadline_s), **self._settings)
        except BaseException:
            primary.close()
            raise
        replica.primary = primary
        return replica

    def _find_primary(self, deadline_s: float) -> str:
        """Ask one node after another which node is the primary, starting with the client's own."""
        nodes = [*self.addresses]
        own_index = nodes.index(self.node)
        for node in (*nodes[own_index:], *nodes[:own_index]):
            with contextlib.suppress(OSError, pymysql.MySQLError, NoPrimaryError):
                # The limit applies to each step of connecting separately, so it is only a part of
                # the remaining time.
                limit_s = _left_s(deadline_s) / 4
                with contextlib.closing(Connection(self.addresses[node], limit_s)) as connection:
                    address = primary_of(connection)
                return next(node for node in nodes if self.addresses[node] == address)
        raise NoPrimaryError

    def served_by(self) -> str | None:
        """Return the primary if it served the operation, or None for the client's own node."""
        return self._primary if self.has_changed or not self._reads_own else None

    def limit(self, connection: Connection, timeout_s: float) -> None:
        super().limit(connection, timeout_s)
        super().limit(_writer(connection), timeout_s)

    def run(self, connection: Connection, statement: str, *values: str | int) -> tuple[int, Rows]:
        return super().run(_writer(connection), statement, *values)

    def query(self, connection: Connection, statement: str, *values: str | int) -> Rows:
        return super().run(connection, statement, *values)[1]

    @contextlib.contextmanager
    def transaction(
        self, connection: Connection, *, read_only: bool = False
    ) -> Iterator[Connection]:
        chosen = connection if read_only else _writer(connection)
        with super().transaction(chosen, read_only=read_only) as session:
            yield session


def _writer(connection: Connection) -> Connection:
    """Return the connection to the primary, which takes the writes."""
    return connection.primary if isinstance(connection, ReplicaConnection) else connection


def _left_s(deadline_s: float) -> float:
    return max(0.001, deadline_s - time.monotonic())


def primary_of(connection: Connection) -> str:
    """Return the address of the primary that a node reaches. Raises: NoPrimaryError."""
    for address, state, role in connection.run(MEMBERS)[1]:
        if role == "PRIMARY" and state == "ONLINE":
            return socket.gethostbyname(str(address))  # pods report their names
    raise NoPrimaryError


DATA_TYPES = sql_clients(MySqlClient)
