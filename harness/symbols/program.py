"""Finds the places in a program of any language, and keeps them in the user's cache."""

from __future__ import annotations

import contextlib
import fcntl
import io
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec
import platformdirs
from elftools.elf.elffile import ELFFile

from splitbrain.core.places import Program
from splitbrain.symbols.go_functions import go_functions
from splitbrain.symbols.image import Image, NoLinesError
from splitbrain.symbols.native_functions import functions_with_lines, symbols_of, without_lines

logger = logging.getLogger(__name__)

LIMIT_BYTES = 512 * 1024 * 1024
_EDITION = 3
"""Rises whenever other places are read from the same file."""
_KEPT_PROGRAMS = 50


def read_program(name: str, content: bytes) -> Program:
    """Return the own code of an ELF file. What cannot be read has no places, and says why."""
    try:
        return _read(name, Image(ELFFile(io.BytesIO(content)), content))
    except NoLinesError as error:
        return Program(name, lack=str(error))
    except Exception as error:
        logger.info("%s cannot be read", name, exc_info=True)
        return Program(name, lack=f"cannot be read ({type(error).__name__}: {error})")


def _read(name: str, image: Image) -> Program:
    if image.elf["e_machine"] != "EM_X86_64" or image.elf.elfclass != 64:
        raise NoLinesError("is no program for x86-64")
    if image.elf.get_section_by_name(".go.buildinfo") is not None:
        return Program(name, go_functions(image))
    symbols = symbols_of(image)
    if not symbols:
        raise NoLinesError("is stripped: build it with symbols, or better with -g")
    try:
        return Program(name, functions_with_lines(image, symbols))
    except NoLinesError as error:
        return Program(name, without_lines(image, symbols), lack=str(error))


def cached_program(name: str, digest: str, size: int, fetch: Callable[[], bytes]) -> Program:
    """Return a program by the digest of its file, which is fetched and read only once."""
    if size > LIMIT_BYTES:
        return Program(name, lack=f"is larger than {LIMIT_BYTES >> 20} MiB")
    folder = platformdirs.user_cache_path("splitbrain") / "places"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        file = (folder / f"{int(digest, 16):x}-{_EDITION}.json").open("a+b")
    except OSError:
        return read_program(name, fetch())
    with file:
        fcntl.flock(file, fcntl.LOCK_EX)  # the workers of a hunt all come at once
        file.seek(0)
        with contextlib.suppress(msgspec.DecodeError):
            return msgspec.structs.replace(
                msgspec.json.decode(file.read(), type=Program), name=name
            )
        program = read_program(name, fetch())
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
