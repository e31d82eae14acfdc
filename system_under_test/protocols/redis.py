"""Any server that speaks the protocol of Redis.

The clients are those of the included database. The base class `KnownProtocol` points them at the
user's server, and documents the methods here. Where a workload's consistency level is None, nothing
is promised to it.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, ClassVar

from redis import ResponseError

from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.databases.redis.client import LEASE_S, PORT, RedisConnection
from splitbrain.system_under_test.databases.redis.system import Redis
from splitbrain.system_under_test.protocols.protocol import KnownProtocol, Port

_REFUSALS = ("MISCONF ", "NOREPLICAS ", "unknown command")
"""The beginnings of generic errors after which a command certainly had no effect. Any other generic
error could be how a proxy or a replicated server reports a timeout."""


@dataclass(kw_only=True, eq=False)
class RedisProtocol(KnownProtocol):
    """Our clients of Redis: `client = RedisProtocol(port=6379)`."""

    port: Port = PORT

    name = "redis-protocol"
    clients = Redis.clients
    levels: ClassVar = {"queue": "fifo-queue", "mutex": "lease"}
    lock_lease_s = LEASE_S

    def driver_settings(self) -> Mapping[str, Any]:
        tls = {"ssl_cert_reqs": "none", "ssl_check_hostname": False} if self.tls else {}
        return {"username": self.user, "password": self.password, **tls}

    def connect(self, address: str, timeout_s: float) -> RedisConnection:
        return RedisConnection(address, self.port, timeout_s)

    def start_session(self, connection: RedisConnection) -> bool:
        """Return whether the node accepts writes, which is assumed if it does not support INFO."""
        connection.ask("PING")  # raises while the server is still loading its data
        with suppress(ResponseError):
            return "role:slave" not in connection.ask("INFO", "replication")
        return True

    def meaning(self, error: Exception) -> Meaning | None:
        """Return UNKNOWN for an unfamiliar generic error, or None to let the client decide."""
        is_generic = type(error) is ResponseError
        return Meaning.UNKNOWN if is_generic and not str(error).startswith(_REFUSALS) else None
