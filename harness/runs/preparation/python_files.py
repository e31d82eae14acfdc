"""Finds the files of this machine that a daemon or command written in Python needs on its host.

Embedded hosts do not see home directories, where virtual environments usually are. The environment
alone is not enough: its `python` is a chain of links into an installation, and editable packages
stay in their projects. All of these are found by reading files; no program is started.
"""

import json
import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote, urlsplit

from splitbrain.core.system import DaemonSpec

_LINK_LIMIT = 40


def find_python_mounts(
    spec: DaemonSpec, hidden: Collection[Path], named: Collection[Path]
) -> set[Path]:
    """Return the paths to mount so that a daemon can run with the user's own Python.

    These are the Python installations in its command line, and the directories from which it
    imports. The result is empty if it uses neither a virtual environment nor a hidden installation.

    hidden: the directories of this machine that hosts do not see, such as /home.
    named: the paths that the user has mounted. Daemons may create files next to them.
    """
    argv_paths = [Path(os.path.normpath(word)) for word in spec.argv if str(word).startswith("/")]
    installations = {folder for path in argv_paths for folder in _find_installations(path)}
    environments = [folder for folder in installations if _is_environment(folder)]
    if not environments and not _select_hidden(installations, hidden):
        return set()

    import_folders = {
        source for folder in environments for source in _find_editable_sources(folder)
    }
    import_folders |= {Path(entry) for entry in str(spec.env.get("PYTHONPATH", "")).split(":")}
    import_folders |= {folder for path in argv_paths for folder in _find_import_folders(path)}

    # A directory in which the daemon may write cannot be mounted whole, so only its modules are.
    writable_paths = {*hidden, Path.home(), *named, *_guess_written_paths(spec)}
    needed = set(installations)
    for folder in import_folders:
        if folder.is_absolute() and folder.exists():
            is_written = any(path.is_relative_to(folder) for path in writable_paths)
            needed.update(_list_modules(folder) if is_written else [folder])
    return _select_hidden(needed, hidden)


def find_environment_mounts(folders: Collection[Path], hidden: Collection[Path]) -> set[Path]:
    """Return the paths to mount so that any command can use the Python installations in folders.

    Of an editable package's directory only the modules are returned, since nobody knows where a
    command writes. Folders that are no installation are passed over.
    """
    needed = {path for folder in folders for path in _find_installations(folder / "bin/python3")}
    needed |= {path for folder in folders for path in _find_installations(folder / "bin/python")}
    for environment in [*filter(_is_environment, needed)]:
        for source in _find_editable_sources(environment):
            needed.update(_list_modules(source))
    return _select_hidden(needed, hidden)


def _guess_written_paths(spec: DaemonSpec) -> set[Path]:
    """Return a daemon's data and logs, and the paths that it is given but that do not exist yet."""
    declared = (*spec.data_dirs, *spec.logs)
    words = (*spec.argv, *spec.env.values(), *declared)
    # Splitting at "=" finds the path in an argument such as --data=/some/path.
    mentioned = {Path(str(word).rpartition("=")[2]) for word in words}
    missing = {path for path in mentioned if not os.path.lexists(path)}
    return {*map(Path, declared), *missing}


def _select_hidden(paths: Collection[Path], hidden: Collection[Path]) -> set[Path]:
    """Return the paths, both as given and resolved, that lie in a hidden directory."""
    forms = {form for path in paths for form in (Path(os.path.normpath(path)), path.resolve())}
    return {path for path in forms if path.exists() and not {*path.parents}.isdisjoint(hidden)}


def _is_environment(folder: Path) -> bool:
    return os.path.lexists(folder / "pyvenv.cfg")


def _is_installation(folder: Path) -> bool:
    """Return whether a folder is a virtual environment, or holds a standard library."""
    return _is_environment(folder) or any(folder.glob("lib*/py*/os.py"))


def _find_installations(program: Path) -> set[Path]:
    """Return the directories that a Python program needs; an empty set for any other file.

    The program may be an interpreter, or a command of an environment, such as `.venv/bin/uvicorn`.
    The result then has `.venv`, the installation behind it, and the folders of all links between
    them.
    """
    # `program` is any argument of the daemon that begins with a slash. `Path.is_file` would raise
    # if it is too long for a file name.
    if not os.path.isfile(program):  # noqa: PTH113
        return set()

    links = [*_follow_links(program)]
    folders_above_bin = [link.parent.parent for link in links]
    for folder in folders_above_bin:
        if _is_environment(folder):
            links += _trace_interpreter(folder)

    folders = {link.parent for link in links}
    bin_folders = {
        folder for folder in folders if folder.name == "bin" and _is_installation(folder.parent)
    }
    if not bin_folders:
        return set()
    # An installation is needed whole, not only its `bin`.
    return {folder.parent if folder in bin_folders else folder for folder in folders}


def _trace_interpreter(environment: Path) -> Iterator[Path]:
    """Yield the paths that lead from a virtual environment's `python` to the installed one."""
    yield from _follow_links(environment / "bin/python")
    # That file may be a copy instead of a link. The setting `home` names the original's directory.
    settings = (environment / "pyvenv.cfg").read_text(errors="replace")
    for home in re.findall(r"(?m)^home *= *(/.*)", settings):
        yield from _follow_links(Path(home, "python3"))


def _follow_links(path: Path) -> Iterator[Path]:
    """Yield a path, then its target if it is a symbolic link, and so on along the chain."""
    for _ in range(_LINK_LIMIT):
        yield path
        if not path.is_symlink():
            return
        path = Path(os.path.normpath(path.parent.resolve() / path.readlink()))


def _find_editable_sources(environment: Path) -> Iterator[Path]:
    """Yield the directories of editable packages, and others that the environment imports from."""
    for packages in environment.glob("lib/*/site-packages"):
        for file in packages.glob("*.pth"):
            lines = file.read_text(errors="replace").splitlines()
            yield from (packages / line for line in lines if line.startswith(("/", ".")))
        for file in packages.glob("*.dist-info/direct_url.json"):
            with suppress(ValueError, KeyError):
                origin = json.loads(file.read_bytes())
                if origin["dir_info"]["editable"]:
                    yield Path(unquote(urlsplit(origin["url"]).path))


def _find_import_folders(path: Path) -> Iterator[Path]:
    """Yield the places that a daemon may import from, given one path of its command line.

    For a script, that is its directory. For a zip application or a directory that contains modules,
    it is the path itself.
    """
    if not os.path.lexists(path):
        return
    if path.suffix == ".py":
        yield from (path.parent, path.resolve().parent)
    elif path.suffix == ".pyz" or any(_list_modules(path)):
        yield path


def _list_modules(folder: Path) -> Iterator[Path]:
    """Yield the Python modules and packages that lie directly in a directory."""
    yield from folder.glob("*.py")
    yield from (file.parent for file in folder.glob("*/__init__.py"))
