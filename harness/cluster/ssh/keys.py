"""SSH keys that are generated for one run."""

import io
from dataclasses import dataclass, field

import paramiko
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


@dataclass(frozen=True, slots=True)
class KeyPair:
    """An ed25519 key."""

    private: str = field(repr=False)
    """The private key in OpenSSH's format."""
    public: str
    """The public key, as a line of authorized_keys."""

    @classmethod
    def generate(cls) -> KeyPair:
        encoded = Ed25519PrivateKey.generate().private_bytes(
            Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()
        )
        return cls.from_private(encoded.decode())

    @classmethod
    def from_private(cls, private: str) -> KeyPair:
        """Derive the pair from a private key. Raises: paramiko.SSHException when it is invalid."""
        key = paramiko.Ed25519Key(file_obj=io.StringIO(private))
        return cls(private, f"{key.get_name()} {key.get_base64()}")

    def for_paramiko(self) -> paramiko.PKey:
        """Return the key as paramiko's object, to log in with or to compare with a host's key."""
        return paramiko.Ed25519Key(file_obj=io.StringIO(self.private))
