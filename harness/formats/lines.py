"""Reads a text file line by line, with limits that apply before anything is parsed."""

import codecs
import re
from collections.abc import Iterator
from pathlib import Path
from typing import IO, NoReturn

import numpy as np

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.engine.store.parquet import require_file

FILE_LIMIT_BYTES = 2 * 1024**3
LINE_LIMIT_BYTES = 16 * 1024**2
DEPTH_LIMIT = 64

_BLOCK_BYTES = 4 * 1024**2

# An unterminated string extends to the end of the text: otherwise each quote in it would be
# retried.
_BRACKETS = re.compile(r'"(?:[^"\\]|\\.)*\\?(?:"|\Z)|[\[({]|[\])}]', re.DOTALL)


def raise_malformed(message: str, path: Path | str, line: int | None = None) -> NoReturn:
    """Raise MalformedHistoryError for a line of a file."""
    raise MalformedHistoryError(message, path=path, line=line)


def lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, counted from 1, without its line break.

    Raises: UsageError if the file does not exist or cannot be read, MalformedHistoryError if it or
    one of its lines is too long, or is not UTF-8.
    """
    try:
        with require_file(path, FILE_LIMIT_BYTES).open("rb") as file:
            number = 0
            while raw := file.readline(LINE_LIMIT_BYTES + 1):
                number += 1
                if len(raw) > LINE_LIMIT_BYTES:
                    _raise_too_long(path, number)
                yield number, decode_line(raw, path, number)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error


def blocks(path: Path, header: str | None = None) -> Iterator[tuple[int, bytes]]:
    """Yield the file in blocks of whole lines, each with the number of its first line.

    Nothing is decoded. A byte-order mark at the start is removed, and so is a first line that
    begins with `header`.
    Raises: UsageError and MalformedHistoryError as `lines`, except for invalid UTF-8.
    """
    number = 1
    try:
        with require_file(path, FILE_LIMIT_BYTES).open("rb") as file:
            while block := _next_block(file):
                _require_short_lines(block, path, number)
                if number == 1:
                    block = block.removeprefix(codecs.BOM_UTF8)
                    if header is not None and block.startswith(header.encode()):
                        number, block = 2, block.partition(b"\n")[2]
                yield number, block
                number += int(np.count_nonzero(np.frombuffer(block, np.uint8) == ord("\n")))
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error


def _next_block(file: IO[bytes]) -> bytes:
    """Read a block up to the end of a line; that is found first, so that nothing is copied.

    A last line that is too long is cut off somewhere beyond the limit.
    """
    begin = file.tell()
    file.seek(begin + _BLOCK_BYTES)
    rest = file.readline(LINE_LIMIT_BYTES + 1)
    file.seek(begin)
    return file.read(_BLOCK_BYTES + len(rest))


def find_line_parts(text: bytes, part_bytes: int) -> Iterator[slice]:
    """Yield the places of consecutive parts of a text: whole lines of about this size in all."""
    begin = 0
    while begin < len(text):
        line_break = text.find(b"\n", begin + part_bytes)
        end = len(text) if line_break < 0 else line_break + 1
        yield slice(begin, end)
        begin = end


def _require_short_lines(block: bytes, path: Path, first_line: int) -> None:
    """Refuse a block with a line beyond the limit. Only its last line can be that long."""
    last_line_begins = block.rfind(b"\n", 0, -1) + 1
    if len(block) - last_line_begins > LINE_LIMIT_BYTES:
        _raise_too_long(path, first_line + block.count(b"\n", 0, last_line_begins))


def _raise_too_long(path: Path, line: int) -> NoReturn:
    raise_malformed(f"a line of more than {LINE_LIMIT_BYTES // 1024**2} MB", path, line)


def decode_line(raw: bytes, path: Path, number: int) -> str:
    """Return the text of a line without its line break.

    Raises: MalformedHistoryError naming the line if it is not UTF-8.
    """
    try:
        text = raw.decode("utf-8-sig" if number == 1 else "utf-8")
    except UnicodeDecodeError as error:
        message = f"byte {error.start + 1} of the line is not UTF-8"
        if number == 1 and raw.startswith(b"PAR1"):
            message = "it is Parquet, not text in UTF-8: name it .parquet"
        raise MalformedHistoryError(message, path=path, line=number) from error
    return text.rstrip("\r\n")


def require_shallow(text: str, path: Path, line: int) -> None:
    """Check the nesting depth of brackets before the text is parsed.

    Raises: MalformedHistoryError beyond `DEPTH_LIMIT`.
    """
    if text.count("[") + text.count("{") + text.count("(") <= DEPTH_LIMIT:
        return
    depth = 0
    for match in _BRACKETS.finditer(text):
        token = match.group()
        if token in "[({":
            depth += 1
        elif token in "])}":
            depth -= 1
        if depth > DEPTH_LIMIT:
            raise_malformed(f"values are nested deeper than {DEPTH_LIMIT}", path, line)
