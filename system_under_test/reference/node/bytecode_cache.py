"""Keeps the node program's bytecode in a file on the node, which Python cannot do for a zipapp.

The cache is a copy of the zipapp with bytecode added, behind a checksum. The checksum covers the
copy, the program and the version of Python. A cache that is missing, torn, damaged or outdated is
ignored, and the node then compiles its sources. A running node never writes the cache.
"""

from __future__ import annotations

import contextlib
import io
import marshal
import sys
from importlib.util import MAGIC_NUMBER, source_hash
from pathlib import Path

FILL = "--fill-cache"
"""The argument with which the program fills its cache, instead of running a node."""

_CHECKSUM_BYTES = 8
_HEADER = MAGIC_NUMBER + b"\1" + bytes(11)
"""That of a .pyc file which Python does not compare with its source (PEP 552)."""


def use(program: Path, cache: Path) -> None:
    """Import the rest of this package from the cache, if that is valid."""
    if _is_valid(program, cache):
        sys.modules[__package__].__path__ = [f"{cache}/{__package__}"]


def fill(program: Path, cache: Path) -> None:
    """Write the cache unless it is valid. If it cannot be written, there is none."""
    if _is_valid(program, cache):
        return
    try:
        with cache.open("wb") as file:
            compiled = _compile(program)
            file.write(_checksum(program, compiled) + compiled)
    except OSError:
        with contextlib.suppress(OSError):
            cache.unlink()  # the system may need the space


def _is_valid(program: Path, cache: Path) -> bool:
    try:
        data = cache.read_bytes()
        return data[:_CHECKSUM_BYTES] == _checksum(program, data[_CHECKSUM_BYTES:])
    except OSError:
        return False


def _checksum(program: Path, compiled: bytes) -> bytes:
    return source_hash(program.read_bytes() + compiled)  # its key is the version of the bytecode


def _compile(program: Path) -> bytes:
    import zipfile  # noqa: PLC0415 - a node that starts does not need it

    packed = io.BytesIO(program.read_bytes())
    with zipfile.ZipFile(packed, "a") as archive:
        for name in archive.namelist():
            code = compile(archive.read(name), f"{program}/{name}", "exec", dont_inherit=True)
            archive.writestr(zipfile.ZipInfo(f"{name}c"), _HEADER + marshal.dumps(code))
    return packed.getvalue()
