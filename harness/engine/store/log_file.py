"""Logs on disk. Of a long one only the end is in memory, and the whole is read piece by piece."""

import io
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from splitbrain.core.evidence import Log
from splitbrain.util.log_encodings import AS_LATIN_1, log_text
from splitbrain.util.untrusted_files import open_regular, readable

TEXT_LIMIT_BYTES = 16 * 1024 * 1024
"""A log of up to this size is kept in memory."""
PIECE_BYTES = 4 * 1024 * 1024
"""About so much of a longer one is read at once, and so much of its end is kept."""


@dataclass(frozen=True, slots=True)
class StoredText:
    """The text of a file in pieces, which end with a line unless that is longer than a piece."""

    path: Path

    def __iter__(self) -> Iterator[str]:
        with (
            open_regular(self.path) as file,
            io.TextIOWrapper(file, "utf-8", AS_LATIN_1, newline="\n") as text,
        ):
            while piece := text.read(PIECE_BYTES):
                yield piece + text.readline(PIECE_BYTES)

    def __reduce__(self) -> tuple[Any, ...]:
        return tuple, (tuple(self),)  # another machine does not have the file


def log_of(node: str, daemon: str, data: bytes, *, is_cut: bool = False) -> Log:
    """Return a log that is in memory."""
    text = log_text(data)
    original = None if text.encode() == data else data
    return Log(node=node, daemon=daemon, text=text, truncated=is_cut, original=original)


def read_log(path: Path, node: str, daemon: str) -> Log:
    """Read the log of a daemon. Raises: UsageError naming the file.

    The suffix ".cut" marks a log that was already incomplete when it was stored.
    """
    is_cut = path.suffix == ".cut"
    with readable(path), open_regular(path) as file:
        if is_cut or os.fstat(file.fileno()).st_size <= TEXT_LIMIT_BYTES:
            return log_of(node, daemon, file.read(TEXT_LIMIT_BYTES), is_cut=is_cut)
        file.seek(-PIECE_BYTES, os.SEEK_END)
        end = file.read(PIECE_BYTES)

    # Drop the first line, which is probably incomplete, unless nothing else is left.
    text = log_text(end.partition(b"\n")[2] or end)
    return Log(node=node, daemon=daemon, text=text, truncated=True, whole=StoredText(path))
