"""The base of the clients of databases: addresses, error codes, and tracking of changes."""

from collections.abc import Mapping
from dataclasses import replace
from typing import ClassVar

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.connected_client import ConnectedClient, Meaning


class DatabaseClient[C](ConnectedClient[C]):
    """Talks to one node, and records whether an operation sent a request that may change data.

    An operation that fails before its first such request certainly did not happen. Operations set
    `has_changed` right before they send it.

    addresses: of all nodes.
    """

    codes: ClassVar[Mapping[int, Meaning]] = {}
    """The meaning of errors by the number that the database gives them; see `code`."""
    has_changed = False

    def __init__(self, addresses: Mapping[str, str] | None = None) -> None:
        self.addresses = addresses or {}

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        self.has_changed = False
        reply = super().invoke(f, key, argument, timeout_s)
        return replace(reply, served_by=self.served_by()) if isinstance(reply, Ok) else reply

    def served_by(self) -> str | None:
        """Return the node that served a successful operation, if it may be another one."""
        return None

    def code(self, error: Exception) -> int | None:
        """Return the number that the database gives an error, which `codes` may list."""
        del error
        return None

    def meaning(self, error: Exception) -> Meaning:
        code = self.code(error)
        listed = None if code is None else self.codes.get(code)
        return listed or super().meaning(error)

    def only_reads(self, f: str, argument: Value) -> bool:
        return not self.has_changed


class SessionLocks[C](DatabaseClient[C]):
    """A client of locks that are released when the connection of their holder ends.

    Therefore a failed release still takes effect later.
    """

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        reply = super().invoke(f, key, argument, timeout_s)
        return Info(reply.error) if f == "release" and isinstance(reply, Fail) else reply
