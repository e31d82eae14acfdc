"""Reads the files of a run, which are untrusted: within limits, and with one-line errors.

Only regular files are read, and only JSON of limited depth is accepted.
"""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedReader
from pathlib import Path

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.value import Value, require_value
from splitbrain.util.text_files import decoded, why_no_json

JSON_LIMIT_BYTES = 256 * 1024 * 1024
LEVELS_AROUND = 16
"""Extra nesting depth for the structure around the values of operations, which have their own
limit."""


def read_regular(path: Path, limit_bytes: int) -> bytes:
    """Read a whole file.

    Raises: UsageError naming the file if it is missing, cannot be read, is too long, or is not a
    regular file.
    """
    with readable(path), open_regular(path) as file:
        size = os.fstat(file.fileno()).st_size
        if size > limit_bytes:
            raise UsageError(f"{path} has {size} bytes; at most {limit_bytes} are read")
        # `read(limit_bytes)` would allocate a buffer of that size, however short the file is.
        return file.read(size)


def is_file(path: Path) -> bool:
    """Return whether there is a regular file. Raises: UsageError if that cannot be found out.

    `Path.is_file` also says no for a file in a folder that the user may not enter.
    """
    with readable(path):
        try:
            return stat.S_ISREG(path.stat().st_mode)
        except FileNotFoundError, NotADirectoryError, ValueError:  # the last: a name with a NUL
            return False


def open_regular(path: Path) -> BufferedReader:
    """Open a file for reading.

    Raises: OSError, UsageError if it is not a regular file.
    """
    file = open(path, "rb", opener=_open_without_blocking)  # noqa: SIM115 - the caller closes it
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
        file.close()
        raise UsageError(f"{path} is not a regular file")
    return file


def read_json_file(path: Path) -> Value:
    """Read a JSON file.

    Raises: UsageError naming the file when it is missing, too long or malformed.
    """
    data = read_regular(path, JSON_LIMIT_BYTES)
    try:
        text = decoded(data)
    except ValueError as error:
        raise UsageError(f"{path} is not JSON: it is not text in UTF-8") from error
    try:
        return decode_json(text.encode())
    except ValueError as error:
        raise UsageError(f"{path} is not JSON: {why_no_json(text)}") from error


def decode_json(data: bytes) -> Value:
    """Decode a JSON value.

    Raises: ValueError if it is malformed, not UTF-8, or nested too deeply.
    """
    try:
        # Counting from a negative depth allows that many levels beyond the usual limit.
        return require_value(msgspec.json.decode(data), depth=-LEVELS_AROUND)
    except RecursionError:
        raise ValueError("it is nested too deep") from None


def is_cut(line: bytes) -> bool:
    """Return whether a line was cut off: it begins a JSON object, is invalid, has no newline."""
    if not line.startswith(b"{") or line.endswith(b"\n"):
        return False
    try:
        decode_json(line)
    except ValueError:
        return True
    return False


def require_no_links(run: Path) -> None:
    """Refuse symbolic links in a run: through them it could expose any file of the machine.

    Raises: UsageError naming the first.
    """
    for folder, folders, files in os.walk(run):
        for name in sorted((*folders, *files)):
            link = Path(folder, name)
            if link.is_symlink():
                raise UsageError(f"{link} is a symbolic link, which is not followed inside a run")


@contextmanager
def readable(path: Path) -> Iterator[None]:
    """Convert operating-system errors about a file into one-line errors.

    Raises: UsageError naming the file.
    """
    try:
        yield
    except FileNotFoundError as error:
        raise UsageError(f"there is no file {path}") from error
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error


@contextmanager
def named(path: Path) -> Iterator[None]:
    """Add the file's path to usage errors about its content.

    Raises: UsageError naming the file.
    """
    try:
        yield
    except UsageError as error:
        raise UsageError(f"{path}: {error}") from error


def _open_without_blocking(name: str, flags: int) -> int:
    return os.open(name, flags | os.O_NONBLOCK)  # do not block on a FIFO
