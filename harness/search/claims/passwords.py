"""Removes the run's secrets from the data under test, in a folder that is to be sent to others.

The store masks all else. But histories, dumps and the nodes' files stay as they are there, and a
system may have put a password into them.
"""

import mmap
import re
import shutil
import zlib
from pathlib import Path

from splitbrain.core.journal import FRAME, MAGIC, MARK
from splitbrain.engine.store import history_cache
from splitbrain.util.masking import get_spellings


def remove_secrets(folder: Path, run: Path, *, has_login: bool) -> bool:
    """Overwrite the known secrets in a folder with the copy of a run.

    Return whether anything may have changed.
    has_login: whether the system was given a secret. The nodes' data cannot be searched for it,
    since it may be compressed, and is then removed.
    """
    if has_login:
        shutil.rmtree(run / "data", ignore_errors=True)
    spellings = [text.encode(errors="surrogateescape") for text in get_spellings()]
    has_changed = False
    for path in folder.rglob("*"):
        if path.is_file() and path.stat().st_size and not path.is_relative_to(run / "data"):
            with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
                has_changed |= _overwrite(data, [it for it in spellings if data.find(it) >= 0])
    if has_changed:
        (run / history_cache.NAME).unlink(missing_ok=True)  # it is compressed
    return has_changed or has_login


def _overwrite(data: mmap.mmap, secrets: list[bytes]) -> bool:
    """Overwrite secrets. Sizes stay as the run recorded them, and numbers stay numbers."""
    for secret in sorted(secrets, key=len, reverse=True):
        for start, end in [found.span() for found in re.finditer(re.escape(secret), data)]:
            data[start:end] = (b"9" if secret.isdigit() else b"x") * (end - start)

    is_journal = data[: len(MAGIC)] == MAGIC
    if secrets and is_journal:
        _repair_checksums(data)
    return bool(secrets)


def _repair_checksums(data: mmap.mmap) -> None:
    """Recompute the checksum in each frame of a changed journal, or it would read as damaged."""
    offset = len(MAGIC)
    while data[offset : offset + len(MARK)] == MARK:
        begin = offset + FRAME.size
        _mark, length, _old_checksum = FRAME.unpack_from(data, offset)
        FRAME.pack_into(data, offset, MARK, length, zlib.crc32(data[begin : begin + length]))
        offset = begin + length
