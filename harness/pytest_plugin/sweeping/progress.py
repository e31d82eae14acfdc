"""Shows in the terminal how far a sweep is, and each finding as soon as it is known."""

import shutil
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

import pytest

from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.sweep_text import describe_counts, describe_finding, describe_sweep
from splitbrain.engine.store.sweep_file import Outcome, Sweep

_SECONDS_BETWEEN_UPDATES = 0.5
_SECONDS_BETWEEN_LINES = 30.0
"""In a log, where no line can be overwritten."""
_CLEAR_LINE = "\r\x1b[K"


class Progress:
    """The `Listener` of a sweep. A worker of pytest-xdist shows only findings and results."""

    def __init__(self, item: pytest.Item, interrupts: Sequence[int]) -> None:
        self._name = UNICODE.text(item.name, 60)
        self._interrupts = interrupts
        self._is_worker = hasattr(item.config, "workerinput")
        self._terminal: pytest.TerminalReporter | None = (
            None if self._is_worker else item.config.pluginmanager.get_plugin("terminalreporter")
        )
        self._overwrites = self._terminal is not None and sys.stdout.isatty()
        self._has_status_line = False
        self._shown_s = time.monotonic()
        self._shown_failures: set[tuple[str, str]] = set()

    def __enter__(self) -> Self:
        if self._terminal is not None:
            self._write_lines([f"sweeping {self._name}"])
        return self

    def __exit__(self, *_error: object) -> None:
        self._write_lines([])

    def is_interrupted(self) -> bool:
        return bool(self._interrupts)

    def show(self, sweep: Sweep, left_s: float = 0.0) -> None:
        for finding in sweep.findings:
            failure = (finding.failure.symptom, finding.failure.line)
            if finding.accepted is None and failure not in self._shown_failures:
                self._shown_failures.add(failure)
                first, *others = describe_finding(sweep, finding)
                self._write_lines(
                    [f"{self._name}, after {finding.found_after_s:.0f} s: {first}", *others]
                )

        pause_s = _SECONDS_BETWEEN_UPDATES if self._overwrites else _SECONDS_BETWEEN_LINES
        if self._terminal is None or time.monotonic() - self._shown_s < pause_s:
            return
        self._shown_s = time.monotonic()
        done = len(sweep.trials) - sweep.counts.get(Outcome.NOT_TRIED, 0)
        counts = describe_counts(sweep, is_over=False)
        status = f"{done} of {len(sweep.trials)} trials: {counts}".removesuffix(": ")
        if left_s:
            status += f"; about {duration_text(max(1, round(left_s)) * NS_PER_S)} left"
        status = "stopping" if self._interrupts else status if sweep.trials else "recording"
        if self._overwrites:
            width = shutil.get_terminal_size().columns - 1
            self._terminal.write(f"{_CLEAR_LINE}  {status}"[: width + len(_CLEAR_LINE)], flush=True)
            self._has_status_line = True
        else:
            self._write_lines([f"  {status}"])

    def conclude(self, sweep: Sweep, folder: Path) -> None:
        """Show a sweep that has passed. pytest shows the others, among its failures."""
        heading = [f"sweep of {self._name}"] if self._is_worker else []
        self._write_lines([*heading, *describe_sweep(sweep, folder)])

    def _write_lines(self, lines: Sequence[str]) -> None:
        if self._terminal is not None:
            if self._has_status_line:
                self._terminal.write(_CLEAR_LINE)
                self._has_status_line = False
            for line in lines:
                self._terminal.write_line(line)
            self._terminal.flush()
        elif self._is_worker and lines:
            print("", *lines, sep="\n", file=sys.stderr, flush=True)
