"""Ends a pytest session with the warnings of its runs and a table of its tests.

It also writes the *index*, an HTML page that lists the tests.
"""

import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
import pytest
from rich.console import Console

from splitbrain.core.errors import HarnessError
from splitbrain.core.verdict import Status
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.suite import SuiteTest, sort_failures_first
from splitbrain.engine.report.terminal.screen import command_lines
from splitbrain.engine.report.terminal.suite_table import LEAST_WIDTH, show_suite
from splitbrain.engine.report.warnings import FULL_CELLS
from splitbrain.engine.store.sweep_file import SWEEP_FILE
from splitbrain.pytest_plugin import repeats
from splitbrain.pytest_plugin.suite_page import write_suite_page
from splitbrain.pytest_plugin.suite_store import choose_index_store

WARNING_LINES_PER_TEST = 10
"""The limit without `-v`. A test may make hundreds of runs."""


class SuiteReport:
    """The report of a finished session. tests: objects with the attributes of `SuiteTest`."""

    def __init__(self, tests: Sequence[object], config: pytest.Config) -> None:
        converted = msgspec.convert(tests, list[SuiteTest], from_attributes=True)
        if config.getoption(repeats.OPTION) > 1:
            converted = repeats.merge_repeats(converted)
        self._tests = sort_failures_first(converted)
        self._config = config
        self._exit_code: int | None = None
        self._index: Path | None = None
        self._index_error: str | None = None

    def write_index(self, exit_code: int) -> None:
        """Write the index, unless it has this exit code already. An error is only reported."""
        if exit_code == self._exit_code:
            return
        self._exit_code = exit_code
        try:
            store = choose_index_store(self._config)
            project = self._config.rootpath.name
            self._index = write_suite_page(store, project, self._tests, exit_code=exit_code)
        except (HarnessError, OSError) as error:
            self._index_error = UNICODE.text(str(error))

    def show(self, terminal: pytest.TerminalReporter) -> None:
        """Print the report through pytest, which decides about colours."""
        is_verbose = self._config.getoption("verbose") > 0
        if not self._config.getoption("disable_warnings"):
            self._show_warnings(terminal, is_verbose=is_verbose)

        console = Console(
            width=max(LEAST_WIDTH, shutil.get_terminal_size().columns),
            color_system="standard" if terminal.hasmarkup else None,
            highlight=False,
            markup=False,
            emoji=False,
        )
        with console.capture() as capture:
            show_suite(console, self._tests, verbose=is_verbose)
            if self._index is not None and self._index.exists():
                path = UNICODE.text(str(short_path(self._index)))
                console.print(*command_lines({"page": path}), soft_wrap=True)

        terminal.section("splitbrain")
        terminal.write(capture.get())
        if self._index_error is not None:
            terminal.line(f"warning: the page was not written: {self._index_error}", yellow=True)

    def _show_warnings(self, terminal: pytest.TerminalReporter, *, is_verbose: bool) -> None:
        """Print the warnings of runs below the names of their tests.

        A warning may say that a run tested less than intended. It is printed here because pytest
        hides the output of passing tests. Python's `warnings` module is not used, since that would
        fail a suite that sets `filterwarnings=error`.
        """
        lines = []
        for test in self._tests:
            warnings = list(_list_warnings(test))
            if len(warnings) > WARNING_LINES_PER_TEST and not is_verbose:
                warnings = [*warnings[:WARNING_LINES_PER_TEST], "and more: use -v to see all"]
            if warnings:
                lines += [test.id, *(f"  {line}" for line in warnings)]

        if lines:
            terminal.section("splitbrain warnings", yellow=True)
            terminal.line("\n".join(lines))


def _list_warnings(test: SuiteTest) -> Iterator[str]:
    """Yield the warnings of a test and its runs, escaped and shortened for the terminal.

    Runs with an unexpected verdict are skipped, because their explanation includes their warnings.
    """
    yield from (f"warning: {UNICODE.text(text, FULL_CELLS)}" for text in test.warnings)
    for entry in test.entries:
        has_passed = entry.is_expected or entry.part is not None or entry.counts.get(Status.VALID)
        if entry.warnings and has_passed:
            yield from (UNICODE.text(text, FULL_CELLS) for text in entry.warnings)
            if entry.path is not None and Path(entry.path).name != SWEEP_FILE:
                yield f"see: {command_line('show', short_path(Path(entry.path)))}"
