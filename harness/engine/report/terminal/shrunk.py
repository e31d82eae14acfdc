"""The report of a shrunk run, with the commands that repeat it."""

from collections.abc import Sequence
from dataclasses import replace

import msgspec
from rich.console import Console
from rich.text import Text

from splitbrain.core.run import Shrunk
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.engine.report.commands import command_line, command_to_repeat, short_path
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.next_steps import next_commands
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.engine.report.terminal.screen import Screen, print_lines
from splitbrain.engine.report.terminal.short_report import FAILING_ROWS
from splitbrain.util.plurals import count_text


def show_shrunk(
    console: Console, shrunk: Shrunk, tried: Sequence[bool] = (), *, verbose: bool = False
) -> None:
    """Print how much smaller a run has become, and its report.

    tried: for each time that the shrunk run was repeated on embedded hosts, whether it failed.
    Raises: BrokenPipeError if the reader has closed the pipe.
    """
    screen = Screen.of(console)
    result = shrunk.result
    glyphs = screen.glyphs
    path = short_path(result.path)
    counts = (
        _change(shrunk.faults, "fault"),
        _change(shrunk.operations, "operation"),
        _change(shrunk.nodes, "node"),
    )
    effort = f"{count_text(shrunk.runs, 'run')}, {clock_text(shrunk.seconds)}"
    is_smaller = any(new < old for old, new in (shrunk.faults, shrunk.operations, shrunk.nodes))
    outcome = "shrunk to" if is_smaller else "nothing was removed:"
    lines = screen.paragraph(f"{outcome} {', '.join(counts)} ({effort})", 3, style="bold")
    if shrunk.interrupted:
        lines.append(Text("interrupted: this is the smallest run found until then", "yellow"))
    elif not shrunk.is_minimal:
        lines.append(Text("time limit reached: a higher --time-limit may remove more", "yellow"))
    if tried:
        lines.append(Text(f"on embedded hosts it failed {sum(tried)} times of {len(tried)}"))
    commands = {"again": command_to_repeat(path, glyphs=glyphs)}
    if verbose and result.trace_hash is not None and shrunk.has_hosts:
        words = "run", "--replay", path, "--cluster", "embedded", "--resolved", path
        commands["on hosts"] = command_line(*words, glyphs=glyphs)
    commands |= next_commands(result, subject_of(result), glyphs)
    print_lines(console, lines)

    # These lines and the empty one above them share the screen with the report.
    rows = FAILING_ROWS - 1 - screen.height(lines)
    if result.status is Status.INVALID and not verbose:
        # The run was made small on purpose, so other checkers often have too little to judge.
        verdicts = result.verdicts.items()
        decided = {name: item for name, item in verdicts if item.status is not Status.UNKNOWN}
        result = replace(result, verdicts=decided)
    show_result(console, result, verbose=verbose, commands=commands, rows=rows)


def shrunk_as_json(shrunk: Shrunk, tried: Sequence[bool] = ()) -> dict[str, Value]:
    """Return the output of `--json`; pairs are numbers before and after."""
    value = result_as_json(shrunk.result)
    needs = msgspec.json.decode(msgspec.json.encode(shrunk.needs))
    value["shrunk"] = {
        "checker": shrunk.checker,
        "anomaly": shrunk.anomaly,
        "runs": shrunk.runs,
        "seconds": round(shrunk.seconds, 3),
        "faults": list(shrunk.faults),
        "operations": list(shrunk.operations),
        "nodes": list(shrunk.nodes),
        "is_minimal": shrunk.is_minimal,
        "interrupted": shrunk.interrupted,
        "embedded": list(tried),
        "needs": {**needs, "text": str(shrunk.needs)},
    }
    return value


def _change(counts: tuple[int, int], noun: str) -> str:
    before, after = counts
    return f"{after:,} of {count_text(before, noun)}" if after < before else count_text(after, noun)
