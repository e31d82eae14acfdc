"""Root access to the virtual machines, the record of which exist, and the lock on them.

Asking Vagrant how to log in takes seconds. So we log in Vagrant's way only once, install the
controller's own key for root, and pin the host key: no other one is accepted from then on. The
addresses, host keys and settings are saved in the roster, a file in the state folder.
"""

import contextlib
import fcntl
import os
import socket
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec
import paramiko

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.ssh.connection import (
    Connect,
    Endpoint,
    SlowLoginError,
    describe_error,
    describe_overload,
    exchange_keys,
)
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.login import Login, SshConnections
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.cluster.ssh.transport import SharedTransport
from splitbrain.cluster.vagrant.acceleration import EMULATED_PACE
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.core.errors import SetupError
from splitbrain.util.polling import tries

ROSTER = "roster.json"
LOGIN_LIMIT_S = 300.0
"""How long a login may take. A machine that has just started may still be busy booting."""
_CONNECT_LIMIT_S = 60.0
"""The timeout of one TCP connection attempt, and also for how long failed attempts are retried."""
_PAUSE_S = 0.5

_AUTHORIZE_KEY_SCRIPT = """set -e
umask 077
mkdir -p /root/.ssh
touch /root/.ssh/authorized_keys
grep -qxF "$1" /root/.ssh/authorized_keys || echo "$1" >> /root/.ssh/authorized_keys
sync
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entrance:
    """Where one machine's sshd listens, and the host key that it had when it was new."""

    node: str
    address: str
    port: int
    host_key: str

    def login(self, key_file: Path) -> Login:
        """Return how to log in with the controller's own key."""
        return Login(
            name=self.node,
            address=self.address,
            port=self.port,
            host_keys=(self.host_key,),
            key_files=(str(key_file),),
            # The machine is known to exist, so use long timeouts even if it is not emulated.
            pace=EMULATED_PACE,
        )


def load_or_create_key(file: Path) -> KeyPair:
    """Return the controller's key, which is generated on first use. Raises: SetupError."""
    errors = (OSError, paramiko.SSHException)
    advice = f"remove it: rm {file}"
    with errors_as(SetupError, f"the key {file} cannot be used", errors, advice=advice):
        if not file.is_file():
            descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with os.fdopen(descriptor, "w", encoding="utf-8") as target:
                target.write(KeyPair.generate().private)
        return KeyPair.from_private(file.read_text(encoding="utf-8"))


def install_key(login: Login, key: KeyPair, libvirt_host: LibvirtHost) -> Entrance:
    """Install the controller's key on a machine, logging in as Vagrant does, and pin its host key.

    Raises: SetupError when logging in fails.
    """
    with contextlib.closing(SshConnections(make_connector(libvirt_host))) as connections:
        login = pin_host_key(login, connections)
        with contextlib.closing(connections.host(login, kind=SshHost, sudo=Sudo())) as host:
            host.run(
                ("sh", "-c", _AUTHORIZE_KEY_SCRIPT, "install_key", key.public),
                timeout_s=LOGIN_LIMIT_S,
            )
    (host_key,) = login.host_keys
    return Entrance(node=login.name, address=login.address, port=login.port, host_key=host_key)


def pin_host_key(login: Login, connections: SshConnections) -> Login:
    """Return a login that accepts only the host key which the machine presents now.

    Vagrant's own login does not check host keys. `new_keys` and `trust` are cleared, because they
    could admit other keys.

    Raises: SetupError when the machine does not answer.
    """
    host_key = _fetch_host_key(login, connections.route_to(login))
    key_text = f"{host_key.get_name()} {host_key.get_base64()}"
    return replace(
        login, host_keys=(key_text,), pinned_in="the first connection", new_keys=None, trust=None
    )


def make_connector(libvirt_host: LibvirtHost) -> Connect:
    """Return a function that connects from the machines' network, whichever thread calls it."""

    def connect(endpoint: Endpoint, timeout_s: float) -> socket.socket:
        with libvirt_host.inside():
            return socket.create_connection((endpoint.address, endpoint.port), timeout=timeout_s)

    return connect


def _fetch_host_key(login: Login, connect: Connect) -> paramiko.PKey:
    """Return the key that a host presents, without logging in.

    Failed connections are retried, since sshd may still be starting. Raises: SetupError.
    """
    endpoint = Endpoint(
        node=login.name, address=login.address, port=login.port, host_keys=(), client_keys=()
    )
    started_s = time.monotonic()
    deadline_s = started_s + LOGIN_LIMIT_S
    for _ in tries(_CONNECT_LIMIT_S, _PAUSE_S):
        try:
            with connect(endpoint, _CONNECT_LIMIT_S) as connection:
                transport = SharedTransport(connection)
                try:
                    exchange_keys(transport, deadline_s)
                    return transport.get_remote_server_key()
                finally:
                    transport.end()
        except SlowLoginError:
            waited_s = time.monotonic() - started_s
            reason = f"SSH did not answer within {waited_s:.0f} s"
        except (OSError, EOFError, paramiko.SSHException) as error:
            reason = describe_error(error)

    message = f"{login.name} cannot be reached at {login.address}:{login.port}: {reason}"
    raise SetupError(message, advice=describe_overload() or "see `splitbrain cluster status`")


@dataclass(frozen=True, slots=True, kw_only=True)
class Roster:
    """The machines, and the settings with which they were created.

    driver, why, pace: how the machines are virtualised (such as "kvm"), the reason for that choice,
    and how many times slower than plain hardware they are. See `Acceleration`.
    """

    provider: str
    box: str
    box_seal: str
    """A fingerprint that distinguishes versions of the same box."""
    memory_mb: int
    subnet: str
    driver: str
    why: str
    pace: float
    entrances: Mapping[str, Entrance]
    """How to log in to each node. It is empty until the first machines are up."""
    peers: Mapping[str, str]
    """The address at which the other machines reach each node."""

    def matches(self, other: Roster) -> bool:
        """Return whether another roster has the same settings, apart from the machine count."""
        names = ("provider", "box", "box_seal", "memory_mb", "subnet")
        return all(getattr(self, name) == getattr(other, name) for name in names)


def read_roster(file: Path) -> Roster | None:
    """Return the roster in a file; None when there is none, or it is invalid."""
    with contextlib.suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode(file.read_bytes(), type=Roster)
    return None


def write_roster(file: Path, roster: Roster) -> None:
    """Write the roster atomically."""
    temporary = file.with_name(f".{file.name}.new")
    temporary.write_bytes(msgspec.json.format(msgspec.json.encode(roster)))
    temporary.replace(file)


@contextlib.contextmanager
def lock_machines(folder: Path) -> Iterator[None]:
    """Lock the machines for this process, without waiting.

    Raises: SetupError naming the process that holds them.
    """
    with errors_as(SetupError, f"the state folder {folder} cannot be used"):
        folder.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(folder / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            holder_pid = os.pread(descriptor, 32, 0).decode(errors="replace").strip() or "unknown"
            message = f"the machines are in use by the process {holder_pid}"
            raise SetupError(message, advice="wait until it ends, or stop it") from error

        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        yield
    finally:
        os.close(descriptor)
