"""Finds the places in a program of any language, and keeps them in the user's cache.

A place is an instruction at which the nemesis `thread-pause` can stop a thread. Places are source
lines if the program has debug information, and otherwise the entries of functions. `Program.lack`
tells the user why a program has no lines or no places.
"""

import contextlib
import fcntl
import hashlib
import logging
import zlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec
import platformdirs

from splitbrain.analysis.symbols.dwarf import Dwarf
from splitbrain.analysis.symbols.go_functions import go_program
from splitbrain.analysis.symbols.image import Elf, Image, NoLinesError
from splitbrain.analysis.symbols.native_functions import symbols_of, with_lines, without_lines
from splitbrain.core.places import Program
from splitbrain.user_code.tracebacks import error_text
from splitbrain.util.setup_work import SETUP_WORK

logger = logging.getLogger(__name__)

LIMIT_BYTES = 512 * 1024 * 1024
_EDITION = 7
"""Part of the cache key. Raise it when a change makes the same file yield other places."""
_KEPT_PROGRAMS = 50


class RemoteFile(NamedTuple):
    """A file on a node."""

    digest: str
    size: int
    fetch: Callable[[], bytes]


def read_program(
    name: str, content: bytes, packages: Sequence[str] = (), debug: bytes | None = None
) -> Program:
    """Return the places of an ELF file; if it cannot be read, no places and a reason in `lack`.

    packages: dependencies of the program whose code must also get places.

    debug: the content of its separate file of debug information, if it has one.
    """
    try:
        return _read(name, Image(Elf(content), content), packages, debug)
    except Exception as error:  # noqa: BLE001 - the reason is reported
        return Program(name, lack=_describe_failure(name, "cannot be read", error))


def _read(name: str, image: Image, packages: Sequence[str], debug: bytes | None) -> Program:
    elf = image.elf
    if elf["e_machine"] != "EM_X86_64" or elf.elfclass != 64:
        raise NoLinesError("is no program for x86-64")
    if elf.get_section_by_name(".go.buildinfo") is not None:
        return go_program(name, image, packages)
    if (link := elf.get_dwarf_link()) and not elf.has_dwarf_info(strict=True):
        # The debug information is in a separate file, whose checksum must match: addresses from
        # another build would put breakpoints in the middle of instructions.
        if debug is None or zlib.crc32(debug) != link["checksum"]:
            why = "is missing or too large" if debug is None else "is of another build"
            lack = f"has no source lines: its file of debug information {why}"
            return without_lines(name, image, symbols_of(elf), packages, lack)
        elf = Elf(debug)
    symbols = symbols_of(elf)
    if not symbols:
        raise NoLinesError("is stripped: build it with symbols, or better with -g")
    try:
        return with_lines(name, image, symbols, packages, Dwarf(elf))
    except Exception as error:  # noqa: BLE001 - the symbols are still of use
        lack = _describe_failure(name, "has source lines that cannot be read", error)
        return without_lines(name, image, symbols, packages, lack)


def _describe_failure(name: str, what: str, error: Exception) -> str:
    if isinstance(error, NoLinesError):
        return str(error)
    logger.info("%s %s", name, what, exc_info=error)
    return f"{what} ({error_text(error)})"


def cached_program(
    name: str, code: RemoteFile, packages: Sequence[str] = (), debug: RemoteFile | None = None
) -> Program:
    """Return the result of `read_program` for remote files, cached by their digests."""
    if code.size > LIMIT_BYTES:
        return Program(name, lack=f"is larger than {LIMIT_BYTES >> 20} MiB")

    def read() -> Program:
        with SETUP_WORK.doing(f"reading the symbols of {name}"):
            debug_content = debug.fetch() if debug and debug.size <= LIMIT_BYTES else None
            return read_program(name, code.fetch(), packages, debug_content)

    key = msgspec.json.encode([_EDITION, code.digest, debug and debug.digest, sorted(packages)])
    folder = platformdirs.user_cache_path("splitbrain") / "places"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        file = (folder / f"{hashlib.sha256(key).hexdigest()[:24]}.json").open("a+b")
    except OSError:
        return read()
    with file:
        # The workers of a hunt all ask at once. One reads the program, and the others wait.
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)

        # A new or damaged cache file cannot be decoded, and is written below.
        with contextlib.suppress(msgspec.DecodeError):
            return msgspec.structs.replace(
                msgspec.json.decode(file.read(), type=Program), name=name
            )
        program = read()
        with contextlib.suppress(OSError):
            file.truncate(0)
            file.write(msgspec.json.encode(program))
            file.flush()
            _remove_oldest(folder)
        return program


def _remove_oldest(folder: Path) -> None:
    """Keep the cache small: each build of a program under development is a new entry."""
    files = sorted(folder.glob("*.json"), key=lambda file: file.stat().st_mtime)
    for file in files[:-_KEPT_PROGRAMS]:
        file.unlink()
