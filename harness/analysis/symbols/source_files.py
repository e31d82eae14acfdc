"""Tells from the path of a file in C, C++ or Rust whose code it is.

A file belongs to the project itself (`OWN_PACKAGE`), to a crate that Cargo has downloaded, to a
library that is bundled with the project, or to none of them. The last group, such as system headers
and generated code, never has places at which threads are paused.
"""

import re
from collections.abc import Iterable
from functools import cache

from splitbrain.core.places import OWN_PACKAGE

STANDARD_CRATES = re.compile(
    r"std(?:_detect)?|core|alloc|panic_\w+|_*rustc[\w-]*|compiler_builtins|hashbrown|gimli|addr2line"
    r"|object|memchr|miniz_oxide|adler2?"
)
"""Rust's standard library, and the crates that it is built from."""
_TRIMMED_REGISTRY = r"^/cargo/registry/[0-9a-f]{16}/"
"""Where Cargo says that crates are if it trims paths, as it does for the standard library."""
_WITHOUT_PLACES = re.compile(
    r"^/(?:usr/(?:include|lib|local/include)|rustc|rust/deps)/"
    rf"|{_TRIMMED_REGISTRY}(?:{STANDARD_CRATES.pattern}|libc)-\d"
    r"|/(?:rustlib|sysroot|include/c\+\+)/|\.pb\.(?:cc|h)$"
    # A compiler may link its runtime with source lines into a program that has none.
    r"|/(?:libgcc|libstdc\+\+-v3|compiler-rt|libcxx(?:abi)?|(?:glibc|musl)-\d+\.[\d.]+)/"
    r"|\.(?:[sS]|asm)$"  # a line of assembly may begin after a prefix, inside an instruction
)
_CARGO_CRATE = re.compile(
    r"/\.?cargo/(?:registry/(?:src/[^/]+/|[0-9a-f]{16}/)?([^/]+)"
    r"|git/checkouts/[^/]+/[^/]+/(?:[^/]+/)*?([^/]+)/src/"  # a member of a workspace
    r"|git/checkouts/([^/]+)-[0-9a-f]+/)"
)
_BUNDLED = re.compile(r"/(?:_?deps|vendor|third[_-]?party|external)(?=/([^/]+))")
_VERSION = re.compile(r"-\d+\.\d+.*")


class SourceFiles:
    """The files of one program. compiled: the main file of each compilation unit.

    A folder such as `vendor` holds bundled libraries, unless the whole project lies below it.
    """

    def __init__(self, compiled: Iterable[str]) -> None:
        local = (
            path
            for path in compiled
            if not (_WITHOUT_PLACES.search(path) or _CARGO_CRATE.search(path))
        )

        # The number of folders such as `vendor` that even the project's own files lie below.
        self._project_vendor_depth = min((len(_BUNDLED.findall(path)) for path in local), default=0)
        self.package_of = cache(self._package_of)

    def _package_of(self, path: str) -> str | None:
        """Return a crate, a bundled library or `OWN_PACKAGE`; None for a file without places."""
        if _WITHOUT_PLACES.search(path):
            return None
        if match := _CARGO_CRATE.search(path):
            folders = [*filter(None, match.groups())]
        else:
            folders = _BUNDLED.findall(path)[self._project_vendor_depth :]
        return _VERSION.sub("", folders[0]).replace("-", "_") if folders else OWN_PACKAGE
