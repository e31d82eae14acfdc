"""Clients of Redis, one for each data type. Operations of more than one command are scripts.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. For a later error, the method `meaning` returns REFUSED (no
effect), MOVED (no effect, and the client must connect again) or UNKNOWN (it may have had one).
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any, ClassVar, cast

import msgspec
import redis
from redis.backoff import NoBackoff
from redis.connection import Connection, SSLConnection
from redis.retry import Retry

from splitbrain.core.client import Ok, Reply
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.plugin import read_signature
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.every_node import node_at
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.shared.data_types import CounterClient, transfer_of

LEASE_S = 30.0
PORT = 6379
SENTINEL_PORT = 26379
PRIMARY = "main"
"""The name under which the sentinels monitor the primary."""

# ARGV: the expected and the new value. Returns 1 if it has written. A missing key counts as null.
_CAS = """if (redis.call('get', KEYS[1]) or 'null') ~= ARGV[1] then return 0 end
redis.call('set', KEYS[1], ARGV[2]) return 1"""
# ARGV: the payer and its opening balance, the payee and its opening balance, and the amount.
# Returns 0 if the payer has too little.
_TRANSFER = """local from = tonumber(redis.call('hget', KEYS[1], ARGV[1]) or ARGV[2])
local to = tonumber(redis.call('hget', KEYS[1], ARGV[3]) or ARGV[4])
if from < tonumber(ARGV[5]) then return 0 end
if ARGV[1] == ARGV[3] then return 1 end
redis.call('hset', KEYS[1], ARGV[1], from - ARGV[5], ARGV[3], to + ARGV[5]) return 1"""
# KEYS: the key of each micro-operation; ARGV: its f and its value. Returns the result of each read.
_TXN = """local found = {}
for i, key in ipairs(KEYS) do
  local f, value = ARGV[2 * i - 1], ARGV[2 * i]
  found[i] = ''
  if f == 'append' then redis.call('rpush', key, value)
  elseif f == 'w' then redis.call('set', key, value)
  elseif redis.call('type', key).ok == 'list' then found[i] = redis.call('lrange', key, 0, -1)
  else found[i] = redis.call('get', key) or '' end
end
return found"""
# ARGV: the client's session. Returns 1 if that session held the lock.
_UNLOCK = """if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('del', KEYS[1]) return 1"""
_IN_A_SCRIPT = "user_script"
"""The word that marks an error which occurred within a script."""
_BEFORE_THE_FIRST_WRITE = ("MISCONF ", "NOREPLICAS ")
"""Prefixes of errors that end a script before its first write. Other such errors need no prefix
here, because the driver raises a subclass of `ResponseError` for them."""
_SEQUENCE_BITS = 20
"""A stream entry's id has a time and a sequence number; both are packed into one offset."""
# The most entries that one poll returns.
_POLLED = 100


def _choose_plain_handshake() -> Mapping[str, Any]:
    """Return the settings with which redis-py sends no commands of its own when it connects.

    They depend on its version, which the application of a test may have pinned.
    """
    known = {
        name
        for base in Connection.__mro__
        for name in read_signature(base.__init__).parameters  # type: ignore[misc]
    }
    unnamed = ["driver_info"] if "driver_info" in known else ["lib_name", "lib_version"]
    settings = {"protocol": 2, **dict.fromkeys(unnamed)}
    return {name: value for name, value in settings.items() if name in known}


_PLAIN_HANDSHAKE = _choose_plain_handshake()


class RedisConnection:
    """Sends one command at a time. Raises: redis.RedisError when it cannot connect."""

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        driver_settings = settings_at(address)
        uses_tls = "ssl_cert_reqs" in driver_settings
        connection_class: Any = SSLConnection if uses_tls else Connection
        self._connection = connection_class(
            host=address,
            port=port,
            socket_timeout=timeout_s,
            socket_connect_timeout=timeout_s,
            retry=Retry(NoBackoff(), 0),
            decode_responses=True,
            **_PLAIN_HANDSHAKE,
            **driver_settings,
        )
        self._connection.connect()
        self.retry = Retry(NoBackoff(), 0)

    def limit(self, timeout_s: float) -> None:
        if hasattr(self._connection, "update_current_socket_timeout"):
            self._connection.update_current_socket_timeout(timeout_s)
        elif (stream := self._connection._sock) is not None:  # noqa: SLF001 - before redis-py 7
            stream.settimeout(timeout_s)

    def ask(self, *words: str | int) -> Any:  # noqa: ANN401 - as Redis answers
        """Send a command and return its answer. Raises: redis.RedisError."""

        def attempt() -> object:
            self._connection.send_command(*words)
            return self._connection.read_response()

        return self.retry.call_with_retry(attempt, lambda _: self.close())

    def close(self) -> None:
        self._connection.disconnect()


def primary_of(address: str, timeout_s: float) -> str:
    """Ask the sentinel of a node for the address of the primary."""
    with closing(RedisConnection(address, SENTINEL_PORT, timeout_s)) as sentinel:
        primary: str = sentinel.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", PRIMARY)[0]
    return primary


def encode_value(value: Value) -> str:
    """Return the JSON text that Redis stores. msgspec is much faster for long texts."""
    if type(value) is str and value.isascii():
        return msgspec.json.encode(value).decode()
    return json_text(value)


def decode_value(text: str | None) -> Value:
    """Return the value that `encode_value` encoded; null for a missing key."""
    if text is None:
        return None
    try:
        value: Value = msgspec.json.decode(text)
    except msgspec.DecodeError:  # `json` accepts more, such as lone surrogates
        value = json.loads(text)
    return value


class RedisClient(DatabaseClient[RedisConnection]):
    """Talks to the node that the sentinel of its own node reports as the primary.

    waitaof: whether each operation waits until Redis has synced its log, the append-only file.
    retries: whether a command is sent again after a broken connection.
    """

    errors: ClassVar = {
        redis.ReadOnlyError: Meaning.MOVED,
        redis.BusyLoadingError: Meaning.MOVED,
        redis.exceptions.ClusterDownError: Meaning.MOVED,
        redis.ResponseError: Meaning.REFUSED,
    }

    def __init__(
        self, addresses: Mapping[str, str], *, waitaof: bool = False, retries: bool = False
    ) -> None:
        super().__init__(addresses)
        self._uses_waitaof = waitaof
        self._retries = retries

    def _reply(self, result: Reply) -> Reply:
        """With `waitaof`, wait until what the operation wrote or read is on disk.

        The base class calls this after each operation that did not raise. `WAITAOF` waits only for
        the writes of its own connection. So a dummy counter is incremented first: once that is on
        disk, so are the earlier writes of others, which the operation may have read.
        """
        if self._uses_waitaof and self._connection is not None:
            try:
                self._connection.ask("INCR", "waits")
                # Wait for the local disk (1) and for no replica (0), without a timeout (0).
                self._connection.ask("WAITAOF", 1, 0, 0)
            except redis.RedisError as error:
                if "unknown command" not in str(error):
                    # The operation has already run, so the error must not count as a refusal.
                    raise ConnectionError(f"WAITAOF: {error}") from error
                # A release without the command is configured to sync every write instead.
                self._uses_waitaof = False
        return result

    def connect(self, timeout_s: float) -> RedisConnection:
        address = self.address if self.stays_at_node else primary_of(self.address, timeout_s / 2)
        self._primary = node_at(self.addresses, address) or address
        connection = RedisConnection(address, PORT, timeout_s / 2)
        if self._retries:
            # Borrow the library's default retry policy. `redis.Redis()` does not connect.
            connection.retry = redis.Redis().get_retry() or connection.retry
        return connection

    def served_by(self) -> str | None:
        return self._primary

    def limit(self, connection: RedisConnection, timeout_s: float) -> None:
        connection.limit(timeout_s)

    def meaning(self, error: Exception) -> Meaning:
        """Return what an error says about the outcome of the operation.

        The outcome is unknown with retries, since an earlier attempt may have succeeded. It is also
        unknown if a script fails midway, since Redis does not undo its writes.
        """
        text = str(error)
        is_script_error = type(error) is redis.ResponseError and _IN_A_SCRIPT in text
        script_may_have_written = is_script_error and not text.startswith(_BEFORE_THE_FIRST_WRITE)
        if self._retries or script_may_have_written:
            return Meaning.UNKNOWN
        return super().meaning(error)

    def change(self, connection: RedisConnection, *words: str | int) -> Any:  # noqa: ANN401
        """Send a command that may change data."""
        self.has_changed = True
        return connection.ask(*words)

    def evaluate(
        self,
        connection: RedisConnection,
        script: str,
        keys: Sequence[str],
        *arguments: str | int,
        changes: bool = True,
    ) -> Any:  # noqa: ANN401 - as Redis answers
        """Run a script, which Redis executes atomically. changes: whether it may change data."""
        self.has_changed = changes
        return connection.ask("EVAL", script, len(keys), *keys, *arguments)


class Registers(RedisClient):
    """Registers, each a key."""

    def read(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        return Ok(decode_value(connection.ask("GET", encode_value(key))))

    def write(self, connection: RedisConnection, key: Value, value: Value) -> Reply:
        self.change(connection, "SET", encode_value(key), encode_value(value))
        return Ok()

    def cas(self, connection: RedisConnection, key: Value, argument: Value) -> Reply:
        old, new = map(encode_value, cast("list[Value]", argument))
        return Ok(applied=self.evaluate(connection, _CAS, [encode_value(key)], old, new) == 1)

    def delete(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        self.change(connection, "DEL", encode_value(key))
        return Ok()


class Sets(RedisClient):
    """Sets and shopping carts, each a key."""

    def add(self, connection: RedisConnection, key: Value, element: Value) -> Reply:
        self.change(connection, "SADD", encode_value(key), encode_value(element))
        return Ok()

    def remove(self, connection: RedisConnection, key: Value, element: Value) -> Reply:
        self.change(connection, "SREM", encode_value(key), encode_value(element))
        return Ok()

    def read(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        return Ok([decode_value(item) for item in connection.ask("SMEMBERS", encode_value(key))])


class Counters(RedisClient, CounterClient[RedisConnection]):
    """Counters, each a key."""

    def read(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        return Ok(int(connection.ask("GET", encode_value(key)) or 0))

    def _add(self, connection: RedisConnection, key: Value, by: int) -> Reply:
        self.change(connection, "INCRBY", encode_value(key), by)
        return Ok()


class Identifiers(RedisClient):
    """Numbers from one counter."""

    def generate(self, connection: RedisConnection, _: Value, __: Value) -> Reply:
        return Ok(self.change(connection, "INCR", "identifiers"))


class Banks(RedisClient):
    """Bank accounts as fields of one hash; an unwritten account has its opening balance."""

    takes_keys = False

    def read(self, connection: RedisConnection, _: Value, __: Value) -> Reply:
        fields = connection.ask("HGETALL", "bank")
        balances = dict(zip(fields[::2], map(int, fields[1::2]), strict=True))
        return Ok({**OPENING_BALANCES, **balances})

    def transfer(self, connection: RedisConnection, _: Value, argument: Value) -> Reply:
        payer, payee, amount = transfer_of(argument)
        opening = OPENING_BALANCES[payer], OPENING_BALANCES[payee]
        done = self.evaluate(
            connection, _TRANSFER, ["bank"], payer, opening[0], payee, opening[1], amount
        )
        return Ok(applied=done == 1)


class Transactions(RedisClient):
    """Transactions of micro-operations, each executed as one script."""

    def txn(self, connection: RedisConnection, _: Value, argument: Value) -> Reply:
        operations = cast("list[tuple[str, Value, Value]]", argument)
        keys = [encode_value(key) for _, key, _ in operations]
        words = [word for f, _, value in operations for word in (f, encode_value(value))]
        has_writes = any(f != "r" for f, _, _ in operations)
        replies = self.evaluate(connection, _TXN, keys, *words, changes=has_writes)
        done = [
            [f, key, _decode_read(reply) if f == "r" else value]
            for (f, key, value), reply in zip(operations, replies, strict=True)
        ]
        return Ok(cast("Value", done))


class Queues(RedisClient):
    """Queues, each a list that is filled at one end and emptied at the other."""

    def enqueue(self, connection: RedisConnection, key: Value, value: Value) -> Reply:
        self.change(connection, "LPUSH", encode_value(key), encode_value(value))
        return Ok()

    def dequeue(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        element = self.change(connection, "RPOP", encode_value(key))
        return Ok(decode_value(element), applied=element is not None)


class Streams(RedisClient):
    """Logs, each a stream; this client remembers its position in each."""

    def open(self, node: str, session: int) -> None:
        super().open(node, session)
        self._next_offsets: dict[str, int] = {}

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        """Perform an operation, and advance the client's position after a successful poll.

        `poll` cannot do that itself: the `WAITAOF` that follows it may fail, and the next poll
        would then skip entries that the history never recorded.
        """
        reply = super().invoke(f, key, argument, timeout_s)
        if f == "poll" and isinstance(reply, Ok) and reply.value:
            last_offset, _ = cast("list[list[int]]", reply.value)[-1]
            self._next_offsets[encode_value(key)] = last_offset + 1
        return reply

    def send(self, connection: RedisConnection, key: Value, value: Value) -> Reply:
        stream = encode_value(key)
        entry_id = self.change(connection, "XADD", stream, "*", "value", encode_value(value))
        return Ok(_offset(entry_id))

    def poll(self, connection: RedisConnection, key: Value, offset: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        name = encode_value(key)
        start = self._next_offsets.get(name, 0) if offset is None else cast("int", offset)
        time_ms, number = divmod(start, 1 << _SEQUENCE_BITS)
        entries = connection.ask("XRANGE", name, f"{time_ms}-{number}", "+", "COUNT", _POLLED)
        records: list[Value] = [
            [_offset(entry_id), decode_value(pair[1])] for entry_id, pair in entries
        ]
        return Ok(records)


class Locks(RedisClient):
    """Locks, each a key with an expiry that is set while a client holds the lock."""

    def __init__(
        self, addresses: Mapping[str, str], lease_s: float = LEASE_S, **options: bool
    ) -> None:
        super().__init__(addresses, **options)
        self._lease_ms = round(lease_s * 1000)

    def acquire(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        answer = self.change(
            connection, "SET", encode_value(key), self.session, "NX", "PX", self._lease_ms
        )
        return Ok(applied=answer is not None)

    def release(self, connection: RedisConnection, key: Value, _: Value) -> Reply:
        return Ok(
            applied=self.evaluate(connection, _UNLOCK, [encode_value(key)], self.session) == 1
        )


DATA_TYPES = (
    *(Registers, Sets, Counters, Identifiers, Banks, Transactions, Queues, Streams, Locks),
)


def _offset(entry_id: str) -> int:
    time_ms, number = map(int, entry_id.split("-"))
    return (time_ms << _SEQUENCE_BITS) + number


def _decode_read(found: str | list[str]) -> Value:
    """Decode what `_TXN` has read: a list, a single value, or '' for a missing key."""
    if isinstance(found, list):
        return [decode_value(item) for item in found]
    return decode_value(found or None)
