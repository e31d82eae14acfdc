"""What it means for a run when users' code fails.

    what fails                                 the run                           exit code
    anything before the load                   ends                              254
    a nemesis, during the load                 misses the fault, and goes on     2
    a system or workload hangs, after set-up   ends                              2
    a system or workload fails otherwise       ends                              254

Exit code 254 means a usage error, and 2 an unknown verdict. A call that hangs once the load has
begun may be waiting for a node that a fault has hit, so it is not treated as a usage error. In
every case the faults are healed and the history is judged, and an anomaly gives exit code 1. Each
failure is recorded in the journal, so that checking the stored run again does not find it valid.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from splitbrain.core.errors import PluginError, PluginTimeoutError
from splitbrain.core.rules import Rule
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.run_journal import RunJournal
from splitbrain.user_code.calls import supervision
from splitbrain.user_code.tracebacks import definition_location

logger = logging.getLogger(__name__)

UNFINISHED_S = 2.0
"""At the end of a run, a call that has been running for longer than this causes a warning. A more
recent call may just be the last routine query for the leader."""


@dataclass(slots=True, kw_only=True)
class PluginFailures:
    """The failures of users' code in one run; any thread may add one."""

    records: RunJournal
    say: Callable[[str], None]
    has_load_begun: Callable[[], bool]
    """Returns whether the load has begun."""
    fatal_error: PluginError | None = None
    """The first failure that ends the run."""
    usage_error: PluginError | None = None
    """The first failure that counts as a usage error, with exit code 254."""
    _recorded_texts: set[str] = field(default_factory=set)
    _has_hung: bool = False
    _is_closed: bool = False

    @property
    def has_failures(self) -> bool:
        return bool(self._recorded_texts)

    @property
    def ends_load(self) -> bool:
        """Whether the load must end now.

        A nemesis that hangs is not fatal, but ends the load too: its next faults would also hang.
        """
        return self.fatal_error is not None or self._has_hung

    def add(self, error: PluginError, *, is_fatal: bool = False) -> None:
        """Record a failure once. is_fatal: the run could not go on after it."""
        if self._is_closed:
            return
        is_hang = isinstance(error, PluginTimeoutError)
        self._has_hung |= is_hang
        only_misses_fault = error.role == "nemesis" and self.has_load_begun()
        if is_fatal or not only_misses_fault:
            self.fatal_error = self.fatal_error or error
            may_be_caused_by_fault = is_hang and self.has_load_begun()
            if not may_be_caused_by_fault:
                self.usage_error = self.usage_error or error

        if (text := one_line(error)) not in self._recorded_texts:
            self._recorded_texts.add(text)
            if error.__cause__ is not None:
                logger.info("the traceback of: %s", text, exc_info=error.__cause__)
            self.records.note_rule(Rule.FAILED_PLUGIN.record(text))

    def raise_if_fatal(self) -> None:
        """Raise the fatal failure again, if any, in case other code caught it the first time."""
        if self.fatal_error is not None:
            raise self.fatal_error

    def warn_of_unfinished_calls(self) -> None:
        """Name the calls that nobody waits for and that have not reached their time limit yet."""
        now_s = time.monotonic()
        calls = supervision().in_progress.copy()
        overdue_calls = {
            call_name: function
            for call_name, function, began_s in calls
            if now_s - began_s > UNFINISHED_S
        }
        for call_name, function in overdue_calls.items():
            text = f"{call_name} has not returned yet ({definition_location(function)})"
            self.records.note("warning", text)
            self.say(f"warning: {text}")

    def close(self) -> None:
        """Ignore the calls that fail from now on, since the journal is about to be closed."""
        self._is_closed = True
