"""Opens an SSH connection: connects, verifies the host's key, and logs in.

There are two time limits. A host that does not accept the TCP connection soon is probably down. One
that has accepted it may only be slow, so the login gets a longer limit, called its patience. A
pinned key is a host key that was known beforehand, for example from known_hosts.
"""

import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from splitbrain.cluster.ssh.authentication import LoginRefusedError, is_timeout, log_in
from splitbrain.cluster.ssh.host_trust import HostTrust
from splitbrain.cluster.ssh.known_hosts import NewKeys
from splitbrain.cluster.ssh.proxy import ProxyError, ProxySocket
from splitbrain.cluster.ssh.transport import SharedTransport
from splitbrain.util.linux import limit_unacknowledged

_PARAMIKO_LOG = "splitbrain.ssh"
logging.getLogger(_PARAMIKO_LOG).addHandler(logging.NullHandler())
# Silence paramiko's log, since its errors already reach callers as the reason of a RemoteError.
logging.getLogger(_PARAMIKO_LOG).setLevel(logging.CRITICAL)
CONNECT_TIMEOUT_S = 10.0
LOGIN_PATIENCE_S = 30.0
"""How long a login may take once the host has accepted the connection."""
_POLL_S = 0.2
_CERTIFICATE_SUFFIX = "-cert-v01@openssh.com"
KEEPALIVE_S = 5
UNACKNOWLEDGED_LIMIT_S = 8.0
"""The kernel drops a connection if sent data stays unacknowledged for this long."""
_SSHD_OPTIONS = {
    "kex algorithm": ("KexAlgorithms", "curve25519-sha256"),
    "ciphers": ("Ciphers", "aes256-gcm@openssh.com"),
    "macs": ("MACs", "hmac-sha2-256-etm@openssh.com"),
}
"""Maps a kind of algorithm, as paramiko's errors name it, to the option in sshd_config that lists
such algorithms, and to one algorithm that paramiko supports."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """Where a host's sshd listens, the host keys to accept, and the keys to log in with."""

    node: str
    address: str
    host_keys: tuple[paramiko.PKey, ...]
    client_keys: tuple[paramiko.PKey, ...] = field(repr=False)
    password: str | None = field(default=None, repr=False)
    port: int = 22
    user: str = "root"
    source: str = ""
    """The address of this machine to connect from; empty to let the kernel choose."""
    new_keys: NewKeys | None = None
    """The policy for keys that are not in `host_keys`. With None they are refused."""
    trust: HostTrust | None = None
    """Further rules for host keys. They refuse revoked keys, and accept a key that has a trusted
    certificate or is listed by a configured command."""
    pace: float = 1.0
    """How much slower the host is than ordinary hardware; it gets that much more time."""


Stream = socket.socket | paramiko.Channel
"""A connection to an sshd: direct, or through another host."""


Connect = Callable[[Endpoint, float], Stream]
"""Opens a TCP connection to an endpoint within a number of seconds; raises OSError."""


def connect_directly(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    """Open a TCP connection to an endpoint from the calling thread's network."""
    source = (endpoint.source, 0) if endpoint.source else None
    return socket.create_connection((endpoint.address, endpoint.port), timeout_s, source)


class WrongHostKeyError(Exception):
    """The host presented a key that is not pinned."""


class SlowLoginError(TimeoutError):
    """The host has accepted the connection, but its sshd did not complete the login in time."""


def open_transport(
    endpoint: Endpoint,
    connect: Connect,
    limit_s: float,
    *,
    patience_s: float | None = None,
    check: Callable[[], None] = lambda: None,
) -> SharedTransport:
    """Connect within `limit_s`, and log in within `patience_s`, which by default is the same.

    check: called repeatedly during the wait for sshd; it may raise to end the wait.
    Raises: OSError, EOFError or SSHException; WrongHostKeyError for a key that is not pinned;
    LoginRefusedError.
    """
    patience_s = patience_s or limit_s
    deadline_s = time.monotonic() + patience_s
    sock = connect(endpoint, limit_s)
    try:
        _set_tcp_options(sock)
        transport = SharedTransport(sock)
    except BaseException:
        sock.close()
        raise

    try:
        transport.set_log_channel(_PARAMIKO_LOG)
        options = transport.get_security_options()
        options.key_types = _rank_host_key_types(endpoint, tuple(options.key_types))
        exchange_keys(transport, deadline_s, check)
        _verify_host_key(transport.get_remote_server_key(), endpoint)

        transport.auth_timeout = max(0.1, deadline_s - time.monotonic())
        log_in(transport, endpoint.user, endpoint.client_keys, endpoint.password)
        transport.set_keepalive(KEEPALIVE_S)
    except BaseException as error:
        transport.end()
        _raise_specific_error(error, sock, transport)
        raise
    return transport


def _raise_specific_error(error: BaseException, sock: Stream, transport: SharedTransport) -> None:
    """Raise an error that explains a failed login better than `error` does, if there is one."""
    if isinstance(error, paramiko.AuthenticationException) and is_timeout(error):
        raise SlowLoginError from error
    if isinstance(error, IncompatiblePeer):
        _raise_if_no_common_algorithm(error)

    is_connection_error = isinstance(error, OSError | EOFError | paramiko.SSHException)
    # If sshd never sent its version, the proxy command did not get through to it.
    if isinstance(sock, ProxySocket) and is_connection_error and not transport.remote_version:
        sock.close()  # this ends the command, and sets `last_error`
        raise ProxyError(f"its ProxyCommand failed: {sock.last_error or 'no answer'}") from error


def exchange_keys(
    transport: SharedTransport, deadline_s: float, check: Callable[[], None] = lambda: None
) -> None:
    """Perform the SSH handshake, and wait until it is complete.

    The timeout of paramiko's `start_client` is not used, because that method returns normally when
    the time is up, as if the handshake had succeeded.

    Raises: SlowLoginError at the deadline, or if a slow host drops the connection before it;
    OSError, EOFError or SSHException.
    """
    began_s = time.monotonic()
    done = threading.Event()
    paramiko_limit_s = deadline_s - began_s + 1  # so that our own deadline comes first
    transport.banner_timeout = paramiko_limit_s
    transport.handshake_timeout = paramiko_limit_s
    transport.start_client(done)
    while not done.wait(_POLL_S) and transport.is_active():
        check()
        if time.monotonic() > deadline_s:
            raise SlowLoginError

    if not transport.is_active():
        error = transport.get_exception() or paramiko.SSHException("the connection was closed")
        # The kernel drops the connection after `UNACKNOWLEDGED_LIMIT_S` without an acknowledgement.
        # So a failure after that time may only mean that the host is slow.
        was_slow = time.monotonic() - began_s > UNACKNOWLEDGED_LIMIT_S
        if was_slow and not isinstance(error, IncompatiblePeer):
            raise SlowLoginError from error
        raise error


def describe_overload() -> str | None:
    """Describe this machine's overload, which also slows its virtual machines; None if none."""
    load_average = os.getloadavg()[0]
    processors = os.cpu_count() or 1
    if load_average < 2 * processors:
        return None
    return f"this machine is overloaded (load {load_average:.0f} on {processors} processors)"


def _rank_host_key_types(endpoint: Endpoint, supported: tuple[str, ...]) -> tuple[str, ...]:
    """Return the types of host key to ask for, first those that are likely to be accepted."""
    types = _list_algorithms(key.get_name() for key in endpoint.host_keys)
    if (trust := endpoint.trust) is not None:
        if trust.expects_certificate():
            types = (*(f"{name}{_CERTIFICATE_SUFFIX}" for name in supported), *types)
        types += tuple(name for name in _list_algorithms(trust.listed_types()) if name in supported)
    # A key that is not pinned may be accepted too, so allow all other types as a last choice.
    if trust is not None or endpoint.new_keys is not None:
        types += supported
    return tuple(dict.fromkeys(types))


def _list_algorithms(key_types: Iterable[str]) -> tuple[str, ...]:
    """Return the signature algorithms for keys; RSA keys no longer sign with "ssh-rsa" itself."""
    algorithms = []
    for key_type in key_types:
        if key_type == "ssh-rsa":
            algorithms += ["rsa-sha2-512", "rsa-sha2-256"]
        else:
            algorithms.append(key_type)
    return tuple(dict.fromkeys(algorithms))


def _verify_host_key(presented_key: paramiko.PKey, endpoint: Endpoint) -> None:
    """Check the key that a host presented. Raises: WrongHostKeyError, LoginRefusedError."""
    if endpoint.trust is not None:
        endpoint.trust.refuse_revoked(presented_key)
    if presented_key.asbytes() in {key.asbytes() for key in endpoint.host_keys}:
        return
    if endpoint.trust is not None and endpoint.trust.accept(presented_key):
        return

    # Like ssh, never give a password to a host whose key has changed.
    risks_password = endpoint.password is not None and bool(endpoint.host_keys)
    if risks_password or endpoint.new_keys is None or not endpoint.new_keys.accept(presented_key):
        raise WrongHostKeyError("the host shows another key than its own")


def _raise_if_no_common_algorithm(error: IncompatiblePeer) -> None:
    """Raise LoginRefusedError with advice if there is no common key exchange, cipher or MAC.

    Do nothing for other mismatches, such as that of the type of host key.
    """
    for word, (option, supported) in _SSHD_OPTIONS.items():
        if f"no acceptable {word}" in str(error):
            why = f"splitbrain's SSH library supports none of the {option} of its sshd"
            raise LoginRefusedError(why, f"add {supported} to them in sshd_config") from error


def _set_tcp_options(sock: Stream) -> None:
    """Make a TCP socket send small packets at once, and notice a dead peer soon."""
    if isinstance(sock, paramiko.Channel | ProxySocket):
        return  # the TCP connection is that of the jump host or the command
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    limit_unacknowledged(sock, UNACKNOWLEDGED_LIMIT_S)


def describe_error(error: BaseException) -> str:
    """Return the reason of a failed connection for users."""
    if isinstance(error, TimeoutError):
        return "timed out waiting for an answer"
    return str(error) or type(error).__name__
