"""Code coverage of the system under test, measured by the breakpoints of `thread-pause`.

The calm part of a run is the time before its first fault other than `thread-pause`. A line ran
"only under faults" if no run reached it during its calm part.

A unit is a pair of a file and a line number. Coverage counts units, so that a line which the
compiler inlined into several functions counts once.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property

import msgspec

from splitbrain.core.places import OWN_PACKAGE, Function, Program

_STARTUP_FUNCTION = re.compile(r"_start|(main\.|\w+::)?main|(.*/)?[^./]+\.init(\.\d+)?")
"""The entry points of C, Go and Rust, and the initialisers of Go's packages."""


class CoveredFunction(msgspec.Struct, frozen=True, array_like=True):
    """The lines of a function in one file. Without lines, the line 0 stands for its entry."""

    name: str
    file: str
    bytes: int
    # If the program has no line information, this is {0}, which stands for entering the function.
    lines: frozenset[int]
    ran: frozenset[int] = frozenset()
    calm: frozenset[int] = frozenset()
    """The lines that ran during the calm part of a run."""
    # The dependency that the function belongs to, or `OWN_PACKAGE` for the system's own code.
    package: str = OWN_PACKAGE

    def units(self, lines: Iterable[int]) -> Iterator[tuple[str, int]]:
        """Yield the unit of each of these lines."""
        return ((self.file or self.name, line) for line in lines)


class CodeCoverage(msgspec.Struct, frozen=True, dict=True):
    """The coverage of one run, or of several runs with the same programs."""

    functions: tuple[CoveredFunction, ...] = ()
    lacks: tuple[str, ...] = ()
    """For each program without source lines, the reason why they are missing."""
    left_out: tuple[str, ...] = ()
    """The dependencies that were not measured."""
    modules: tuple[str, ...] = ()
    """The main modules of the programs in Go."""
    named: tuple[str, ...] = ()
    """The system's `code_packages`."""

    def merged(self, other: CodeCoverage) -> CodeCoverage:
        """Return the coverage of these runs and the other runs together."""
        by_name: dict[tuple[str, str], CoveredFunction] = {}
        for new in (*self.functions, *other.functions):
            old = by_name.get((new.name, new.file))
            by_name[new.name, new.file] = new if old is None else _merge_functions(old, new)
        return CodeCoverage(
            functions=tuple(by_name.values()),
            lacks=_drop_duplicates(self.lacks + other.lacks),
            left_out=_drop_duplicates(self.left_out + other.left_out),
            modules=_drop_duplicates(self.modules + other.modules),
            named=_drop_duplicates(self.named + other.named),
        )

    @cached_property
    def total(self) -> frozenset[tuple[str, int]]:
        return frozenset(
            unit for function in self.functions for unit in function.units(function.lines)
        )

    @cached_property
    def ran(self) -> frozenset[tuple[str, int]]:
        return frozenset(
            unit for function in self.functions for unit in function.units(function.ran)
        )

    @cached_property
    def only_under_faults(self) -> frozenset[tuple[str, int]]:
        return self.ran.difference(
            unit for function in self.functions for unit in function.units(function.calm)
        )

    def never_ran(self) -> Sequence[CoveredFunction]:
        """Return the functions of which no line ran anywhere, the largest first.

        Entry points and initialisers are left out. They did run, but before breakpoints were set.
        """
        unseen = (
            function
            for function in self.functions
            if self.ran.isdisjoint(function.units(function.lines))
        )
        return self._sort_largest_first(
            function for function in unseen if not _STARTUP_FUNCTION.fullmatch(function.name)
        )

    def ran_only_under_faults(self) -> Sequence[CoveredFunction]:
        """Return the functions whose lines ran only under faults, the largest first."""
        return self._sort_largest_first(
            function
            for function in self.functions
            if function.ran and {*function.units(function.ran)} <= self.only_under_faults
        )

    @staticmethod
    def _sort_largest_first(functions: Iterable[CoveredFunction]) -> Sequence[CoveredFunction]:
        # A size of 0 bytes marks code that was inlined from another file.
        not_inlined = (function for function in functions if function.bytes)
        return sorted(
            not_inlined, key=lambda function: (-len(function.lines), -function.bytes, function.name)
        )


def compute_coverage(
    program: Program, first_ns: Mapping[int, int], calm_ns: int | None
) -> CodeCoverage:
    """Return which lines of a program ran.

    first_ns: for each breakpoint that was reached, by its offset in the program's file, the time at
    which that first happened.
    calm_ns: when the calm part of the run ended; None if the whole run was calm.
    """
    functions = [_cover_function(function, first_ns, calm_ns) for function in program.functions]
    lacks = (f"{program.name} {program.lack}",) if program.lack else ()
    modules = (program.module,) if program.module else ()
    coverage = CodeCoverage(tuple(functions), lacks, program.left_out, modules)
    return CodeCoverage().merged(coverage)  # combines functions with the same name and file


def _cover_function(
    function: Function, first_ns: Mapping[int, int], calm_ns: int | None
) -> CoveredFunction:
    """Return which lines of one function ran. The times are those of `compute_coverage`."""
    reached_lines = []
    calm_lines = []
    for line, offset in zip(function.lines, function.offsets, strict=True):
        if offset not in first_ns:
            continue
        reached_lines.append(line)
        if calm_ns is None or first_ns[offset] < calm_ns:
            calm_lines.append(line)

    return CoveredFunction(
        name=function.name,
        file=function.file,
        bytes=function.bytes,
        lines=frozenset(function.lines),
        ran=frozenset(reached_lines),
        calm=frozenset(calm_lines),
        package=function.package,
    )


def _drop_duplicates(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))


def _merge_functions(old: CoveredFunction, new: CoveredFunction) -> CoveredFunction:
    lines = old.lines | new.lines
    ran = old.ran | new.ran
    calm = old.calm | new.calm
    return CoveredFunction(
        old.name, old.file, max(old.bytes, new.bytes), lines, ran, calm, old.package
    )
