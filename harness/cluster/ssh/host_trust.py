"""Host keys that `ssh` accepts although no file lists them.

Such a key has a certificate of an authority that known_hosts names with `@cert-authority`, or the
user's `KnownHostsCommand` prints it.
"""

from __future__ import annotations

import base64
import re
import shlex
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from splitbrain.cluster.ssh.known_hosts import (
    AUTHORITY,
    REVOKED,
    Line,
    entry_name,
    lines_in,
    lines_of,
    matches,
)

_COMMAND_LIMIT_S = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class HostTrust:
    """Decides about the key of one host."""

    name: str
    """The host's name in known_hosts, and in its certificate."""
    port: int
    files: tuple[str, ...]
    command: str = ""
    """The KnownHostsCommand, which still has the tokens that describe the key."""

    def expects_certificate(self) -> bool:
        return any(line.marker == AUTHORITY for line in self._lines(None))

    def listed_types(self) -> Sequence[str]:
        """Return the types of the keys that the command knows; a host has one of each type."""
        return [line.key.split()[0] for line in self._lines(None) if not line.marker]

    def accept(self, shown: paramiko.PKey) -> bool:
        """Return whether the host may have this key."""
        lines, key = self._lines(shown), f"{shown.get_name()} {shown.get_base64()}"
        revoked = {line.key for line in lines if line.marker == REVOKED}
        if key in revoked:
            return False
        if any(not line.marker and line.key == key for line in lines):
            return True
        authorities = {line.key for line in lines if line.marker == AUTHORITY} - revoked
        return self._signer_of(shown) in authorities

    def _signer_of(self, shown: paramiko.PKey) -> str | None:
        """Return the key that has signed a certificate which is valid for this host now."""
        if shown.public_blob is None:
            return None
        blob = base64.b64encode(shown.public_blob.key_blob)
        try:
            found = serialization.load_ssh_public_identity(
                shown.public_blob.key_type.encode() + b" " + blob
            )
            if not isinstance(found, serialization.SSHCertificate):
                return None
            found.verify_cert_signature()
        except (ValueError, InvalidSignature, UnsupportedAlgorithm):
            return None
        is_valid = (
            found.type is serialization.SSHCertificateType.HOST
            and found.valid_after <= time.time() < found.valid_before
            and not found.critical_options
            and (not found.valid_principals or self.name.lower().encode() in found.valid_principals)
        )
        form = serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
        return found.signature_key().public_bytes(*form).decode() if is_valid else None

    def _lines(self, shown: paramiko.PKey | None) -> Sequence[Line]:
        """Return the lines about this host. shown: its key, once it is known."""
        names = dict.fromkeys((entry_name(self.name, self.port).lower(), self.name.lower()))
        lines = [line for file in self.files for line in lines_in(Path(file))]
        for name in names if self.command else ():
            lines += lines_of(self._printed(name, shown))
        return [line for line in lines if any(matches(line.names, name) for name in names)]

    def _printed(self, name: str, shown: paramiko.PKey | None) -> str:
        """Return what the command prints; nothing if it fails."""
        tokens: Mapping[str, str] = {
            "%H": name,
            "%I": "ORDER" if shown is None else "HOSTNAME",
            "%t": "NONE" if shown is None else shown.get_name(),
            "%K": "NONE" if shown is None else shown.get_base64(),
            "%f": "NONE" if shown is None else shown.fingerprint,
        }
        try:
            argv = [
                re.sub("%[HItKf]", lambda token: tokens[token[0]], word)
                for word in shlex.split(self.command)
            ]
            done = subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_COMMAND_LIMIT_S,
                check=True,
            )
        except (OSError, ValueError, subprocess.SubprocessError):
            return ""
        return done.stdout.decode(errors="replace")


def host_trust(name: str, port: int, files: Sequence[str], command: str = "") -> HostTrust | None:
    """Return what may vouch for a host; None if there is neither an authority nor a command."""
    trust = HostTrust(name=name, port=port, files=tuple(files), command=command)
    return trust if command or trust.expects_certificate() else None
