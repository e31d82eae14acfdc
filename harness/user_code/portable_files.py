"""Collects users' files for a Dask worker or an emulated machine, and writes them there.

Plans name plug-ins by their paths, so each file keeps its path relative to the working directory.
"""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.user_code.references import require_portable

Files = Mapping[str, bytes]
"""The contents of files, by path relative to the working directory."""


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


def files_of(paths: Iterable[Path]) -> Files:
    """Read files, and all files in directories.

    Raises: OSError when one cannot be read, UsageError as `require_relative`.
    """
    contents: dict[str, bytes] = {}
    for path in paths:
        require_relative(path)
        files = (file for file in path.rglob("*") if file.is_file()) if path.is_dir() else (path,)
        contents |= {file.as_posix(): file.read_bytes() for file in files}
    return contents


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
