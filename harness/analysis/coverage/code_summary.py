"""What a hunt reports about the system's code: a summary, and a file in the format of LCOV.

Coverage is counted in *units*. A unit is a source line, or a whole function if the program has no
line information. Such a function has an empty `file`. The `package` of a function is the dependency
that it belongs to, or `OWN_PACKAGE` for the code of the system itself.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec

from splitbrain.core.code_coverage import CodeCoverage, CoveredFunction
from splitbrain.core.places import OWN_PACKAGE, is_package_named

FUNCTIONS_KEPT = 20


class ListedFunction(msgspec.Struct, frozen=True):
    """A function in a report. Without source lines, `where` is empty and `lines` is 0."""

    name: str
    where: str
    lines: int


class ListedPackage(msgspec.Struct, frozen=True):
    """A dependency in a report, with its part of the counts."""

    name: str
    total: int
    ran: int


class CodeSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Counts are of source lines, and of the functions of programs that have none."""

    total: int = 0
    ran: int = 0
    only_under_faults: int = 0
    unit: str = "lines"
    # This list and the next hold at most `FUNCTIONS_KEPT` functions each.
    never_ran: Sequence[ListedFunction] = ()
    """The largest such functions."""
    ran_only_under_faults: Sequence[ListedFunction] = ()
    lacks: Sequence[str] = ()
    """For each program without source lines, why."""
    # The dependencies that are treated like the system's own code: their coverage is measured, and
    # faults may pause threads in them.
    dependencies: Sequence[ListedPackage] = ()
    """The dependencies with pauses and coverage, the largest first."""
    left_out: Sequence[str] = ()
    """The other dependencies."""
    not_found: Sequence[str] = ()
    """The names in the system's `code_packages` that match no dependency."""


def summary_of(coverage: CodeCoverage) -> CodeSummary | None:
    """Return the summary; None if no run has looked at a compiled program."""
    if not (coverage.functions or coverage.lacks):
        return None
    unit_names = {"lines" if function.file else "functions" for function in coverage.functions}
    dependencies = _summarize_dependencies(coverage)
    measured = {package.name for package in dependencies}
    all_packages = measured.union(coverage.left_out)
    return CodeSummary(
        total=len(coverage.total),
        ran=len(coverage.ran),
        only_under_faults=len(coverage.only_under_faults),
        unit=" and ".join(sorted(unit_names, reverse=True)) or "lines",
        never_ran=[*map(_summarize_function, coverage.never_ran()[:FUNCTIONS_KEPT])],
        ran_only_under_faults=[
            *map(_summarize_function, coverage.ran_only_under_faults()[:FUNCTIONS_KEPT])
        ],
        lacks=coverage.lacks,
        dependencies=dependencies,
        left_out=[name for name in coverage.left_out if name not in measured],
        not_found=[
            name
            for name in coverage.named  # the dependencies that the system asked to have measured
            if not any(is_package_named(package_name, [name]) for package_name in all_packages)
        ],
    )


def _summarize_dependencies(coverage: CodeCoverage) -> Sequence[ListedPackage]:
    # A unit is (file, line), or (function, 0) without line information. `coverage.ran` has the
    # units that ran.
    units: defaultdict[str, set[tuple[str, int]]] = defaultdict(set)
    for function in coverage.functions:
        if function.package != OWN_PACKAGE:
            units[function.package].update(function.units(function.lines))
    listed = (
        ListedPackage(name, len(package_units), len(package_units & coverage.ran))
        for name, package_units in units.items()
    )
    return sorted(listed, key=lambda package: (-package.total, package.name))


def _summarize_function(function: CoveredFunction) -> ListedFunction:
    if not function.file:
        return ListedFunction(function.name, "", 0)
    file = "/".join(function.file.split("/")[-2:])
    return ListedFunction(function.name, f"{file}:{min(function.lines)}", len(function.lines))


def lcov_lines(coverage: CodeCoverage) -> Iterator[str]:
    """Yield a tracefile of LCOV. A count is 1 for a line that ran, however often.

    SF names a source file. FN has the first line of a function, FNDA the count of a function, and
    DA that of a line. FNF and LF are the numbers of functions and lines, FNH and LH of those that
    ran.
    """
    by_file: defaultdict[str, list[CoveredFunction]] = defaultdict(list)
    for function in coverage.functions:
        # The format has one record per line, so leave out names with line breaks and the like.
        if function.file and function.file.isprintable():
            by_file[function.file].append(function)
    for file, functions in sorted(by_file.items()):
        if (path := _source_path(functions[0], coverage.modules)) is None:
            continue
        lines = sorted({line for function in functions for line in function.lines})
        ran = {line for line in lines if (file, line) in coverage.ran}
        # A size of 0 bytes marks code that was inlined from another file. Its lines count, but it
        # is not listed as a function.
        listed = [function for function in functions if function.bytes]
        listed = [function for function in listed if function.name.isprintable()]
        entered = [not ran.isdisjoint(function.lines) for function in listed]
        # LCOV separates fields by commas, so a name must not contain one.
        names = [function.name.replace(",", ";") for function in listed]
        yield f"SF:{path}"
        for function, name in zip(listed, names, strict=True):
            yield f"FN:{min(function.lines)},{name}"
        for was_entered, name in zip(entered, names, strict=True):
            yield f"FNDA:{was_entered:d},{name}"
        yield from (f"FNF:{len(listed)}", f"FNH:{sum(entered)}")
        yield from (f"DA:{line},{line in ran:d}" for line in lines)
        yield from (f"LF:{len(lines)}", f"LH:{len(ran)}", "end_of_record")


def _source_path(function: CoveredFunction, modules: Sequence[str]) -> str | None:
    """Return the path at which LCOV's `genhtml` finds the source file of a function.

    Return None if the file belongs to a dependency and is not readable on this machine.

    Go's `-trimpath` names files by their module. Those of the main module become relative to its
    folder. The others have a version, and are in the cache of modules.

        example.com/db/store/log.go     becomes  store/log.go
        example.com/Raft@v1.2.0/log.go  becomes  ~/go/pkg/mod/example.com/!raft@v1.2.0/log.go

    modules: the main modules of the Go programs, here "example.com/db".
    """
    file = function.file
    if match := re.fullmatch(r"([^/][^@]*@v[^/]+)/(.+\.go)", file):
        home = os.environ.get("GOPATH", "").partition(os.pathsep)[0] or Path.home() / "go"
        cache = os.environ.get("GOMODCACHE") or f"{home}/pkg/mod"

        # Go's module cache spells "A" as "!a".
        folder = re.sub(r"[A-Z]", lambda letter: f"!{letter[0].lower()}", match[1])
        file = f"{cache}/{folder}/{match[2]}"
    elif function.package == OWN_PACKAGE:
        # Remove the longest module name that is a prefix of the file.
        return min((file.removeprefix(f"{module}/") for module in modules), key=len, default=file)
    return file if os.access(file, os.R_OK) else None
