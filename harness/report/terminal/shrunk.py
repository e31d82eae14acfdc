"""The report of a shrunk run, with the commands that repeat it."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from rich.console import Console
from rich.text import Text

from splitbrain.core.run import Shrunk
from splitbrain.core.value import Value
from splitbrain.report.commands import command_line, command_to_repeat
from splitbrain.report.exports.as_json import result_as_json
from splitbrain.report.glyphs import glyphs_for


def show_shrunk(console: Console, shrunk: Shrunk, tried: Sequence[bool] = ()) -> None:
    """Print how much smaller a run has become. tried: whether it failed on embedded hosts.

    Raises: BrokenPipeError if the reader has closed the pipe.
    """
    glyphs = glyphs_for(console)
    path = shrunk.result.path
    counts = (
        _change(shrunk.faults, "fault"),
        _change(shrunk.operations, "operation"),
        _change(shrunk.nodes, "node"),
    )
    lines = [
        f"shrunk: {', '.join(counts)}; {shrunk.runs:,} runs in {shrunk.seconds:.1f} s",
        f"kept: {glyphs.text(shrunk.anomaly, 60)} by {glyphs.text(shrunk.checker, 40)}",
        glyphs.text(str(shrunk.needs), 500),
    ]
    if shrunk.interrupted:
        lines.append("interrupted: this is the smallest run found until then")
    elif not shrunk.is_minimal:
        lines.append("time limit reached: more may be removable (--time-limit)")
    if tried:
        lines.append(f"on embedded hosts it failed {sum(tried)} times of {len(tried)}")
    lines.append(f"again: {command_to_repeat(path, glyphs=glyphs)}")
    lines.append(f"as a test: {command_line('new', 'test', path, glyphs=glyphs)}")
    if shrunk.result.trace_hash is not None and shrunk.has_hosts:
        words = "run", "--replay", path, "--cluster", "embedded", "--resolved", path
        lines.append(f"on hosts: {command_line(*words, glyphs=glyphs)}")
    console.print()
    for line in lines:
        console.print(Text(line), soft_wrap=True, highlight=False)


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
    return f"{noun}s {before:,} to {after:,}" if before != after else f"{noun}s {after:,}"
