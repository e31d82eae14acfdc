"""Finds the system's own functions in a Go program, and a place for each of their lines.

Own are the package `main`, and the packages with the same owner as the main module: for
go.etcd.io/etcd/server/v3 all of go.etcd.io, for github.com/minio/minio all of github.com/minio.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from splitbrain.core.places import Function
from splitbrain.symbols.go_table import GoFunction, GoTable
from splitbrain.symbols.image import Image

_BUILD = re.compile(rb"\xe6path\t([^\n]+)\n(?:mod\t([^\t\n]+))?")
"""Of the text that `go version -m` prints, with the last byte of the mark before it."""
_SHARED_HOSTS = ("github.com", "gitlab.com", "bitbucket.org", "codeberg.org", "golang.org")
_GENERATED = re.compile(r"(?:\.pb(?:\.gw)?|_gen|_generated|_easyjson)\.go$|/(?:zz_|_cgo_|vendor/)")
_INITIALISER = re.compile(r"\.init(?:\.\d+)?$")


def go_functions(image: Image) -> tuple[Function, ...]:
    """Return the own functions. Raises: NoLinesError."""
    table, owner = GoTable(image), _owner(image.content)
    named = [function for function in table.functions() if _is_own(function.name, owner)]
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


def _owner(content: bytes) -> str | None:
    """Return how the paths of own packages begin; None if the program does not say."""
    match = _BUILD.search(content)
    module = (match[2] or match[1]).decode(errors="replace") if match else None
    if module is None or module == "command-line-arguments":
        return None
    parts = module.split("/")
    return "/".join(parts[: 2 if parts[0] in _SHARED_HOSTS else 1])


def _is_own(function: str, owner: str | None) -> bool:
    if function.startswith("main."):
        return True
    if owner is not None:
        return function.startswith((f"{owner}/", f"{owner}."))
    host, slash, _ = function.partition("[")[0].partition("/")
    return bool(slash) and "." in host and ":" not in host  # all but the standard library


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
