"""Host keys that `ssh` accepts although no file lists them, or refuses although one does.

An accepted key has a certificate of an authority that known_hosts names with `@cert-authority`, or
the user's `KnownHostsCommand` prints it. A refused one is marked `@revoked`, or is in the file of
`RevokedHostKeys`, which has public keys or is a key revocation list (KRL) of ssh-keygen.
"""

import base64
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from splitbrain.cluster.ssh.authentication import LoginRefusedError
from splitbrain.cluster.ssh.known_hosts import (
    AUTHORITY,
    REVOKED,
    Line,
    entry_name,
    matches,
    parse_lines,
    read_lines,
)

_COMMAND_LIMIT_S = 60.0
_KRL_MAGIC = b"SSHKRL\n\0"


@dataclass(frozen=True, slots=True, kw_only=True)
class HostTrust:
    """The certificate authorities, revocations and KnownHostsCommand that apply to one host."""

    name: str
    """The host's name in known_hosts, and in its certificate."""
    port: int
    files: tuple[str, ...]
    """The known_hosts files."""
    command: str = ""
    """The KnownHostsCommand, with placeholders such as %K that `_run_command` fills in."""
    revoked_file: str = ""
    """The path that the ssh option RevokedHostKeys names; empty if it is not set."""

    def may_accept(self) -> bool:
        """Return whether an authority or a command may vouch for the host."""
        return bool(self.command) or self.expects_certificate()

    def may_refuse(self) -> bool:
        """Return whether there are revocations against which the host key must be checked."""
        return bool(self.revoked_file) or any(
            line.marker == REVOKED for line in self._read_lines(host_key=None)
        )

    def refuse_revoked(self, host_key: paramiko.PKey) -> None:
        """Raises: LoginRefusedError if the key, its certificate or its authority is revoked."""
        key = f"{host_key.get_name()} {host_key.get_base64()}"
        certificate_or_key = _encode_certificate(host_key) or key
        keys = {key, certificate_or_key}
        if certificate := _load_certificate(host_key):  # even if it is not valid for this host now
            keys.add(_encode_signer(certificate))

        if any(line.marker == REVOKED and line.key in keys for line in self._read_lines(host_key)):
            where = "the known hosts"
        elif self.revoked_file and self._is_in_revoked_file(certificate_or_key, keys):
            where = self.revoked_file
        else:
            return
        why = f"its host key {host_key.fingerprint} is revoked in {where}"
        raise LoginRefusedError(why, "give the host a new key")

    def _is_in_revoked_file(self, certificate_or_key: str, keys: Collection[str]) -> bool:
        """Return whether RevokedHostKeys lists the host's key, certificate or authority.

        Raises: LoginRefusedError if the file cannot be used; ssh then refuses all hosts too.
        """
        try:
            content = Path(self.revoked_file).read_bytes()
            if content.startswith(_KRL_MAGIC):
                return _is_in_krl(self.revoked_file, certificate_or_key)
            return any(key in keys for key in _parse_public_keys(content.decode(errors="replace")))
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            why = f"the RevokedHostKeys {self.revoked_file} cannot be checked: {error}"
            raise LoginRefusedError(why, "fix that file") from error

    def expects_certificate(self) -> bool:
        return any(line.marker == AUTHORITY for line in self._read_lines(host_key=None))

    def listed_types(self) -> Sequence[str]:
        """Return the key types, such as ssh-ed25519, that the files and the command list.

        A host has one key of each type. Authorities and revoked keys, whose lines have a marker,
        are left out.
        """
        return [line.key.split()[0] for line in self._read_lines(host_key=None) if not line.marker]

    def accept(self, host_key: paramiko.PKey) -> bool:
        """Return whether a key is listed or certified. Call `refuse_revoked` first."""
        lines = self._read_lines(host_key)
        key = f"{host_key.get_name()} {host_key.get_base64()}"
        if any(not line.marker and line.key == key for line in lines):
            return True
        authorities = {line.key for line in lines if line.marker == AUTHORITY}
        return self._find_signer(host_key) in authorities

    def _find_signer(self, host_key: paramiko.PKey) -> str | None:
        """Return the key that has signed a certificate which is valid for this host now."""
        certificate = _load_certificate(host_key)
        if certificate is None:
            return None

        principals = certificate.valid_principals  # an empty list means any host
        is_valid = (
            certificate.type is serialization.SSHCertificateType.HOST
            and certificate.valid_after <= time.time() < certificate.valid_before
            and not certificate.critical_options
            and (not principals or self.name.lower().encode() in principals)
        )
        return _encode_signer(certificate) if is_valid else None

    def _read_lines(self, host_key: paramiko.PKey | None) -> Sequence[Line]:
        """Return the known_hosts lines about this host, from the files and the command.

        host_key: the key that the host presented, or None before the key exchange.
        """
        # A host on an unusual port may be listed as [name]:port, or by its name alone.
        names = dict.fromkeys((entry_name(self.name, self.port).lower(), self.name.lower()))
        lines = [line for file in self.files for line in read_lines(Path(file))]
        if self.command:
            for name in names:
                lines += parse_lines(self._run_command(name, host_key))
        return [line for line in lines if any(matches(line.names, name) for name in names)]

    def _run_command(self, name: str, host_key: paramiko.PKey | None) -> str:
        """Return the output of KnownHostsCommand, which is empty if it fails.

        As in ssh, the command runs before the key exchange to rank the key types ("ORDER"), and
        afterwards to look up the presented key ("HOSTNAME").
        """
        tokens: Mapping[str, str] = {
            "%H": name,
            "%I": "ORDER" if host_key is None else "HOSTNAME",
            "%t": "NONE" if host_key is None else host_key.get_name(),
            "%K": "NONE" if host_key is None else host_key.get_base64(),
            "%f": "NONE" if host_key is None else host_key.fingerprint,
        }
        try:
            argv = [
                re.sub("%[HItKf]", lambda token: tokens[token[0]], word)
                for word in shlex.split(self.command)
            ]
            completed = subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_COMMAND_LIMIT_S,
                check=True,
            )
        except OSError, ValueError, subprocess.SubprocessError:
            return ""
        return completed.stdout.decode(errors="replace")


def _encode_certificate(host_key: paramiko.PKey) -> str | None:
    blob = host_key.public_blob
    return None if blob is None else f"{blob.key_type} {base64.b64encode(blob.key_blob).decode()}"


def _load_certificate(host_key: paramiko.PKey) -> serialization.SSHCertificate | None:
    """Return the certificate that came with a key, if it has one and its signature is right."""
    encoded = _encode_certificate(host_key)
    if encoded is None:
        return None

    try:
        certificate = serialization.load_ssh_public_identity(encoded.encode())
        if not isinstance(certificate, serialization.SSHCertificate):
            return None
        certificate.verify_cert_signature()
    except ValueError, InvalidSignature, UnsupportedAlgorithm:
        return None
    return certificate


def _encode_signer(certificate: serialization.SSHCertificate) -> str:
    openssh_format = serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
    return certificate.signature_key().public_bytes(*openssh_format).decode()


def _parse_public_keys(text: str) -> Iterator[str]:
    """Yield the type and base64 of the key in each line. Raises: ValueError for other lines."""
    for number, line in enumerate(map(str.strip, text.splitlines()), start=1):
        if key := re.match(r"(\w\S*)\s+(AAAA\S+)", line):
            yield f"{key[1]} {key[2]}"
        elif line and not line.startswith("#"):
            raise ValueError(f"line {number} is not a public key")


def _is_in_krl(file: str, key: str) -> bool:
    """Ask ssh-keygen: a KRL may name a key by its hash, or a certificate by its serial number."""
    with tempfile.NamedTemporaryFile("w", suffix=".pub") as key_file:
        print(key, file=key_file, flush=True)
        argv = ("ssh-keygen", "-Q", "-f", file, key_file.name)
        completed = subprocess.run(argv, capture_output=True, timeout=_COMMAND_LIMIT_S, check=False)
    # The status is 0 if the key is not revoked, and 1 if it is.
    if completed.returncode not in (0, 1):
        raise ValueError(" ".join(completed.stderr.decode(errors="replace").split()))
    return completed.returncode == 1


def make_host_trust(
    name: str, port: int, files: Sequence[str], command: str = "", revoked_file: str = ""
) -> HostTrust | None:
    """Return the `HostTrust` of a host; None if it could neither accept nor refuse a key."""
    trust = HostTrust(
        name=name, port=port, files=tuple(files), command=command, revoked_file=revoked_file
    )
    return trust if trust.may_accept() or trust.may_refuse() else None
