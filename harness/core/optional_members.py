"""Supplies the optional members that a facet or a host does not define.

The facets and hosts of a user's cluster need not inherit anything, and may be older than a member.
Optional members are therefore declared in a class of defaults, which is combined with the object.
The object itself is not changed, since it may be frozen or have slots.
"""

import inspect
from types import MethodType
from typing import Any


def with_defaults(instance: object, defaults: type) -> Any:  # noqa: ANN401 - it has both types
    """Return the instance, in a proxy if it lacks any public member of `defaults`."""
    missing = {
        name: default
        for name, default in vars(defaults).items()
        if not name.startswith("_") and not hasattr(instance, name)
    }
    return _WithDefaults(instance, missing) if missing else instance


class _WithDefaults:
    """A proxy that falls back on a default where its object lacks a member."""

    __wrapped__: object = None

    def __init__(self, instance: object, missing: dict[str, object]) -> None:
        # A plain assignment would go through `__setattr__`, and change the wrapped object.
        vars(self).update(__wrapped__=instance, _missing_members=missing)

    def __getattr__(self, name: str) -> object:
        missing = vars(self).get("_missing_members", {})  # a copy starts without attributes
        if name not in missing or hasattr(self.__wrapped__, name):
            return getattr(self.__wrapped__, name)
        default = missing[name]
        return MethodType(default, self) if inspect.isfunction(default) else default

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.__wrapped__, name, value)
