"""What a hunt reports about the system's own code: a summary, and a file in the format of LCOV."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

import msgspec

from splitbrain.core.code_coverage import CodeCoverage, CoveredFunction

FUNCTIONS_KEPT = 20


class ListedFunction(msgspec.Struct, frozen=True):
    """A function in a report. Without source lines, `where` is empty and `lines` is 0."""

    name: str
    where: str
    lines: int


class CodeSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Counts are of source lines, and of the functions of programs that have none."""

    total: int = 0
    ran: int = 0
    only_under_faults: int = 0
    unit: str = "lines"
    never_ran: Sequence[ListedFunction] = ()
    """The largest such functions."""
    ran_only_under_faults: Sequence[ListedFunction] = ()
    lacks: Sequence[str] = ()
    """For each program without source lines, why."""


def summary_of(coverage: CodeCoverage) -> CodeSummary | None:
    """Return the summary; None if no run has looked at a compiled program."""
    if not (coverage.functions or coverage.lacks):
        return None
    units = {"lines" if function.file else "functions" for function in coverage.functions}
    return CodeSummary(
        total=len(coverage.total),
        ran=len(coverage.ran),
        only_under_faults=len(coverage.only_under_faults),
        unit=" and ".join(sorted(units, reverse=True)) or "lines",
        never_ran=[*map(_listed, coverage.never_ran()[:FUNCTIONS_KEPT])],
        ran_only_under_faults=[*map(_listed, coverage.ran_only_under_faults()[:FUNCTIONS_KEPT])],
        lacks=coverage.lacks,
    )


def _listed(function: CoveredFunction) -> ListedFunction:
    if not function.file:
        return ListedFunction(function.name, "", 0)
    file = "/".join(function.file.split("/")[-2:])
    return ListedFunction(function.name, f"{file}:{min(function.lines)}", len(function.lines))


def lcov_lines(coverage: CodeCoverage) -> Iterator[str]:
    """Yield a tracefile of LCOV. A count is 1 for a line that ran, however often."""
    by_file: defaultdict[str, list[CoveredFunction]] = defaultdict(list)
    for function in coverage.functions:
        if function.file and function.file.isprintable():
            by_file[function.file].append(function)
    for file, functions in sorted(by_file.items()):
        lines = sorted({line for function in functions for line in function.lines})
        ran = {line for line in lines if (file, line) in coverage.ran}
        whole = [function for function in functions if function.bytes]
        whole = [function for function in whole if function.name.isprintable()]
        entered = [not ran.isdisjoint(function.lines) for function in whole]
        names = [function.name.replace(",", ";") for function in whole]
        yield f"SF:{file}"
        yield from (f"FN:{min(it.lines)},{name}" for it, name in zip(whole, names, strict=True))
        yield from (f"FNDA:{has:d},{name}" for has, name in zip(entered, names, strict=True))
        yield from (f"FNF:{len(whole)}", f"FNH:{sum(entered)}")
        yield from (f"DA:{line},{line in ran:d}" for line in lines)
        yield from (f"LF:{len(lines)}", f"LH:{len(ran)}", "end_of_record")
