"""The part of a `Hunt` that its rechecks, experiments and write-ups use.

Rechecks retest the findings of earlier hunts. Experiments are further runs that show which faults a
finding needs.

`hunt.py` imports those modules, so they depend on this protocol instead of on the class.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.grouping import Finding, Findings
from splitbrain.engine.findings.incidents import Incident
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs.hosts.attached_service import UnfitService


class HuntState(Protocol):
    """A hunt under way."""

    store: Path
    findings: Findings
    counts: Counter[Status]
    """How many runs were valid, unknown and invalid."""
    limit_s: float | None
    """The time limit of the whole hunt, if it has one."""
    interrupted: bool
    unfit_service: UnfitService | None
    """Set once a service under `--attach` has not recovered. No run is made after that."""
    pool: Pool | None
    """The workers for runs on real nodes, if the hunt has such runs."""

    @property
    def say(self) -> Callable[[str], None]:
        """Takes a line that the user should see at once."""

    @property
    def used_s(self) -> float:
        """How much of the time limit is used up."""

    def is_late(self) -> bool:
        """Return whether time is so short that unfinished runs must be stopped."""

    def add_stored_run(
        self, path: Path, plan: Plan | None = None
    ) -> Sequence[tuple[Incident, Finding]]:
        """Count a failing run of an experiment, and return each incident with its finding.

        An incident is a group of anomalies in one run that seem to have the same cause.
        """
