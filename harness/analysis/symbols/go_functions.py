"""Finds where the threads of a Go program can be paused: one address for each source line.

The project's own code (`OWN_PACKAGE`) is the package `main`, and the packages with the same owner
as the main module: for go.etcd.io/etcd/server/v3 all of go.etcd.io, for github.com/minio/minio all
of github.com/minio. A place is an address at which a thread can be paused.

A main module with hardly any code only starts a server from another module, as the builds of
`--release` and of xcaddy do. Then the owners of the packages that it calls count too.

The project's own code always gets places. `dependencies.py` chooses which other modules get them.
"""

import re
from collections.abc import Callable, Container, Iterator, Sequence
from functools import cache
from urllib.parse import unquote

from splitbrain.analysis.symbols.dependencies import choose, packages_in
from splitbrain.analysis.symbols.go_table import GoFunction, GoTable
from splitbrain.analysis.symbols.image import Image, Symbol
from splitbrain.core.places import OWN_PACKAGE, Function, Program

_BUILD = re.compile(rb"\xe6path\t([^\n]+)\n(?:mod\t([^\t\n]+))?")
"""Matches the build information in a Go binary, which `go version -m` prints. The byte 0xe6 ends
the marker that precedes it. The groups are the paths of the main package and the main module."""
_DEPENDENCY = re.compile(rb"\ndep\t([!-~]+)\t")
_HOST = re.compile(r"[\w-]+(?:\.[\w-]+)+")
_SHARED_HOSTS = ("github.com", "gitlab.com", "bitbucket.org", "codeberg.org", "golang.org")
"""The hosts on which the second part of a path names its owner."""
_GENERATED = re.compile(r"(?:\.pb(?:\.gw)?|_gen|_generated|_easyjson)\.go$|/(?:zz_|_cgo_)")
_INITIALISER = re.compile(r"\.init(?:\.\d+)?$")
_CLOSURE = re.compile(r"(?:\.func|wrap|-range)\d")
_MOST_FUNCTIONS_OF_WRAPPER = 8


def go_program(name: str, image: Image, named: Sequence[str]) -> Program:
    """Return a Go program with its places. Raises: NoLinesError.

    named: dependencies that get places in any case.
    """
    table = GoTable(image)
    functions = [*table.functions()]
    module_of = _make_module_lookup(image, functions)
    symbols = (Symbol(function.address, function.size, function.name) for function in functions)
    modules = packages_in(image, symbols, module_of)
    chosen = {OWN_PACKAGE, *choose(modules, named)}
    file_by_function = {
        function: table.file_of(function)
        for function in functions
        if module_of(function.name) in chosen
    }
    module_by_file = _assign_files_to_modules(file_by_function, module_of)

    # Leave out package initialisers, which only run while the program starts.
    with_places: list[Function] = []
    for function, file in file_by_function.items():
        if file in module_by_file and not _INITIALISER.search(function.name):
            places = _find_line_starts(table, function, module_by_file)
            short_name = _shorten_name(function.name)
            with_places += image.functions(short_name, function.size, places, module_by_file.get)

    left_out = tuple(module for module in modules if module not in chosen)
    main_module = _main_module(image.content) or ""
    return Program(name, tuple(with_places), left_out=left_out, module=main_module)


def _assign_files_to_modules(
    file_by_function: dict[GoFunction, str], module_of: Callable[[str], str | None]
) -> dict[str, str | None]:
    """Return the module of each hand-written Go file, judging by the names of its functions.

    Closures are unreliable for this. If a function is inlined, its closures are named after the
    caller, which may be in another module. So a closure counts only if its name belongs to the
    project's own code, and its file has no ordinary function.
    """
    module_by_file: dict[str, str | None] = {}
    for function, file in file_by_function.items():
        if not file.endswith(".go") or _GENERATED.search(file):
            continue
        module = module_of(function.name)
        if not _CLOSURE.search(function.name):
            module_by_file[file] = module
        elif module == OWN_PACKAGE:
            module_by_file.setdefault(file, OWN_PACKAGE)
    return module_by_file


def _make_module_lookup(
    image: Image, functions: Sequence[GoFunction]
) -> Callable[[str], str | None]:
    """Return a lookup from a function's name to its module.

    The lookup returns a module path, `OWN_PACKAGE`, or None for Go's standard library.
    """
    project_names = {function.name for function in _find_project_functions(image, functions)}
    listed = {path.decode() for path in _DEPENDENCY.findall(image.content)}

    @cache
    def find_module(package: str) -> str | None:
        """Return the longest listed module that contains a package, or else a guess."""
        parts = unquote(package).split("/")
        for count in range(len(parts), 0, -1):
            if (path := "/".join(parts[:count])) in listed:
                return path
        if not _has_module_path(package):
            return None

        # A build without modules lists none, as in Debian. Most are named like their repository,
        # which is the owner and one more part of the path.
        owner_parts = _owner(package).split("/")
        return "/".join(parts[: len(owner_parts) + 1])

    return lambda function: (
        OWN_PACKAGE if function in project_names else find_module(_package(function))
    )


def _find_project_functions(image: Image, functions: Sequence[GoFunction]) -> Sequence[GoFunction]:
    """Return the project's own functions; without a main module, all but the standard library's."""
    module = _main_module(image.content)
    if module is None:
        return [
            function
            for function in functions
            if function.name.startswith("main.") or _has_module_path(function.name)
        ]
    owners = {"main", _owner(module)}
    project_functions = _filter_by_owner(functions, owners)
    if len(project_functions) > _MOST_FUNCTIONS_OF_WRAPPER:
        return project_functions

    # The main module is only a wrapper, so the code that it calls is the project.
    called = {
        address
        for function in project_functions
        for address in image.calls(function.address, function.size)
    }
    owners |= {
        _owner(_package(function.name))
        for function in functions
        if function.address in called and _has_module_path(function.name)
    }
    return _filter_by_owner(functions, owners)


def _main_module(content: bytes) -> str | None:
    """Return the path of the main module; None if the program does not say."""
    match = _BUILD.search(content)
    module = (match[2] or match[1]).decode(errors="replace") if match else None
    # Go records this placeholder for a program that was built from files, as by `go build x.go`.
    return None if module == "command-line-arguments" else module


def _owner(path: str) -> str:
    """Return the path prefix that all packages of this package's owner share."""
    parts = path.split("/")
    return "/".join(parts[: 2 if parts[0] in _SHARED_HOSTS else 1])


def _filter_by_owner(functions: Sequence[GoFunction], owners: set[str]) -> Sequence[GoFunction]:
    beginnings = tuple(owner + separator for owner in owners for separator in "/.")
    return [function for function in functions if function.name.startswith(beginnings)]


def _has_module_path(function: str) -> bool:
    """Return whether the path of a function begins with a host, unlike the standard library's."""
    host, slash, _ = function.partition("[")[0].partition("/")
    return bool(slash) and bool(_HOST.fullmatch(host))


def _package(function: str) -> str:
    """Return "example.com/db/engine" for "example.com/db/engine.(*Store).flush"."""
    folder, slash, last = function.partition("[")[0].rpartition("/")
    return folder + slash + last.partition(".")[0]


def _find_line_starts(
    table: GoTable, function: GoFunction, files: Container[str]
) -> Iterator[tuple[int, str, int]]:
    """Yield the first address of each source line of a function, with its file and line."""
    seen = set()
    for address, file, line in table.lines_of(function):
        if file in files and (file, line) not in seen:
            seen.add((file, line))
            yield address, file, line


def _shorten_name(function: str) -> str:
    """Return "Store.flush" for "example.com/db/engine.(*Store).flush"."""
    plain = re.sub(r"\[.*\]", "", function).rpartition("/")[2]
    return re.sub(r"[(*)]", "", plain.partition(".")[2])
