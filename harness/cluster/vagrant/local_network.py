"""Detects that macOS keeps this program from reaching the machines.

From macOS 15, a terminal or an editor needs the permission "Local Network". Without it SSH still
works, through a port on loopback, but every client fails with "No route to host".
"""

import errno
import platform
import socket
from collections.abc import Collection

from splitbrain.core.errors import SetupError

_SSH_PORT = 22
_LIMIT_S = 3.0


def require_local_network(addresses: Collection[str]) -> None:
    """Check on a Mac that some running machine can be reached. Raises: SetupError."""
    if platform.system() == "Darwin" and all(map(_has_no_route, addresses)):
        message = f"clients cannot reach {', '.join(addresses)}: No route to host"
        setting = "System Settings > Privacy & Security > Local Network"
        raise SetupError(message, advice=f"allow your terminal or editor in {setting}")


def _has_no_route(address: str) -> bool:
    try:
        socket.create_connection((address, _SSH_PORT), _LIMIT_S).close()
    except OSError as error:
        return error.errno == errno.EHOSTUNREACH
    return False
