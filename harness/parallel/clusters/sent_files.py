"""Chooses the files of this machine that runs on other machines need.

These are the folders of the user's plug-ins, and the paths that plans and systems name. They travel
as a tar archive, which `received_files.py` unpacks.
"""

import io
import os
import sys
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.plugin import unwrapped
from splitbrain.core.run import Plan
from splitbrain.user_code.portable_files import plugin_files

FOLDER_BYTES = 200 * 2**20
"""If a plug-in's folder is larger than this, only its Python files and named programs are sent."""
_INSTALLED = ("/usr/bin", "/usr/sbin", "/usr/lib", sys.prefix)
"""Programs below these directories are not sent: workers must have them installed."""


def archive_of(plans: Sequence[Plan], store: Path) -> bytes:
    """Return a tar archive of what plans need, by absolute path. Raises: UsageError."""
    names = {name for plan in plans for name in plan.names()}
    paths = set(plugin_files(names))
    for plan in plans:
        paths.update(_find_named_paths(plan))
    for module in _find_local_modules(names):
        neighbours = list(_files_in(module.parent.resolve(), store.resolve()))
        is_small = sum(map(os.path.getsize, neighbours)) < FOLDER_BYTES
        paths.update(neighbours if is_small else [module])
    return _pack(paths)


def _find_local_modules(names: Iterable[str]) -> Iterator[Path]:
    """Yield the file of each plug-in that is a path, or a module below the working directory."""
    # A name is `file.py`, `file.py:Name` or `module:Name`. A built-in one gives an empty source.
    sources = {name if name.endswith(".py") else name.rpartition(":")[0] for name in names}
    for source in filter(None, sources):
        module = Path(source if source.endswith(".py") else f"{source.replace('.', '/')}.py")
        package_folder = module.with_suffix("")
        if module.exists() or package_folder.is_dir():
            yield module


def _pack(paths: set[Path]) -> bytes:
    # Of a symbolic link, send both the target and the link itself.
    paths = {form for path in paths for form in (path.resolve(), path.parent.resolve() / path.name)}
    packed = io.BytesIO()
    try:
        with tarfile.open(fileobj=packed, mode="w") as tar:
            for path in sorted(paths):
                # A directory is added with its contents, so skip the paths below another one.
                if path.exists() and paths.isdisjoint(path.parents):
                    tar.add(path)
    except OSError as error:
        raise UsageError(f"a file cannot be sent to the workers: {error}") from error
    return packed.getvalue()


def _find_named_paths(plan: Plan) -> Iterator[Path]:
    """Yield the home, mounts, `--commands`, and programs that options or the system's file name."""
    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    named = (*plan.files(), *system.mounts, plan.parameters.get("directory"))
    yield from (Path(str(path)) for path in named if path)

    # A system need not declare its programs. Look for paths of executables among its options, and
    # among the attributes of a user's object, class and module.
    values: list[object] = [*plan.options.values()]
    if not catalog.is_builtin("system", plan.system):
        plugin = unwrapped(system)
        for holder in (plugin, type(plugin), sys.modules.get(type(plugin).__module__)):
            values += getattr(holder, "__dict__", {}).values()
    for value in values:
        is_file = isinstance(value, str | Path) and os.path.isfile(value)  # noqa: PTH113 - any text
        if not is_file:
            continue
        path = Path(str(value))
        if os.access(path, os.X_OK) and not str(path.resolve()).startswith(_INSTALLED):
            yield path


def _files_in(folder: Path, store: Path) -> Iterator[Path]:
    """Yield the files below a folder, without hidden ones, stores and virtual environments."""
    for parent, folders, files in os.walk(folder):
        if Path(parent) != folder and (Path(parent) == store or "pyvenv.cfg" in files):
            folders.clear()
            continue
        folders[:] = [name for name in folders if not name.startswith((".", "__pycache__"))]
        yield from filter(Path.is_file, (Path(parent, name) for name in files if name[0] != "."))
