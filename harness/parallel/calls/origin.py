"""The environment of calls sent to a cluster, which workers reproduce or refuse."""

from __future__ import annotations

import os
import pickle
import platform
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.references import require_portable
from splitbrain.sources import sources_hash
from splitbrain.version import __version__

Files = Mapping[str, bytes]
"""The contents of files, by path relative to the working directory."""


@dataclass(frozen=True, slots=True)
class Installed:
    """python: major and minor version. sources: a hash of splitbrain's sources."""

    version: str
    python: str
    sources: str

    def __str__(self) -> str:
        return f"splitbrain {self.version} with Python {self.python}"


def installed() -> Installed:
    """Return the versions installed here."""
    python = ".".join(platform.python_version_tuple()[:2])
    return Installed(__version__, python, sources_hash())


def difference(subject: str, other: Installed) -> str | None:
    """Return how an installation differs from the one here, in one line; None if it does not."""
    here = installed()
    if other == here:
        return None
    if str(other) == str(here):
        return f"{subject} has other sources of {other}: install the same sources there"
    return f"{subject} has {other}, and here is {here}: install the same version there"


@dataclass(frozen=True, slots=True)
class Origin:
    """The environment of calls."""

    installed: Installed
    files: Files
    """Plug-ins, by path relative to the working directory."""


def origin_of(names: Iterable[str]) -> Origin:
    """Return the environment for calls that look up these names.

    For `file.py:Name` it includes all Python files in the same directory and in the working
    directory, which the file may import.
    Raises: UsageError for a file that would have another path on a worker.
    """
    return Origin(installed(), files_of(plugin_files(names)))


def plugin_files(names: Iterable[str]) -> Iterator[Path]:
    """Yield all Python files beside those that names refer to, and in the working directory.

    Raises: UsageError for a plug-in that is in no file.
    """
    names = [*names]
    require_portable(names)
    modules = {name if name.endswith(".py") else name.rpartition(":")[0] for name in names}
    folders = {Path(module).parent for module in modules if module.endswith(".py")}
    if folders:
        folders.add(Path())
    for folder in sorted(folders):
        yield from sorted(folder.glob("*.py"))


def execute_in(origin: bytes, folder: str, call: bytes) -> object:
    """Execute a packed call from another machine, and return its result.

    origin: packed too, and the same for all calls of a process. folder: a directory for its files,
    and for everything that the process leaves behind.
    Raises: HarnessError if another version is installed here, and what the call raises.
    """
    if not Path.cwd().samefile(folder):
        _enter(pickle.loads(origin), folder)
    act, given = pickle.loads(call)
    result: object = act(*given)
    return result


def _enter(origin: Origin, folder: str) -> None:
    why = difference("the sender", origin.installed)
    if why is not None:
        raise HarnessError(f"a worker on {os.uname().nodename} refuses: {why}")
    write_files(origin.files, Path(folder))
    os.chdir(folder)
    os.environ["TMPDIR"] = folder
    tempfile.tempdir = None  # so that the new TMPDIR is used


def files_of(paths: Iterable[Path]) -> Files:
    """Read files, and all files in directories.

    Raises: OSError when one cannot be read, UsageError as `require_relative`.
    """
    found: dict[str, bytes] = {}
    for path in paths:
        require_relative(path)
        files = (file for file in path.rglob("*") if file.is_file()) if path.is_dir() else (path,)
        found |= {file.as_posix(): file.read_bytes() for file in files}
    return found


def require_relative(path: Path) -> None:
    """Refuse a path that is not relative to the working directory.

    Raises: UsageError, since it would be another path on a worker.
    """
    if path.is_absolute() or ".." in path.parts:
        message = f"{path} cannot be sent to the workers of a cluster"
        raise UsageError(message, advice="use a path relative to the working directory")


def write_files(files: Files, root: Path) -> None:
    """Write files below a directory."""
    for name, data in files.items():
        file = root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
