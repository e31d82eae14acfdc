"""Records why a run failed, and lets it go on to heal, collect evidence and tear down.

A failure comes from the harness or the cluster, from users' code, or from a store that cannot be
written. If there are several, the first of them in this order is reported.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from splitbrain.core.errors import ERRORS_AND_EXITS, HarnessError, InterruptedRunError
from splitbrain.core.journal import INTERRUPTED
from splitbrain.core.run import Monitor
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.plugin_failures import PluginFailures
from splitbrain.engine.controller.run_journal import RunJournal
from splitbrain.user_code.calls import as_plugin_error
from splitbrain.user_code.tracebacks import located_error

logger = logging.getLogger(__name__)


class RunFailures:
    """The failures of one run.

    has_load_begun: returns whether the load has begun.
    """

    def __init__(
        self,
        records: RunJournal,
        monitor: Monitor,
        control: Control,
        *,
        has_load_begun: Callable[[], bool],
    ) -> None:
        self._records = records
        self._monitor = monitor
        self._control = control
        self.error: HarnessError | None = None
        """The first failure of the harness or the cluster."""
        self.plugins = PluginFailures(
            records=records, say=monitor.message, has_load_begun=has_load_begun
        )

    @contextmanager
    def catching_errors(self) -> Iterator[None]:
        """Record an exception and continue, so that the evidence so far is still checked."""
        try:
            yield
        except InterruptedRunError as error:  # a call into users' code was given up
            self.note_interruption(error)
        except ERRORS_AND_EXITS as error:  # also SystemExit, but not KeyboardInterrupt
            if (plugin_error := as_plugin_error(error)) is not None:
                self.plugins.add(plugin_error, is_fatal=True)
            elif isinstance(error, HarnessError):
                logger.exception("the run failed")
                self.add(error)
            else:
                logger.exception("the harness failed")
                self.add(HarnessError(one_line(located_error(error))))

    def add(self, error: HarnessError) -> None:
        self.error = self.error or error
        self._records.note("error", str(error))

    def note_interruption(self, error: InterruptedRunError) -> None:
        logger.info("interrupted: %s", error)
        self._records.note("warning", f"interrupted: {error}")
        # Show the message only if it differs from the reason for which the run was told to stop.
        if str(error) != self._control.reason:
            self._monitor.message(str(error))

    def explain_early_end(self) -> str | None:
        """Return why the run cannot reach its normal end, or None if it can."""
        failure = self.error or self.plugins.fatal_error or self._records.failure
        if failure is not None:
            return one_line(failure)
        return INTERRUPTED if self._control.stopped else None

    def is_cut_short(self) -> bool:
        return self.explain_early_end() is not None

    def get_reported_error(self) -> HarnessError | None:
        """Return the error to report as the run's outcome, if any.

        A plug-in that hangs during the load is not a usage error, and so is not returned here.
        """
        return self.error or self.plugins.usage_error or self._records.failure
