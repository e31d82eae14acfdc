"""Shows the clusters of a session where Python's sockets connect, and lets them intervene.

There are two hooks. Wrappers of `connect` and the like may *redirect* a call, which an audit hook
cannot do. The audit hook then *admits* the destination. Nothing in Python can avoid or replace it,
so it alone keeps connections to nodes out of this machine's own network.

Neither touches a connection to any other place. Drivers in C and other programs pass neither.
"""

import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, wraps
from socket import gethostbyname  # a test may replace the attribute of the module
from typing import Any, Protocol

__tracebackhide__ = True

LOCALHOST = "127.0.0.1"
_SENDING_EVENTS = frozenset({"socket.connect", "socket.sendto", "socket.sendmsg"})
_MAPPED = bytes(10) + b"\xff\xff"
"""Precedes an IPv4 address within an IPv6 address."""


class Owner(Protocol):
    """A cluster, as the owner of some addresses."""

    def redirect(self, driver: socket.socket, host: str, port: int) -> tuple[str, int]:
        """Return the destination to use in place of one of its own, or raise OSError."""

    def admit(self, driver: socket.socket, host: str, port: int) -> None:
        """Prepare for a socket that is about to send to one of its addresses, or raise OSError."""

    def expect_program(self) -> None:
        """Prepare for a program that is about to start."""


host_owners: dict[str, Owner] = {}
"""By an address, or by the first three numbers of a whole subnet."""
port_owners: dict[int, Owner] = {}
"""By a port of localhost."""


def get_subnet(host: str) -> str:
    """Return the first three numbers of an address."""
    return host.rpartition(".")[0]


def _find_owner(host: str) -> Owner | None:
    return host_owners.get(host) or host_owners.get(get_subnet(host))


@cache
def install_audit_hook() -> None:
    """Install it once, since an audit hook cannot be removed."""
    sys.addaudithook(_audit)


@cache
def install_redirection() -> None:
    """Wrap the methods of sockets whose last argument is a destination."""
    for name in ("connect", "connect_ex", "sendto"):
        setattr(socket.socket, name, _add_redirection(getattr(socket.socket, name)))


def _add_redirection(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(driver: socket.socket, *arguments: Any) -> Any:  # noqa: ANN401
        if arguments and (destination := _read_destination(driver, arguments[-1])):
            host, port = destination
            host = LOCALHOST if host == "localhost" else host
            owner = port_owners.get(port) if host == LOCALHOST else None
            if owner := owner or _find_owner(host):
                host, port = owner.redirect(driver, host, port)
                host = host if driver.family == socket.AF_INET else f"::ffff:{host}"
                arguments = (*arguments[:-1], (host, port))
        return method(driver, *arguments)

    return call


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _SENDING_EVENTS and host_owners:
        driver, address = arguments
        if destination := _read_destination(driver, address):
            host, port = destination
            if host and ":" not in host:
                with suppress(OSError, UnicodeError):
                    host = gethostbyname(host)  # the socket has done the same
            if owner := _find_owner(host):
                owner.admit(driver, host, port)
    elif event in ("subprocess.Popen", "os.system"):
        for owner in {*host_owners.copy().values(), *port_owners.copy().values()}:
            owner.expect_program()


def _read_destination(driver: socket.socket, address: object) -> tuple[str, int] | None:
    """Return the host and the port of an Internet address, in the form of IPv4 if it has one."""
    match address:
        case tuple((str() | bytes() | bytearray() as given, port, *_)) if hasattr(
            port, "__index__"
        ):
            host = given if isinstance(given, str) else given.decode(errors="replace")
        case _:
            return None
    if driver.family == socket.AF_INET6:
        with suppress(OSError, ValueError):
            packed = socket.inet_pton(socket.AF_INET6, host)
            if packed.startswith(_MAPPED):
                host = socket.inet_ntoa(packed[len(_MAPPED) :])
    is_internet = driver.family in (socket.AF_INET, socket.AF_INET6)
    return (host, int(port)) if is_internet and 0 <= int(port) < 1 << 16 else None
