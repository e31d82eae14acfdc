"""Finds keys in the user's SSH agent, and pairs keys with their certificates.

paramiko offers a certificate in place of a key if the key's `public_blob` holds one.
"""

import base64
import contextlib
import os
import socket
import weakref
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import paramiko
from paramiko.agent import AgentSSH
from paramiko.pkey import PublicBlob, UnknownKeyType

_CERTIFICATE_SUFFIX = "-cert-v01@openssh.com"


class _Agent(AgentSSH):
    """A connection to the SSH agent at a given path. paramiko's own uses only $SSH_AUTH_SOCK."""

    def __init__(self, path: str) -> None:
        super().__init__()
        connection = socket.socket(socket.AF_UNIX)
        weakref.finalize(self, connection.close)
        connection.connect(path)
        self._connect(connection)  # type: ignore[attr-defined]


def fetch_agent_keys(path: str) -> list[paramiko.PKey]:
    """Return the keys of the agent at `path`, or else at $SSH_AUTH_SOCK; none if unreachable."""
    path = path or os.environ.get("SSH_AUTH_SOCK", "")
    if not path:
        return []
    try:
        keys = _Agent(path).get_keys()
    except OSError, paramiko.SSHException:
        return []

    for key in keys:
        is_certificate = key.name.endswith(_CERTIFICATE_SUFFIX)
        blob = PublicBlob(key.name, key.blob) if is_certificate else None
        key.public_blob = blob  # type: ignore[assignment]  # the stubs allow only None
    return list(keys)


def match_identity_file(file: str, keys: Sequence[paramiko.PKey]) -> list[paramiko.PKey]:
    """Return the agent's keys that match an identity file, which may be encrypted or public."""
    contents = []
    for path in (Path(file), Path(f"{file}.pub")):
        with contextlib.suppress(OSError, ValueError, IndexError):
            text = path.read_text(encoding="utf-8")
            # A private key file has its base64 between the BEGIN and END lines. In OpenSSH's format
            # that data contains the public key unencrypted, so it can be searched without a
            # passphrase. A public key file reads "TYPE BASE64 COMMENT".
            is_private = text.startswith("-----")
            encoded = text.split("-----")[2] if is_private else text.split()[1]
            contents.append(base64.b64decode(encoded))

    matching = []
    for key in keys:
        public = key.asbytes() if key.public_blob is None else _extract_public_key(key.public_blob)
        if any(public in content for content in contents):
            matching.append(key)
    return matching


def _extract_public_key(certificate: PublicBlob) -> bytes:
    """Return the public key in a certificate, or the whole certificate if its type is unknown."""
    kind = certificate.key_type.removesuffix(_CERTIFICATE_SUFFIX)
    try:
        return paramiko.PKey.from_type_string(kind, certificate.key_blob).asbytes()
    except paramiko.SSHException, UnknownKeyType:
        return certificate.key_blob


def attach_certificates(
    keys: Iterable[paramiko.PKey], files: Iterable[str]
) -> Iterator[paramiko.PKey]:
    """Yield for each key a copy with each matching certificate, and then the key itself.

    files: paths that may hold certificates. Those that cannot be read are skipped.
    """
    certificates = []
    for file in dict.fromkeys(files):
        with contextlib.suppress(OSError, ValueError):
            blob = PublicBlob.from_file(file)
            certificates.append((_extract_public_key(blob), blob))

    for key in keys:
        for public, blob in certificates:
            if public == key.asbytes() and key.public_blob is None:
                # Copy the key by hand, since copy.copy recurses forever on an agent's key.
                certified_copy = object.__new__(type(key))
                vars(certified_copy).update(vars(key), public_blob=blob)
                yield certified_copy
        yield key
