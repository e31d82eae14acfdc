"""Clients of etcd, one for each data type.

An operation of several steps reads first, and then writes in a transaction that succeeds only if
the keys that were read are unchanged.

Requests go to etcd's JSON *gateway*, which takes keys and values in base64. A *revision* is etcd's
counter of changes, and a key's *mod revision* is that of its last change, or 0 if it does not
exist.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. For a later error, the method `meaning` returns REFUSED if
the request certainly had no effect, and UNKNOWN if it may have had one.
"""

import base64
import contextlib
import hashlib
import http.client
import json
import math
import re
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Any, ClassVar, cast

from splitbrain.core.client import Fail, Ok, Reply
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.value import Value, canonical
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient, SessionLocks
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.etcd.http_connection import GatewayConnection
from splitbrain.system_under_test.databases.shared.data_types import (
    CounterClient,
    perform_in_memory,
    transfer_of,
)

PORT = 2379
NOT_FOUND = 5
"""gRPC status code for a lease, member or key that does not exist."""
RANGE = "/v3/kv/range"
PUT = "/v3/kv/put"
TXN = "/v3/kv/txn"
GRANT = "/v3/lease/grant"
RENEW = "/v3/lease/keepalive"
REVOKE = "/v3/lease/revoke"
LOCK = "/v3/lock/lock"
ROOT = "root"
USER = "client"
"""The users, if authentication is enabled; the name of each is also its password."""
TOKENS: dict[tuple[str, str], str] = {}
"""Authentication tokens by address and user. They are cached, because authenticating needs a leader
and adds an entry to the Raft log."""
_NEEDS_TOKEN = re.compile("user name is empty|invalid auth token|revision .* is old")
"""Errors with which etcd refuses a request that needs a new token."""
_RENEWALS = 3
"""Renewals per lease period, as in etcd's own client."""
_WAIT_SHARE = 0.25
"""Share of an operation's time limit that is spent waiting for a lock held by another client."""
_LONGEST_NAME = 256
_NULL = base64.b64encode(b"null").decode()
_CONFLICT = "another client changed it meanwhile"


class EtcdError(Exception):
    """etcd answered with an error. code: the gRPC status code."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message)
        self.code = code


FAILURES = (OSError, http.client.HTTPException, ValueError, EtcdError)
"""Exceptions that a request can raise."""


class Gateway:
    """Sends one request at a time. Raises: OSError when it cannot connect."""

    user = ROOT
    """The user to log in as, if etcd demands authentication."""

    def __init__(self, address: str, timeout_s: float) -> None:
        settings = settings_at(address, port=PORT, tls=False, login=None)
        self._address = address
        self._login = settings["login"]
        self._http = GatewayConnection(address, settings["port"], timeout_s)
        if settings["tls"]:
            self._http.encrypt()

    def limit(self, timeout_s: float) -> None:
        if self._http.sock is not None:
            self._http.sock.settimeout(timeout_s)

    def post(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a request, and return the answer.

        Raises: EtcdError for an error answer, OSError or HTTPException when the connection breaks.
        """
        # Make up to three attempts: as the connection is, with the cached token, and with a new
        # one.
        for needs_new_token in (False, True):
            try:
                return self._post(path, body)
            except EtcdError as error:
                if not _NEEDS_TOKEN.search(str(error)):
                    raise
            self._authenticate(needs_new_token=needs_new_token)
        return self._post(path, body)

    def _authenticate(self, *, needs_new_token: bool) -> None:
        login = self._login or {"name": self.user, "password": self.user}
        cache_key = (self._address, login["name"])
        self._http.headers = {}
        if needs_new_token or cache_key not in TOKENS:
            TOKENS[cache_key] = self._post("/v3/auth/authenticate", login)["token"]
        self._http.headers = {"Authorization": TOKENS[cache_key]}

    def present_revision(self) -> int:
        """Return the revision that this node has reached, without consulting the leader.

        Like any `post`, this logs in if etcd demands it. `stream` relies on that side effect.
        """
        # Any read will do. "AA==" is the key that consists of a zero byte.
        return revision(self.post(RANGE, {"key": "AA==", "serializable": True}))

    def _post(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        status, text = self._http.post(path, json.dumps(body).encode())
        answer: dict[str, Any] = json.loads(text)
        if status == http.HTTPStatus.OK and "error" not in answer:
            return answer
        raise error_of(answer)

    def stream(self, path: str, body: Mapping[str, Any]) -> Iterator[bytes]:
        """Send a request, and return the lines of its answer, which are read as they arrive."""
        # If any token exists, authentication is enabled. A stream is not retried, so send an
        # ordinary request first, which logs in.
        if TOKENS:
            self.present_revision()
        return self._http.lines(path, json.dumps(body).encode())

    def converse(self, path: str) -> Iterator[list[bytes] | None]:
        """Begin a stream in both directions; see `GatewayConnection.converse`."""
        return self._http.converse(path)

    def say(self, message: Mapping[str, Any]) -> None:
        """Send a message on the stream that `converse` has begun."""
        self._http.say(json.dumps(message).encode())

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._http.close()


def error_of(answer: Mapping[str, Any]) -> EtcdError:
    """Return the exception for an error answer, whose fields may be nested under "error"."""
    error = answer.get("error", answer)
    fields = error if isinstance(error, dict) else answer
    code = fields.get("code", fields.get("grpc_code"))
    return EtcdError(f"{fields.get('message') or error} (code {code})", code)


def encode_value(value: Value) -> str:
    """Return a value as base64, which the gateway expects for bytes."""
    return base64.b64encode(json_text(value).encode()).decode()


def decode_value(text: str) -> Value:
    """Return the value that `encode_value` encoded."""
    value: Value = json.loads(base64.b64decode(text))
    return value


def revision(answer: Mapping[str, Any]) -> int:
    """Return the revision of the store in the header of an answer."""
    return int(answer["header"]["revision"])


class EtcdClient(DatabaseClient[Gateway]):
    """A client of one node.

    serializable: use serializable reads, which that node may answer with old data.
    """

    codes: ClassVar = {
        3: Meaning.REFUSED,  # invalid argument
        NOT_FOUND: Meaning.REFUSED,
        6: Meaning.REFUSED,  # already exists
        7: Meaning.REFUSED,  # permission denied
        9: Meaning.REFUSED,  # failed precondition
        11: Meaning.REFUSED,  # out of range
        12: Meaning.REFUSED,  # unimplemented
        16: Meaning.REFUSED,  # unauthenticated
    }
    """gRPC status codes with which etcd refuses a request.

    Not included: deadline exceeded, internal, and unavailable, which etcd reports both when there
    is no leader and when the outcome of a proposal is unknown.
    """

    def __init__(self, addresses: Mapping[str, str], *, serializable: bool) -> None:
        super().__init__(addresses)
        self._serializable = serializable
        self._limit_s = 1.0

    def connect(self, timeout_s: float) -> Gateway:
        return self._gateway(self.node, timeout_s)

    def _gateway(self, node: str, timeout_s: float) -> Gateway:
        gateway = Gateway(self.addresses[node], timeout_s)
        gateway.user = USER
        return gateway

    def limit(self, connection: Gateway, timeout_s: float) -> None:
        self._limit_s = timeout_s
        connection.limit(timeout_s)

    def code(self, error: Exception) -> int | None:
        return error.code if isinstance(error, EtcdError) else None

    def meaning(self, error: Exception) -> Meaning:
        """Return what an error means.

        "Too many requests" is matched by its text, because other errors with the code 8 may come
        after the write has happened.
        """
        if str(error) == "etcdserver: too many requests (code 8)":
            return Meaning.REFUSED
        return super().meaning(error)

    def change(self, gateway: Gateway, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a request that may change data."""
        self.has_changed = True
        return gateway.post(path, body)

    def _read_together(self, gateway: Gateway, keys: Sequence[Value]) -> tuple[list[_Entry], int]:
        """Read some keys at one revision; return them and the revision."""
        request = [
            {"requestRange": {"key": encode_value(key), "serializable": self._serializable}}
            for key in keys
        ]
        answer = gateway.post(TXN, {"success": request})
        ranges = [item["response_range"] for item in answer.get("responses", ())]
        entries = [_Entry(key, item) for key, item in zip(keys, ranges, strict=True)]
        return entries, revision(answer)

    def _write_if_unchanged(
        self, gateway: Gateway, entries: Sequence[_Entry], changes: Mapping[str, Value]
    ) -> int | None:
        """Write `changes`, whose keys are encoded, if none of `entries` changed since it was read.

        Return the revision of the write, or None if there was a conflict.
        """
        body = {
            "compare": [
                {"key": entry.key, "target": "MOD", "mod_revision": entry.revision}
                for entry in entries
            ],
            "success": [
                {"requestPut": {"key": key, "value": encode_value(value)}}
                for key, value in changes.items()
            ],
        }
        answer = self.change(gateway, TXN, body)
        return revision(answer) if answer.get("succeeded") else None


class _Entry:
    """A key as it was read: its value, None if it did not exist, and its mod revision."""

    def __init__(self, key: Value, found: Mapping[str, Any]) -> None:
        pairs = found.get("kvs", ())
        self.key = encode_value(key)
        self.value = decode_value(pairs[0]["value"]) if pairs else None
        self.revision = pairs[0]["mod_revision"] if pairs else "0"


class Registers(EtcdClient):
    """Registers, each a key."""

    def read(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        body = {"key": encode_value(key), "serializable": self._serializable}
        answer = gateway.post(RANGE, body)
        return Ok(_Entry(key, answer).value, version=revision(answer))

    def write(self, gateway: Gateway, key: Value, value: Value) -> Reply:
        answer = self.change(gateway, PUT, {"key": encode_value(key), "value": encode_value(value)})
        return Ok(version=revision(answer))

    def cas(self, gateway: Gateway, key: Value, argument: Value) -> Reply:
        old, new = map(encode_value, cast("list[Value]", argument))
        same = {"key": encode_value(key), "target": "VALUE", "result": "EQUAL", "value": old}
        put = {"requestPut": {"key": encode_value(key), "value": new}}
        body: dict[str, Any] = {"compare": [same], "success": [put]}
        # A missing key counts as null too, but in etcd no comparison of its value succeeds. So if
        # the comparison fails, a nested transaction writes if the key is missing.
        if old == _NULL:
            missing = {"key": encode_value(key), "target": "MOD", "mod_revision": "0"}
            body["failure"] = [{"requestTxn": {"compare": [missing], "success": [put]}}]
        answer = self.change(gateway, TXN, body)
        nested = (item.get("response_txn", {}) for item in answer.get("responses", ()))
        is_applied = any(txn.get("succeeded") for txn in (answer, *nested))
        return Ok(applied=is_applied, version=revision(answer))

    def delete(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        self.change(gateway, TXN, {"success": [{"requestDeleteRange": {"key": encode_value(key)}}]})
        return Ok()


class Sets(EtcdClient):
    """Sets, whose elements are keys under the prefix of the set."""

    def add(self, gateway: Gateway, key: Value, element: Value) -> Reply:
        body = {"key": element_key(key, element), "value": encode_value(element)}
        answer = self.change(gateway, PUT, body)
        return Ok(version=revision(answer))

    def read(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        answer = gateway.post(RANGE, {**element_range(key), "serializable": self._serializable})
        elements = [decode_value(pair["value"]) for pair in answer.get("kvs", ())]
        return Ok(elements, version=revision(answer))


class Counters(EtcdClient, CounterClient[Gateway]):
    """Counters, each a key with a number."""

    def read(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        (entry,), read_revision = self._read_together(gateway, [key])
        return Ok(entry.value or 0, version=read_revision)

    def _add(self, gateway: Gateway, key: Value, by: int) -> Reply:
        (entry,), _ = self._read_together(gateway, [key])
        write_revision = self._write_if_unchanged(
            gateway, [entry], {entry.key: cast("int", entry.value or 0) + by}
        )
        return Fail(_CONFLICT) if write_revision is None else Ok(version=write_revision)


class Banks(EtcdClient):
    """Bank accounts, each a key; an unwritten account has its opening balance."""

    takes_keys = False

    def read(self, gateway: Gateway, _: Value, __: Value) -> Reply:
        entries, read_revision = self._read_together(
            gateway, [f"account/{name}" for name in OPENING_BALANCES]
        )
        balances = dict(
            zip(
                OPENING_BALANCES,
                map(_balance, OPENING_BALANCES, entries, strict=True),
                strict=True,
            )
        )
        return Ok(cast("Value", balances), version=read_revision)

    def transfer(self, gateway: Gateway, _: Value, argument: Value) -> Reply:
        *names, amount = transfer_of(argument)
        entries, read_revision = self._read_together(gateway, [f"account/{name}" for name in names])
        from_balance, to_balance = map(_balance, names, entries, strict=True)
        if from_balance < amount:
            return Ok(applied=False, version=read_revision)
        payer, payee = (entry.key for entry in entries)
        # Change the balances in place, so that a transfer to the same account has no net effect.
        changes = {payer: from_balance, payee: to_balance}
        changes[payer] -= amount
        changes[payee] += amount
        write_revision = self._write_if_unchanged(gateway, entries, changes)
        return Fail(_CONFLICT) if write_revision is None else Ok(version=write_revision)


class Transactions(EtcdClient):
    """Transactions of micro-operations on keys that hold lists or values."""

    def txn(self, gateway: Gateway, _: Value, argument: Value) -> Reply:
        operations = cast("list[tuple[str, Value, Value]]", argument)
        keys = list({encode_value(key): key for _, key, _ in operations}.values())
        entries, read_revision = self._read_together(gateway, keys)
        values = {entry.key: entry.value for entry in entries}
        completed_steps, changes = perform_in_memory(operations, values, encode_value)
        if not changes:
            return Ok(completed_steps, version=read_revision)
        write_revision = self._write_if_unchanged(gateway, entries, changes)
        return (
            Fail(_CONFLICT)
            if write_revision is None
            else Ok(completed_steps, version=write_revision)
        )


def element_key(key: Value, element: Value) -> str:
    """Return the encoded key of an element, under the prefix of its collection."""
    name = encode_value(element)
    if len(name) > _LONGEST_NAME:  # etcd keeps all keys in memory
        name = hashlib.sha256(name.encode()).hexdigest()
    return base64.b64encode(f"{encode_value(key)}/{name}".encode()).decode()


def element_range(key: Value) -> Mapping[str, str]:
    """Return the fields of a request for all elements of a collection.

    The range from "KEY/" to "KEY0" has all keys that start with "KEY/": "0" follows "/" in ASCII.
    """
    prefix = encode_value(key)
    first = base64.b64encode(f"{prefix}/".encode()).decode()
    end = base64.b64encode(f"{prefix}0".encode()).decode()
    return {"key": first, "range_end": end}


def _balance(name: str, entry: _Entry) -> int:
    return OPENING_BALANCES[name] if entry.value is None else cast("int", entry.value)


@dataclass(slots=True)
class _HeldLock:
    """A lock held by this client, and the event that stops the renewal of its lease."""

    lease: str
    stop_renewal: threading.Event = field(default_factory=threading.Event)


class Locks(EtcdClient, SessionLocks[Gateway]):
    """etcd's locks: each belongs to a lease, which its holder renews while it holds the lock.

    A holder that is partitioned, or whose node is paused, cannot renew. The lease expires, another
    client gets the lock, and the first holder continues until it learns of it.

    lease_s: how long a lease lasts without renewal.
    """

    def __init__(
        self, addresses: Mapping[str, str], *, serializable: bool, lease_s: float = 2.0
    ) -> None:
        super().__init__(addresses, serializable=serializable)
        self._lease_s = lease_s
        self._held: dict[str, _HeldLock] = {}

    def acquire(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        """Wait briefly for the lock; its fencing token is the revision at which it was acquired."""
        lease = str(gateway.post(GRANT, {"TTL": math.ceil(self._lease_s)})["ID"])
        # The request blocks while another client holds the lock. It gets its own connection with a
        # shorter time limit, so that `gateway` can still revoke the lease after a timeout.
        lock_gateway = Gateway(self.address, self._limit_s * _WAIT_SHARE)
        held = _HeldLock(lease)
        threading.Thread(target=self._renew, args=(self.node, held), daemon=True).start()
        try:
            answer = self.change(lock_gateway, LOCK, {"name": encode_value(key), "lease": lease})
        except TimeoutError:
            held.stop_renewal.set()
            gateway.post(REVOKE, {"ID": lease})  # also leaves the lock's queue
            return Ok(applied=False)
        except BaseException:
            held.stop_renewal.set()
            raise
        finally:
            lock_gateway.close()
        self._held[canonical(key)] = held
        return Ok(revision(answer))

    def release(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        """Revoke the lease, which releases the lock."""
        held = self._held.pop(canonical(key), None)
        if held is None:
            return Ok(applied=False)
        held.stop_renewal.set()
        try:
            self.change(gateway, REVOKE, {"ID": held.lease})
        except EtcdError as error:
            if error.code != NOT_FOUND:
                raise
            return Ok(applied=False)  # the lease had expired
        return Ok()

    def close(self) -> None:
        while self._held:
            self._held.popitem()[1].stop_renewal.set()
        super().close()

    def _renew(self, node: str, held: _HeldLock) -> None:
        pause_s = self._lease_s / _RENEWALS
        while not held.stop_renewal.wait(pause_s):
            with suppress(*FAILURES), closing(Gateway(self.addresses[node], pause_s)) as gateway:
                gateway.post(RENEW, {"ID": held.lease})


class Leases(EtcdClient):
    """Items, each a key with a lease of its own, which nobody renews."""

    def lease(self, gateway: Gateway, key: Value, argument: Value) -> Reply:
        """Create an item with a new lease, and either revoke the lease or let it expire.

        The reply's value is the number of seconds that the item lasts at least: the lease's TTL, or
        0 if the outcome of revoking it is unknown. It is None if the item is certainly gone.
        """
        item, should_revoke = cast("tuple[int, bool]", argument)
        granted = gateway.post(GRANT, {"TTL": 3})
        self.change(
            gateway,
            PUT,
            {"key": element_key(key, item), "value": encode_value(item), "lease": granted["ID"]},
        )
        if not should_revoke:
            return Ok(int(granted["TTL"]))
        try:
            gateway.post(REVOKE, {"ID": granted["ID"]})
        except FAILURES:  # the item was created, so the operation has succeeded
            self.close()
            return Ok(0)
        return Ok()

    def leased(self, gateway: Gateway, key: Value, _: Value) -> Reply:
        pairs = gateway.post(RANGE, element_range(key)).get("kvs", ())
        return Ok([decode_value(pair["value"]) for pair in pairs])


DATA_TYPES = (Registers, Sets, Counters, Banks, Transactions, Locks, Leases)
