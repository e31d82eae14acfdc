"""The HTML index of a pytest suite, which links every test to the pages of its runs.

The index is written to the top of a store, and runs that tests stored elsewhere are copied into
that store. All links are then relative and stay inside, so the folder can be uploaded from CI and
opened anywhere, without a server.
"""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

from splitbrain.core.errors import HarnessError, StoreError
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.objectives import describe_objectives
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.report.suite import (
    SuiteEntry,
    SuiteTest,
    describe_outcomes,
    format_outage,
    list_faults,
    list_guarantees,
    list_totals,
)
from splitbrain.engine.store.run_copy import link_run
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.engine.store.summary_file import HuntedFailure, read_summary
from splitbrain.engine.store.sweep_file import SWEEP_FILE
from splitbrain.util.private_folder import make_private_folder

INDEX = "index.html"
TEXT_LIMIT = 1000
TRACEBACK_LINES = 400
"""Of a longer traceback, the page has the end."""
_INTERRUPTED = 2
"""pytest's exit code after Ctrl-C, and after errors in the collection."""
# Marks an index that splitbrain wrote, so that somebody else's index.html is never overwritten.
_SIGNATURE = b'<meta name="generator" content="splitbrain">'
_RUN_PAGE = "splitbrain.engine.report.page"
_LINK_BACK = b'<a id="suite" href="%s">all tests</a>'
_OUTCOME_STYLES = {"passed": "valid", "failed": "invalid"}


def write_suite_page(
    store: Path, project: str, tests: Sequence[SuiteTest], *, exit_code: int | None = 0
) -> Path:
    """Write the index in place of an earlier one, and return it.

    exit_code: pytest's; None if its session has not ended. Raises: StoreError, OSError.
    """
    index = store / INDEX
    if index.exists() and _SIGNATURE not in index.read_bytes():
        raise StoreError(f"{index} is not splitbrain's", advice="choose another --splitbrain-store")

    outcome = _decide_outcome(tests, exit_code)
    sections: dict[str, list[Mapping[str, object]]] = {}
    for test in tests:
        sections.setdefault(_choose_heading(test), []).append(_describe_test(test, store))

    text = html(
        asset(_RUN_PAGE, "summary_parts.html") + asset(__package__, "assets/suite.html"),
        style=asset(_RUN_PAGE, "style.css", "store.css"),
        script=asset(__package__, "assets/suite.js"),
        project=_escape(project),
        outcome=outcome,
        status=_OUTCOME_STYLES.get(outcome, "unknown"),
        headline=describe_outcomes(tests),
        totals=[
            *list_totals(tests),
            *_describe_exit(exit_code),
            datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        ],
        sections=sections,
    )
    RunDirectory(store).write(INDEX, text.encode())
    return index


def _decide_outcome(tests: Sequence[SuiteTest], exit_code: int | None) -> str:
    """Return the outcome of the suite as a whole. It is "passed" only if pytest says so too."""
    outcomes = {test.outcome for test in tests if not test.is_fixture}
    if exit_code is None:
        return "unfinished"
    if "failed" in outcomes or exit_code not in (0, _INTERRUPTED):
        return "failed"
    if "interrupted" in outcomes or exit_code == _INTERRUPTED:
        return "interrupted"
    if not tests:
        return "empty"
    return "passed" if "passed" in outcomes else tests[0].outcome


def _describe_exit(exit_code: int | None) -> list[str]:
    if exit_code is None:
        return ["pytest is still running, or has ended without a report"]
    return [f"pytest's exit code {exit_code:d}"] if exit_code else []


def _choose_heading(test: SuiteTest) -> str:
    if test.is_fixture:
        return "Shared clusters"
    if test.outcome == "passed" and test.needs_attention:
        return "Passed, although a run was not valid"
    return "Failed as expected" if test.outcome == "xfailed" else test.outcome.capitalize()


def _describe_test(test: SuiteTest, store: Path) -> Mapping[str, object]:
    file, _, name = test.id.partition("::")
    traceback_lines = test.traceback.splitlines()[-TRACEBACK_LINES:]
    return {
        "name": _escape(name or file),
        "file": _escape(file) if name else "",
        "duration": f"{test.duration_s:,.1f} s",
        "line": "" if test.has_failed_by_verdict else _escape(test.line),
        "error": "" if test.has_failed_by_verdict else _escape(test.error),
        "repeats": test.repeats,
        "is_fixture": test.is_fixture,
        "has_failed": test.outcome == "failed",
        "traceback": "\n".join(_escape(line.expandtabs()) for line in traceback_lines),
        "warnings": [_escape(text) for text in test.warnings],
        "entries": [_describe_entry(entry, test, store) for entry in test.entries],
    }


def _describe_entry(entry: SuiteEntry, test: SuiteTest, store: Path) -> Mapping[str, object]:
    """Return the template's values for one result of a test: a run, or a summary of many runs."""
    verdict = test.name_verdict(entry)
    style = "expected" if entry.is_expected or entry.is_set_aside else entry.status.value
    has_other_ending = verdict == test.outcome
    if has_other_ending:
        style = _OUTCOME_STYLES.get(test.outcome, "unknown")

    page = None if entry.path is None else _bring_page(Path(entry.path), store)
    part = "" if entry.part is None else f"#test={entry.part}"
    return {
        "address": None if page is None else quote(os.fsencode(page.relative_to(store))) + part,
        "status": style,
        "verdict": verdict,
        "title": _escape(entry.title),
        "anomalies": _escape(", ".join(entry.anomalies)),
        "reason": "" if entry.is_set_aside and has_other_ending else _escape(entry.reason),
        "guarantees": list_guarantees(entry, UNICODE),
        "objectives": describe_objectives(entry.objectives, UNICODE),
        "faults": list_faults(entry, UNICODE),
        "outage": format_outage(entry.outage_s),
        "warnings": [_escape(text) for text in entry.warnings],
    }


def _bring_page(source: Path, store: Path) -> Path | None:
    """Make sure that a run or a summary is in the store, and return its page if there is one."""
    try:
        if source.is_dir():
            page = link_run(source, store) / PAGE
        elif source.name == SWEEP_FILE:
            page = link_run(source.parent, store) / PAGE
        else:
            page = _bring_summary(source, store)
    except OSError, HarnessError:  # a test may delete its runs; the others still get links
        return None
    _link_back(page, store)
    return page if page.is_file() else None


def _link_back(page: Path, store: Path) -> None:
    """End the header of a page in the store with a link to the index.

    The page is not drawn again, since that would mean reading its whole run.
    """
    link = _LINK_BACK % os.fsencode(os.path.relpath(store / INDEX, page.parent))
    with suppress(OSError, StoreError):  # the page is useful without the link
        text = page.read_bytes()
        if link not in text:
            linked = text.replace(b"</header>", link + b"</header>", 1)
            RunDirectory(page.parent).write(page.name, linked)


def _bring_summary(source: Path, store: Path) -> Path:
    """Copy a summary into the store with the runs that its page links to, and write that page.

    source: the file that sums up many runs, such as a hunt's. Like a run, it lies two levels below
    its store, at STORE/FOLDER/NAME.
    """
    from splitbrain.cli.web.summary_page import write_summary_page  # noqa: PLC0415 - slow to import

    _, summary = read_summary(source)
    for group in summary.failures:
        # Collect the paths of the runs with this failure. A hunt lists them in two fields.
        runs = list(group.stored.values())
        if isinstance(group, HuntedFailure):
            runs += group.runs.values()
        for run in runs:
            # The store may have been moved, so use only the run's folder and name.
            source_store = source.parents[1]
            folder_and_name = Path(run).parts[-2:]
            directory = source_store.joinpath(*folder_and_name)
            if directory.is_dir():
                _link_back(link_run(directory, store) / PAGE, store)

    target = store / source.parent.name / source.name
    if not target.exists():
        make_private_folder(target.parent)
        shutil.copyfile(source, target)
    return write_summary_page(target)


def _escape(text: str) -> str:
    """Make a text printable, and cut it to `TEXT_LIMIT`."""
    return UNICODE.text(text, TEXT_LIMIT)
