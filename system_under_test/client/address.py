"""An address that tells clients how to connect, for a server that is not set up like ours."""

from collections.abc import Mapping
from typing import Any


class Address(str):
    """An IP address. settings: arguments for the client library, such as the port or a password."""

    __slots__ = ("settings",)
    settings: Mapping[str, Any]


def settings_at(address: str, **usual: Any) -> dict[str, Any]:  # noqa: ANN401
    """Return the arguments with which to connect: the usual ones, unless the address has others."""
    return {**usual, **(address.settings if isinstance(address, Address) else {})}
