"""What shrinking returns to a hunt: the smallest run of a finding that it could find."""

from dataclasses import dataclass, field
from pathlib import Path

from splitbrain.core.findings import Needs
from splitbrain.core.run import Plan
from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.store.run_copy import RunCopy


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredFailure:
    """A failing run in the store, shrunk if possible."""

    plan: Plan
    """The smallest plan that fails."""
    path: Path
    """The directory of that plan's run."""
    copies: tuple[RunCopy, ...] = ()
    """Runs that are still to be written to the store, the smallest last."""
    counts: dict[str, tuple[int, int]] = field(default_factory=dict)
    """For "faults", and for exact runs "operations" and "nodes", the numbers before and after."""
    needs: Needs | None = None
    incident: Incident | None = None
    """How the finding shows in the shrunk run."""
    other_failures: tuple[Path, ...] = ()
    """The stored runs in which a candidate failed in another way."""
    why_not: str | None = None
    """Why it was not shrunk."""
    interrupted: bool = False
