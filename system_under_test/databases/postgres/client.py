"""Clients of PostgreSQL, one for each data type; `schema.sql` defines the tables.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or stream) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import contextlib
import json
import logging
import socket
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar, cast

import psycopg
from psycopg import errors
from psycopg.abc import PQGen
from psycopg.conninfo import make_conninfo
from psycopg.pq import PGconn, Ping, TransactionStatus

from splitbrain.core.client import Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.shared.sql import Lists, Rows, SqlClient, sql_clients

PORT = 5432
USER = "postgres"
_LIBPQ_MIN_TIMEOUT_S = 2
_CANCEL_S = 1.0
_SEND_RETRIES = 3
_MESSAGES_PER_POLL = 100

# Silence psycopg, which logs a warning whenever a broken connection prevents a rollback.
logging.getLogger("psycopg").addHandler(logging.NullHandler())


class Connection(psycopg.Connection[tuple[Any, ...]]):
    """A connection with a deadline for every wait; psycopg has one only for connecting.

    cancels: ask the server to cancel a statement that times out, as many drivers do, instead of
        leaving it running.
    """

    deadline_s: float | None = None
    cancels: bool = False

    def wait[RV](self, gen: PQGen[RV], interval: float = 0.1, timeout: float | None = None) -> RV:
        """Wait for an answer, at most until the deadline."""
        if self.deadline_s is not None:
            left_s = max(0.001, self.deadline_s - time.monotonic())
            timeout = left_s if timeout is None else min(timeout, left_s)
        try:
            if timeout is None:  # then this also works with an older psycopg, which a test may pin
                return super().wait(gen, interval)
            return super().wait(gen, interval, timeout)
        except Exception:
            if self.cancels and self.pgconn.transaction_status == TransactionStatus.ACTIVE:
                self.cancel_safe(timeout=_CANCEL_S)
            raise


def connect(address: str, timeout_s: float, **settings: str | int) -> Connection:
    """Connect to a node; settings: session parameters.

    Raises: OSError or psycopg.Error when that does not succeed in time.
    """
    driver_settings = settings_at(address, port=PORT, user=USER, dbname=USER, sslmode="disable")
    # Test the port first, within the time limit: libpq waits at least two seconds if nothing
    # answers.
    socket.create_connection((address, driver_settings["port"]), timeout=timeout_s).close()
    escaped = {name: str(value).replace(" ", r"\ ") for name, value in settings.items()}
    options = (f"-c {name}={value}" for name, value in escaped.items())
    return Connection.connect(
        host=address,
        autocommit=True,
        connect_timeout=max(_LIBPQ_MIN_TIMEOUT_S, round(timeout_s)),
        options=" ".join(options),
        gssencmode="disable",
        **driver_settings,
    )


def accepts_connections(address: str, timeout_s: float) -> bool:
    """Return True if a node lets us in, or only rejects our login. Raises: as `connect` does."""
    try:
        connect(address, timeout_s).close()
    except psycopg.OperationalError:
        # Like pg_isready, this tells a rejected login from a server that is still starting.
        settings = settings_at(address, port=PORT, user=USER, dbname=USER)
        target = make_conninfo(host=address, connect_timeout=_LIBPQ_MIN_TIMEOUT_S, **settings)
        if PGconn.ping(target.encode()) != Ping.OK:
            raise
    return True


@dataclass(frozen=True, slots=True, kw_only=True)
class Connections:
    """The connections for writes and for reads, which may be the same or belong to two nodes."""

    writer: Connection
    reader: Connection
    nodes: tuple[str, str]
    """The node of `writer`, and that of `reader`."""

    def close(self) -> None:
        for connection in (self.writer, self.reader):
            with contextlib.suppress(Exception):
                connection.close()


class PostgresClient(SqlClient[Connections]):
    """Talks to the nodes that `connect` selects for its own node, within a time limit.

    An error of severity ERROR rolls the transaction back. FATAL and PANIC end the session, and a
    connection may break, while a commit is in progress: then the outcome is unknown.

    stored_ids: whether `Identifiers` also inserts each number into a table.
    """

    errors: ClassVar = {
        errors.ReadOnlySqlTransaction: Meaning.MOVED,
        errors.CannotConnectNow: Meaning.MOVED,
        errors.UndefinedTable: Meaning.ABSENT,
    }
    # PostgreSQL's syntax for an upsert, and for the new value of a column within one.
    on_conflict = "on conflict (k) do update set"
    inserted = "excluded.{}"

    def __init__(
        self,
        addresses: Mapping[str, str],
        connect: Callable[[str, float], Connections],
        *,
        locks_balances: bool = False,
        lists: Lists = "value",
        stored_ids: bool = False,
    ) -> None:
        super().__init__(addresses)
        self._connect = connect
        self.locks_balances = locks_balances
        self.lists = lists
        self.stored_ids = stored_ids

    def connect(self, timeout_s: float) -> Connections:
        return self._connect(self.node, timeout_s)

    def limit(self, connection: Connections, timeout_s: float) -> None:
        connection.writer.deadline_s = connection.reader.deadline_s = time.monotonic() + timeout_s

    def served_by(self) -> str | None:
        if self._connection is None:
            return None
        writer, reader = self._connection.nodes
        return writer if self.has_changed else reader

    def meaning(self, error: Exception) -> Meaning:
        meaning_by_type = super().meaning(error)
        if meaning_by_type is Meaning.UNKNOWN and isinstance(error, errors.Error):
            is_rolled_back = error.diag.severity_nonlocalized == "ERROR"
            return Meaning.REFUSED if is_rolled_back else meaning_by_type
        return meaning_by_type

    def run(self, connection: Connections, statement: str, *values: str | int) -> tuple[int, Rows]:
        return _execute(connection.writer, statement, *values)

    def query(self, connection: Connections, statement: str, *values: str | int) -> Rows:
        return _execute(connection.reader, statement, *values)[1]

    def _change_returning(self, connection: Connections, statement: str, *values: str) -> Any:  # noqa: ANN401
        """Run a statement that may change data, and return the one value that it selects."""
        _, rows = self.change(connection, statement, *values)
        return rows[0][0]

    @contextlib.contextmanager
    def transaction(
        self, connection: Connections, *, read_only: bool = False
    ) -> Iterator[Connections]:
        chosen = connection.reader if read_only else connection.writer
        with chosen.transaction():
            # All statements of the transaction must use one connection, whether they read or write.
            yield replace(connection, writer=chosen, reader=chosen)
            # Nothing can take effect before the commit, which is sent when this block ends.
            self.has_changed = not read_only


def _execute(connection: Connection, statement: str, *values: str | int) -> tuple[int, Rows]:
    cursor = connection.execute(statement, values)
    return cursor.rowcount, cursor.fetchall() if cursor.description else ()


class Identifiers(PostgresClient):
    """Numbers from a sequence."""

    def generate(self, connection: Connections, _: Value, __: Value) -> Reply:
        statement = "select nextval('identifier')"
        if self.stored_ids:
            statement = f"insert into identified {statement} returning id"
        return Ok(self._change_returning(connection, statement))


class Queues(PostgresClient):
    """Queues, whose jobs are rows; a dequeue skips rows that others have locked."""

    def enqueue(self, connection: Connections, key: Value, value: Value) -> Reply:
        statement = "insert into job (k, v) values (%s, %s)"
        self.change(connection, statement, json_text(key), json_text(value))
        return Ok()

    def dequeue(self, connection: Connections, key: Value, _: Value) -> Reply:
        statement = (
            "delete from job where id = (select id from job where k = %s order by id"
            " for update skip locked limit 1) returning v"
        )
        _, rows = self.change(connection, statement, json_text(key))
        return Ok(json.loads(rows[0][0])) if rows else Ok(applied=False)


class Messages(PostgresClient):
    """Logs, whose messages are numbered rows; each client remembers its position.

    Numbers come from a counter row, which stays locked until the sender commits, so they become
    visible in order. An SQL sequence would not ensure that: some servers give each connection its
    own range of numbers.
    """

    def open(self, node: str, session: int) -> None:
        super().open(node, session)
        self._next_offsets: dict[str, int] = {}

    def send(self, connection: Connections, key: Value, value: Value) -> Reply:
        statement = (
            "with taken as (insert into counter (k, v) values (%s, 1)"
            " on conflict (k) do update set v = counter.v + 1 returning k, v)"
            " insert into log_entry (k, id, v) select k, v, %s from taken returning id"
        )
        send = partial(
            self._change_returning, connection, statement, json_text(key), json_text(value)
        )
        # At isolation levels above read committed, a sender that had to wait for the counter is
        # rolled back. So retry, and raise only the error of the last attempt.
        for _ in range(_SEND_RETRIES):
            with suppress(psycopg.errors.SerializationFailure):
                return Ok(send())
        return Ok(send())

    def poll(self, connection: Connections, key: Value, offset: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        name = json_text(key)
        start = self._next_offsets.get(name, 0) if offset is None else cast("int", offset)
        statement = "select id, v from log_entry where k = %s and id >= %s order by id limit %s"
        rows = self.query(connection, statement, name, start, _MESSAGES_PER_POLL)
        if rows:
            self._next_offsets[name] = rows[-1][0] + 1
        return Ok([[offset, json.loads(text)] for offset, text in rows])


class Locks(PostgresClient):
    """Advisory locks, which belong to the connection."""

    def acquire(self, connection: Connections, key: Value, _: Value) -> Reply:
        return self._ask(connection, "pg_try_advisory_lock", key)

    def release(self, connection: Connections, key: Value, _: Value) -> Reply:
        return self._ask(connection, "pg_advisory_unlock", key)

    def _ask(self, connection: Connections, function: str, key: Value) -> Reply:
        statement = f"select {function}(hashtextextended(%s, 0))"
        return Ok(applied=self._change_returning(connection, statement, json_text(key)))


DATA_TYPES: Sequence[type[SqlClient[Connections]]] = (
    *sql_clients(PostgresClient),
    *(Identifiers, Queues, Messages, Locks),
)
