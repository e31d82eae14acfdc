"""Clients of Cassandra, using cassandra-driver. Each talks to one node, their coordinator.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or keyspace) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import json
import re
import threading
from collections.abc import Mapping
from typing import Any, ClassVar, cast

from cassandra import ConsistencyLevel, Unavailable
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
    ResultSet,
    Session,
)
from cassandra.policies import FallthroughRetryPolicy, WhiteListRoundRobinPolicy
from cassandra.query import SimpleStatement

from splitbrain.core.client import Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.shared.data_types import CounterClient

PORT = 9042
KEYSPACE = "splitbrain"


def connect(address: str, timeout_s: float, keyspace: str | None = KEYSPACE) -> Session:
    """Return a session that sends each request once, to this node only.

    Raises: NoHostAvailable, among others.
    """
    profile = ExecutionProfile(
        load_balancing_policy=WhiteListRoundRobinPolicy([address]),
        retry_policy=FallthroughRetryPolicy(),
        request_timeout=timeout_s,
    )
    cluster = Cluster(
        [address],
        port=PORT,
        protocol_version=4,
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        connect_timeout=timeout_s,
        control_connection_timeout=timeout_s,
        idle_heartbeat_interval=0,
        schema_metadata_enabled=False,
        token_metadata_enabled=False,
    )
    try:
        return cluster.connect(keyspace)
    except BaseException:
        close(cluster)
        raise


def close(cluster: Cluster) -> None:
    """Close connections in a thread of their own, since that may wait for a silent node."""
    threading.Thread(target=cluster.shutdown, name="close-cassandra", daemon=True).start()


class CassandraClient(DatabaseClient[Session]):
    """What the clients of all data types have in common.

    read, write: consistency levels, such as "QUORUM".
    client_timestamps: if True, this client's clock stamps each write; otherwise the node's does.
    """

    errors: ClassVar = {NoHostAvailable: Meaning.MOVED, Unavailable: Meaning.REFUSED}
    _timeout_s = 0.0

    def __init__(
        self,
        addresses: Mapping[str, str],
        *,
        read: str = "QUORUM",
        write: str = "QUORUM",
        client_timestamps: bool = True,
    ) -> None:
        super().__init__(addresses)
        self._read = read
        self._write = write
        self._client_timestamps = client_timestamps

    def connect(self, timeout_s: float) -> Session:
        session = connect(self.address, timeout_s)
        session.use_client_timestamp = self._client_timestamps
        return session

    def disconnect(self, connection: Session) -> None:
        close(connection.cluster)

    def meaning(self, error: Exception) -> Meaning:
        is_absent = re.search(r"(?i)(table|keyspace) \S+ does not exist", str(error))
        return Meaning.ABSENT if is_absent and not self.has_changed else super().meaning(error)

    def limit(self, connection: Session, timeout_s: float) -> None:
        """Remember the timeout, which `_execute` passes to the driver with each request."""
        self._timeout_s = timeout_s

    def select(self, connection: Session, column: str, table: str, key: Value) -> Any:  # noqa: ANN401
        """Return a column of the row with this key, None if there is none."""
        query = f"SELECT {column} FROM {table} WHERE key = %s"
        row = self._execute(connection, query, self._read, json_text(key)).one()
        return None if row is None else row[0]

    def update(self, connection: Session, query: str, *values: object) -> ResultSet:
        """Execute a statement that changes data."""
        self.has_changed = True
        return self._execute(connection, query, self._write, *values)

    def _execute(self, connection: Session, query: str, level: str, *values: object) -> ResultSet:
        statement = SimpleStatement(query, consistency_level=ConsistencyLevel.name_to_value[level])
        return connection.execute(statement, values, timeout=self._timeout_s)


class Registers(CassandraClient):
    """Registers, which can be deleted. The write with the latest timestamp wins.

    lightweight_transactions: whether nodes agree on each read and write by Paxos instead.
    """

    def __init__(
        self,
        addresses: Mapping[str, str],
        *,
        lightweight_transactions: bool = False,
        **settings: Any,  # noqa: ANN401 - as `CassandraClient` declares them
    ) -> None:
        super().__init__(addresses, **settings)
        self._is_lightweight = lightweight_transactions
        if lightweight_transactions:
            self._read = "SERIAL"

    def meaning(self, error: Exception) -> Meaning:
        """Return what an error means.

        A lightweight transaction needs enough replicas twice: at the level SERIAL before it
        proposes a change, and at the level of writes for the commit.
        """
        if isinstance(error, Unavailable) and self._is_lightweight:
            is_before_proposal = ConsistencyLevel.is_serial(error.consistency)
            return Meaning.REFUSED if is_before_proposal else Meaning.UNKNOWN
        return super().meaning(error)

    def read(self, connection: Session, key: Value, _: Value) -> Reply:
        value = self.select(connection, "value", "registers", key)
        return Ok(None if value is None else json.loads(value))

    def write(self, connection: Session, key: Value, value: Value) -> Reply:
        # Only a condition makes a write a lightweight transaction. This one always holds, since
        # JSON text is never empty.
        condition = " IF value != ''" if self._is_lightweight else ""
        query = f"UPDATE registers SET value = %s WHERE key = %s{condition}"
        self.update(connection, query, json_text(value), json_text(key))
        return Ok()

    def cas(self, connection: Session, key: Value, argument: Value) -> Reply:
        old, new = map(json_text, cast("list[Value]", argument))
        matches = "IN (%s, null)" if old == "null" else "= %s"  # a key without a row is null too
        query = f"UPDATE registers SET value = %s WHERE key = %s IF value {matches}"
        done = self.update(connection, query, new, json_text(key), old)
        return Ok(applied=done.was_applied)

    def delete(self, connection: Session, key: Value, _: Value) -> Reply:
        condition = " IF EXISTS" if self._is_lightweight else ""
        self.update(connection, f"DELETE FROM registers WHERE key = %s{condition}", json_text(key))
        return Ok()


class Sets(CassandraClient):
    """Sets and shopping carts: each element has a timestamp of its own."""

    def add(self, connection: Session, key: Value, element: Value) -> Reply:
        return self._change(connection, "+", key, element)

    def remove(self, connection: Session, key: Value, element: Value) -> Reply:
        return self._change(connection, "-", key, element)

    def read(self, connection: Session, key: Value, _: Value) -> Reply:
        elements = self.select(connection, "elements", "sets", key)
        return Ok([json.loads(element) for element in elements or ()])

    def _change(self, connection: Session, sign: str, key: Value, element: Value) -> Reply:
        query = f"UPDATE sets SET elements = elements {sign} %s WHERE key = %s"
        self.update(connection, query, {json_text(element)}, json_text(key))
        return Ok()


class Counters(CassandraClient, CounterClient[Session]):
    """Counters. Requests are never retried, since a repeated increment would count twice."""

    def read(self, connection: Session, key: Value, _: Value) -> Reply:
        return Ok(self.select(connection, "total", "counters", key) or 0)

    def _add(self, connection: Session, key: Value, by: int) -> Reply:
        query = "UPDATE counters SET total = total + %s WHERE key = %s"
        self.update(connection, query, by, json_text(key))
        return Ok()


DATA_TYPES = (*(Registers, Sets, Counters),)
