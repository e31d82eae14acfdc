"""Shows the progress of a run.

The run puts three kinds of item into a queue: `Progress` snapshots, `Activity` lines that say what
is being done just now, and other messages. The first two replace the status that is shown, while
messages are printed permanently. A thread, started with the first item, does the writing.
"""

import contextlib
import logging
import queue
import sys
import threading
import time
from pathlib import Path
from typing import Self

from rich.console import Console
from rich.live import Live
from rich.text import Text

from splitbrain.core.run import Activity, Plan, Progress
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.glyphs import glyphs_for
from splitbrain.engine.report.output import closed_pipe_raises
from splitbrain.engine.report.terminal.live_view import LiveView
from splitbrain.engine.report.terminal.progress_line import PLAIN_S

logger = logging.getLogger(__name__)

PENDING_LIMIT = 1000
"""Maximum number of lines that wait for a blocked terminal; further lines are dropped."""

STOP_LIMIT_S = 2.0


class LiveReport:
    """A monitor that draws with rich on a terminal, and writes plain lines elsewhere.

    A separate thread writes everything, so that a slow terminal does not delay the run. quiet: show
    nothing. verbose: print each step of the run. Use as a context manager, or call `close`.
    """

    def __init__(self, console: Console, quiet: bool = False, *, verbose: bool = False) -> None:
        self._console = console
        self._quiet = quiet
        self._verbose = verbose
        self._view = LiveView(glyphs_for(console))
        self._pending: queue.Queue[Progress | str | None] = queue.Queue(PENDING_LIMIT)
        """Snapshots and lines; None ends the thread."""
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._closed = False
        self._elapsed_s = 0.0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def started(self, plan: Plan, path: Path) -> None:
        glyphs = self._view.glyphs
        names = f"{plan.system} {plan.workload}"

        # Leave out names such as file.py:Class, since the report will use the class's own name.
        is_file_or_class = ":" in names or ".py" in names
        words = [*([] if is_file_or_class else [names]), f"seed {plan.seed}"]
        words += [f"bug {plan.bug}"] if plan.bug else []
        words += [str(path)]
        self._put(f" {glyphs.dot} ".join(glyphs.text(word) for word in words))

    def progress(self, moment: Progress) -> None:
        self._elapsed_s = moment.elapsed_s
        self._put(moment)

    def message(self, text: str) -> None:
        line = f"{clock_text(self._elapsed_s):>8}  {self._view.glyphs.text(text)}"
        # An `Activity` is a string that is shown only until the next status replaces it. With
        # `verbose` it is queued as a plain string instead, and so stays on the screen.
        self._put(Activity(line) if isinstance(text, Activity) and not self._verbose else line)

    def close(self) -> None:
        """Write what is still queued, and restore the terminal; may be called again."""
        with self._lock:
            self._closed = True
            thread = self._thread
            self._thread = None
        if thread is None or not thread.is_alive() or thread is threading.current_thread():
            return
        with contextlib.suppress(queue.Full):
            self._pending.put(None, timeout=STOP_LIMIT_S)
        thread.join(STOP_LIMIT_S)

    def _put(self, item: Progress | str) -> None:
        if self._quiet:
            return
        with self._lock:
            if self._closed:
                return
            if self._thread is None:
                self._thread = threading.Thread(target=self._write, name="report", daemon=True)
                self._thread.start()
        with contextlib.suppress(queue.Full):
            self._pending.put_nowait(item)

    def _write(self) -> None:
        animated = self._console.is_terminal and not self._console.is_dumb_terminal
        try:
            with closed_pipe_raises():
                (self._animate if animated else self._write_lines)()
        except OSError:
            pass  # the report at the end will fail in the same way
        except Exception:
            logger.exception("the report could not be shown")
        self._quiet = True  # nothing reads the queue any longer

    def _write_lines(self) -> None:
        """Print messages at once, and the latest state every `PLAIN_S` seconds of real time."""
        status_line = ""
        due_s = time.monotonic() + PLAIN_S
        while True:
            with contextlib.suppress(queue.Empty):
                item = self._pending.get(timeout=max(0.0, due_s - time.monotonic()))
                if item is None:
                    return
                if isinstance(item, Progress):
                    begins_phase = self._view.see(item)
                    status_line = self._view.plain()
                    if begins_phase and self._verbose:
                        self._print(status_line)
                elif isinstance(item, Activity):
                    status_line = item
                else:
                    self._print(item)
            if time.monotonic() >= due_s:
                due_s = time.monotonic() + PLAIN_S
                if status_line:
                    self._print(status_line)

    def _animate(self) -> None:
        live = Live(
            console=self._console,
            auto_refresh=False,
            transient=True,
            redirect_stdout=sys.stdout.isatty(),
            redirect_stderr=sys.stderr.isatty(),
            vertical_overflow="crop",
        )
        with live:
            while (item := self._pending.get()) is not None:
                if isinstance(item, Progress):
                    self._view.see(item)

                    # Skip the drawing if newer items are waiting already.
                    if self._pending.empty():
                        live.update(self._view.lines(self._console.width), refresh=True)
                elif isinstance(item, Activity):
                    live.update(Text(item, "dim"), refresh=True)
                else:
                    self._print(item)

    def _print(self, line: str) -> None:
        self._console.print(Text(line), soft_wrap=True, highlight=False)
