"""Shrinks a run for the commands `shrink` and `new test`, and shows the progress."""

from pathlib import Path

from rich.console import Console

from splitbrain.core.findings import Symptom
from splitbrain.core.run import Shrunk
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.terminal.progress_line import ProgressLine
from splitbrain.shrinking import stored_run


def shrink_with_progress(
    console: Console,
    path: Path,
    *,
    store: Path,
    symptom: Symptom,
    time_limit_s: float | None,
    workers: int | None,
    verbose: bool = False,
) -> Shrunk:
    """Call `stored_run.shrink`. verbose: print every candidate, and not only the latest."""
    with ProgressLine(console, quiet=False) as line:
        line.say(f"shrinking {symptom.anomaly} in {short_path(path)}")
        return stored_run.shrink(
            path,
            store=store,
            monitor=NullMonitor(),
            symptom=symptom,
            time_limit_s=time_limit_s,
            workers=workers,
            say=line.say if verbose else lambda text: line.update(lambda: text),
            other_failure=lambda run: line.say(f"another finding: {command_line('show', run)}"),
        )
