"""Unpacks archives that come from nodes or from other people: only files, and only so much."""

import tarfile
from io import BufferedIOBase
from pathlib import Path
from typing import IO

_BLOCK = 1 << 16


def unpack(stream: BufferedIOBase, folder: Path, limit_bytes: int) -> tuple[int, bool]:
    """Write the regular files of a tar stream below a directory, with holes in place of zeros.

    Return the number of bytes written, and whether that is all. A file that exceeds the limit, or
    in which the stream ends, is left out with all that follow.
    Raises: OSError if a file cannot be written.
    """
    total = 0
    file = None  # the file being written, which is deleted if it stays incomplete
    try:
        # One archive may follow another.
        with tarfile.open(fileobj=stream, mode="r|", bufsize=_BLOCK, ignore_zeros=True) as archive:
            for member in archive:
                name = Path(member.name.lstrip("/"))
                source = archive.extractfile(member) if member.isreg() else None
                if source is None or ".." in name.parts:
                    continue
                file = folder / name
                file.parent.mkdir(parents=True, exist_ok=True)
                total += copy_sparsely(source, file, limit_bytes - total)
                file = None
    except tarfile.TarError, EOFError:
        if file is not None:
            file.unlink()
        return total, False
    return total, True


def copy_sparsely(source: IO[bytes], target: Path, limit_bytes: int) -> int:
    """Write a file with holes, and return the bytes written. Raises: EOFError above the limit."""
    written = 0
    zeros = bytes(_BLOCK)
    with target.open("wb") as output:
        while block := source.read(_BLOCK):
            if block == zeros:
                output.seek(_BLOCK, 1)
            elif (written := written + output.write(block)) > limit_bytes:
                raise EOFError
        output.truncate()  # sets the size if the file ends with a hole
    return written
