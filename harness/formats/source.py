"""Opens the source of a history: a file, a compressed file, or standard input."""

import bz2
import codecs
import gzip
import io
import lzma
import sys
import tempfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import IO, cast

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats.lines import FILE_LIMIT_BYTES

STANDARD_INPUT = Path("-")

_BLOCK_BYTES = 1024**2
_SUFFIXES = (".gz", ".bz2", ".xz", ".zst", ".zstd")
_MAX_DECODINGS = 2
"""A file may need decoding twice: first it is decompressed, and then converted from UTF-16."""


def _open_xz(file: IO[bytes]) -> IO[bytes]:
    return cast("IO[bytes]", lzma.open(file))


def _open_zstd(file: IO[bytes]) -> IO[bytes]:
    import pyarrow as pa  # noqa: PLC0415 - heavy

    return cast("IO[bytes]", pa.CompressedInputStream(file, "zstd"))


def _open_utf16(file: IO[bytes]) -> IO[bytes]:
    """Convert text in UTF-16, as Windows saves it, to UTF-8."""
    text = io.TextIOWrapper(file, "utf-16", newline="")
    converted = SimpleNamespace(read=lambda size: text.read(size).encode(), close=text.close)
    return cast("IO[bytes]", converted)


_DECODERS: dict[bytes, Callable[[IO[bytes]], IO[bytes]]] = {
    b"\x1f\x8b": lambda file: cast("IO[bytes]", gzip.GzipFile(fileobj=file)),
    b"BZh": lambda file: cast("IO[bytes]", bz2.BZ2File(file)),
    b"\xfd7zXZ\x00": _open_xz,
    b"\x28\xb5\x2f\xfd": _open_zstd,
    codecs.BOM_UTF16_LE: _open_utf16,
    codecs.BOM_UTF16_BE: _open_utf16,
}
"""The decoder for a file that is compressed or in UTF-16, by its first bytes."""

_DAMAGED = (OSError, EOFError, lzma.LZMAError, zlib.error, UnicodeError)


@contextmanager
def plain_file(path: Path) -> Iterator[Path]:
    """Provide an uncompressed file in UTF-8; errors raised while it is read name `path`.

    A plain file is provided as it is. Standard input (`-`) and files that need decoding are written
    to a temporary file, whose name lacks the suffix of the compression: history.edn.gz becomes
    history.edn.

    Raises: MalformedHistoryError if it cannot be decoded, or then exceeds `FILE_LIMIT_BYTES`.
    """
    is_piped = path == STANDARD_INPUT
    if not is_piped and (not path.is_file() or _find_decoder(path) is None):
        yield path
        return
    shown_name = "standard input" if is_piped else str(path)
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as folder:
        plain = path
        if is_piped:
            plain = Path(folder) / "input"
            _copy(sys.stdin.buffer, plain, shown_name)
        for number in range(_MAX_DECODINGS):
            decode = _find_decoder(plain)
            if decode is None:
                break
            target = Path(folder, str(number), plain.name)
            target.parent.mkdir()
            if target.suffix.lower() in _SUFFIXES:
                target = target.with_suffix("")
            with plain.open("rb") as file, closing(decode(file)) as decoded:
                _copy(decoded, target, shown_name)
            plain = target
        with _renaming_in_errors(plain, shown_name):
            yield plain


def _find_decoder(path: Path) -> Callable[[IO[bytes]], IO[bytes]] | None:
    try:
        with path.open("rb") as file:
            begins = file.read(8)
    except OSError:
        return None  # the reader will report the reason
    return next((decoder for mark, decoder in _DECODERS.items() if begins.startswith(mark)), None)


def _copy(source: IO[bytes], target: Path, shown_name: str) -> None:
    size = 0
    with target.open("wb") as file:
        while block := _read_block(source, shown_name):
            size += len(block)
            if size > FILE_LIMIT_BYTES:
                message = f"it has more than {FILE_LIMIT_BYTES // 1024**3} GB"
                raise MalformedHistoryError(message, path=shown_name)
            file.write(block)


def _read_block(source: IO[bytes], shown_name: str) -> bytes:
    try:
        return source.read(_BLOCK_BYTES)
    except _DAMAGED as error:
        raise MalformedHistoryError(f"it cannot be decoded: {error}", path=shown_name) from error


@contextmanager
def _renaming_in_errors(plain: Path, shown_name: str) -> Iterator[None]:
    """Replace the name of a temporary file in errors by the file that the user named."""
    try:
        yield
    except MalformedHistoryError as error:
        renamed = MalformedHistoryError(str(error).replace(str(plain), shown_name))
        renamed.path = shown_name
        renamed.line = error.line
        renamed.operation = error.operation
        raise renamed from error
    except UsageError as error:
        raise UsageError(str(error).replace(str(plain), shown_name)) from error
