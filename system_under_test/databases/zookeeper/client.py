"""Clients of ZooKeeper, one for each data type, following its recipes.

A *znode* is an entry in ZooKeeper's tree, and its *stat* is its metadata. A *zxid* is the id of a
transaction: a stat's `czxid` created the znode, and its `mzxid` last changed it. An *ephemeral*
znode is deleted when the ZooKeeper session that created it ends.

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
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, ClassVar, cast

from kazoo import exceptions
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import NodeExistsError, NoNodeError, RolledBackError
from kazoo.retry import KazooRetry

from splitbrain.core.client import Ok, Reply
from splitbrain.core.value import Value, same
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient, SessionLocks
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.client.names import name_of, value_of
from splitbrain.system_under_test.databases.shared.data_types import perform_in_memory

PORT = 2181
SESSION_S = 6.0
NUMBER_DIGITS = 10
"""Digits that ZooKeeper appends to the names of sequential nodes."""

logger = logging.getLogger("kazoo")
logger.addHandler(logging.NullHandler())  # the waiting operation receives these errors as well


class ZooKeeperClient(DatabaseClient[KazooClient]):
    """A session with one server.

    addresses: the address of each node.
    sync: whether reads first ask the server to catch up with the leader.
    seen: the newest transaction id that each session of the harness has seen. A later connection
        sends it, as ZooKeeper's own reconnects do, and a server that lacks this transaction refuses
        to serve it.
    has_create2: whether the server can answer the creation of a znode with its stat.
    session_s: how long a session lasts at least; a server may shorten what clients ask for.
    """

    errors: ClassVar = {
        exceptions.BadArgumentsError: Meaning.REFUSED,
        exceptions.BadVersionError: Meaning.REFUSED,
        exceptions.InvalidACLError: Meaning.REFUSED,
        exceptions.NoAuthError: Meaning.REFUSED,
        exceptions.NoChildrenForEphemeralsError: Meaning.REFUSED,
        exceptions.NoNodeError: Meaning.REFUSED,
        exceptions.NodeExistsError: Meaning.REFUSED,
        exceptions.NotEmptyError: Meaning.REFUSED,
        exceptions.NotReadOnlyCallError: Meaning.MOVED,
        exceptions.RolledBackError: Meaning.REFUSED,
        exceptions.SessionMovedError: Meaning.MOVED,
        # A test's application may pin an older kazoo, which lacks these.
        **{
            getattr(exceptions, name): Meaning.REFUSED
            for name in ("QuotaExceededError", "ThrottledOpError")
            if hasattr(exceptions, name)
        },
    }

    def __init__(
        self,
        addresses: Mapping[str, str],
        *,
        sync: bool,
        seen: dict[int, int],
        has_create2: bool = True,
        session_s: float = SESSION_S,
    ) -> None:
        super().__init__(addresses)
        self._session_s = session_s
        self._has_create2 = has_create2
        self._seen = seen
        self._deadline_s = 0.0
        self._has_expired = False
        self._zookeeper: Any = None
        self.sync = sync

    def connect(self, timeout_s: float) -> KazooClient:
        self._has_expired = False
        self._zookeeper = KazooClient(
            hosts=f"{self.address}:{PORT}",
            timeout=SESSION_S,
            connection_retry=KazooRetry(max_tries=-1, delay=0.1, backoff=1, max_jitter=0.1),
            command_retry=KazooRetry(max_tries=0),
        )
        self._zookeeper.last_zxid = self._seen.get(self.session, 0)
        self._zookeeper.add_listener(self._note_state)
        self._zookeeper.start(timeout=timeout_s)  # stops the client itself when there is no answer
        return self._zookeeper

    def disconnect(self, connection: KazooClient) -> None:
        connection.stop()
        connection.close()

    def limit(self, connection: KazooClient, timeout_s: float) -> None:
        """Set the deadline of the operation that is about to start.

        Raises: ConnectionError if the client is disconnected, since kazoo would queue the request
        until it has reconnected. The same error is raised if the ZooKeeper session has expired,
        since kazoo then starts a new session, which forgets the newest zxid that was seen.
        """
        self._deadline_s = time.monotonic() + timeout_s
        if self._has_expired or not connection.connected:
            raise ConnectionError("the session is lost")

    def ask(self, result: Any) -> Any:  # noqa: ANN401 - depends on the request
        """Wait for an answer, and record the newest zxid that the session has seen."""
        answer = result.get(timeout=max(0.001, self._deadline_s - time.monotonic()))
        if not self._has_expired:
            newest = max(self._seen.get(self.session, 0), self._zookeeper.last_zxid)
            self._seen[self.session] = newest
        return answer

    def change(self, result: Any) -> Any:  # noqa: ANN401 - depends on the request
        """Record that the operation may have changed data, and then wait for the answer."""
        self.has_changed = True
        return self.ask(result)

    def create(self, connection: KazooClient, path: str, data: bytes, **how: bool) -> int | None:
        """Create a znode, and return the id of that transaction if the server tells it."""
        made = connection.create_async(path, data, include_data=self._has_create2, **how)
        answer = self.change(made)
        return answer[1].czxid if self._has_create2 else None

    def commit(self, transaction: TransactionRequest) -> None:
        """Commit a transaction. Raises: the error of its first part that failed."""
        for result in self.change(transaction.commit_async()):
            if isinstance(result, Exception) and not isinstance(result, RolledBackError):
                raise result

    def children(self, connection: KazooClient, path: str) -> list[str]:
        try:
            names: list[str] = self.ask(connection.get_children_async(path))
        except NoNodeError:
            return []
        return names

    def catch_up(self, connection: KazooClient) -> None:
        """Make the server catch up with all that the leader has committed."""
        self.ask(connection.sync_async("/"))

    def commit_nothing(self, connection: KazooClient) -> None:
        """Commit a transaction that changes nothing.

        Afterwards this server has everything that was committed before. `catch_up` cannot guarantee
        that, because a former leader that is cut off from the majority still answers a sync.
        """
        transaction = connection.transaction()
        transaction.check("/", -1)  # the version -1 matches any
        self.ask(transaction.commit_async())

    def _note_state(self, state: str) -> None:
        self._has_expired = self._has_expired or state == "LOST"


class Registers(ZooKeeperClient):
    """Registers, each the data of a znode; its last transaction id is the version."""

    def read(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        value, stat = self._get(zookeeper, key)
        return Ok(value, version=None if stat is None else stat.mzxid)

    def write(self, zookeeper: KazooClient, key: Value, value: Value) -> Reply:
        """Set the znode or else create it; if another client creates it first, set it after all."""
        path = _path("register", key)
        data = _encode(value)
        try:
            stat = self.change(zookeeper.set_async(path, data))
        except NoNodeError:
            try:
                return Ok(version=self.create(zookeeper, path, data, makepath=True))
            except NodeExistsError:
                stat = self.change(zookeeper.set_async(path, data))
        return Ok(version=stat.mzxid)

    def cas(self, zookeeper: KazooClient, key: Value, argument: Value) -> Reply:
        old, new = cast("list[Value]", argument)
        value, stat = self._get(zookeeper, key)
        if not same(value, old):
            return Ok(applied=False)
        if stat is None:
            return Ok(version=self.create(zookeeper, _path("register", key), _encode(new)))
        swap = zookeeper.set_async(_path("register", key), _encode(new), version=stat.version)
        return Ok(version=self.change(swap).mzxid)

    def _get(self, zookeeper: KazooClient, key: Value) -> tuple[Value, Any]:
        """Return a register's value and its stat; None for both if it does not exist."""
        if self.sync:
            self.catch_up(zookeeper)
        try:
            data, stat = self.ask(zookeeper.get_async(_path("register", key)))
        except NoNodeError:
            return None, None
        return json.loads(data), stat


class Sets(ZooKeeperClient):
    """Sets, whose elements are the names of a znode's children."""

    def add(self, zookeeper: KazooClient, key: Value, element: Value) -> Reply:
        path = f"{_path('set', key)}/{name_of(element)}"
        with contextlib.suppress(NodeExistsError):
            self.change(zookeeper.create_async(path, makepath=True))
        return Ok()

    def read(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        if self.sync:
            self.catch_up(zookeeper)
        return Ok([value_of(name) for name in self.children(zookeeper, _path("set", key))])


class Queues(ZooKeeperClient):
    """Queues of sequential children; the client that deletes the first child has dequeued it."""

    def enqueue(self, zookeeper: KazooClient, key: Value, value: Value) -> Reply:
        path = f"{_path('queue', key)}/{name_of(value)}-"
        self.change(zookeeper.create_async(path, sequence=True, makepath=True))
        return Ok()

    def dequeue(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        while paths := self._list_queued(zookeeper, key):
            for path in paths:
                try:
                    self.change(zookeeper.delete_async(path))
                except NoNodeError:  # another client was faster
                    continue
                return Ok(_parse_queue_element(path))
        return Ok(applied=False)

    def drain(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        """Dequeue everything in one transaction."""
        self.commit_nothing(zookeeper)
        paths = self._list_queued(zookeeper, key)
        transaction = zookeeper.transaction()
        for path in paths:
            transaction.delete(path)
        if paths:
            self.commit(transaction)
        return Ok([_parse_queue_element(path) for path in paths])

    def _list_queued(self, zookeeper: KazooClient, key: Value) -> list[str]:
        """Return the paths of the queued elements, in order; empty only for an empty queue."""
        self.catch_up(zookeeper)
        path = _path("queue", key)
        names = self.children(zookeeper, path)
        # The server may lag behind. Bring it up to date and look again before reporting "empty".
        if not names:
            self.commit_nothing(zookeeper)
            names = self.children(zookeeper, path)
        return [f"{path}/{name}" for name in sorted(names, key=lambda name: name[-NUMBER_DIGITS:])]


class Locks(ZooKeeperClient, SessionLocks[KazooClient]):
    """Locks, each an ephemeral znode of its holder; its creation id is the fencing token."""

    def acquire(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        try:
            return Ok(self.create(zookeeper, _path("lock", key), b"", ephemeral=True))
        except NodeExistsError:
            return Ok(applied=False)

    def release(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        path = _path("lock", key)
        try:
            _, stat = self.ask(zookeeper.get_async(path))
        except NoNodeError:
            return Ok(applied=False)
        # `client_id` begins with the id of this client's ZooKeeper session.
        if stat.ephemeralOwner != zookeeper.client_id[0]:
            return Ok(applied=False)
        self.change(zookeeper.delete_async(path))
        return Ok()


class Leases(ZooKeeperClient):
    """Items that expire. Each is an ephemeral znode, created in a separate ZooKeeper session."""

    def lease(self, zookeeper: KazooClient, key: Value, argument: Value) -> Reply:
        """Create an item in a new session, and either end that session or let it expire.

        The reply's value is the number of seconds that the item lasts at least. `stop` normally
        ends the session, which deletes the item.
        """
        item, should_revoke = cast("tuple[int, bool]", argument)
        self.ask(zookeeper.ensure_path_async(_path("leased", key)))
        once = KazooRetry(max_tries=1)
        owner: Any = KazooClient(f"{self.address}:{PORT}", SESSION_S, connection_retry=once)
        try:
            owner.start(timeout=max(0.001, self._deadline_s - time.monotonic()))
            self.create(owner, f"{_path('leased', key)}/{item}", b"", ephemeral=True)
            # Break the connection as if the owner had crashed; kazoo has no method for that.
            if not should_revoke:
                owner.hosts = []  # if it connected again, `stop` would end the session
                owner._connection._socket.shutdown(socket.SHUT_RDWR)  # noqa: SLF001
        finally:
            owner.stop()
            owner.close()
        return Ok(0 if should_revoke else self._session_s)

    def leased(self, zookeeper: KazooClient, key: Value, _: Value) -> Reply:
        self.commit_nothing(zookeeper)
        return Ok([int(name) for name in self.children(zookeeper, _path("leased", key))])


class Transactions(ZooKeeperClient):
    """Transactions on znodes, which commit only if nothing that they read was changed."""

    def txn(self, zookeeper: KazooClient, _: Value, argument: Value) -> Reply:
        operations = cast("list[tuple[str, Value, Value]]", argument)
        values, versions = self._read(zookeeper, [_path("txn", key) for _, key, _ in operations])
        completed_operations, changes = perform_in_memory(operations, values, partial(_path, "txn"))
        transaction = zookeeper.transaction()
        for path, version in versions.items():
            # ZooKeeper cannot check that a znode is missing, except by creating it. If the key was
            # only read, it is created with null.
            if version is None:
                transaction.create(path, _encode(changes.get(path)))
            elif path in changes:
                transaction.set_data(path, _encode(changes[path]), version)
            else:
                transaction.check(path, version)
        self.commit(transaction)
        return Ok(completed_operations)

    def _read(
        self, zookeeper: KazooClient, paths: Iterable[str]
    ) -> tuple[dict[str, Any], dict[str, int | None]]:
        """Return the values and versions of znodes, None for those that do not exist."""
        results = {path: zookeeper.get_async(path) for path in paths}
        values: dict[str, Any] = {}
        versions: dict[str, int | None] = {}
        for path, result in results.items():
            try:
                data, stat = self.ask(result)
            except NoNodeError:
                values[path] = None
                versions[path] = None
            else:
                values[path] = json.loads(data)
                versions[path] = stat.version
        return values, versions


def _path(kind: str, key: Value) -> str:
    return f"/{kind}-{name_of(key)}"


def _encode(value: Value) -> bytes:
    return json_text(value).encode()


def _parse_queue_element(path: str) -> Value:
    """Return the value encoded in the name of a queue's child."""
    return value_of(path.rpartition("/")[2][: -NUMBER_DIGITS - 1])


DATA_TYPES = (Registers, Sets, Queues, Locks, Leases, Transactions)
