"""A base class for results whose maker must learn whether anybody has looked at them."""

from collections.abc import Callable
from typing import TYPE_CHECKING

_ON_LOOK = "_on_look"


class Watched:
    """Calls a function when one of its attributes is first read; see `call_on_first_look`.

    That function is no field of a dataclass, so it is neither compared, copied nor pickled.
    """

    __slots__ = (_ON_LOOK,)

    # This is hidden from type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> object:
            value = object.__getattribute__(self, name)
            # `isinstance` asks for `__class__`, and learns nothing about the result from that.
            if not name.startswith("_") and (on_look := getattr(self, _ON_LOOK, None)):
                object.__setattr__(self, _ON_LOOK, None)
                on_look()
            return value


def call_on_first_look(result: Watched, on_look: Callable[[], object]) -> None:
    """Have a function called when a public attribute is next read, as by `bool` or `repr`."""
    object.__setattr__(result, _ON_LOOK, on_look)  # the result may be frozen
