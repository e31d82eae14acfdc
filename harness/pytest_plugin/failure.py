"""Shortens what pytest prints when an assertion about a run or a hunt fails.

pytest would print the test's source, then the explanation, and then all the progress of the run.
Here the explanation comes first. What does not fit is written to a file, so nothing is lost.
"""

import shutil
import traceback
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

import pytest

from splitbrain.engine.report.commands import short_path
from splitbrain.engine.report.terminal.brief import fitted, rows_of
from splitbrain.util.masking import learn_environment, mask_text

ROWS = 30
"""The height of a shortened failure. pytest adds five rows: two headings and its summary."""
NOTE_ROWS = 60
_LIBRARIES = frozenset({"site-packages", "contextlib.py"})
_HOOKS = frozenset({"pluggy", "_pytest", "contextlib.py"})
"""Where the innermost frame is if a hook has judged a shared cluster."""
_REDUNDANT_LINES = ("assert False", "+  where False = ")


def shorten_failure(
    item: pytest.Item,
    report: pytest.TestReport,
    error: pytest.ExceptionInfo[BaseException],
    explanation: str,
    file: Path,
) -> None:
    """Rewrite the report of a failed assertion. file: where the full report is saved."""
    _save_full_report(report, file)

    width = shutil.get_terminal_size().columns
    lines = explanation.splitlines()
    lines += _describe_assertion(error, explained_lines={line.strip() for line in lines})

    # A long line wraps, and so takes several rows of the terminal.
    footer = [f"pytest's full output: {short_path(file)}"]
    rows_above_footer = ROWS - rows_of(footer, width)
    shown_lines = [*fitted(lines, width, rows_above_footer), *footer]

    spare_rows = ROWS - rows_of(shown_lines, width)
    # Notes get rows of their own: Hypothesis puts the failing input there.
    shown_lines[-1:-1] = fitted(_list_notes(error.value), width, NOTE_ROWS)
    report.sections = list(_select_fitting_sections(report.sections, width, spare_rows))
    _replace_failure_text(item, report, "\n".join(shown_lines))


def _list_notes(error: BaseException) -> list[str]:
    return [line for note in getattr(error, "__notes__", ()) for line in str(note).splitlines()]


def _save_full_report(report: pytest.TestReport, file: Path) -> None:
    captured = (f"--- {title} ---\n{text}" for title, text in report.sections)
    learn_environment()
    file.write_text(mask_text("\n\n".join([report.longreprtext, *captured])), "utf-8", "replace")


def _replace_failure_text(item: pytest.Item, report: pytest.TestReport, text: str) -> None:
    """Replace what pytest prints for a failure (`longrepr`), but not its summary (`reprcrash`)."""
    summary = getattr(report.longrepr, "reprcrash", None)

    # pytest builds this part of a report only from an exception, so one is raised and caught.
    with pytest.raises(pytest.fail.Exception) as short_error:
        raise pytest.fail.Exception(text, pytrace=False) from None
    report.longrepr = item.repr_failure(short_error)

    if summary is not None and hasattr(report.longrepr, "reprcrash"):
        # In CI, pytest's summary would repeat every line of the message.
        summary.message = summary.message.partition("\n")[0]
        report.longrepr.reprcrash = summary


def _describe_assertion(
    error: pytest.ExceptionInfo[BaseException], explained_lines: Collection[str]
) -> Iterator[str]:
    """Yield where the assertion is, and what its message adds to the explanation."""
    # Leaving a `with splitbrain.start(...)` block may raise inside splitbrain, whose frames are
    # marked as hidden. `filter` drops them, so that the innermost frame is in the user's code.
    frames = error.traceback.filter(error) or error.traceback
    # Hypothesis calls the `teardown` of a state machine, so there that frame is a library's.
    own_frames = [frame for frame in frames if _LIBRARIES.isdisjoint(Path(frame.path).parts)]
    innermost = (own_frames or frames)[-1]
    line_number = innermost.lineno + 1  # pytest counts from 0
    frame = traceback.FrameSummary(str(innermost.path), line_number, innermost.name)
    if _HOOKS.isdisjoint(Path(frame.filename).parts):
        yield f"{short_path(Path(frame.filename))}:{frame.lineno}: {frame.line}"
    for line in map(str.strip, str(error.value).splitlines()):
        if line and line not in explained_lines and not line.startswith(_REDUNDANT_LINES):
            yield f"  {line}"


def _select_fitting_sections(
    sections: Sequence[tuple[str, str]], width: int, rows: int
) -> Iterator[tuple[str, str]]:
    """Yield those sections of captured output that fit whole into the remaining rows."""
    for title, text in sections:
        needed = 1 + rows_of(text.splitlines(), width)
        if needed <= rows:
            rows -= needed
            yield title, text
