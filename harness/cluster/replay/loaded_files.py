"""Finds the shared libraries that a program loads, and the links that lead to a file."""

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from splitbrain.cluster.programs import run_tool

_LISTED = re.compile(r"^\t(?:\S+ => )?(/.*) \(0x\w+\)$", re.MULTILINE)
_LIMIT_S = 60.0


def is_library(path: Path) -> bool:
    """Return whether a file is named like a shared library or an extension module."""
    return ".so" in path.suffixes


def libraries_of(program: Path, modules: Iterable[Path]) -> Sequence[Path]:
    """Return the libraries that a program loads, alone or for any of its modules, with their links.

    The dynamic loader lists them as it does for `ldd`, and runs none of their code. Each module is
    preloaded into the program, because the program's search path also applies to its modules. They
    are asked for one by one: two modules may find different libraries of the same name, and which
    of them is loaded depends on the order of imports.
    """
    listed = _list_libraries(program, Path("/"), "")
    for module in modules:
        # The name is relative because LD_PRELOAD cannot hold a folder with a space.
        listed |= _list_libraries(program, module.parent, f"./{module.name}")
    return sorted({path for name in listed for path in with_links(Path(name))})


def _list_libraries(program: Path, folder: Path, preloaded: str) -> set[str]:
    # The emulated machine has none of our variables, so LD_LIBRARY_PATH must not count here either.
    variables = {"LD_TRACE_LOADED_OBJECTS": "1", "LD_PRELOAD": preloaded}
    done = run_tool((str(program),), folder=folder, environment=variables, limit_s=_LIMIT_S)
    return {*_LISTED.findall(done.stdout)}


def with_links(path: Path) -> Iterator[Path]:
    """Yield what it takes to open an absolute path: the links on the way, and where each leads.

    No yielded path passes through a link. Nothing is yielded if the path leads nowhere.
    """
    if not path.exists():
        return
    reached = Path("/")
    is_yielded = False
    for part in path.parts[1:]:
        step = reached / part
        if is_yielded := step.is_symlink():
            yield step
            yield from with_links(reached / step.readlink())
        reached = step.resolve()
    if not is_yielded:
        yield reached


def at_real_paths(paths: Iterable[Path]) -> Iterator[Path]:
    """Yield each file in its real folder, after the links that lead to that folder."""
    seen: dict[Path, Path] = {}
    for path in paths:
        if path.parent not in seen:
            yield from with_links(path.parent)
            seen[path.parent] = path.parent.resolve()
        yield seen[path.parent] / path.name
