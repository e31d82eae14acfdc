"""The message that the emulated machine gets from the host before it starts or continues.

The host is this computer, and the guest is the emulated machine, which reads the message as a file
of QEMU's firmware configuration. The file holds the halt time (see `timekeeper`), the length of the
compressed message, that message, and padding.
"""

import math
import struct
import zlib
from pathlib import Path
from typing import BinaryIO

from splitbrain.core.errors import SetupError

HALT = struct.Struct("d")
"""When the timekeeper stops the run, by the guest's clock. It comes first and is not compressed, so
that reading it takes the same instructions whatever it is."""
_FILE = Path("/sys/firmware/qemu_fw_cfg/by_name/opt/splitbrain/raw")
_SIZE = 1 << 20
"""The file is always as long as this, since the guest stores its length when it boots."""
_LENGTH_BYTES = 4


def write_message(path: Path, message: bytes, halt_s: float = math.inf) -> None:
    """Write the file that the host passes to the machine. Raises: SetupError if it is too long."""
    packed = zlib.compress(message)
    if HALT.size + _LENGTH_BYTES + len(packed) > _SIZE:
        text = "the plan and the Python files beside yours exceed 1 MB, even when compressed"
        raise SetupError(text, advice="run it in a directory of its own, or with fewer operations")
    length = len(packed).to_bytes(_LENGTH_BYTES, "big")
    path.write_bytes((HALT.pack(halt_s) + length + packed).ljust(_SIZE, b"\0"))


def read_message() -> bytes:
    """Return the message, in the guest."""
    with _FILE.open("rb", buffering=0) as file:
        return message_of(file)


def read_halt() -> bytes:
    """Return the time at which the run is stopped, in the guest."""
    with _FILE.open("rb", buffering=0) as file:
        return file.read(HALT.size)


def message_of(file: BinaryIO) -> bytes:
    """Read only the bytes of the message, since each takes time; sysfs returns a page at most."""
    length = int.from_bytes(file.read(HALT.size + _LENGTH_BYTES)[HALT.size :], "big")
    packed = bytearray()
    while piece := file.read(length - len(packed)):
        packed += piece
    return zlib.decompress(packed)
