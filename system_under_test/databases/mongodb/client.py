"""Clients of MongoDB, one for each data type.

Each key is a document, in a collection for each data type. A list, a set or a queue is an array in
its document, so that MongoDB changes it atomically.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or stream) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, cast

import pymongo
from pymongo import MongoClient
from pymongo.client_session import ClientSession
from pymongo.collection import Collection
from pymongo.errors import (
    ConnectionFailure,
    DuplicateKeyError,
    PyMongoError,
    ServerSelectionTimeoutError,
    WriteConcernError,
)
from pymongo.read_concern import ReadConcern

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.host import Topology
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.value import Value
from splitbrain.system_under_test.client import every_node
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.shared.data_types import CounterClient, transfer_of

PORT = 27017
DATABASE = "splitbrain"
COLLECTIONS = ("register", "set", "counter", "account", "entry", "queue", "log", "lock")
CONNECT_LIMIT_S = 3.0
_POLLED = 100
"""The maximum number of log entries that one `poll` returns."""
_INT64 = range(-(2**63), 2**63)

Document = dict[str, Any]
Connection = MongoClient[Document]
Connections = Mapping[str, Connection]
"""Connections by node."""


def connections(topology: Topology, *, retries: bool = False, **settings: Any) -> Connections:  # noqa: ANN401
    """Return a connection to each node, primary or not. Each connects when it is first used.

    All clients share them, since each has its own pool and a thread that monitors the node. Callers
    limit the time of requests with `pymongo.timeout`.

    retries: if true, a connection follows the primary of the replica set instead of staying with
    its node, and the driver retries failed requests.

    settings: further arguments of `MongoClient`, such as `w`.
    """
    # Polling takes one thread instead of two. A test may pin a driver that lacks the option.
    can_poll = pymongo.version_tuple >= (4, 6)
    monitoring: dict[str, Any] = {"serverMonitoringMode": "poll"} if can_poll else {}
    return {
        node: MongoClient(
            address,
            connect=False,
            directConnection=not retries,
            retryReads=retries,
            retryWrites=retries,
            heartbeatFrequencyMS=1000,
            connectTimeoutMS=round(CONNECT_LIMIT_S * topology.pace * 1000),
            **monitoring,
            **settings_at(address, port=PORT, **settings),
        )
        for node, address in topology.addresses.items()
    }


def hello(connection: Connection, timeout_s: float) -> Document:
    """Ask a node for its role, and for the primary that it follows. Raises: PyMongoError."""
    with pymongo.timeout(timeout_s):
        answer = connection.admin.command("isMaster")  # the name that all releases know
    return {**answer, "isWritablePrimary": answer["ismaster"]}


class MongoDbClient(DatabaseClient[Connection]):
    """Asks its assigned node which node is the primary, and sends operations to that primary.

    shared: the connections of all clients. retries: whether these retry; see `connections`.
    """

    errors: ClassVar = {
        ServerSelectionTimeoutError: Meaning.MOVED,  # nothing was sent
        DuplicateKeyError: Meaning.REFUSED,
    }
    codes: ClassVar = {
        112: Meaning.REFUSED,  # another transaction changed the document
        10107: Meaning.MOVED,  # not the primary
        13435: Meaning.MOVED,  # the same, for reads
        13436: Meaning.MOVED,  # neither primary nor secondary
    }

    def __init__(
        self, addresses: Mapping[str, str], shared: Connections, *, retries: bool = False
    ) -> None:
        super().__init__(addresses)
        self._retries = retries
        self._shared = shared
        self._primary: str | None = None

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        with pymongo.timeout(timeout_s):  # for all requests of the operation together
            return super().invoke(f, key, argument, timeout_s)

    def connect(self, timeout_s: float) -> Connection:
        if self._retries:
            return self._shared[self.node]
        answer = hello(self._shared[self.node], timeout_s)
        self._primary = node_at(answer.get("primary"), self.addresses)
        if self._primary is None:
            raise ConnectionFailure(f"{self.node} knows no primary")
        return self._shared[self._primary]

    def disconnect(self, connection: Connection) -> None:
        """Do nothing: others use the connection too."""

    def served_by(self) -> str | None:
        return self._primary

    def code(self, error: Exception) -> int | None:
        """Return the server's error code, if there is one.

        A write concern error returns None: the write has happened and only its confirmation failed,
        so its code must not be taken for a refusal.
        """
        details = getattr(error, "details", None)
        if isinstance(error, WriteConcernError) or not isinstance(details, Mapping):
            return None
        return details.get("code")

    def meaning(self, error: Exception) -> Meaning:
        """Return what an error says about the outcome of the operation.

        MongoDB labels the errors of transactions. "UnknownTransactionCommitResult" overrides the
        error code: the driver repeats a commit once, so the code may be that of the second attempt,
        while the first has succeeded. "TransientTransactionError" means that nothing was committed.
        """
        if _has_label(error, "UnknownTransactionCommitResult"):
            return Meaning.UNKNOWN
        # With retries, an error says nothing of earlier attempts.
        meaning = Meaning.UNKNOWN if self._retries else super().meaning(error)
        if meaning is Meaning.UNKNOWN and _has_label(error, "TransientTransactionError"):
            return Meaning.MOVED if isinstance(error, ConnectionFailure) else Meaning.REFUSED
        return meaning

    def collection(self, connection: Connection, name: str) -> Collection[Document]:
        return connection[DATABASE][name]

    def document(self, connection: Connection, name: str, key: Value, **parts: Any) -> Document:  # noqa: ANN401
        """Return the document of a key, which is empty if there is none.

        parts: a projection of its fields.
        """
        return (
            self.collection(connection, name).find_one({"_id": _to_bson(key)}, parts or None) or {}
        )

    def update(
        self, connection: Connection, name: str, key: Value, change: Document, **condition: object
    ) -> bool:
        """Change the document of a key, which is created unless there is a condition.

        condition: values that its fields must have. Returns whether a document matched.
        """
        self.has_changed = True
        wanted = {"_id": _to_bson(key), **condition}
        done = self.collection(connection, name).update_one(wanted, change, upsert=not condition)
        return done.matched_count == 1

    def exchange(
        self,
        connection: Connection,
        name: str,
        key: Value,
        change: Document,
        **options: Any,  # noqa: ANN401
    ) -> Document | None:
        """Change the document of a key, and return the document as it was before.

        options: further arguments of PyMongo's `find_one_and_update`.
        """
        self.has_changed = True
        collection = self.collection(connection, name)
        return collection.find_one_and_update({"_id": _to_bson(key)}, change, **options)

    def transact(
        self,
        connection: Connection,
        steps: Callable[[ClientSession], Reply],
        *,
        read_only: bool = False,
    ) -> Reply:
        """Perform steps in a transaction. If they fail, the end of the session aborts it."""

        def attempt(session: ClientSession) -> Reply:
            reply = steps(session)
            # Nothing can take effect before the commit, which comes next.
            self.has_changed = not read_only
            return reply

        with connection.start_session() as session:
            if self._retries:
                return session.with_transaction(attempt, ReadConcern("snapshot"))
            session.start_transaction(ReadConcern("snapshot"))
            reply = attempt(session)
            session.commit_transaction()
        return reply


class Registers(MongoDbClient):
    """Registers, which can be deleted."""

    def read(self, connection: Connection, key: Value, _: Value) -> Reply:
        return Ok(_from_bson(self.document(connection, "register", key).get("value")))

    def write(self, connection: Connection, key: Value, value: Value) -> Reply:
        self.update(connection, "register", key, _assignment(value))
        return Ok()

    def cas(self, connection: Connection, key: Value, argument: Value) -> Reply:
        old, new = cast("list[Value]", argument)
        change = _assignment(new)
        if old is not None:
            return Ok(applied=self.update(connection, "register", key, change, value=_to_bson(old)))
        self.has_changed = True
        wanted = {"_id": _to_bson(key), "value": None}
        # A key without a document counts as null too, hence the upsert. If the document has another
        # value, the upsert tries to insert a second one with the same id, and fails.
        try:
            self.collection(connection, "register").update_one(wanted, change, upsert=True)
        except DuplicateKeyError:
            return self._resolve_collision(connection, key)
        return Ok()

    def _resolve_collision(self, connection: Connection, key: Value) -> Reply:
        """Return the reply to a `cas` from null that has collided with a document."""
        if self._retries:  # the driver's first attempt at this `cas` may have created it
            return Info("the document exists")
        # The upsert had no effect. Report "not applied" only if a read confirms another value.
        self.has_changed = False
        is_null = self.document(connection, "register", key).get("value") is None
        return Fail("another client changed it meanwhile") if is_null else Ok(applied=False)

    def delete(self, connection: Connection, key: Value, _: Value) -> Reply:
        self.has_changed = True
        self.collection(connection, "register").delete_one({"_id": _to_bson(key)})
        return Ok()


class Sets(MongoDbClient):
    """Sets and shopping carts."""

    def add(self, connection: Connection, key: Value, element: Value) -> Reply:
        self.update(connection, "set", key, {"$addToSet": {"items": _to_bson(element)}})
        return Ok()

    def remove(self, connection: Connection, key: Value, element: Value) -> Reply:
        self.update(connection, "set", key, {"$pull": {"items": _to_bson(element)}})
        return Ok()

    def read(self, connection: Connection, key: Value, _: Value) -> Reply:
        return Ok(_from_bson(self.document(connection, "set", key).get("items", [])))


class Counters(MongoDbClient, CounterClient[Connection]):
    """Counters."""

    def read(self, connection: Connection, key: Value, _: Value) -> Reply:
        return Ok(self.document(connection, "counter", key).get("value", 0))

    def _add(self, connection: Connection, key: Value, by: int) -> Reply:
        self.update(connection, "counter", key, {"$inc": {"value": by}})
        return Ok()


class Identifiers(MongoDbClient):
    """Numbers from one counter."""

    def generate(self, connection: Connection, _: Value, __: Value) -> Reply:
        change = {"$inc": {"value": 1}}
        before = self.exchange(connection, "counter", "identifiers", change, upsert=True)
        return Ok((before or {}).get("value", 0))


class Banks(MongoDbClient):
    """Bank accounts; a transfer reads two balances and writes new ones, as applications do."""

    takes_keys = False

    def read(self, connection: Connection, _: Value, __: Value) -> Reply:
        def steps(session: ClientSession) -> Reply:
            return Ok(self._balances(connection, session, *OPENING_BALANCES))

        return self.transact(connection, steps, read_only=True)

    def transfer(self, connection: Connection, _: Value, argument: Value) -> Reply:
        payer, payee, amount = transfer_of(argument)
        accounts = self.collection(connection, "account")

        def steps(session: ClientSession) -> Reply:
            balances = self._balances(connection, session, payer, payee)
            if balances[payer] < amount:
                return Ok(applied=False)
            for account, by in ((payer, -amount), (payee, amount)):
                balances[account] += by
                change = {"$set": {"value": balances[account]}}
                accounts.update_one({"_id": account}, change, session=session)
            return Ok()

        return self.transact(connection, steps)

    def _balances(
        self, connection: Connection, session: ClientSession, *accounts: str
    ) -> dict[str, Any]:
        wanted = {"_id": {"$in": accounts}}
        documents = self.collection(connection, "account").find(wanted, session=session)
        return {document["_id"]: document["value"] for document in documents}


class Transactions(MongoDbClient):
    """Transactions of micro-operations on documents that hold a list or a single value."""

    def txn(self, connection: Connection, _: Value, argument: Value) -> Reply:
        """Perform micro-operations in one transaction.

        A micro-operation is `(f, key, value)`, where `f` is "r" (read), "w" (write) or "append".
        """
        operations = cast("list[tuple[str, Value, Value]]", argument)
        entries = self.collection(connection, "entry")

        def steps(session: ClientSession) -> Reply:
            done: list[Value] = []
            for f, key, value in operations:
                id_filter = {"_id": _to_bson(key)}
                if f == "r":
                    entry = entries.find_one(id_filter, session=session) or {}
                    done.append([f, key, _from_bson(entry.get("value"))])
                    continue
                # A list that is written becomes an array, so that `$push` can append to it later.
                is_list = f != "append" and isinstance(value, list)
                stored = (
                    [*map(_to_bson, cast("list[Value]", value))] if is_list else _to_bson(value)
                )
                change = {"$push" if f == "append" else "$set": {"value": stored}}
                entries.update_one(id_filter, change, upsert=True, session=session)
                done.append([f, key, value])
            return Ok(done)

        return self.transact(connection, steps, read_only=all(f == "r" for f, _, _ in operations))


class Queues(MongoDbClient):
    """Queues, which are filled at one end and emptied at the other."""

    def enqueue(self, connection: Connection, key: Value, value: Value) -> Reply:
        self.update(connection, "queue", key, {"$push": {"items": _to_bson(value)}})
        return Ok()

    def dequeue(self, connection: Connection, key: Value, _: Value) -> Reply:
        # `$pop` with -1 removes the first item, and the projection returns only that item.
        first = {"items": {"$slice": 1}}
        before = self.exchange(connection, "queue", key, {"$pop": {"items": -1}}, projection=first)
        items = (before or {}).get("items")
        return Ok(_from_bson(items[0])) if items else Ok(applied=False)


class Logs(MongoDbClient):
    """Logs; this client remembers its position in each."""

    def open(self, node: str, session: int) -> None:
        super().open(node, session)
        self._next_offsets: dict[str, int] = {}

    def send(self, connection: Connection, key: Value, value: Value) -> Reply:
        change = {"$push": {"items": _to_bson(value)}, "$inc": {"length": 1}}
        before = self.exchange(connection, "log", key, change, projection=["length"], upsert=True)
        return Ok((before or {}).get("length", 0))

    def poll(self, connection: Connection, key: Value, offset: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        start = self._next_offsets.get(json_text(key), 0) if offset is None else cast("int", offset)
        log = self.document(connection, "log", key, items={"$slice": [start, _POLLED]})
        items = log.get("items", [])
        self._next_offsets[json_text(key)] = start + len(items)
        return Ok([[start + index, _from_bson(value)] for index, value in enumerate(items)])


class Locks(MongoDbClient):
    """Locks without a lease: only their holder releases them."""

    def acquire(self, connection: Connection, key: Value, _: Value) -> Reply:
        self.has_changed = True
        change = {"$set": {"holder": self.session}}
        try:
            self.collection(connection, "lock").update_one(
                {"_id": _to_bson(key), "holder": None}, change, upsert=True
            )
        except DuplicateKeyError:  # the document exists, with a holder
            return Ok(applied=False)
        return Ok()

    def release(self, connection: Connection, key: Value, _: Value) -> Reply:
        change = {"$set": {"holder": None}}
        return Ok(applied=self.update(connection, "lock", key, change, holder=self.session))


DATA_TYPES = (*(Registers, Sets, Counters, Identifiers, Banks, Transactions, Queues, Logs, Locks),)


def _to_bson(value: Value) -> object:
    """Encode a key or value so that a MongoDB query for it matches no different value.

    In queries, 1.0 matches 1, a list matches each of its items, and some objects are operators. So
    only strings, null, booleans and 64-bit integers are stored as they are. Everything else becomes
    JSON in binary data.
    """
    is_plain = int(value) in _INT64 if isinstance(value, int) else isinstance(value, str | None)
    return value if is_plain else json_text(value).encode()


def _from_bson(stored: object) -> Value:
    """Return the value that `_to_bson` encoded, or the values of an array."""
    if isinstance(stored, list):
        return [_from_bson(item) for item in stored]
    return cast("Value", json.loads(stored) if isinstance(stored, bytes) else stored)


def _assignment(value: Value) -> Document:
    """Return the update of a register, which changes its document even if the value stays.

    An update that changes nothing is not replicated, so a deposed primary could acknowledge it.
    """
    return {"$set": {"value": _to_bson(value)}, "$inc": {"writes": 1}}


def _has_label(error: Exception, label: str) -> bool:
    return isinstance(error, PyMongoError) and error.has_error_label(label)


def node_at(address: str | None, addresses: Mapping[str, str]) -> str | None:
    """Return the node at 10.0.0.1:27017 or db-0.db:27017, if there is one."""
    return every_node.node_at(addresses, address.partition(":")[0]) if address else None
