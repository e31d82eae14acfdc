"""Clients of MariaDB, one for each data type; `schema.sql` defines the tables.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or stream) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, ClassVar

import pymysql
from pymysql.constants import CLIENT

from splitbrain.core.operation import Vocabulary
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.databases.shared.sql import Lists, Rows, SqlClient, sql_clients

PORT = 3306
USER = "splitbrain"
LOCK_WAIT_S = 1
MAX_VALUE_BYTES = 65_533
"""A TEXT column has 65,535 bytes ("Data Type Storage Requirements"), and JSON adds quotes."""


def stores_texts(vocabulary: Vocabulary) -> bool:
    """Return whether values may be long texts. Set elements may not: they are in a primary key."""
    return "add" not in vocabulary


class Connection:
    """A connection in autocommit mode: outside of `begin`, each statement is its own transaction.

    deadline_s: when the current operation times out; PyMySQL has only a limit for each answer.
    settings: session variables.
    Raises: MySQLError when it cannot connect in time.
    """

    def __init__(self, address: str, timeout_s: float, **settings: str | int) -> None:
        # Keep lock waits short: the server notices that a client is gone only after its wait has
        # ended.
        variables = {"innodb_lock_wait_timeout": LOCK_WAIT_S, **settings}
        assignments = ", ".join(f"{name} = {value!r}" for name, value in variables.items())
        self.deadline_s = time.monotonic() + timeout_s
        driver_settings = settings_at(
            address,
            port=PORT,
            user=USER,
            database=USER,
            ssl_disabled=True,  # otherwise it reads all CA certificates, outside of any time limit
            init_command=f"set session {assignments}",
        )
        self._driver: Any = pymysql.connect(
            host=address,
            **driver_settings,
            autocommit=True,
            client_flag=CLIENT.FOUND_ROWS,  # an update to the same value counts its row too
            connect_timeout=timeout_s,
            read_timeout=timeout_s,
            write_timeout=timeout_s,
        )

    def run(self, statement: str, *values: str | int) -> tuple[int, Sequence[Any]]:
        """Run a statement; return the number of rows, and the rows that it selected.

        Raises: MySQLError, also when the deadline has passed.
        """
        left_s = max(0.001, self.deadline_s - time.monotonic())
        self._driver._read_timeout = self._driver._write_timeout = left_s  # noqa: SLF001
        with self._driver.cursor() as cursor:
            count = cursor.execute(statement, values)
            return count, cursor.fetchall()

    def close(self) -> None:
        """Close the connection; an open transaction is rolled back."""
        self._driver.close()


class MariaClient(SqlClient[Connection]):
    """Talks to one node.

    settings: session variables.
    locks_balances: whether transfers lock the balances that they read.
    lists: whether transactions store a list as one value or as several rows.
    """

    codes: ClassVar = {
        1020: Meaning.REFUSED,  # another transaction changed the row
        1047: Meaning.REFUSED,  # the node is in no primary component
        1049: Meaning.ABSENT,  # no such database
        1146: Meaning.ABSENT,  # no such table
        1062: Meaning.REFUSED,  # duplicate row
        1205: Meaning.REFUSED,  # lock wait timeout
        1213: Meaning.REFUSED,  # deadlock, or conflict with a transaction of another node
        1290: Meaning.REFUSED,  # the server is read-only
    }
    # MariaDB's syntax for upserts, and for referring to the newly inserted value of a column.
    on_conflict = "on duplicate key update"
    inserted = "values({})"
    # The update `v = v` does nothing, so duplicates are ignored. `insert ignore` is not used
    # because it would also truncate an element that is too long, and report success.
    add_element = "insert into element values (%s, %s) on duplicate key update v = v"

    def __init__(
        self,
        addresses: Mapping[str, str],
        settings: Mapping[str, str | int],
        *,
        locks_balances: bool = False,
        lists: Lists = "value",
    ) -> None:
        super().__init__(addresses)
        self._settings = settings
        self.locks_balances = locks_balances
        self.lists = lists

    def connect(self, timeout_s: float) -> Connection:
        return Connection(self.address, timeout_s, **self._settings)

    def limit(self, connection: Connection, timeout_s: float) -> None:
        connection.deadline_s = time.monotonic() + timeout_s

    def code(self, error: Exception) -> int | None:
        return error.args[0] if isinstance(error, pymysql.MySQLError) and error.args else None

    def run(self, connection: Connection, statement: str, *values: str | int) -> tuple[int, Rows]:
        return connection.run(statement, *values)

    @contextlib.contextmanager
    def transaction(
        self, connection: Connection, *, read_only: bool = False
    ) -> Iterator[Connection]:
        connection.run("begin")
        try:
            yield connection
            # Nothing can take effect before the commit is sent.
            self.has_changed = not read_only
            connection.run("commit")
        except BaseException:
            try:
                connection.run("rollback")  # otherwise the next `begin` would commit it
            except pymysql.MySQLError:
                with contextlib.suppress(pymysql.MySQLError):
                    connection.close()  # then the server rolls back
            raise


DATA_TYPES = sql_clients(MariaClient)
