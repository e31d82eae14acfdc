"""Reads an inventory's hosts: from a TOML file, or names from the user's SSH configuration.

A source is the value of `--cluster`: the path of a file, or `ssh:HOST,HOST`. A node's own table
overrides [defaults], which overrides the SSH configuration. Errors name the file and the field. The
fields are described in docs/clusters/own-hosts.md.
"""

import contextlib
import functools
import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.inventory.kind import SSH_PREFIX
from splitbrain.cluster.ssh.config import (
    DEFAULT,
    DEFAULT_KNOWN_HOSTS,
    SshConfigFile,
    SshSettings,
)
from splitbrain.cluster.ssh.configured_login import JUMP_DEPTH, login_from_ssh
from splitbrain.cluster.ssh.host_trust import make_host_trust
from splitbrain.cluster.ssh.known_hosts import read_known_keys
from splitbrain.cluster.ssh.login import Login, parse_public_key
from splitbrain.cluster.ssh.passwords import Sudo, read_secret
from splitbrain.core.errors import UsageError
from splitbrain.util.text_files import decoded, parsed_toml, read_settings

NODE_LIMIT = 50
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_SUDO_MODES = ("none", "nopasswd", "password")

# The fields that each kind of table may have, with their types.
_LOGIN_FIELDS = {
    "ssh": str,
    "address": str,
    "port": int,
    "user": str,
    "key": (str, list),
    "passphrase_env": str,
    "password_env": str,
    "agent": bool,
    "known_hosts": str,
    "host_key": str,
    "jump": str,
}
_NODE_FIELDS = _LOGIN_FIELDS | {
    "peer_address": str,
    "sudo": str,
    "sudo_password_env": str,
    "reboot": bool,
    "real_clock": bool,
    "directory": str,
    "python": str,
    "start": str,
}
_DEFAULT_FIELDS = {
    name: kind
    for name, kind in _NODE_FIELDS.items()
    if name not in ("ssh", "address", "peer_address", "host_key")
}
_TOP_FIELDS = {
    "defaults": dict,
    "jumps": dict,
    "nodes": dict,
    "ssh_config": str,
    "pace": (int, float),
    "faults": list,
    "install_packages": bool,
}
_TYPE_NAMES: Mapping[object, str] = {
    str: "a string",
    int: "a whole number",
    bool: "true or false",
    dict: "a table",
    (str, list): "a string or a list of strings",
    (int, float): "a number",
    list: "a list of strings",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeEntry:
    """One host of an inventory.

    reboot, real_clock: whether the owner allows reboots, and faults of the machine's real clock.
    """

    name: str
    login: Login
    peer_address: str | None = None
    """The address for other nodes and clients; None if it must be looked up from `login.address`.
    """
    sudo: Sudo | None = field(default=None, repr=False)
    """How to run commands as root; None if the login user is root already."""
    reboot: bool = False
    real_clock: bool = False
    directory: str | None = None
    """Where the harness may store its data; None for /var."""
    python: str | None = None
    """Path of the Python to use; None for the first that is new enough."""
    start: str | None = None
    """The owner's command that starts a system which was already running; None if not given."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostList:
    """The hosts of an inventory."""

    source: str
    """As the user gave it."""
    nodes: tuple[NodeEntry, ...]
    pace: float = 1.0
    """The factor by which timeouts are multiplied for slow hosts."""
    faults: tuple[str, ...] | None = None
    """The kinds of fault that may hit the hosts; None if the inventory does not say."""
    install_packages: bool = False
    """Whether Debian packages that a system needs may be installed there."""


def node_names(source: str) -> tuple[str, ...]:
    """Return the names of the nodes, without reading keys or asking for passwords.

    Raises: UsageError as `read_hosts`.
    """
    if source.startswith(SSH_PREFIX):
        return _parse_ssh_names(source)
    path = Path(source)
    return _validate_names(path, _Table(path, "", _load_toml(path)).table("nodes").content)


def read_hosts(source: str, *, limit: int | None = None) -> HostList:
    """Return all hosts, or the first `limit`.

    Raises: UsageError naming the file and the invalid field.
    """
    if source.startswith(SSH_PREFIX):
        return _read_ssh_hosts(source, limit)
    return _read_toml_hosts(Path(source), limit)


def _parse_ssh_names(source: str) -> tuple[str, ...]:
    names = tuple(name for name in source.removeprefix(SSH_PREFIX).split(",") if name)
    invalid = [name for name in names if not _NAME.fullmatch(name)]
    if not names or invalid or len(set(names)) < len(names):
        why = f": {invalid[0]!r} is not a valid name" if invalid else ""
        raise UsageError(f"--cluster {source} does not list hosts as in ssh:HOST,HOST{why}")
    return names


def _read_ssh_hosts(source: str, limit: int | None) -> HostList:
    """Read `ssh:HOST,HOST` like a file in which each node has only the field `ssh = "HOST"`."""
    names = _take_first(source, _parse_ssh_names(source), limit)
    reader = _Reader(_Table(Path(source), "", {}))
    nodes = (reader.read_node(name, _Table(Path(source), name, {"ssh": name})) for name in names)
    return HostList(source=source, nodes=tuple(nodes))


def _read_toml_hosts(path: Path, limit: int | None) -> HostList:
    top = _Table(path, "", _load_toml(path))
    top.validate(_TOP_FIELDS)
    reader = _Reader(top)
    nodes = top.table("nodes")
    names = _take_first(str(path), _validate_names(path, nodes.content), limit)
    pace = top.content.get("pace", 1.0)
    if not 0 < pace <= 1000:
        raise top.make_error(field="pace", why="must be above 0 and at most 1000")

    entries = tuple(reader.read_node(name, nodes.table(name)) for name in names)
    _require_distinct(path, entries)
    if len({entry.real_clock for entry in entries}) > 1:
        raise top.make_error(field="real_clock", why="must be the same for all nodes")
    return HostList(
        source=str(path),
        nodes=entries,
        pace=float(pace),
        faults=_read_faults(top),
        install_packages=top.content.get("install_packages", False),
    )


def allowed_faults(source: str) -> tuple[str, ...]:
    """Return the kinds of fault that a source explicitly allows, without reading keys.

    Raises: UsageError as `read_hosts`.
    """
    if source.startswith(SSH_PREFIX):
        return ()
    path = Path(source)
    return _read_faults(_Table(path, "", _load_toml(path))) or ()


def _read_faults(top: _Table) -> tuple[str, ...] | None:
    faults = top.content.get("faults")
    if faults is None:
        return None
    if not isinstance(faults, list) or not all(isinstance(kind, str) for kind in faults):
        why = f'must be a list such as ["partition", "pause"], not {faults!r}'
        raise top.make_error(field="faults", why=why)
    return tuple(faults)


def _load_toml(path: Path) -> dict[str, Any]:
    with errors_as(UsageError, f"the hosts in {path} cannot be read"):
        data = read_settings(path)
    with errors_as(UsageError, f"{path} is not TOML", (ValueError, RecursionError)):
        return parsed_toml(decoded(data))


def _validate_names(path: Path, nodes: Mapping[str, Any]) -> tuple[str, ...]:
    if not 1 <= len(nodes) <= NODE_LIMIT:
        raise UsageError(f"{path}: nodes must list 1 to {NODE_LIMIT} hosts, each as [nodes.NAME]")
    for name in nodes:
        if not _NAME.fullmatch(name):
            raise UsageError(f"{path}: nodes.{name}: a name has letters, digits, '.', '_' and '-'")
    return tuple(nodes)


def _take_first(source: str, names: Sequence[str], limit: int | None) -> Sequence[str]:
    if limit is not None and limit > len(names):
        message = f"{limit} nodes are requested, and {source} has {len(names)}"
        raise UsageError(message, advice=f"use --nodes {len(names)}, or list more")
    return names[:limit]


def _require_distinct(path: Path, entries: Iterable[NodeEntry]) -> None:
    """Check that no two nodes share a login address or a peer address. Raises: UsageError."""
    node_by_address: dict[tuple[str, object], str] = {}
    for entry in entries:
        # Behind different jump hosts, the same address may mean different machines.
        route = entry.login.jump or entry.login.proxy_command
        addresses: dict[str, object] = {
            "address": (entry.login.address, entry.login.port, route),
            # An address that is not known yet cannot clash, so the unique name stands in for it.
            "peer_address": entry.peer_address or entry.name,
        }
        for field_name, address in addresses.items():
            other = node_by_address.setdefault((field_name, address), entry.name)
            if other != entry.name:
                raise UsageError(
                    f"{path}: nodes.{entry.name}.{field_name} is that of {other} as well"
                )


@dataclass(frozen=True, slots=True)
class _Table:
    """A table of the TOML file, with its location for error messages.

    `path` is the file, and `prefix` is the dotted name of the table, such as "nodes.n1". The prefix
    is empty for the top level.
    """

    path: Path
    prefix: str
    content: Mapping[str, Any]

    def validate(self, field_types: Mapping[str, Any]) -> None:
        """Check the names and types of all fields. Raises: UsageError."""
        for name, value in self.content.items():
            if name not in field_types:
                raise self.make_error(
                    field=name, why=f"is not known; there are {', '.join(field_types)}"
                )
            expected_type = field_types[name]
            # In Python a bool is also an int, so `port = true` would pass the next check.
            is_stray_bool = isinstance(value, bool) and expected_type is not bool
            if is_stray_bool or not isinstance(value, expected_type):
                raise self.make_error(
                    field=name, why=f"must be {_TYPE_NAMES[expected_type]}, not {value!r}"
                )

    def table(self, name: str) -> _Table:
        """Return a table inside this one; empty if it is absent."""
        value = self.content.get(name, {})
        if not isinstance(value, dict):
            raise self.make_error(field=name, why=f"must be a table, not {value!r}")
        return _Table(self.path, self._qualify(name), value)

    def with_defaults(self, defaults: Mapping[str, Any]) -> _Table:
        return replace(self, content={**defaults, **self.content})

    def make_error(self, *, field: str, why: str) -> UsageError:
        """Return an error that names file and field."""
        return UsageError(f"{self.path}: {self._qualify(field)} {why}")

    def _qualify(self, name: str) -> str:
        return f"{self.prefix}.{name}" if self.prefix else name


class _Reader:
    """Creates nodes from tables, with the file's defaults and jump hosts."""

    def __init__(self, top: _Table) -> None:
        self._path = top.path
        self._pace = float(top.content.get("pace", 1.0))
        self._jumps = top.table("jumps")
        self._defaults = top.table("defaults")
        self._defaults.validate(_DEFAULT_FIELDS)
        for name in self._jumps.content:
            self._jumps.table(name).validate(_LOGIN_FIELDS)
        self._ssh_config = Path(str(top.content.get("ssh_config", DEFAULT)))

    @functools.cached_property
    def _config(self) -> SshConfigFile:
        return SshConfigFile(self._ssh_config)

    def read_node(self, name: str, own_table: _Table) -> NodeEntry:
        own_table.validate(_NODE_FIELDS)
        table = own_table.with_defaults(self._defaults.content)
        login = self._read_login(name, table, depth=JUMP_DEPTH)
        content = table.content

        if "directory" in content and not re.fullmatch(r"(/[\w.@+-]+){2,}", content["directory"]):
            why = "must be an absolute path of at least two parts"
            raise table.make_error(field="directory", why=why)
        if "python" in content and not re.fullmatch(r"(/[\w.@+-]+)+", content["python"]):
            raise table.make_error(field="python", why="must be an absolute path")

        copied_fields = ("reboot", "real_clock", "directory", "python", "start")
        return NodeEntry(
            name=name,
            login=login,
            peer_address=_read_peer_address(table, login),
            sudo=_read_sudo(name, table, login),
            **{field: content[field] for field in copied_fields if field in content},
        )

    def _read_login(self, name: str, table: _Table, *, depth: int) -> Login:
        """Return the login to a node or a jump host, from its table with the defaults added.

        If the field `ssh` names a host of the SSH configuration, its login is the base, which the
        other fields override.

        depth: how many more jump hosts are allowed.
        """
        content = table.content
        if "port" in content and not 1 <= content["port"] <= 65535:
            why = f"must be from 1 to 65535, not {content['port']}"
            raise table.make_error(field="port", why=why)

        ssh_settings = None
        if "ssh" in content:
            ssh_settings = self._config.look_up(
                content["ssh"], user=content.get("user", ""), port=content.get("port")
            )
            base = login_from_ssh(name, self._config, ssh_settings)
        elif "address" in content:
            base = Login(name=name, address=content["address"])
        else:
            why = 'is missing (or `ssh = "a name of your ssh config"`)'
            raise table.make_error(field="address", why=why)

        login = replace(
            base,
            address=content.get("address", base.address),
            port=content.get("port", base.port),
            user=content.get("user", base.user),
            pace=self._pace,
        )
        login = _set_host_keys(login, table, ssh_settings)
        login = _set_credentials(login, table)
        if "jump" in content:  # this replaces both the ProxyJump and the ProxyCommand of ssh
            login = replace(login, jump=self._read_jump(table, depth), proxy_command="")
        return login

    def _read_jump(self, table: _Table, depth: int) -> Login | None:
        name = table.content["jump"]
        if name in ("", "none"):
            return None
        if depth == 0:
            raise table.make_error(field="jump", why="leads through too many hosts, or in a circle")
        if name not in self._jumps.content:
            why = f"is {name!r}, and there is no table [jumps.{name}]"
            raise table.make_error(field="jump", why=why)

        own_table = self._jumps.table(name)
        defaults = {
            key: value for key, value in self._defaults.content.items() if key in _LOGIN_FIELDS
        }
        defaults.pop("jump", None)  # otherwise the default jump host would jump through itself
        return self._read_login(name, own_table.with_defaults(defaults), depth=depth - 1)


def _set_host_keys(login: Login, table: _Table, ssh_settings: SshSettings | None) -> Login:
    """Return the login with the host keys that it accepts.

    They come from the field `host_key`, or else from `known_hosts`, or else from ssh's own files.
    """
    # `known_as` is the host's name in known_hosts. Below, `trust` covers certificate authorities,
    # revoked keys and KnownHostsCommand, and `pinned_in` names the source of the keys in errors.
    known_as = login.address if ssh_settings is None else ssh_settings.known_as
    revoked_file = "" if ssh_settings is None else ssh_settings.revoked_file
    if "host_key" in table.content or "known_hosts" in table.content:
        login = replace(login, new_keys=None)  # refuse unknown keys, even if ssh accepts them

    if "host_key" in table.content:
        host_key = _read_host_key(table)
        trust = make_host_trust(known_as, login.port, files=(), revoked_file=revoked_file)
        return replace(login, host_keys=(host_key,), pinned_in=str(table.path), trust=trust)

    command = ""
    if "known_hosts" in table.content:
        files = [_resolve_path(table.path, table.content["known_hosts"])]
    elif ssh_settings is None:
        files = [Path(file).expanduser() for file in DEFAULT_KNOWN_HOSTS]
    else:
        files = [Path(file).expanduser() for file in ssh_settings.known_hosts]
        command = ssh_settings.known_hosts_command
    trust = make_host_trust(known_as, login.port, [*map(str, files)], command, revoked_file)
    host_keys = read_known_keys(files, known_as, login.port)
    return replace(login, host_keys=host_keys, pinned_in=str(files[0]), trust=trust)


def _read_host_key(table: _Table) -> str:
    """Return the type and base64 of the field `host_key`, without any comment after them."""
    host_key = " ".join(table.content["host_key"].split()[:2])
    try:
        parse_public_key(host_key)
    except ValueError as error:
        why = 'is not like "ssh-ed25519 AAAA..."'
        raise table.make_error(field="host_key", why=why) from error
    return host_key


def _set_credentials(login: Login, table: _Table) -> Login:
    """Return the login with the table's key files, use of ssh-agent, passphrase and password."""
    if key_files := _read_key_files(table):
        login = replace(login, key_files=key_files, keys_from_ssh=False)
    if "agent" in table.content:
        uses_agent = table.content["agent"]
        agent_socket = login.agent_socket if uses_agent else None
        login = replace(login, agent=uses_agent, agent_socket=agent_socket)

    passphrase = _read_optional_secret(
        table, "passphrase_env", f"the passphrase of the key of {login.name}"
    )
    password = _read_optional_secret(table, "password_env", f"the password for {login.name}")
    return replace(login, passphrase=passphrase, password=password)


def _read_key_files(table: _Table) -> tuple[str, ...]:
    value = table.content.get("key", [])
    files = value if isinstance(value, list) else [value]
    if not all(isinstance(file, str) and file for file in files):
        why = f"must be {_TYPE_NAMES[str, list]}, not {value!r}"
        raise table.make_error(field="key", why=why)
    return tuple(str(_resolve_path(table.path, file)) for file in files)


def _resolve_path(inventory: Path, file: str) -> Path:
    """Return the path of a file, relative to the inventory's folder."""
    path = Path(file).expanduser()
    return path if path.is_absolute() else inventory.parent / path


def _read_optional_secret(table: _Table, field: str, what: str) -> str | None:
    """Return the secret whose environment variable a field names; None if the field is absent."""
    variable = table.content.get(field)
    return None if variable is None else read_secret(variable, what, field)


def _read_peer_address(table: _Table, login: Login) -> str | None:
    """Return the IPv4 address at which peers reach a node, which partitions need.

    It defaults to the login address. None means that this is no IPv4 address, and must be looked
    up.
    """
    field = "peer_address" if "peer_address" in table.content else "address"
    text = table.content.get(field, login.address)
    with contextlib.suppress(ValueError):
        return str(ipaddress.IPv4Address(text))
    if field == "peer_address":
        raise table.make_error(field=field, why=f"must be an IPv4 address, not {text!r}")
    return None


def _read_sudo(name: str, table: _Table, login: Login) -> Sudo | None:
    mode = table.content.get("sudo", "nopasswd")
    if mode not in _SUDO_MODES:
        raise table.make_error(
            field="sudo", why=f"must be one of {', '.join(_SUDO_MODES)}, not {mode!r}"
        )
    if login.user == "root":
        return None
    if mode == "none":
        raise table.make_error(field="sudo", why=f"is none, but {login.user} is not root")
    if mode == "nopasswd":
        return Sudo()

    what = f"the sudo password of {login.user} on {name}"
    variable = table.content.get("sudo_password_env")
    return Sudo(password=read_secret(variable, what, "sudo_password_env"))
