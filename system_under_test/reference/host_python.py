"""Finds the Python interpreter that runs the nodes of reference systems on a host."""

import contextlib
from weakref import WeakKeyDictionary

from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.core.host import Host

PYTHONS = (
    "/usr/bin/python3",
    "/usr/local/bin/python3",
    *(
        f"{folder}/python3.{minor}"
        for folder in ("/usr/bin", "/usr/local/bin")
        for minor in range(11, 21)
    ),
)
"""Candidates, in this order: a host may have an old python3 and a newer version."""


_python_by_host: WeakKeyDictionary[Host, str] = WeakKeyDictionary()
"""A cache: hosts may serve several runs, and starting Python takes seconds on an emulated one."""


def find_python(host: Host) -> str:
    """Return the path of a host's Python interpreter.

    Raises: SetupError when there is none of version 3.11 or newer.
    """
    if host in _python_by_host:
        return _python_by_host[host]

    version_check = "import sys; sys.exit(sys.version_info < (3, 11))"
    for path in PYTHONS:
        with contextlib.suppress(RemoteError):
            if host.run([path, "-Ic", version_check], check=False).exit_status == 0:
                _python_by_host[host] = path
                return path

    message = f"{host.node} has no Python 3.11 or newer in /usr/bin or /usr/local/bin"
    raise SetupError(message, advice="install the package python3 or python3.11 on it")
