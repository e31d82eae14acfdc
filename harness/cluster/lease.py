"""Renews the nodes' leases for as long as the controller lives.

A lease is a deadline in a file on a node. Once it passes, the node heals all its faults.

A separate process renews them, so that an overloaded controller keeps its nodes; it ends when
the controller does. It reads its configuration as one line of JSON from standard input, which then
stays open: when it closes, the controller has ended.
"""

import os
import sys
import threading
import traceback
from collections.abc import Iterator, Sequence
from pathlib import Path
from subprocess import PIPE, Popen

import msgspec

from splitbrain.cluster.agent.paths import LEASE
from splitbrain.cluster.agent.tool import errors_as, start_detached
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import Login, SshConnections
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.linux import dying_with_parent
from splitbrain.util.polling import tries

LEASE_S = 15
RENEW_EVERY_S = 1.0

# Each line of input renews the lease. The node reads its own boot-time clock without starting a
# program. The file is overwritten in place with the same length, so it is never empty, even if /run
# is full.
_RENEW = """while read -r _; do
    read -r up _ < /proc/uptime
    echo "$((${up%.*} + $1)).000" 1<> "$2"
done
"""


def start_renewing(hosts: Sequence[tuple[Login, Sudo | None]], log: Path) -> Popen[bytes]:
    """Start the process that renews the leases of hosts; it dies with the calling thread."""
    # Without setpriv, the end of standard input ends it, a little later.
    argv = (*dying_with_parent(), sys.executable, "-m", "splitbrain.cluster.lease")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, copy_import_path()))}
    failed = errors_as(SetupError, "the process that renews the leases cannot be started")
    with failed, log.open("ab") as errors:
        # No other user can read a pipe, which matters since it transfers secrets.
        process = start_detached(argv, stdin=PIPE, stderr=errors, environment=environment)
        assert process.stdin is not None
        process.stdin.write(msgspec.json.encode(hosts) + b"\n")
        process.stdin.flush()
    return process


def await_renewal(host: SshHost, limit_s: float) -> bool:
    """Wait until a node's lease is renewed; return whether that happened within the limit."""
    argv = ("cat", str(LEASE))
    before = host.run(argv).stdout
    return any(host.run(argv).stdout != before for _ in tries(limit_s))


def renew(host: SshHost, lease_s: int, every_s: float, ended: threading.Event) -> None:
    """Keep renewing one node's lease; if the node is away, retry forever.

    Any other error is retried as well: without a lease the node heals itself in the middle of a
    run.
    """
    argv = ("sh", "-c", _RENEW, "renew", str(lease_s), str(LEASE))
    while not ended.is_set():
        try:
            host.feed(argv, _ticks(every_s, ended))
        except RemoteError:
            pass
        except Exception:  # noqa: BLE001
            traceback.print_exc()
        ended.wait(every_s)


def _ticks(every_s: float, ended: threading.Event) -> Iterator[bytes]:
    yield b"\n"
    while not ended.wait(every_s):
        yield b"\n"


def main() -> None:
    """Renew until standard input is closed."""
    ended = threading.Event()
    connections = SshConnections()
    config = msgspec.json.decode(sys.stdin.readline(), type=list[tuple[Login, Sudo | None]])
    for login, sudo in config:
        host = connections.host(login, kind=SshHost, sudo=sudo)
        work = (host, LEASE_S, RENEW_EVERY_S, ended)
        threading.Thread(target=renew, args=work, name=host.node, daemon=True).start()
    sys.stdin.read()
    ended.set()


if __name__ == "__main__":
    main()
