"""Finds a node's program on this machine, and the files that it needs on a host.

Embedded hosts see this machine's system directories, but not /home, /tmp and the like. What the
program needs from those must be mounted, and this module guesses what that is: the project around a
script, the libraries beside a binary, and the *tools*, which are the interpreters and other
programs that a script names.
"""

import os
import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from splitbrain.core.errors import UsageError

_PROJECT_FILES = (".git", "package.json", "pyproject.toml", "Gemfile", "pom.xml", "deps.edn")
_HIDDEN = ("/home/", "/root/", "/tmp/", "/mnt/", "/media/")
"""The directories of this machine that hosts do not see. An interpreter in any other directory is
visible to them without a mount."""
_UNMOUNTABLE = frozenset(map(Path, ("/", "/root", "/tmp", "/var/tmp", "/bin", "/usr/bin")))
"""Directories that are never mounted as a whole: hosts need their own, or have them already."""
_PACKAGE_BY_INTERPRETER = {"node": "nodejs", "ruby": "ruby"}
_BINARY_MAGIC = "\x7fELF"
_WORD = re.compile(r"[\w./+-]+")
"""A word of a script that may be the name or the path of a program."""


def command_of(program: str, arguments: Sequence[str]) -> list[str]:
    """Return a command that works in any directory: files are named by their absolute paths.

    Raises: UsageError for a program that cannot be executed.
    """
    path = Path(program).expanduser()
    path = path if path.exists() else Path(shutil.which(program) or path)
    if not path.is_file():
        raise UsageError(f"there is no program {program!r}", advice="build it, or correct --bin")
    if not os.access(path, os.X_OK):
        raise UsageError(f"{program!r} is not executable", advice="run chmod +x on it")
    if not _read_head(path).startswith(("#!", _BINARY_MAGIC)):
        message = f"{program!r} is neither a Linux program nor a script"
        raise UsageError(message, advice="begin it with a line such as #!/usr/bin/env python3")
    return [_make_absolute(str(path)), *map(_make_absolute, arguments)]


def _make_absolute(word: str) -> str:
    """Return the full path if a word names a file. A link keeps its name, which may matter."""
    return str(Path(word).parent.resolve() / Path(word).name) if _is_file(word) else word


def needed_files(command: Sequence[str]) -> list[str]:
    """Return the directories of a command's files, and those of the interpreters that it uses."""
    needed = _find_command_files(command)
    for tool in (*_find_tools(Path(command[0])), Path(command[0])):
        for path in (tool, tool.resolve()):
            if not str(path).startswith(_HIDDEN):
                continue
            installation = _find_installation(path)
            if installation is None:
                needed.update(_find_related_paths(path))
            elif installation not in _UNMOUNTABLE:
                needed.add(installation)
    return sorted(map(str, needed))


def copied_files(command: Sequence[str], store: Path) -> list[Path]:
    """Return the files to copy into an emulated machine.

    The store of runs, and any folder that contains it, is left out. A new machine is needed
    whenever a copied file changes, and the store changes with each run.
    """
    store = store.resolve()
    files = list[Path]()
    for path in sorted(_find_command_files(command)):
        entries = sorted(path.glob("[!.]*")) if path.is_dir() else [path]
        files += [entry for entry in entries if entry.exists() and not store.is_relative_to(entry)]
    return files


def needed_packages(command: Sequence[str]) -> list[str]:
    """Return the Debian packages of a command's interpreters, which emulated machines need."""
    first_line = _read_head(Path(command[0])).partition("\n")[0]
    paths = {command[0], *_WORD.findall(first_line)}
    return [
        package
        for name, package in _PACKAGE_BY_INTERPRETER.items()
        if paths & {name, f"/usr/bin/{name}"}
    ]


def _find_command_files(command: Sequence[str]) -> set[Path]:
    """Return what to mount for the files that a command names, and for the targets of links."""
    named = [Path(word) for word in command if word.startswith("/") and _is_file(word)]
    return {
        path
        for file in named
        for location in (file, file.resolve())
        for path in _find_related_paths(location)
    }


def _find_installation(program: Path) -> Path | None:
    """Return the installation that a program is part of, such as a virtual environment.

    That is the folder above its `bin`, if it also has libraries. A program in ~/go/bin has none.
    """
    if program.parent.name not in ("bin", "shims"):
        return None
    folder = program.parents[1]
    has_libraries = any((folder / name).is_dir() for name in ("lib", "libexec"))
    return folder if has_libraries else None


def _find_related_paths(file: Path) -> Iterator[Path]:
    """Yield what to mount for a file: a script's project, or a binary with its libraries."""
    if not _read_head(file).startswith(_BINARY_MAGIC):
        folder = _find_project(file)
    elif any(file.parent.glob("*.dll")) or any(file.parent.glob("*.so*")):
        folder = file.parent
    else:
        yield file
        return

    if folder not in _UNMOUNTABLE:
        yield folder
    elif folder.name != "bin":  # hosts have /bin and /usr/bin already
        # The folder, such as /tmp, cannot be mounted whole, so take its files of the same type.
        yield from folder.glob(f"*{file.suffix}") if file.suffix else [file]


def _find_project(script: Path) -> Path:
    """Return the nearest folder above a script that looks like a project, or else its own."""
    for folder in script.parents:
        is_project = any((folder / name).exists() for name in _PROJECT_FILES)
        if is_project and folder not in _UNMOUNTABLE:
            return folder
    return script.parent


def _find_tools(program: Path) -> Iterator[Path]:
    """Yield the programs that a script names in its #! line.

    In a shell script any word may name a program, so all that `_read_head` returns is searched.
    """
    head = _read_head(program)
    shebang = head.partition("\n")[0] if head.startswith("#!") else ""
    is_shell = re.search(r"\b(ba|z)?sh\b", shebang)
    for word in set(_WORD.findall(head if is_shell else shebang)):
        is_file = word.startswith("/") and _is_file(word)
        if is_file:
            yield Path(word)
        elif "/" not in word and (executable := shutil.which(word)):
            yield Path(executable)
        elif "/" in word:
            yield from _find_relative_tools(word, program.resolve().parent)


def _find_relative_tools(word: str, folder: Path) -> Iterator[Path]:
    """Yield the executables that a word such as `.venv/bin/python` may refer to.

    The word is tried relative to the script's `folder`. Its first part may also be a variable, as
    in `$DIR/`, `$HOME/` or `~/`, so the remainder is tried relative to `folder` and to the home
    directory.
    """
    # A script that activates a virtual environment needs the Python of that environment.
    word = re.sub(r"/bin/activate$", "/bin/python", word)
    after_first_slash = word.partition("/")[2]
    for path in map(
        str, (folder / word, folder / after_first_slash, Path.home() / after_first_slash)
    ):
        if _is_file(path) and os.access(path, os.X_OK):
            yield Path(_make_absolute(path))


def _is_file(word: str) -> bool:
    return os.path.isfile(word)  # noqa: PTH113 - Path raises for a word that is too long


def _read_head(file: Path) -> str:
    with file.open("rb") as content:
        return content.read(4096).decode(errors="replace")
