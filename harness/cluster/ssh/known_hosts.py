"""The accepted keys of hosts, in OpenSSH's known_hosts files.

Lines are matched as `ssh` does (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT): names regardless of case,
patterns with * and ?, exceptions with !, and hashed names. For a port other than 22, the entry
[name]:port is looked up first, and the bare name only if that yields no key.
"""

import base64
import binascii
import contextlib
import hashlib
import hmac
import os
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import paramiko
from paramiko.pkey import UnknownKeyType

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.core.errors import UsageError

SSH_PORT = 22
_PREFERRED_KEY_TYPES = (
    "ssh-ed25519",
    "ecdsa-sha2-nistp256",
    "ecdsa-sha2-nistp384",
    "ecdsa-sha2-nistp521",
)
REVOKED = "@revoked"
AUTHORITY = "@cert-authority"


class Line(NamedTuple):
    """One entry of a known_hosts file."""

    marker: str
    """`REVOKED`, `AUTHORITY`, or empty for an ordinary host key."""
    names: str
    """Host patterns separated by commas, or one hashed name."""
    key: str
    """The key's type and its data in base64, as in "ssh-ed25519 AAAA..."."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NewKeys:
    """Accepts unknown keys of a host, as StrictHostKeyChecking `accept-new` and `no` ask."""

    name: str
    """The host's name in the files."""
    files: tuple[str, ...]
    may_change: bool
    """If true, any key that is not revoked is accepted. Otherwise the host's first key is stored,
    and only that one is accepted."""
    hashed: bool = False
    """Whether the name is stored as a hash."""

    def accept(self, host_key: paramiko.PKey) -> bool:
        """Return whether the host may have this key."""
        key = f"{host_key.get_name()} {host_key.get_base64()}"
        # Another connection or process may have stored a key meanwhile.
        lines = [line for file in self.files for line in read_lines(Path(file))]
        if any(line.marker == REVOKED and line.key == key for line in lines):
            return False
        if self.may_change:
            return True

        stored_keys = [
            line.key for line in lines if not line.marker and matches(line.names, self.name)
        ]
        if stored_keys:
            return key in stored_keys
        with contextlib.suppress(OSError):  # ssh goes on too if the file is read-only
            self._store(key)
        return True

    def _store(self, key: str) -> None:
        path = Path(self.files[0])
        name = paramiko.HostKeys.hash_host(self.name) if self.hashed else self.name
        path.parent.mkdir(mode=0o700, exist_ok=True)
        with path.open("a", encoding="utf-8") as file:
            lacks_newline = path.read_bytes()[-1:] not in (b"", b"\n")
            file.write(f"\n{name} {key}\n" if lacks_newline else f"{name} {key}\n")


def entry_name(address: str, port: int) -> str:
    """Return the name under which ssh stores a host's key."""
    return address if port == SSH_PORT else f"[{address}]:{port}"


def read_known_keys(files: Sequence[Path], name: str, port: int) -> tuple[str, ...]:
    """Return the known keys of a host: type and base64 of each, ed25519 first.

    Files that do not exist are skipped, and so are keys of certificate authorities and of
    unsupported types. A key that any line revokes for the host is never returned.

    Raises: UsageError when a file cannot be read, or when every key of the host is revoked.
    """
    lines = [line for file in files for line in read_lines(file)]
    lowered = name.lower()
    names = [lowered] if port == SSH_PORT else [f"[{lowered}]:{port}", lowered]
    revoked = {
        line.key
        for line in lines
        if line.marker == REVOKED and any(matches(line.names, candidate) for candidate in names)
    }

    for candidate in names:
        listed = [line.key for line in lines if not line.marker and matches(line.names, candidate)]
        keys = [key for key in dict.fromkeys(listed) if key not in revoked and _is_usable(key)]
        if keys:
            order = {kind: index for index, kind in enumerate(_PREFERRED_KEY_TYPES)}
            return tuple(sorted(keys, key=lambda key: order.get(key.split()[0], len(order))))
        if revoked.intersection(listed):
            message = f"every key of {name} that is known is marked {REVOKED} in {files[0]}"
            raise UsageError(message, advice="give the host a new key, and add that one")
    return ()


def advice_for_unknown(name: str, port: int, file: str, *, through: str | None) -> str:
    """Return the command that fetches a host's key and shows its fingerprint for comparison."""
    if file == os.devnull:
        return "set StrictHostKeyChecking no, or a UserKnownHostsFile that can hold its key"
    scan = "ssh-keyscan -t ed25519"
    if port != SSH_PORT:
        scan += f" -p {port}"
    scan += f" {shlex.quote(name)}"
    if through is not None:  # only this jump host can reach the host
        scan = f"ssh {shlex.quote(through)} {shlex.quote(scan)}"
    steps = (scan, f"tee -a {shlex.quote(file)}", "ssh-keygen -lf -")
    return f"{' | '.join(steps)}   # compare with what the host itself has"


def read_lines(file: Path) -> Iterator[Line]:
    """Yield the lines of a file; invalid ones are skipped, as ssh does."""
    if not file.exists():
        return
    with errors_as(UsageError, f"the known hosts {file} cannot be read"):
        text = file.read_text(encoding="utf-8", errors="replace")
    yield from parse_lines(text)


def parse_lines(text: str) -> Iterator[Line]:
    """Yield the valid lines of a text in the format of known_hosts."""
    for row in text.splitlines():
        words = row.split()
        marker = words.pop(0) if words and words[0].startswith("@") else ""
        if len(words) >= 3 and not words[0].startswith("#"):
            yield Line(marker, words[0], f"{words[1]} {words[2]}")


def matches(names: str, name: str) -> bool:
    """Return whether the first field of a line matches a name, which is in lower case."""
    if names.startswith("|1|"):
        return _is_hash_of(names, name)
    is_matched = False
    for entry in names.lower().split(","):
        pattern = re.escape(entry.removeprefix("!")).replace(r"\*", ".*").replace(r"\?", ".")
        if re.fullmatch(pattern, name):
            if entry.startswith("!"):
                return False
            is_matched = True
    return is_matched


def _is_hash_of(hashed: str, name: str) -> bool:
    """Return whether a hashed name, |1|SALT|HMAC-SHA1, is that of `name`."""
    _, _, salt, expected = [*hashed.split("|"), "", ""][:4]  # missing fields are empty
    try:
        digest = hmac.new(base64.b64decode(salt), name.encode(), hashlib.sha1).digest()
        return hmac.compare_digest(digest, base64.b64decode(expected))
    except binascii.Error:
        return False


def _is_usable(key: str) -> bool:
    kind, blob = key.split()
    try:
        paramiko.PKey.from_type_string(kind, base64.b64decode(blob, validate=True))
    except paramiko.SSHException, UnknownKeyType, ValueError:
        return False
    return True
