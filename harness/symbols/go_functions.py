"""Finds the system's own functions in a Go program, and a place for each of their lines.

Own are the package `main`, and the packages with the same owner as the main module: for
go.etcd.io/etcd/server/v3 all of go.etcd.io, for github.com/minio/minio all of github.com/minio.

A main module with hardly any code only starts a server from another module, as the builds of
`--release` and of xcaddy do. Then the owners of the packages that it calls count too.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from splitbrain.core.places import Function
from splitbrain.symbols.go_table import GoFunction, GoTable
from splitbrain.symbols.image import Image

_BUILD = re.compile(rb"\xe6path\t([^\n]+)\n(?:mod\t([^\t\n]+))?")
"""Of the text that `go version -m` prints, with the last byte of the mark before it."""
_SHARED_HOSTS = ("github.com", "gitlab.com", "bitbucket.org", "codeberg.org", "golang.org")
_GENERATED = re.compile(r"(?:\.pb(?:\.gw)?|_gen|_generated|_easyjson)\.go$|/(?:zz_|_cgo_|vendor/)")
_INITIALISER = re.compile(r"\.init(?:\.\d+)?$")
_CALL = re.compile(rb"(?=\xe8(.{4}))", re.DOTALL)
"""The instruction `call`, with the distance from its end. Other instructions may have these bytes,
but hardly a distance that leads to the start of a function."""
_CALL_BYTES = 5
_MOST_FUNCTIONS_OF_WRAPPER = 8


def go_functions(image: Image) -> tuple[Function, ...]:
    """Return the own functions. Raises: NoLinesError."""
    table = GoTable(image)
    named = _of_own_packages(image, [*table.functions()])
    file_by_function = {function: table.file_of(function) for function in named}
    files = {*file_by_function.values()}
    files = {file for file in files if file.endswith(".go") and not _GENERATED.search(file)}
    return tuple(
        found
        for function, file in file_by_function.items()
        if file in files and not _INITIALISER.search(function.name)
        for found in image.functions(
            _short(function.name), function.size, _first_of_lines(table, function, files)
        )
    )


def _of_own_packages(image: Image, functions: Sequence[GoFunction]) -> Sequence[GoFunction]:
    module = _main_module(image.content)
    if module is None:
        return [it for it in functions if it.name.startswith("main.") or _is_of_module(it.name)]
    owners = {"main", _owner(module)}
    own = _of_owners(functions, owners)
    if len(own) > _MOST_FUNCTIONS_OF_WRAPPER:
        return own
    called = {address for function in own for address in _calls(image, function)}
    owners |= {
        _owner(_package(it.name))
        for it in functions
        if it.address in called and _is_of_module(it.name)
    }
    return _of_owners(functions, owners)


def _main_module(content: bytes) -> str | None:
    """Return the path of the main module; None if the program does not say."""
    match = _BUILD.search(content)
    module = (match[2] or match[1]).decode(errors="replace") if match else None
    return None if module == "command-line-arguments" else module


def _owner(path: str) -> str:
    """Return how the paths of all packages begin that have the same owner as this one."""
    parts = path.split("/")
    return "/".join(parts[: 2 if parts[0] in _SHARED_HOSTS else 1])


def _of_owners(functions: Sequence[GoFunction], owners: set[str]) -> Sequence[GoFunction]:
    beginnings = tuple(owner + separator for owner in owners for separator in "/.")
    return [function for function in functions if function.name.startswith(beginnings)]


def _is_of_module(function: str) -> bool:
    """Return whether the path of a function begins with a host, unlike the standard library's."""
    host, slash, _ = function.partition("[")[0].partition("/")
    return bool(slash) and "." in host and ":" not in host


def _package(function: str) -> str:
    """Return "example.com/db/engine" for "example.com/db/engine.(*Store).flush"."""
    folder, slash, last = function.partition("[")[0].rpartition("/")
    return folder + slash + last.partition(".")[0]


def _calls(image: Image, function: GoFunction) -> Iterator[int]:
    """Yield the addresses that a function seems to call."""
    if (offset := image.offset_of(function.address, is_code=True)) is not None:
        for match in _CALL.finditer(image.content[offset : offset + function.size]):
            distance = int.from_bytes(match[1], "little", signed=True)
            yield function.address + match.start() + _CALL_BYTES + distance


def _first_of_lines(
    table: GoTable, function: GoFunction, files: set[str]
) -> Iterator[tuple[int, str, int]]:
    seen = set()
    for address, file, line in table.lines_of(function):
        if file in files and (file, line) not in seen:
            seen.add((file, line))
            yield address, file, line


def _short(function: str) -> str:
    """Return "Store.flush" for "example.com/db/engine.(*Store).flush"."""
    plain = re.sub(r"\[.*\]", "", function).rpartition("/")[2]
    return re.sub(r"[(*)]", "", plain.partition(".")[2])
