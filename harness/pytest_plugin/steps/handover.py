"""Moves a driver's socket into the nodes' network, so that its peer is the node itself.

A socket stays in the network in which it was created, whichever process uses it. So just before the
driver connects, a socket that the run has created takes the place of the driver's, under the same
descriptor, and under every copy of it. Whatever the driver has done to its own socket by then is
repeated on the new one.
"""

import os
import socket
from contextlib import suppress
from pathlib import Path

from splitbrain.engine.controller.script.borrowing import borrow_socket
from splitbrain.util.linux import add_epoll_watches, find_socket_uses

_OPTION_NAMES = {
    socket.SOL_SOCKET: "SO_KEEPALIVE SO_LINGER SO_RCVTIMEO SO_SNDTIMEO SO_RCVBUF SO_SNDBUF "
    "SO_RCVLOWAT SO_REUSEADDR SO_REUSEPORT SO_OOBINLINE SO_BROADCAST",
    socket.IPPROTO_TCP: "TCP_NODELAY TCP_CORK TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_SYNCNT "
    "TCP_USER_TIMEOUT TCP_MAXSEG TCP_CONGESTION TCP_LINGER2 TCP_WINDOW_CLAMP",
    socket.IPPROTO_IP: "IP_TOS IP_TTL",
}
_OPTIONS = [
    (level, getattr(socket, name))
    for level, names in _OPTION_NAMES.items()
    for name in names.split()
    if hasattr(socket, name)
]
_TCP_NOTSENT_LOWAT = 25  # some builds of Python lack its name, but a driver may still set it
_OPTIONS.append((socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT))
_BUFFER_SIZES = {(socket.SOL_SOCKET, socket.SO_RCVBUF), (socket.SOL_SOCKET, socket.SO_SNDBUF)}
_OPTION_BYTES = 16

_moved_inodes: set[int] = set()


def is_moved(driver: socket.socket) -> bool:
    """Return whether a socket is a borrowed one. Some drivers call `connect` until it succeeds."""
    return os.fstat(driver.fileno()).st_ino in _moved_inodes


def move(driver: socket.socket, folder: Path) -> None:
    """Move a socket. folder: the one that the test shares with its run. Raises: OSError."""
    if driver.proto not in (0, socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        raise OSError("only TCP and UDP can reach it")

    descriptor = driver.fileno()
    is_blocking = os.get_blocking(descriptor)
    uses = find_socket_uses(descriptor)
    with borrow_socket(folder, driver.family, driver.type) as borrowed:
        _copy_options(driver, borrowed)
        if port := driver.getsockname()[1]:
            with suppress(OSError):  # it is taken there, and any other will do
                borrowed.bind(("", port))
        os.set_blocking(borrowed.fileno(), is_blocking)
        for copy in uses:
            os.dup2(borrowed.fileno(), copy, os.get_inheritable(copy))
        _moved_inodes.add(os.fstat(borrowed.fileno()).st_ino)

    # An epoll watches a socket, not its descriptor, and so has lost the driver's.
    for copy, watches in uses.items():
        add_epoll_watches(copy, watches)


def _copy_options(driver: socket.socket, borrowed: socket.socket) -> None:
    """Copy the options that the driver has changed. To set others would end their tuning."""
    with socket.socket(driver.family, driver.type) as untouched:
        for option in _OPTIONS:
            with suppress(OSError):  # this kind of socket lacks the option
                value = driver.getsockopt(*option, _OPTION_BYTES)
                if value == untouched.getsockopt(*option, _OPTION_BYTES):
                    continue
                if option in _BUFFER_SIZES:  # the kernel doubles what it is given
                    borrowed.setsockopt(*option, driver.getsockopt(*option) // 2)
                else:
                    borrowed.setsockopt(*option, value)
