"""The findings of a hunt in words. The terminal, the page and the files for CI share them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.text import Text

from splitbrain.core.findings import OUTAGES
from splitbrain.core.suspects import SUSPECTS
from splitbrain.core.verdict import Failure, Status
from splitbrain.report.checker_table import STATUS_STYLES
from splitbrain.report.commands import command_line, command_to_repeat
from splitbrain.report.coverage import pace_text
from splitbrain.report.glyphs import glyphs_for
from splitbrain.report.headline import count_text
from splitbrain.report.indented import Indented
from splitbrain.report.situations import situations_text
from splitbrain.store.summary_file import HuntedFailure, HuntSummary

LINE_LIMIT = 1000
"""Explanations quote what systems return, which can be of any length."""


@dataclass(frozen=True, slots=True)
class Entry:
    """What reports say about a finding. Title and lines contain users' text, and need escaping."""

    title: str
    lines: Sequence[str]
    command: str | None


def entry_of(finding: HuntedFailure, runs: int) -> Entry:
    """Return what broke, what it needs, how often, and how to repeat it. runs: of the hunt."""
    name = finding.name if finding.name and finding.checker else str(finding.failure)
    count = max(len(finding.seeds), finding.run_count)
    title = f"{name}: in {count:,} of {count_text(runs, 'run')}"
    if finding.accepted is not None:
        return Entry(f"{title}, accepted", [finding.accepted], None)
    path = next(iter(finding.stored.values()), None)
    command = None if path is None else command_to_repeat(Path(path))
    return Entry(title, [*_lines(finding)] if finding.checker else [], command)


def _lines(finding: HuntedFailure) -> Iterator[str]:
    explanation = finding.explanation or next(iter(finding.reasons.values()), "")
    yield f"{finding.failure}: {explanation}".removesuffix(": ")
    if finding.anomaly not in OUTAGES:  # else the explanation has the message and the frames
        yield from (f"signature: {text}" for text in finding.signatures if text not in explanation)
    other_names = {Failure.parse(text).anomaly for text in finding.also} - {finding.anomaly}
    if other_names:
        yield f"also seen as {', '.join(sorted(other_names))}"
    if finding.needs is not None:
        yield str(finding.needs)
    elif finding.suspects:
        yield f"{SUSPECTS}: {', '.join(map(str, finding.suspects))}"
    elif finding.triggers:
        yield "no fault came before it"
    if finding.shrunk is not None and finding.needs is None:  # of an earlier release
        counts = finding.shrunk.items()
        yield "shrunk to " + ", ".join(f"{new:,} of {old:,} {what}" for what, (old, new) in counts)
    if finding.why_not_shrunk:
        yield f"not shrunk: {finding.why_not_shrunk}"
    if not finding.stored and finding.seeds:
        yield f"first with the workload {finding.workload} and the seed {finding.seeds[0]}"


def coverage_lines(summary: HuntSummary) -> Iterator[str]:
    """Yield the few lines that stand for the tables of coverage."""
    coverage, tested = summary.coverage, summary.tested
    if tested is None:
        yield f"behaviours: {pace_text(coverage)}"
    elif tested.situations:
        yield f"situations: {situations_text(tested)}"
    if coverage.never_reached:
        yield f"goals never reached: {', '.join(coverage.never_reached)}"
    elif coverage.goals:
        yield "goals: all reached"
    if tested is not None and tested.untested:
        yield f"not tested: {'; '.join(tested.untested)}"


def recheck_lines(summary: HuntSummary) -> Sequence[tuple[Status, str]]:
    """Return what `--known` found out. Earlier releases made one run, and stored only the file."""
    lines = [(item.status, f"{Path(item.file).stem}: {item.text}") for item in summary.rechecked]
    return lines or [(Status.VALID, f"{file}: passed once") for file in summary.known_and_gone]


def findings_text(summary: HuntSummary) -> str:
    """Return how many findings there are, such as "2 findings, and 1 accepted"."""
    accepted = sum(finding.accepted is not None for finding in summary.failures)
    others = len(summary.failures) - accepted
    if not accepted:
        return count_text(others, "finding") if others else "no findings"
    return (
        f"{count_text(others, 'new finding') if others else 'no new findings'}, {accepted} accepted"
    )


def show_findings(console: Console, summary: HuntSummary, store: Path | None) -> None:
    """Print the findings, and what to do with the first. store: None if it is not known."""
    glyphs = glyphs_for(console)
    console.print()
    console.print(Text(findings_text(summary), "bold"))
    for finding in summary.failures:
        entry = entry_of(finding, summary.runs)
        style = f"bold {STATUS_STYLES[Status.INVALID]}" if finding.accepted is None else "bold"
        console.print()
        console.print(Text(glyphs.text(entry.title, LINE_LIMIT), style))
        for line in entry.lines:
            console.print(Indented(Text(glyphs.text(line, LINE_LIMIT))))
        if entry.command:  # without line breaks, so that it can be copied
            console.print(Text(f"  {glyphs.text(entry.command)}", "cyan"), soft_wrap=True)
    if store is not None and (steps := [*_next_steps(summary, store)]):
        console.print()
        for step in steps:
            console.print(Text(glyphs.text(step), "dim"), soft_wrap=True)


def _next_steps(summary: HuntSummary, store: Path) -> Iterator[str]:
    new = [finding for finding in summary.failures if finding.checker and finding.accepted is None]
    if not new:
        return
    for path in new[0].stored.values():
        yield f"to write a test: {command_line('new', 'test', Path(path))}"
    in_store = () if store == Path("store") else ("--store", store)
    yield f"to accept one:   {command_line('accept', new[0].name, *in_store, '--reason', 'TEXT')}"
    if any(finding.claim for finding in new):
        yield f"to report one:   send its folder in {store / 'claims'}"
