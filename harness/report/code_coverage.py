"""Says which of the system's own code a hunt has brought to run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain.coverage.code_summary import CodeSummary, ListedFunction


def code_text(code: CodeSummary) -> str:
    """Return a line such as "412 of 600 lines ran (69 %), 37 of them only under faults"."""
    if not code.total:
        return f"not measured, since {'; '.join(code.lacks)}"
    share = 100 * code.ran // code.total
    ran = f"{code.ran:,} of {code.total:,} {code.unit} ran ({share} %)"
    text = f"{ran}, {code.only_under_faults:,} of them only under faults"
    return "; ".join((text, *code.lacks))


def code_tables(code: CodeSummary) -> Mapping[str, Sequence[Sequence[str]]]:
    """Return the tables of functions by their headings; one without a row is left out."""
    tables = {
        "the largest functions that never ran": code.never_ran,
        "the largest functions that ran only under faults": code.ran_only_under_faults,
    }
    return {heading: [*map(_row, functions)] for heading, functions in tables.items() if functions}


def _row(function: ListedFunction) -> Sequence[str]:
    if not function.lines:
        return [function.name]
    return [function.name, function.where, f"{function.lines:,} line{'s' * (function.lines > 1)}"]
