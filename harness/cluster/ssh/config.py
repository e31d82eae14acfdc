"""Reads a host's settings from the user's OpenSSH configuration.

Only OpenSSH knows exactly what Match, Include and quoting mean, so we ask it: `ssh -G HOST` prints
the resulting options without connecting. Where ssh is not installed, paramiko parses the file.
"""

import getpass
import hashlib
import os
import pwd
import re
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import paramiko

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.ssh.known_hosts import NewKeys, entry_name
from splitbrain.core.errors import UsageError

DEFAULT = Path("~/.ssh/config")
_USER_KNOWN_HOSTS = ("~/.ssh/known_hosts", "~/.ssh/known_hosts2")
_GLOBAL_KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts"
DEFAULT_KNOWN_HOSTS = (*_USER_KNOWN_HOSTS, _GLOBAL_KNOWN_HOSTS)
_DEFAULT_KEYS = ("~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa")
_INCLUDE_DEPTH = 16
_TILDE = "\0"
"""A placeholder that hides a ~ from paramiko."""
_SSH_LIMIT_S = 60.0
"""How long `ssh -G` may take: `Match exec` runs commands, which may renew a certificate."""

_Options = dict[str, list[str]]
"""The values of each option, by its name in lower case."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SshSettings:
    """The SSH settings of a host. Fields that `Login` has too are documented in that class."""

    address: str
    port: int
    user: str
    key_files: tuple[str, ...]
    certificates: tuple[str, ...]
    agent: bool
    agent_socket: str | None
    known_as: str
    """The host's name in known_hosts."""
    known_hosts: tuple[str, ...]
    known_hosts_command: str
    """Empty if there is none."""
    revoked_file: str
    """RevokedHostKeys; empty if there is none."""
    new_keys: NewKeys | None
    jumps: tuple[str, ...]
    """The jump hosts of ProxyJump, starting with the one nearest to this machine."""
    proxy_command: str
    source: str
    """BindAddress, the local address to connect from; empty if there is none."""


class SshConfigFile:
    """One configuration file, with the files that it includes."""

    def __init__(self, path: Path) -> None:
        self.path = path.expanduser()
        self._is_default = path == DEFAULT
        if not self._is_default and not self.path.exists():
            raise UsageError(f"there is no file {path}")

    def look_up(self, alias: str, *, user: str = "", port: int | None = None) -> SshSettings:
        """Return the settings of a host; `user` and `port` are like ssh's -l and -p.

        Raises: UsageError if the configuration is invalid.
        """
        errors = (
            OSError,
            ImportError,
            ValueError,
            paramiko.SSHException,
            subprocess.TimeoutExpired,
        )
        with errors_as(UsageError, f"{self.path} cannot be used", errors):
            read = self._ask_ssh if shutil.which("ssh") else self._parse_with_paramiko
            return _make_settings(alias, read(alias, user, port))

    def _ask_ssh(self, alias: str, user: str, port: int | None) -> _Options:
        argv = ["ssh", "-G", "-T"]
        # -F hides /etc/ssh/ssh_config, so it is given only if ssh would not find the file.
        if not self._is_default or Path.home() != _find_account_home():
            argv += ["-F", str(self.path) if self.path.exists() else os.devnull]
        if user:
            argv += ["-l", user]
        if port is not None:
            argv += ["-p", str(port)]

        completed = subprocess.run(
            [*argv, "--", alias],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_SSH_LIMIT_S,
            check=False,
        )
        if completed.returncode != 0:
            raise ValueError("; ".join(completed.stderr.decode(errors="replace").splitlines()))

        options: _Options = {}
        for line in os.fsdecode(completed.stdout).splitlines():
            name, _, value = line.partition(" ")
            options.setdefault(name, []).append(value)
        return options

    def _parse_with_paramiko(self, alias: str, user: str, port: int | None) -> _Options:
        lines = []
        if user:
            lines.append(f"User {user}")
        if port is not None:
            lines.append(f"Port {port}")
        if self.path.exists():
            lines += _read_lines(self.path, _INCLUDE_DEPTH, "Host *")

        parsed: Mapping[str, str | list[str]]
        # paramiko takes every ~ for the home directory, also in the middle of a path.
        text = re.sub(r"(?<=[^\s\"=])~", _TILDE, "\n".join(lines))
        parsed = paramiko.SSHConfig.from_text(text).lookup(alias)

        options: _Options = {}
        for name, value in parsed.items():
            if value:
                values = [value] if isinstance(value, str) else value
                options[name] = [entry.replace(_TILDE, "~") for entry in values]
        return options


def _make_settings(alias: str, options: _Options) -> SshSettings:
    """Convert a host's raw options to settings, applying ssh's defaults and %-tokens."""
    # If an option is repeated, ssh uses its first value. Only lists of files use all values.
    first_values = {name: values[0] for name, values in options.items()}
    address = first_values.get("hostname", alias)
    user = first_values.get("user") or getpass.getuser()
    port = first_values.get("port", "22")
    if not port.isdigit():
        raise ValueError(f"the port of {alias} is {port!r}")
    tokens = _make_tokens(alias, address, port, user, first_values.get("hostkeyalias", alias))

    known_hosts = _list_known_hosts_files(first_values, tokens)
    revoked_files = _expand_paths(options.get("revokedhostkeys", []), tokens)
    jumps = first_values.get("proxyjump", "none")
    command = first_values.get("knownhostscommand", "none")

    return SshSettings(
        address=address,
        port=int(port),
        user=user,
        key_files=_expand_paths(options.get("identityfile", list(_DEFAULT_KEYS)), tokens),
        certificates=_expand_paths(options.get("certificatefile", []), tokens),
        agent=first_values.get("identitiesonly", "no").lower() != "yes",
        agent_socket=_resolve_agent_socket(
            first_values.get("identityagent", "SSH_AUTH_SOCK"), tokens
        ),
        known_as=first_values.get("hostkeyalias", address),
        known_hosts=known_hosts,
        known_hosts_command="" if command.lower() == "none" else _expand_tokens(command, tokens),
        revoked_file=revoked_files[0] if revoked_files else "",
        new_keys=_read_new_key_policy(first_values, address, int(port), known_hosts),
        jumps=() if jumps.lower() == "none" else tuple(jumps.replace(" ", "").split(",")),
        proxy_command=_make_proxy_command(first_values.get("proxycommand", "none"), tokens),
        source=first_values.get("bindaddress", ""),
    )


def _list_known_hosts_files(
    options: Mapping[str, str], tokens: Mapping[str, str]
) -> tuple[str, ...]:
    """Return the user's known_hosts files, followed by the global ones."""
    user_option = options.get("userknownhostsfile", " ".join(_USER_KNOWN_HOSTS))
    user_files = _add_home_counterparts(_expand_paths(_split_paths(user_option), tokens))
    if not user_files:
        # New keys are stored in the first file, which therefore must not be a global one.
        user_files = (os.devnull,)

    global_option = options.get("globalknownhostsfile", _GLOBAL_KNOWN_HOSTS)
    return user_files + _expand_paths(_split_paths(global_option), tokens)


def _read_new_key_policy(
    options: Mapping[str, str], address: str, port: int, files: tuple[str, ...]
) -> NewKeys | None:
    """Return how unknown host keys are accepted, or None if they are refused.

    StrictHostKeyChecking "ask" counts as "yes", since we never prompt the user.
    """
    checking = options.get("stricthostkeychecking", "ask").lower()
    is_local = address == "localhost" or re.fullmatch(r"127[.\d]+|::1", address)
    if is_local and options.get("nohostauthenticationforlocalhost") == "yes":
        checking = "no"
    # ssh treats "no", "off" and "false" alike. Unlike "accept-new", they also accept changed keys.
    if checking not in ("accept-new", "no", "off", "false"):
        return None
    return NewKeys(
        name=options.get("hostkeyalias", entry_name(address, port)).lower(),
        files=files,
        may_change=checking != "accept-new",
        hashed=options.get("hashknownhosts") == "yes",
    )


def _resolve_agent_socket(value: str, tokens: Mapping[str, str]) -> str | None:
    """Return the socket that IdentityAgent names: empty for the default, None for no agent."""
    if value == "none":
        return None
    if value == "SSH_AUTH_SOCK":
        return ""
    if re.fullmatch(r"\$\w+", value):
        return os.environ.get(value[1:]) or None
    return _expand_path(value, tokens)


def _make_proxy_command(value: str, tokens: Mapping[str, str]) -> str:
    if value.lower() == "none":
        return ""
    # The process that renews leases runs this command too, from another directory.
    return f"cd {shlex.quote(str(Path.cwd()))} && exec {_expand_tokens(value, tokens)}"


def _make_tokens(alias: str, address: str, port: str, user: str, key_alias: str) -> dict[str, str]:
    """Return the TOKENS of ssh_config(5), which `ssh -G` leaves in some options."""
    local = socket.gethostname()
    connection = f"{local}{address}{port}{user}".encode()
    return {
        "%%": "%",
        "%C": hashlib.sha1(connection, usedforsecurity=False).hexdigest(),
        "%d": str(Path.home()),
        "%h": address,
        "%i": str(os.getuid()),
        "%k": key_alias,
        "%L": local.partition(".")[0],
        "%l": local,
        "%n": alias,
        "%p": port,
        "%r": user,
        "%u": getpass.getuser(),
    }


def _expand_tokens(text: str, tokens: Mapping[str, str]) -> str:
    return re.sub("%.", lambda token: tokens.get(token[0], token[0]), text)


def _expand_paths(files: list[str], tokens: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(_expand_path(file, tokens) for file in files if file.lower() != "none")


def _expand_path(text: str, tokens: Mapping[str, str]) -> str:
    """Return an absolute path, with %-tokens, ${VARIABLES} and ~ expanded."""
    text = re.sub(
        r"\$\{(\w+)\}", lambda name: os.getenv(name[1], name[0]), _expand_tokens(text, tokens)
    )
    # Path.expanduser raises for ~name if there is no such user. os.path.expanduser leaves the text
    # as it is, so the result is simply a file that does not exist.
    return str(Path(os.path.expanduser(text)).absolute())  # noqa: PTH111


def _split_paths(text: str) -> list[str]:
    """Split a list of paths that may themselves contain spaces.

    `ssh -G` does not quote such paths. So a space separates two paths only if what follows looks
    like the start of one: /, ~, %, $, ./ or ../.
    """
    return re.split(r" +(?=[/~%$]|\.\.?/)", text)


def _find_account_home() -> Path:
    """Return the home directory that ssh uses, which ignores $HOME."""
    try:
        return Path(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:
        return Path.home()


def _add_home_counterparts(files: tuple[str, ...]) -> tuple[str, ...]:
    """Before each file in the account's .ssh folder, insert its counterpart in $HOME/.ssh.

    In CI jobs, $HOME may differ from the account's home directory.
    """
    account_folder = _find_account_home() / ".ssh"
    candidates = []
    for file in map(Path, files):
        if file.is_relative_to(account_folder):
            candidates.append(Path.home() / ".ssh" / file.relative_to(account_folder))
        candidates.append(file)
    return tuple(map(str, dict.fromkeys(candidates)))


def _read_lines(path: Path, depth: int, section: str) -> Iterator[str]:
    """Yield a file's lines, with included files inserted.

    depth: how many more levels of files may be read.
    section: the Host or Match line in force. It is repeated after each included file, which may
        have started other sections.
    """
    if depth == 0:
        raise ValueError(f"{path}: files are included too deeply")
    for raw_line in path.read_text(encoding="utf-8").splitlines():
        line = re.sub(r"\s#.*", "", raw_line)
        keyword, _, arguments = re.sub(r"[\s=]+", " ", line.strip(), count=1).partition(" ")
        if keyword.lower() in ("host", "match"):
            section = line
        if keyword.lower() != "include":
            yield line
            continue
        for pattern in shlex.split(arguments):
            for file in _find_included_files(pattern):
                yield from _read_lines(file, depth - 1, section)
                yield section


def _find_included_files(pattern: str) -> list[Path]:
    path = Path(pattern).expanduser()
    if not path.is_absolute():
        path = Path("~/.ssh").expanduser() / path
    return sorted(Path(path.anchor).glob(str(path.relative_to(path.anchor))))
