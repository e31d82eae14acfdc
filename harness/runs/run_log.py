"""The harness's own log of a run, and progress messages of clusters."""

import contextlib
import logging
from collections.abc import Iterator

from splitbrain.core.errors import StoreError
from splitbrain.core.run import Monitor
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.util.masking import mask_text


class _RunLog(logging.FileHandler):
    """The run's log; write errors are ignored, since the journal reports a full disk."""

    def format(self, record: logging.LogRecord) -> str:
        return mask_text(super().format(record))

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - logging's own name
        """Drop the record."""

    def close(self) -> None:
        with contextlib.suppress(OSError):
            super().close()


class _ProgressHandler(logging.Handler):
    """Passes progress messages of clusters to the run's monitor."""

    def __init__(self, monitor: Monitor) -> None:
        super().__init__()
        self._monitor = monitor

    def emit(self, record: logging.LogRecord) -> None:
        self._monitor.message(record.getMessage())


@contextlib.contextmanager
def logging_to(run: RunDirectory, monitor: Monitor) -> Iterator[None]:
    """Write the harness's log into the run's directory, and pass progress to the monitor.

    Raises: StoreError when the log cannot be written.
    """
    root = logging.getLogger("splitbrain")
    progress = logging.getLogger("splitbrain.progress")
    try:
        log = _RunLog(run.log_path)
    except OSError as error:
        message = f"cannot write {run.log_path}: {error.strerror}"
        raise StoreError(message, advice="choose another directory with --store") from error

    log.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    handler = _ProgressHandler(monitor)
    root.addHandler(log)
    progress.addHandler(handler)
    previous_level = root.level
    previous_propagate = root.propagate
    root.setLevel(logging.INFO)
    root.propagate = False
    try:
        yield
    finally:
        progress.removeHandler(handler)
        root.removeHandler(log)
        root.setLevel(previous_level)
        root.propagate = previous_propagate
        log.close()
