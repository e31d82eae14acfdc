"""The reports of campaigns and hunts: progress, and failures with commands to reproduce them."""

from __future__ import annotations

import shlex
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from rich.console import Console
from rich.live import Live
from rich.text import Text

from splitbrain.core.errors import UsageError
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.coverage.summary import CoverageSummary
from splitbrain.report.checker_table import STATUS_STYLES
from splitbrain.report.coverage import coverage_report
from splitbrain.report.durations import clock_text
from splitbrain.report.glyphs import glyphs_for
from splitbrain.report.headline import count_text
from splitbrain.report.indented import Indented, table_of
from splitbrain.report.output import buffered_output, closed_pipe_raises
from splitbrain.store.reading import read_json_file

TERMINAL_S = 0.25
TEXT_LIMIT = 400
LINE_LIMIT = 4000
SEEDS_SHOWN = 5
REASONS_SHOWN = 20
REASONS_SHOWN_HUNT = 3
REASON_LIMIT = 1000
UNKNOWN_SHOWN = 5
UNKNOWN_SHOWN_HUNT = 3


class ProgressLine:
    """Shows progress: in place on a terminal, and every `plain_s` seconds elsewhere.

    quiet: show nothing. Use as a context manager.
    """

    def __init__(self, console: Console, *, quiet: bool, plain_s: float) -> None:
        self._console = console
        self._quiet = quiet
        self._due_s = 0.0
        animated = console.is_terminal and not console.is_dumb_terminal and not quiet
        self._live = Live(console=console, transient=True, auto_refresh=False) if animated else None
        self._every_s = TERMINAL_S if animated else plain_s

    def __enter__(self) -> Self:
        if self._live is not None:
            self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            with suppress(OSError):
                self._live.stop()

    def say(self, line: str) -> None:
        if not self._quiet:
            with suppress(OSError), closed_pipe_raises():
                self._console.print(Text(glyphs_for(self._console).text(line, TEXT_LIMIT)))

    def update(self, line: Callable[[], str]) -> None:
        """Show the present state, if that is due; write errors must not end the runs."""
        now_s = time.monotonic()
        if self._quiet or now_s < self._due_s:
            return
        self._due_s = now_s + self._every_s
        with suppress(OSError), closed_pipe_raises():
            if self._live is not None:
                self._live.update(Text(line(), style="dim"), refresh=True)
            else:
                self._console.print(Text(line()), soft_wrap=True)


class SeedsReport(ProgressLine):
    """Shows the progress of a campaign, and its failures at the end."""

    def __init__(self, console: Console, count: int, *, quiet: bool) -> None:
        super().__init__(console, quiet=quiet, plain_s=5.0)
        self._count = count
        self._counts: Counter[Status] = Counter()
        self._began_s = time.monotonic()

    def tick(self, result: RunResult | None) -> None:
        """Count a result, if there is one, and show the progress."""
        if result is not None:
            self._counts[result.status] += 1
        self.update(self._line)

    def show(self, summary: Mapping[str, Any], path: Path | None) -> None:
        """Print failures by kind and unknown runs by reason, each with a command to reproduce it.

        summary: that of the campaign.
        """
        console, (first, last) = self._console, summary["seeds"]
        is_interrupted, command = summary["interrupted"], summary.get("command") or "splitbrain run"
        line = _seeds_line(
            summary["counts"], last - first + 1, summary["elapsed_s"], interrupted=is_interrupted
        )
        with _summary(console, line, path):
            for failure in summary["failures"]:
                _show_failure(console, failure, [_command(failure, command)])
                _show_seeds(console, failure, most=REASONS_SHOWN)
            reasons = summary["unknown_reasons"]
            for group in reasons[:UNKNOWN_SHOWN]:
                _show_unknown(console, group, _commands(group, command))
            more = len(reasons) - UNKNOWN_SHOWN
            if more > 0:
                _show_heading(console, Status.UNKNOWN, f"unknown for {more} more reasons")
            never = CoverageSummary.from_value(summary["coverage"]).never_reached
            if never:  # these goals were not tested
                names = ", ".join(glyphs_for(console).text(name, 120) for name in never)
                console.print()
                console.print(Indented(Text(f"no run reached: {names}")))

    def _line(self) -> str:
        counts = {status.value: self._counts[status] for status in Status}
        return _seeds_line(counts, self._count, time.monotonic() - self._began_s)


def _seeds_line(
    counts: Mapping[str, int], count: int, elapsed_s: float, *, interrupted: bool = False
) -> str:
    done = sum(counts.values())
    per_minute = 60 * done / max(1e-9, elapsed_s)
    seeds = f"{done:,} of {count:,} seeds{', interrupted' if interrupted else ''}"
    return f"{seeds}: {_counts_text(counts) or 'none yet'}; {per_minute:,.0f} a minute"


class HuntReport(ProgressLine):
    """Shows the progress of a hunt, and its results at the end.

    limit_s: None means until nothing new is found.
    """

    def __init__(self, console: Console, limit_s: float | None, *, quiet: bool) -> None:
        super().__init__(console, quiet=quiet, plain_s=10.0)
        self._limit_s = limit_s

    def tick(self, progress: Mapping[str, Any]) -> None:
        """Show the present state, as returned by a hunt's `progress`."""
        self.update(lambda: self._line(progress))

    def _line(self, progress: Mapping[str, Any]) -> str:
        limit = "" if self._limit_s is None else f" of {clock_text(self._limit_s)}"
        shrinking = f" ({progress['shrinking']} being shrunk)" if progress["shrinking"] else ""
        parts = [
            clock_text(progress["elapsed_s"]) + limit,
            count_text(progress["runs"], "run"),
            count_text(progress["failures"], "failure") + shrinking,
            count_text(progress["behaviours"], "behaviour"),
        ]
        if progress["goals"]:
            parts.append(f"{progress['reached']} of {progress['goals']} goals")
        return "; ".join(parts)

    def show(self, summary: Mapping[str, Any], path: Path | None) -> None:
        """Print what a hunt found, and its coverage. summary: that of the hunt.

        Raises: BrokenPipeError if the reader has closed the pipe.
        """
        console, counts = self._console, _counts_text(summary["counts"])
        runs = f"{count_text(summary['runs'], 'run')} in {clock_text(summary['elapsed_s'])}"
        branched = f"{summary['branched']} of them from branches; " * bool(summary["branched"])
        line = f"{runs}{': ' * bool(counts)}{counts}; {branched}{summary['ended']}"
        with _summary(console, line, path):
            if summary.get("operations"):  # summaries of earlier releases lack it
                console.print(
                    Indented(Text(glyphs_for(console).text(_tested(summary), TEXT_LIMIT)))
                )
            for failure in summary["failures"]:
                _show_failure(console, failure, _failure_details(failure))
                _show_seeds(console, {**failure, "stored": {}}, most=REASONS_SHOWN_HUNT)
            for file in summary["known_and_gone"]:
                _show_heading(console, Status.VALID, f"known, and did not fail this time: {file}")
            for group in summary["unknown_reasons"][:UNKNOWN_SHOWN_HUNT]:
                _show_unknown(console, group, [_seeds_text(group)])
            for group in summary.get("unsettled", ())[:UNKNOWN_SHOWN_HUNT]:
                _show_heading(console, Status.UNKNOWN, f"slow to settle in {len(group['seeds']):,}")
                _show_lines(console, [group["reason"], _seeds_text(group)])
            coverage = CoverageSummary.from_value(summary["coverage"])
            console.print()
            console.print(coverage_report(coverage, glyphs_for(console)))


def show_summary_file(console: Console, file: Path) -> None:
    """Print the report of a stored campaign or hunt. Raises: UsageError for another file."""
    value = read_json_file(file)
    try:
        summary: Any = value["summary"]  # type: ignore[index, call-overload]
        if "ended" in summary:
            HuntReport(console, None, quiet=False).show(summary, None)
        else:
            SeedsReport(console, 0, quiet=False).show(summary, None)
    except (KeyError, TypeError, ValueError) as error:
        message = f"{file} is no summary of many runs"
        raise UsageError(message) from error


def _tested(summary: Mapping[str, Any]) -> str:
    """Return what the runs of a hunt that have a verdict tested."""
    version = f" of {summary['version']}" * bool(summary["version"])
    faults = ", ".join(f"{number:,} {kind}" for kind, number in summary["faults"].items())
    operations = count_text(summary["operations"], "operation")
    return f"judged {operations}{version}; faults: {faults or 'none'}"


def _counts_text(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{number:,} {status}" for status, number in counts.items() if number)


def _commands(group: Mapping[str, Any], command: str) -> Iterator[str]:
    """Yield the seeds of a group, and the command that repeats the first."""
    yield _seeds_text(group)
    yield _command(group, command)


def _command(group: Mapping[str, Any], command: str) -> str:
    return f"again   {command} --seed {group['seeds'][0]}"


def _seeds_text(group: Mapping[str, Any]) -> str:
    seeds = group["seeds"]
    more = f" and {len(seeds) - SEEDS_SHOWN} more" if len(seeds) > SEEDS_SHOWN else ""
    return f"seeds   {', '.join(map(str, seeds[:SEEDS_SHOWN]))}{more}"


def _show_seeds(console: Console, failure: Mapping[str, Any], *, most: int) -> None:
    """Print each failing seed with what proves its failure, and where its run is stored."""
    glyphs = glyphs_for(console)
    table = table_of(glyphs, ["right", "wrapped"])
    seeds = failure["seeds"]
    for seed in map(str, seeds[:most]):
        reason = Text(glyphs.text(failure.get("reasons", {}).get(seed, ""), REASON_LIMIT))
        if seed in failure["stored"]:
            reason.append(f"\nstored in {glyphs.text(failure['stored'][seed])}", "dim")
        table.add_row(Text(seed, "dim"), reason)
    console.print(Indented(table))
    more = len(seeds) - most
    if more > 0:
        console.print(Indented(Text(f"and {count_text(more, 'seed')} more", "dim")))


def _failure_details(failure: Mapping[str, Any]) -> Iterator[str]:
    known = ", known before" * bool(failure["known"])
    yield f"in {count_text(len(failure['seeds']), 'run')}, first by {failure['workload']}{known}"
    if failure["also"]:
        yield f"with it: {', '.join(map(str, failure['also']))}"
    if failure["shrunk"] is not None:
        counts = failure["shrunk"].items()
        left = (f"{after:,} of {before:,} {what}" for what, (before, after) in counts)
        yield f"shrunk to {', '.join(left)}"
    elif failure["why_not_shrunk"]:
        yield f"not shrunk: {failure['why_not_shrunk']}"
    if failure.get("claim"):
        yield f"for the maintainers: {failure['claim']}"
    for path in failure["stored"].values():
        yield f"again: splitbrain run --replay {shlex.quote(str(path))}"


@contextmanager
def _summary(console: Console, line: str, path: Path | None) -> Iterator[None]:
    """Print the first line of a summary, what is printed inside, and the path of its file."""
    with buffered_output(console):
        console.print()
        console.print(Text(line), soft_wrap=True)
        yield
        if path is not None:
            console.print()
            console.print(Text(f"summary in {path}"), soft_wrap=True)


def _show_heading(console: Console, status: Status, text: str) -> None:
    shown = glyphs_for(console).text(text, TEXT_LIMIT)
    console.print()
    console.print(Text(shown, style=f"bold {STATUS_STYLES[status]}"))


def _show_failure(console: Console, group: Mapping[str, Any], lines: Iterable[str]) -> None:
    name = f"{group['checker']}: {group['anomaly']}".removeprefix(": ")
    _show_heading(console, Status.INVALID, name)
    _show_lines(console, lines)


def _show_unknown(console: Console, group: Mapping[str, Any], lines: Iterable[str] = ()) -> None:
    _show_heading(console, Status.UNKNOWN, f"unknown in {len(group['seeds']):,}")
    reason = f"{group['checker']}: {group['reason']}".removeprefix(": ")
    console.print(Indented(Text(glyphs_for(console).text(reason, TEXT_LIMIT))))
    _show_lines(console, lines)


def _show_lines(console: Console, lines: Iterable[str]) -> None:
    """Print indented lines without line breaks, so that commands can be copied."""
    for line in lines:
        shown = glyphs_for(console).text(line, LINE_LIMIT)
        console.print(Text(f"  {shown}"), soft_wrap=True)
