"""How a host is reached: address, user, keys, pinned host keys and jump host.

A `Login` is plain data that names key files. `Login.endpoint` reads those files, and
`SshConnections` finds the route: direct, through a ProxyCommand, or through jump hosts. Pinned host
keys are those that are known beforehand, for example from known_hosts.

In this module, "agent" means the user's ssh-agent, not the harness's agent on the nodes.
"""

import base64
import contextlib
import io
import os
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from paramiko.pkey import UnknownKeyType

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.ssh.authentication import LoginRefusedError
from splitbrain.cluster.ssh.connection import (
    CONNECT_TIMEOUT_S,
    Connect,
    Endpoint,
    Stream,
    WrongHostKeyError,
    connect_directly,
    describe_error,
    open_transport,
)
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.host_trust import HostTrust
from splitbrain.cluster.ssh.identities import (
    attach_certificates,
    fetch_agent_keys,
    match_identity_file,
)
from splitbrain.cluster.ssh.known_hosts import NewKeys, advice_for_unknown
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.cluster.ssh.proxy import ProxySocket
from splitbrain.cluster.ssh.transport import SharedTransport
from splitbrain.core.errors import UsageError

_KEY_CLASSES: tuple[type[paramiko.PKey], ...] = (
    paramiko.Ed25519Key,
    paramiko.ECDSAKey,
    paramiko.RSAKey,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """How to log in to one host."""

    name: str
    """The name shown to users."""
    address: str
    port: int = 22
    user: str = "root"
    host_keys: tuple[str, ...] = ()
    """Accepted host keys, as lines of known_hosts without the host."""
    pinned_in: str = ""
    """Where `host_keys` come from, for error messages."""
    key_files: tuple[str, ...] = ()
    """The files of private keys, in the order in which they are tried. Keys from the agent are
    tried after them, or, with `keys_from_ssh`, before them, as ssh does."""
    passphrase: str | None = field(default=None, repr=False)
    """For encrypted key files."""
    password: str | None = field(default=None, repr=False)
    """For an sshd that demands one."""
    agent: bool = False
    """Whether all keys of the user's SSH agent are offered."""
    jump: Login | None = None
    """The jump host."""
    source: str = ""
    """The address of this machine to connect from; empty to let the kernel choose."""
    new_keys: NewKeys | None = None
    """The policy for host keys that are not in `host_keys`. With None they are refused."""
    trust: HostTrust | None = None
    """The certificate authorities, revocations and KnownHostsCommand for the host, if any."""
    pace: float = 1.0
    """The factor by which timeouts are multiplied for a slow host."""
    keys_from_ssh: bool = False
    """Whether `key_files` are identity files of ssh, which may be missing or only in the agent."""
    certificates: tuple[str, ...] = ()
    """Files with certificates for the keys, besides KEY-cert.pub."""
    agent_socket: str | None = ""
    """Where the agent listens: empty for $SSH_AUTH_SOCK, None if no agent may be asked."""
    proxy_command: str = ""
    """A shell command that connects to the host, unless there is a jump host."""

    def endpoint(self) -> Endpoint:
        """Return the endpoint, with the keys read from their files.

        Raises: UsageError naming an unusable key file, or when there is no key; UnknownHostError
        when no key of the host is pinned, and new keys are not accepted.
        """
        if not self._can_accept_host():
            raise UnknownHostError(self)

        certificates = [*self.certificates, *(f"{file}-cert.pub" for file in self.key_files)]
        keys = attach_certificates(self._load_client_keys(), certificates)
        return Endpoint(
            node=self.name,
            address=self.address,
            port=self.port,
            user=self.user,
            host_keys=tuple(map(parse_public_key, self.host_keys)),
            client_keys=tuple(keys),
            password=self.password,
            source=self.source,
            new_keys=self.new_keys,
            trust=self.trust,
            pace=self.pace,
        )

    def _can_accept_host(self) -> bool:
        """Return whether there is any host key that this login could accept."""
        if self.host_keys or self.new_keys is not None:
            return True
        return self.trust is not None and self.trust.may_accept()

    def _load_client_keys(self) -> list[paramiko.PKey]:
        """Return the keys to offer, in the order that two settings determine.

            keys_from_ssh  agent  keys
            no             no     files
            no             yes    files, copies, the agent's other keys
            yes            no     copies, files (like ssh with IdentitiesOnly)
            yes            yes    copies, the agent's other keys, files

        A *copy* is a key in the agent that matches one of `key_files`. It needs no passphrase.

        Raises: UsageError if there is neither a key nor a password. Without `keys_from_ssh`, also
        for a file that cannot be used and has no copy.
        """
        all_agent_keys: list[paramiko.PKey] = []
        if self.agent_socket is not None and (self.agent or self.keys_from_ssh):
            all_agent_keys = fetch_agent_keys(self.agent_socket)

        file_keys = []
        agent_keys = []
        errors_by_file = {}
        for file in self.key_files:
            copies_in_agent = match_identity_file(file, all_agent_keys)
            agent_keys += copies_in_agent
            try:
                file_keys.append(read_key(Path(file), self.passphrase))
            except UsageError as error:
                is_file_optional = self.keys_from_ssh or bool(copies_in_agent)
                if not is_file_optional:
                    raise
                errors_by_file[file] = error
        if self.agent:
            agent_keys += all_agent_keys

        keys = agent_keys + file_keys if self.keys_from_ssh else file_keys + agent_keys
        if not keys and self.password is None:
            raise self._explain_missing_key(errors_by_file)
        # sshd allows few attempts, so no key is offered twice.
        return _drop_duplicates(keys)

    def _explain_missing_key(self, errors_by_file: Mapping[str, UsageError]) -> UsageError:
        """Return the error of the first key file that should have worked, or a general one."""
        for file, error in errors_by_file.items():
            # ssh lists several default files, and it is normal that some do not exist.
            if os.access(file, os.F_OK) or len(self.key_files) == 1:
                return error

        why = ": the agent holds none" if self.agent else ""
        message = f"there is no key to log in with{why}"
        return UsageError(message, advice='give it with `key = "~/.ssh/..."`, or ssh-add one')


def _drop_duplicates(keys: Iterable[paramiko.PKey]) -> list[paramiko.PKey]:
    distinct: dict[tuple[str, bytes], paramiko.PKey] = {}
    for key in keys:
        distinct.setdefault((key.get_name(), key.asbytes()), key)
    return list(distinct.values())


class UnknownHostError(UsageError):
    """No key of a host is pinned. The advice tells the user how to fetch and verify the key."""

    def __init__(self, login: Login) -> None:
        message = f"the key of {login.address} is not in {login.pinned_in}"
        through = None if login.jump is None else login.jump.name
        advice = advice_for_unknown(login.address, login.port, login.pinned_in, through=through)
        if login.proxy_command and login.pinned_in != os.devnull:
            advice = "log in once with ssh, and compare the fingerprint that it shows"
        super().__init__(message, advice=advice)


class SshConnections:
    """Connects to hosts by their logins; hosts behind the same jump host share its connection.

    directly: opens the connections that go through neither a jump host nor a command.
    """

    def __init__(self, directly: Connect = connect_directly) -> None:
        self._directly = directly
        self._lock = threading.Lock()
        self._jumps: dict[Login, JumpHost] = {}

    def host[H: SshHost](
        self,
        login: Login,
        *,
        kind: type[H],
        sudo: Sudo | None = None,
        obstacle: Callable[[], str | None] = lambda: None,
    ) -> H:
        """Return an instance of the class `kind` that controls a host, without connecting yet.

        obstacle: returns why the host cannot answer now, such as "the host is down", or None. It is
        polled while a call waits, so that calls to a dead host fail at once.

        Raises: UsageError in the same cases as `Login.endpoint`.
        """
        return kind(login.endpoint(), connect=self.route_to(login), sudo=sudo, obstacle=obstacle)

    def close(self) -> None:
        with self._lock:
            for jump in self._jumps.values():
                jump.close()

    def route_to(self, login: Login) -> Connect:
        """Return the function that connects to a host, through whatever its login names."""
        if login.jump is None and login.proxy_command:
            return lambda _endpoint, _timeout_s: ProxySocket(login.proxy_command)
        if login.jump is None:
            return self._directly

        route_to_jump = self.route_to(login.jump)
        with self._lock:
            if login.jump not in self._jumps:
                self._jumps[login.jump] = JumpHost(_make_jump_endpoint(login.jump), route_to_jump)
            return self._jumps[login.jump].connect


def _make_jump_endpoint(jump: Login) -> Endpoint:
    try:
        return jump.endpoint()
    except UnknownHostError:
        raise  # it names the host already
    except UsageError as error:
        raise UsageError(f"the jump host {jump.name}: {error}") from error


class JumpError(OSError):
    """A jump host cannot be used; the message names it."""


class JumpHost:
    """A jump host: one connection, with a channel for each connection through it."""

    def __init__(self, endpoint: Endpoint, connect: Connect) -> None:
        self._endpoint = endpoint
        self._connect = connect
        self._lock = threading.Lock()
        self._transport: SharedTransport | None = None

    def connect(self, endpoint: Endpoint, timeout_s: float) -> Stream:
        """Open a TCP connection from this host to an endpoint.

        If the shared connection to this host is dead, a new one is tried once, as nothing has been
        sent to the endpoint yet. Raises: JumpError.
        """
        deadline_s = time.monotonic() + timeout_s
        is_retry = False
        while True:
            transport = self._ensure_transport(max(0.1, deadline_s - time.monotonic()))
            try:
                return _open_tunnel(transport, endpoint, deadline_s)
            except (OSError, EOFError, paramiko.SSHException) as error:
                if is_retry or transport.is_active():
                    where = f"{endpoint.address}:{endpoint.port}: {describe_error(error)}"
                    message = f"the jump host {self._endpoint.node} cannot reach {where}"
                    raise JumpError(message) from error
                is_retry = True

    def close(self) -> None:
        with self._lock:
            if self._transport is not None:
                self._transport.end()

    def _ensure_transport(self, timeout_s: float) -> SharedTransport:
        with self._lock:
            if self._transport is None or not self._transport.is_active():
                self._transport = self._log_in(min(CONNECT_TIMEOUT_S, timeout_s))
            return self._transport

    def _log_in(self, limit_s: float) -> SharedTransport:
        name = self._endpoint.node
        try:
            return open_transport(self._endpoint, self._connect, limit_s)
        except JumpError:
            raise
        except (
            OSError,
            EOFError,
            paramiko.SSHException,
            WrongHostKeyError,
            LoginRefusedError,
        ) as error:
            is_rejected = isinstance(error, paramiko.AuthenticationException)
            reason = "it does not accept the key" if is_rejected else describe_error(error)
            raise JumpError(f"cannot log in to the jump host {name}: {reason}") from error


def _open_tunnel(transport: paramiko.Transport, endpoint: Endpoint, deadline_s: float) -> Stream:
    left_s = max(0.1, deadline_s - time.monotonic())
    target = (endpoint.address, endpoint.port)
    # The protocol requires an originator address. The loopback address is only a placeholder.
    return transport.open_channel("direct-tcpip", target, ("127.0.0.1", 0), timeout=left_s)


def parse_public_key(line: str) -> paramiko.PKey:
    """Parse a public key: its type and its base64. Raises: ValueError for anything else."""
    kind, blob = line.split()[:2]
    with errors_as(
        ValueError, f"the {kind} key is invalid", (paramiko.SSHException, UnknownKeyType)
    ):
        return paramiko.PKey.from_type_string(kind, base64.b64decode(blob, validate=True))


def read_key(path: Path, passphrase: str | None) -> paramiko.PKey:
    """Read a private key. Raises: UsageError with the file and what is wrong with it."""
    with errors_as(UsageError, f"the key {path} cannot be read"):
        text = path.read_bytes().decode(errors="replace")
    if passphrase is None and "BEGIN ENCRYPTED PRIVATE KEY" in text:
        raise _make_encrypted_key_error(path)

    text = _convert_pkcs8(text, passphrase)
    for key_class in _KEY_CLASSES:
        try:
            return key_class.from_private_key(io.StringIO(text), passphrase)
        except paramiko.PasswordRequiredException as error:
            raise _make_encrypted_key_error(path) from error
        except paramiko.SSHException, ValueError, IndexError:
            continue

    qualifier = " with this passphrase" if passphrase is not None else ""
    raise UsageError(
        f"the key {path} cannot be used{qualifier}: it is not an ed25519, ECDSA or RSA private key"
    )


def _make_encrypted_key_error(path: Path) -> UsageError:
    advice = "name the variable with its passphrase in passphrase_env, or ssh-add the key"
    advice += " (with `key`, also set `agent = true`)"
    return UsageError(f"the key {path} is encrypted", advice=advice)


def _convert_pkcs8(text: str, passphrase: str | None) -> str:
    """Convert a key in PKCS#8, which paramiko cannot read, to OpenSSH's format; leave others."""
    is_encrypted = "BEGIN ENCRYPTED PRIVATE KEY" in text
    if is_encrypted or "BEGIN PRIVATE KEY" in text:
        password = passphrase.encode() if is_encrypted and passphrase else None
        with contextlib.suppress(ValueError, TypeError, UnsupportedAlgorithm):
            key = serialization.load_pem_private_key(text.encode(), password)
            openssh_format = serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH
            return key.private_bytes(*openssh_format, serialization.NoEncryption()).decode()
    return text
