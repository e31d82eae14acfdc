"""Keeps the runs in which a candidate fails in another way, since they show a second finding."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.findings.matching import is_same_finding
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.shrinking.attempt_outcome import Attempt


@dataclass(kw_only=True)
class OtherFailures:
    """Copies the first run of each further finding to the store."""

    seen: list[Incident]
    """The failures that are known already; initially those of the run that is being shrunk."""
    store: Path
    report: Callable[[Path], None]
    """Called with the path of each run that is kept."""

    def keep(self, attempt: Attempt, copy: Path | None = None) -> None:
        """Store the run of an attempt if it has a failure that no earlier run had.

        copy: where the store has that run already.
        """
        new = [
            incident
            for incident in attempt.others
            if not any(is_same_finding(incident, old) for old in self.seen)
        ]
        if new and attempt.path is not None:
            self.seen += new
            self.report(copy or RunCopy.of(attempt.path).write_to(self.store))
