"""Says which of the system's code a hunt has brought to run."""

from collections.abc import Mapping, Sequence

from splitbrain.analysis.coverage.code_summary import CodeSummary, ListedFunction
from splitbrain.util.plurals import count_text, first_few

_NAMES_IN_LINE = 3


def code_text(code: CodeSummary) -> str:
    """Return a line such as "412 of 600 lines ran (69 %), 37 of them only under faults"."""
    if not code.total:
        return f"not measured, since {'; '.join(code.lacks)}"
    share = 100 * code.ran // code.total
    ran = f"{code.ran:,} of {code.total:,} {code.unit} ran ({share} %)"
    text = f"{ran}, {code.only_under_faults:,} of them only under faults"
    names = {
        "not found of `code_packages`:": code.not_found,
        "includes": [package.name for package in code.dependencies],
        "leaves out": code.left_out,
    }
    lists = (
        f"{words} {first_few(packages, _NAMES_IN_LINE)}"
        for words, packages in names.items()
        if packages
    )
    return "; ".join((text, *code.lacks, *lists))


def code_tables(code: CodeSummary) -> Mapping[str, Sequence[Sequence[str]]]:
    """Return the tables by their headings; one without a row is left out."""
    tables: dict[str, Sequence[Sequence[str]]] = {
        "the largest functions that never ran under load": [*map(_row, code.never_ran)],
        "the largest functions that ran only under faults": [
            *map(_row, code.ran_only_under_faults)
        ],
        "dependencies with pauses and coverage": [
            [package.name, f"{package.ran:,} of {package.total:,} {code.unit} ran"]
            for package in code.dependencies
        ],
        "dependencies left out (the system's code_packages adds them)": [
            [name] for name in code.left_out
        ],
    }
    return {heading: rows for heading, rows in tables.items() if rows}


def _row(function: ListedFunction) -> Sequence[str]:
    if not function.lines:
        return [function.name]
    return [function.name, function.where, count_text(function.lines, "line")]
