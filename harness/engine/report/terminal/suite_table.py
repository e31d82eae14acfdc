"""The table with which a pytest session ends: one row for each test that used splitbrain.

Six columns must fit 80 characters. The names of tests wrap at their underscores.
Guarantees and faults get the remaining room, and those that do not fit appear as a count: "+3".
Why a test did not pass is written below its row, across all columns. rich's tables cannot do that,
so the cells are laid out here.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from rich.cells import cell_len, chop_cells
from rich.console import Console
from rich.text import Text

from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import Glyphs, glyphs_for
from splitbrain.engine.report.objectives import describe_objectives
from splitbrain.engine.report.suite import (
    SuiteEntry,
    SuiteTest,
    describe_outcomes,
    format_outage,
    list_faults,
    list_guarantees,
    list_reasons,
    list_totals,
    merge_entries,
)
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.util.plurals import count_text

TESTS_SHOWN = 20
"""A longer suite shows at most this many tests, and only those that need attention."""
LIST_LINES = 2
LEAST_WIDTH = 76
_GAP = "  "
_FIGURES = ("outage", "warn")
"""The headings of the columns that are aligned to the right."""
_REASON_INDENT = "    "
_NAME_SHARE = 0.5
"""The largest share of the remaining width that the names of tests may take."""
_FAULT_SHARE = 0.38
"""The share of faults in the room that the names leave."""
_LEAST_FAULT_WIDTH = len("partition x99")
_NAME_LIMIT = 300
_WRAP_POINTS = re.compile(r"(?<=[_/-])|(?<=::)|(?=\[)")


def show_suite(console: Console, tests: Sequence[SuiteTest], *, verbose: bool = False) -> None:
    """Print the table and the totals. verbose: print every test, also of a long suite."""
    shown = tests
    if sum(not test.is_fixture for test in tests) > TESTS_SHOWN and not verbose:
        shown = [test for test in tests if test.needs_attention][:TESTS_SHOWN]

    glyphs = glyphs_for(console)
    if shown:
        columns = _draw_columns(shown, _shorten_names(tests, glyphs), console.width, glyphs)
        for line in _lay_out(shown, columns, console.width, glyphs):
            console.print(line, soft_wrap=True)
        console.print()

    totals = [Text(describe_outcomes(tests), "bold"), *map(Text, list_totals(tests))]
    if len(shown) < len(tests):
        hidden_count = sum(not test.is_fixture for test in tests) - len(shown)
        totals.append(Text(f"-v lists {count_text(hidden_count, 'more test')}", "dim"))
    for line in Screen.of(console).flow(totals, len(totals), between=f" {glyphs.dot} "):
        console.print(line, soft_wrap=True)


def _shorten_names(tests: Sequence[SuiteTest], glyphs: Glyphs) -> dict[str, str]:
    """Map each test's id to its name, which includes the file only if it would be ambiguous."""
    names = {test.id: test.id.partition("::")[2] or test.id for test in tests}
    uses = Counter(names.values())
    return {
        test_id: glyphs.text(name if uses[name] == 1 else test_id, _NAME_LIMIT)
        for test_id, name in names.items()
    }


def _draw_columns(
    tests: Sequence[SuiteTest], names: dict[str, str], width: int, glyphs: Glyphs
) -> dict[str, list[Text]]:
    """Return the cells of each column, by heading. Without warnings, there is no such column."""
    entries = [merge_entries(test.entries) if test.entries else None for test in tests]
    verdicts = [_draw_verdict(test, entry) for test, entry in zip(tests, entries, strict=True)]
    figures = {
        "outage": [Text(format_outage(entry.outage_s) if entry else "") for entry in entries]
    }
    if any(test.warning_count for test in tests):
        figures["warn"] = [Text(str(test.warning_count or ""), "bold yellow") for test in tests]

    # The names, the guarantees and the faults share what the other columns and the gaps leave.
    fixed = {"verdict": verdicts, **figures}
    room = width - sum(_measure(heading, cells) for heading, cells in fixed.items())
    room -= len(_GAP) * (len(fixed) + 2)
    name_limit = int(room * _NAME_SHARE)
    name_cells = [_draw_name(names[test.id], test.outcome, name_limit, glyphs) for test in tests]
    room -= _measure("  test", name_cells)
    fault_width = max(_LEAST_FAULT_WIDTH, int(room * _FAULT_SHARE))

    return {
        "  test": name_cells,
        "verdict": verdicts,
        "checked": [_draw_guarantees(entry, room - fault_width, glyphs) for entry in entries],
        "faults": [
            _draw_faults(test, entry, fault_width, glyphs)
            for test, entry in zip(tests, entries, strict=True)
        ],
        **figures,
    }


def _measure(heading: str, cells: Sequence[Text]) -> int:
    """Return the width of a column."""
    return max(len(heading), *(line.cell_len for cell in cells for line in cell.split()))


def _lay_out(
    tests: Sequence[SuiteTest], columns: dict[str, list[Text]], width: int, glyphs: Glyphs
) -> Iterator[Text]:
    """Yield the lines of the table: the headings, and then each test's row and its reasons."""
    widths = {heading: _measure(heading, cells) for heading, cells in columns.items()}

    def join_cells(cells: Sequence[Text]) -> Text:
        aligned = [cell.copy() for cell in cells]
        for cell, (heading, column_width) in zip(aligned, widths.items(), strict=True):
            cell.align("right" if heading in _FIGURES else "left", column_width)
        line = Text(_GAP).join(aligned)
        line.rstrip()
        return line

    yield join_cells([Text(heading, "dim") for heading in columns])
    for test, *cells in zip(tests, *columns.values(), strict=True):
        for parts in zip_longest(*(cell.split() for cell in cells), fillvalue=Text()):
            yield join_cells(parts)
        summaries = [entry.summary for entry in test.entries]
        for reason in filter(None, [test.repeats, *summaries, *list_reasons(test)]):
            line = Text(_REASON_INDENT + glyphs.text(reason, _NAME_LIMIT), "dim")
            line.truncate(width, overflow=glyphs.overflow)
            yield line
        results = (result for entry in test.entries for result in entry.objectives)
        if objectives := [Text(text, "dim") for text in describe_objectives(results, glyphs)]:
            lines = _fit_list(objectives, width - len(_REASON_INDENT), glyphs).split()
            yield from (Text.assemble(_REASON_INDENT, line) for line in lines)


def _draw_name(name: str, outcome: str, width: int, glyphs: Glyphs) -> Text:
    """Return the name of a test after a sign for its outcome, on as many lines as it needs."""
    lines = _wrap_name(name, width - 2)
    # Begin the parameters on a new line, unless that takes one more.
    function, bracket, parameters = name.partition("[")
    apart = [*_wrap_name(function, width - 2), *_wrap_name(bracket + parameters, width - 2)]
    if len(apart) == len(lines):
        lines = apart

    signs = {"passed": (glyphs.passed, "green"), "failed": (glyphs.fail_end, "bold red")}
    sign = signs.get(outcome, ("-", "yellow"))
    return Text.assemble(sign, " ", ("\n  ".join(lines), "bold" if outcome == "failed" else ""))


def _wrap_name(name: str, width: int) -> list[str]:
    lines = [""]
    for piece in _WRAP_POINTS.split(name):
        if lines[-1] and cell_len(lines[-1] + piece) > width:
            lines.append("")
        lines[-1] += piece
    return [part for line in lines for part in chop_cells(line, width) or [""]]


def _draw_verdict(test: SuiteTest, entry: SuiteEntry | None) -> Text:
    """Return the verdict of a test's runs, or its outcome if that has another cause."""
    has_anomaly = entry is not None and entry.status is Status.INVALID and not entry.is_expected
    if not (test.outcome == "passed" or test.has_failed_by_verdict or has_anomaly):
        verdict = Text(test.outcome.upper(), "bold red" if test.outcome == "failed" else "yellow")
    elif entry is None:
        verdict = Text("no run", "dim")
    elif entry.is_expected:
        verdict = Text.assemble(entry.status.upper(), ("\nexpected", "dim"))
    else:
        word = entry.verdict if entry.is_partial else entry.status
        verdict = Text(word.upper(), f"bold {STATUS_STYLES[entry.status]}")

    if entry is not None and (run_count := sum(entry.counts.values())) > 1:
        return Text.assemble(verdict, (f"\n{run_count} runs", "dim"))
    return verdict


def _draw_guarantees(entry: SuiteEntry | None, width: int, glyphs: Glyphs) -> Text:
    if entry is None:
        return Text()
    guarantees = [
        Text(name, "" if status is Status.VALID or entry.is_expected else STATUS_STYLES[status])
        for name, status in list_guarantees(entry, glyphs)
    ]
    return _fit_list(guarantees, width, glyphs)


def _draw_faults(test: SuiteTest, entry: SuiteEntry | None, width: int, glyphs: Glyphs) -> Text:
    if entry is None:
        return Text()
    if test.is_fixture and not entry.faults:
        return Text("see its tests", "dim")
    return _fit_list([Text(text) for text in list_faults(entry, glyphs)], width, glyphs)


def _fit_list(items: Sequence[Text], width: int, glyphs: Glyphs) -> Text:
    """Return as many items as fit on `LIST_LINES` lines, and then the number of the others."""
    if not items:
        return Text("none", "dim")

    # Try all items, and then ever fewer. The first one is always shown.
    for count in range(len(items), 0, -1):
        lines = [items[0].copy()]
        for item in items[1:count]:
            _append_or_wrap(lines, ", ", item, width)
        if count < len(items):
            _append_or_wrap(lines, " ", Text(f"+{len(items) - count}", "dim"), width)
        if len(lines) <= LIST_LINES:
            break

    for line in lines:
        line.truncate(width, overflow=glyphs.overflow)
    return Text("\n").join(lines)


def _append_or_wrap(lines: list[Text], separator: str, item: Text, width: int) -> None:
    longer = Text.assemble(lines[-1], separator, item)
    if longer.cell_len <= width:
        lines[-1] = longer
    else:
        lines.append(item.copy())
