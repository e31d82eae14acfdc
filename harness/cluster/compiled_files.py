"""Tells from their headers for which systems programs and libraries were compiled."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

_ELF = b"\x7fELF"
_ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
_MACH_O = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe\0\0\0\x02")
"""How binaries of macOS begin: for one processor, and universal ones for two. Java's class files
have the same first four bytes as the latter."""


def linux_on(architecture: str) -> str:
    """Return the name of Linux on a processor, as `compiled_for` has it."""
    return f"Linux on {architecture}"


def compiled_for(path: Path) -> dict[str, Path]:
    """Return each system for which a file or a directory has compiled code, with an example."""
    example_by_system: dict[str, Path] = {}
    for file in _candidates(path):
        with contextlib.suppress(OSError), file.open("rb") as stream:
            header = stream.read(20)
            machine = _ELF_MACHINES.get(int.from_bytes(header[18:], "little"))
            if header.startswith(_ELF) and machine:
                example_by_system.setdefault(linux_on(machine), file)
            elif header.startswith(_MACH_O):
                example_by_system.setdefault("macOS", file)
    return example_by_system


def _candidates(path: Path) -> Iterator[Path]:
    """Yield programs and libraries. Links are left out: on a host they may lead elsewhere."""
    for file in (path, *path.rglob("*")):
        is_code = os.access(file, os.X_OK) or file.suffix in (".so", ".node")
        if is_code and file.is_file() and not file.is_symlink():
            yield file
