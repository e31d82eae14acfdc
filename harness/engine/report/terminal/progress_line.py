"""Shows the progress of hunts, series of runs and shrinking."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Self

from rich.console import Console
from rich.live import Live
from rich.text import Text

from splitbrain.engine.report.glyphs import glyphs_for
from splitbrain.engine.report.output import closed_pipe_raises

TERMINAL_S = 0.25
PLAIN_S = 30.0
"""The time between two lines of progress without a terminal, as in the log of a CI job."""
TEXT_LIMIT = 400


class ProgressLine:
    """Shows progress: in place on a terminal, and every `PLAIN_S` seconds elsewhere.

    quiet: show nothing. Use as a context manager.
    """

    def __init__(self, console: Console, *, quiet: bool) -> None:
        self._console = console
        self._quiet = quiet
        animated = console.is_terminal and not console.is_dumb_terminal and not quiet
        self._live = Live(console=console, transient=True, auto_refresh=False) if animated else None
        self._every_s = TERMINAL_S if animated else PLAIN_S
        self._due_s = 0.0 if animated else time.monotonic() + PLAIN_S
        self.is_live = animated
        self.clusters: Callable[[], Sequence[str]] = tuple
        """Callers may set this to a function that returns a status line for each cluster. Without a
        terminal, several clusters are only counted."""

    def __enter__(self) -> Self:
        if self._live is not None:
            self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            with suppress(OSError):
                self._live.stop()

    def say(self, line: str) -> None:
        """Print a line that stays, above the progress."""
        if not self._quiet:
            with suppress(OSError), closed_pipe_raises():
                shown = glyphs_for(self._console).text(line, TEXT_LIMIT)
                self._console.print(Text(shown), soft_wrap=True)

    def update(self, line: Callable[[], str]) -> None:
        """Show the present state, if that is due; write errors must not end the runs."""
        now_s = time.monotonic()
        if self._quiet or now_s < self._due_s:
            return
        self._due_s = now_s + self._every_s
        with suppress(OSError), closed_pipe_raises():
            clusters = self.clusters()
            first = glyphs_for(self._console).text(line(), TEXT_LIMIT)
            if len(clusters) > 1:
                first += f"; {len(clusters)} clusters"
            if self._live is None and len(clusters) == 1:  # such as the last line of `vagrant up`
                first += f"; {glyphs_for(self._console).text(clusters[0], TEXT_LIMIT)}"
            if self._live is not None:
                glyphs = glyphs_for(self._console)
                width = self._console.width - 2
                lines = [first, *(glyphs.text(cluster, width) for cluster in clusters)]
                self._live.update(Text("\n  ".join(lines), style="dim"), refresh=True)
            else:
                self._console.print(Text(first), soft_wrap=True)
