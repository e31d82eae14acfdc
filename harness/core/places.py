"""The places in a program at which a thread can be paused, and the pauses of a run.

A place has a name, by which schedules, reports and shrinking refer to it:

- a source line: "store.go:141 in Store.flush"
- a function, if the program has symbols but no lines: "flushAppendOnlyFile"
- a system call: "before send", "after sync of wal-*"
"""

from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

import msgspec

from splitbrain.core.value import Value, convert_if_valid

EVERYWHERE = "*"
"""The pattern that matches every place in a program's code."""
OWN_PACKAGE = ""
"""The value of `Function.package` for the system's own code, as opposed to a dependency."""
THREAD_PAUSES_FACT = "thread_pauses"
"""The name of the fact that lists the pauses of a run."""
_CALL_PREFIXES = ("before ", "after ")


class Function(msgspec.Struct, frozen=True, array_like=True):
    """The places of one function in one source file. Each inlined file gets a separate entry."""

    name: str
    file: str
    """The source file as the compiler recorded it; "" if the program has no line numbers."""
    bytes: int
    """The size of its machine code; 0 for code that was inlined from another file."""
    lines: tuple[int, ...]
    """The line of each place; 0 if it is unknown. A line may have several places."""
    offsets: tuple[int, ...]
    """Where the instruction of each place is in the program's file."""
    package: str = OWN_PACKAGE
    """The dependency to which the file belongs, or `OWN_PACKAGE`."""

    def place(self, line: int) -> str:
        """Return the name of the place at one of its lines."""
        return f"{self.file.rpartition('/')[2]}:{line} in {self.name}" if line else self.name

    def offsets_at(self, pattern: str) -> Sequence[int]:
        """Return the offsets of this function's places that match a pattern.

        A pattern with a line number, such as "store.go:141" or "store.go:141 in flush", matches the
        places on that line. Any other pattern names a file or a function, and matches all of its
        places.
        """
        location, _, function_name = pattern.partition(" in ")
        file, _, line = location.rpartition(":")
        if not line.isdecimal():
            return self.offsets if self._is_in_file(pattern) or self._is_named(pattern) else ()

        line_number = int(line)
        if line_number not in self.lines or not self._is_in_file(file):
            return ()
        if function_name and not self._is_named(function_name):
            return ()
        places = zip(self.offsets, self.lines, strict=True)
        return [offset for offset, place_line in places if place_line == line_number]

    def _is_in_file(self, file: str) -> bool:
        """Return whether the last components of the source file's path match a pattern."""
        return bool(self.file) and fnmatchcase(f"/{self.file}", f"*/{file.lstrip('/')}")

    def _is_named(self, name: str) -> bool:
        is_exact = self.name == name or self.name.endswith((f".{name}", f"::{name}"))
        return is_exact or fnmatchcase(self.name, name)


class Program(msgspec.Struct, frozen=True):
    """The functions of an executable or a library in which threads can be paused.

    They include its own code and that of some of its dependencies.
    """

    name: str
    functions: tuple[Function, ...] = ()
    lack: str | None = None
    """The reason why the program has no source line numbers; None if it has them."""
    left_out: tuple[str, ...] = ()
    """The dependencies without places, the largest first."""
    module: str = ""
    """The main module of a Go program. If it was built with `-trimpath`, the paths of its own
    source files begin with this name."""

    def places(self) -> Iterator[tuple[int, str]]:
        """Yield the offset and the name of each place."""
        for function in self.functions:
            yield from zip(function.offsets, map(function.place, function.lines), strict=True)

    def offsets_at(self, pattern: str) -> list[int]:
        """Return the offsets of the places that match a pattern.

        If the system's own code has a match, the matches in dependencies are left out, unless the
        pattern is `EVERYWHERE`.
        """
        all_offsets: list[int] = []
        own_offsets: list[int] = []
        for function in self.functions:
            offsets = function.offsets_at(pattern)
            all_offsets.extend(offsets)
            if function.package == OWN_PACKAGE:
                own_offsets.extend(offsets)

        if own_offsets and pattern != EVERYWHERE:
            return own_offsets
        return all_offsets


def is_package_named(package: str, names: Sequence[str]) -> bool:
    """Return whether any of the names selects a dependency.

    For example, "btree", "google/btree" and "goo*" all select "github.com/google/btree".
    """
    path = f"/{package}/".replace("-", "_")  # Cargo allows both spellings
    return any(fnmatchcase(path, f"*/{name}/*".replace("-", "_")) for name in names)


def is_system_call(pattern: str) -> bool:
    """Return whether a place, or a pattern of places, is among the system calls."""
    return pattern.startswith(_CALL_PREFIXES)


def describe_place(place: str) -> str:
    """Return the words after "paused" in a report: "at store.go:141, in flush", "before send"."""
    return place if is_system_call(place) else f"at {place.replace(' in ', ', in ', 1)}"


class Pause(msgspec.Struct, frozen=True, array_like=True):
    """One pause of one thread.

    Its time is on the journal's clock, and is late by the time that the node took to answer.
    """

    node: str
    place: str
    time_ns: int
    length_ns: int
    fault: str

    @property
    def end_ns(self) -> int:
        return self.time_ns + self.length_ns


def read_thread_pauses(facts: Mapping[str, Value]) -> Sequence[Pause]:
    """Return the pauses of a run in order of time; none if its facts are damaged."""
    return convert_if_valid(facts.get(THREAD_PAUSES_FACT), list[Pause]) or []
