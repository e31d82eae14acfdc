"""The protocols by which earlier releases described the optional members of plug-ins.

Classes may still inherit from them, and `isinstance` still says whether a plug-in has the members.
"""

import types
from functools import cache
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from splitbrain.core.former_names import load
from splitbrain.core.plugin import implemented
from splitbrain.deprecated.names import FORMER_PROTOCOLS

_ProtocolType = type if TYPE_CHECKING else type(Protocol)


class _FormerProtocol(_ProtocolType):  # type: ignore[misc, valid-type]
    """The metaclass of these protocols, which decides `isinstance`.

    Today's base classes have defaults for the optional members, so every plug-in that inherits from
    one would seem to have them all. A member therefore counts only if it is not that default.
    """

    def __instancecheck__(self, plugin: object) -> bool:
        if "_defaults" not in vars(self):  # a user's subclass
            return bool(super().__instancecheck__(plugin))
        return all(
            _defines_member(plugin, name, default) for name, default in self._defaults.items()
        )


_NO_DEFAULT = object()


def _defines_member(plugin: object, name: str, default: object) -> bool:
    value: Any = getattr(plugin, name, default)
    if value is default:
        return False
    return default is _NO_DEFAULT or implemented(value) is not None


@cache
def __getattr__(name: str) -> type:
    """Create a former protocol when it is first imported from this module."""
    for reference, protocols in FORMER_PROTOCOLS.items():
        if name in protocols:
            return _create_protocol(name, load(reference), protocols[name].split())
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def _create_protocol(name: str, base: object, members: list[str]) -> type:
    """Return a protocol class with some members of a base class, and their defaults."""
    defaults = {member: getattr(base, member, _NO_DEFAULT) for member in members}
    body: dict[str, object] = {
        member: default for member, default in defaults.items() if default is not _NO_DEFAULT
    }
    body |= {"__module__": __name__, "__annotations__": dict.fromkeys(members, Any)}
    keywords = {"metaclass": _FormerProtocol}
    protocol = types.new_class(
        name, (Protocol,), keywords, lambda namespace: namespace.update(body)
    )
    protocol._defaults = defaults  # type: ignore[attr-defined]  # noqa: SLF001
    return runtime_checkable(protocol)
