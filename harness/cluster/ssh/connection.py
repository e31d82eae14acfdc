"""Connecting and logging in to an sshd, and the keys that are accepted there."""

from __future__ import annotations

import contextlib
import logging
import socket
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

import paramiko

from splitbrain.cluster.ssh.known_hosts import NewKeys
from splitbrain.cluster.ssh.proxy import ProxyError, ProxySocket
from splitbrain.cluster.ssh.transport import SharedTransport
from splitbrain.linux import limit_unacknowledged

_PARAMIKO_LOG = "splitbrain.ssh"
logging.getLogger(_PARAMIKO_LOG).addHandler(logging.NullHandler())
# Callers get paramiko's errors as a RemoteError with the reason.
logging.getLogger(_PARAMIKO_LOG).setLevel(logging.CRITICAL)
CONNECT_TIMEOUT_S = 10.0
KEEPALIVE_S = 5
UNACKNOWLEDGED_LIMIT_S = 8.0
_AGENT = threading.Lock()


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """Where a host's sshd listens, the host keys to accept, and the keys to log in with."""

    node: str
    address: str
    host_keys: tuple[paramiko.PKey, ...]
    client_keys: tuple[paramiko.PKey, ...] = field(repr=False)
    port: int = 22
    user: str = "root"
    source: str = ""
    """The address of this machine to connect from; empty to let the kernel choose."""
    new_keys: NewKeys | None = None
    """Decides about other keys than `host_keys`; None refuses them."""


Line = socket.socket | paramiko.Channel
"""A connection to an sshd: direct, or through another host."""


Connect = Callable[[Endpoint, float], Line]
"""Opens a TCP connection to an endpoint within a number of seconds; raises OSError."""


def connect_directly(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    """Open a TCP connection to an endpoint from the calling thread's network."""
    source = (endpoint.source, 0) if endpoint.source else None
    return socket.create_connection((endpoint.address, endpoint.port), timeout_s, source)


class WrongHostKeyError(Exception):
    """The host presented a key that is not pinned."""


def authenticated(endpoint: Endpoint, connect: Connect, limit_s: float) -> SharedTransport:
    """Connect and log in.

    Raises: OSError, EOFError or SSHException; WrongHostKeyError for a key that is not pinned.
    """
    deadline = time.monotonic() + limit_s
    sock = connect(endpoint, limit_s)
    try:
        _tune(sock)
        transport = SharedTransport(sock)
    except BaseException:
        sock.close()
        raise
    try:
        transport.set_log_channel(_PARAMIKO_LOG)
        transport.banner_timeout = transport.handshake_timeout = limit_s
        transport.auth_timeout = limit_s
        options = transport.get_security_options()
        algorithms = _algorithms(endpoint.host_keys)
        if endpoint.new_keys is not None:
            algorithms += tuple(name for name in options.key_types if name not in algorithms)
        options.key_types = algorithms
        transport.start_client(timeout=max(0.1, deadline - time.monotonic()))
        _require_key(transport.get_remote_server_key(), endpoint)
        _log_in(transport, endpoint)
        transport.set_keepalive(KEEPALIVE_S)
    except BaseException as error:
        transport.end()
        never_answered = isinstance(error, Exception) and not transport.remote_version
        if isinstance(sock, ProxySocket) and never_answered:
            sock.close()
            raise ProxyError(f"its ProxyCommand failed: {sock.complaint or 'no answer'}") from error
        raise
    return transport


def _algorithms(keys: Iterable[paramiko.PKey]) -> tuple[str, ...]:
    """Return the signature algorithms for keys; RSA keys no longer sign with "ssh-rsa" itself."""
    rsa = ("rsa-sha2-512", "rsa-sha2-256")
    listed = [rsa if key.get_name() == "ssh-rsa" else (key.get_name(),) for key in keys]
    return tuple(dict.fromkeys(name for names in listed for name in names))


def _require_key(shown: paramiko.PKey, endpoint: Endpoint) -> None:
    if shown.asbytes() in {key.asbytes() for key in endpoint.host_keys}:
        return
    if endpoint.new_keys is None or not endpoint.new_keys.accept(shown):
        raise WrongHostKeyError("the host shows another key than its own")


def _log_in(transport: paramiko.Transport, endpoint: Endpoint) -> None:
    """Try one key after another. Raises: AuthenticationException when none is accepted."""
    for position, key in enumerate(endpoint.client_keys, start=1):
        try:
            # An SSH agent has one connection, so only one thread may use it at a time.
            with _AGENT if isinstance(key, paramiko.AgentKey) else contextlib.nullcontext():
                transport.auth_publickey(endpoint.user, key)
        except paramiko.AuthenticationException:
            if position == len(endpoint.client_keys) or not transport.is_active():
                raise
        else:
            return


def _tune(line: Line) -> None:
    if isinstance(line, paramiko.Channel | ProxySocket):
        return  # the TCP connection is that of the jump host or the command
    line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    line.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    limit_unacknowledged(line, UNACKNOWLEDGED_LIMIT_S)


def error_text(error: BaseException) -> str:
    """Return the reason of a failed connection for users."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    return str(error) or type(error).__name__
