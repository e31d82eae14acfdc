"""Finds the programs of a system: in the home that the user provides, or installed ones.

A *home* is what `--home` names: an unpacked release or a build of the system.
"""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from splitbrain.core.errors import UsageError

FOLDERS = ("bin", "sbin", ".")
"""Where the programs of a home may be."""


def program(home: str | None, names: Sequence[str], installed: str) -> str:
    """Return the path of a program: that in the home, or `installed` without one.

    home: the system's `home`: the program itself, or a directory with `bin`. names: all names that
    the program may have.
    Raises: UsageError if the home has no such program, or one that cannot be executed.
    """
    if home is None:
        return installed
    path = Path(home)
    if path.is_dir():
        paths = [path / folder / name for name in names for folder in FOLDERS]
        executable = next((candidate for candidate in paths if candidate.is_file()), None)
        if executable is None:
            raise _missing(home, names[0])
        path = executable
    if not os.access(path, os.X_OK):
        message = f"{path} cannot be executed"
        raise UsageError(message, advice=f"chmod +x {path}, or name the program itself")
    return str(path)


def program_directory(home: str, names: Sequence[str], folders: Iterable[str] = FOLDERS) -> str:
    """Return the directory of a home that has all of these programs.

    Raises: UsageError if there is none.
    """
    if not Path(home).is_dir():
        message = f"{home} is a single program, which needs others in the same directory"
        raise UsageError(message, advice="name the directory that contains bin")
    candidates = [Path(home) / folder for folder in folders]
    for name in names:
        candidates = [path for path in candidates if (path / name).is_file()]
        if not candidates:
            raise _missing(home, name)
    return str(candidates[0])


def server_jar(home: str | None, *stems: str, system: str, release: str) -> Path:
    """Return the first STEM-VERSION.jar of a home, for a system that Debian does not package.

    stems: the last is that of a binary release. release: the one to suggest without a home.
    Raises: UsageError if there is none.
    """
    if home is None:
        message = f"Debian has no package of {system}"
        raise UsageError(message, advice=f"add --release {release}, or --home")
    for stem in stems:
        for path in Path(home).glob(f"{stem}-[0-9]*.jar"):
            return path
    message = f"{home} has no {stems[-1]}-VERSION.jar"
    raise UsageError(message, advice="name the directory of an unpacked binary release")


def _missing(home: str, name: str) -> UsageError:
    message = f"{home} has no program {name}"
    return UsageError(message, advice=f"name the directory that contains bin/{name}")
