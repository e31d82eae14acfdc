"""Client cores of earlier releases, whose method `exchange` was called `converse`."""

from collections.abc import Callable
from typing import Protocol, cast

from splitbrain.core.client import ClientCore, ClientCoreFactory, Conversation
from splitbrain.core.former_names import warn_once
from splitbrain.core.value import Value


class FormerCore(Protocol):
    """A client core as earlier releases had it."""

    def open(self, node: str, session: int) -> None:
        """Get ready to talk to `node`."""

    def converse(self, f: str, key: Value, argument: Value) -> Conversation:
        """Perform one operation."""


class HasConverse:
    """Lets subclasses of a client core go on calling `super().converse(...)`."""

    __slots__ = ()
    exchange: Callable[[str, Value, Value], Conversation]

    def converse(self, f: str, key: Value, argument: Value) -> Conversation:
        """Perform one operation, by the former name of `exchange`."""
        return self.exchange(f, key, argument)


def with_exchange(make: ClientCoreFactory) -> ClientCoreFactory:
    """Return a factory whose client cores have `exchange`, also where they define `converse`."""

    def make_core() -> ClientCore:
        core = make()
        converse = getattr(type(core), "converse", HasConverse.converse)
        return core if converse is HasConverse.converse else _Core(cast("FormerCore", core))

    return make_core


class _Core:
    def __init__(self, core: FormerCore) -> None:
        warn_once(f"{type(core).__name__}.converse", "exchange")
        self.open = core.open
        self.exchange = core.converse
