"""The message that the emulated machine gets from the host before it starts or continues."""

from __future__ import annotations

import zlib
from pathlib import Path
from typing import BinaryIO

from splitbrain.core.errors import SetupError

_FILE = Path("/sys/firmware/qemu_fw_cfg/by_name/opt/splitbrain/raw")
_SIZE = 1 << 20
"""The file is always as long as this, since the guest stores its length when it boots."""
_LENGTH_BYTES = 4


def write_message(path: Path, message: bytes) -> None:
    """Write the file that the host passes to the machine. Raises: SetupError if it is too long."""
    packed = zlib.compress(message)
    if _LENGTH_BYTES + len(packed) > _SIZE:
        text = "the plan and the Python files beside yours exceed 1 MB, even when compressed"
        raise SetupError(text, advice="run it in a directory of its own, or with fewer operations")
    length = len(packed).to_bytes(_LENGTH_BYTES, "big")
    path.write_bytes((length + packed).ljust(_SIZE, b"\0"))


def read_message() -> bytes:
    """Return the message, in the guest."""
    with _FILE.open("rb", buffering=0) as file:
        return message_of(file)


def message_of(file: BinaryIO) -> bytes:
    """Read only the bytes of the message, since each takes time; sysfs returns a page at most."""
    length = int.from_bytes(file.read(_LENGTH_BYTES), "big")
    packed = bytearray()
    while piece := file.read(length - len(packed)):
        packed += piece
    return zlib.decompress(packed)
