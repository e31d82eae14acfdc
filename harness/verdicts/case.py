"""What `judge_run` is told about a run or a history file."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import Schedule
from splitbrain.core.missing_evidence import MissingEvidence, missing_evidence
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Verdict


@dataclass(frozen=True, kw_only=True)
class Case:
    """A run or a history file that is to be judged. Undescribed fields are as in `RunResult`."""

    label: str
    path: Path
    evidence: Evidence = field(default_factory=Evidence)
    plan: Plan | None = None
    schedule: Schedule | None = None
    failure: str | None = None
    refused: bool = False
    interrupted: bool = False
    notes: tuple[str, ...] = ()
    has_ended: bool = True
    """False if the journal lacks the last phases."""
    verdicts: Mapping[str, Verdict] = field(default_factory=dict)
    """The verdicts that are known without running a checker, such as the stored ones."""
    runs_only_some_checkers: bool = False
    """Whether only some checkers are asked, as with `--checker`. Then no verdict is added."""
    earlier_verdicts: Mapping[str, Verdict] = field(default_factory=dict)
    """The stored verdicts, if the same checkers now run again with the same options."""
    lost_checkers: Mapping[str, MissingEvidence] = field(default_factory=dict)
    """The checkers of a stored run that are missing from checkers.json."""
    also_missing: tuple[MissingEvidence, ...] = ()
    """What a stored run has lost, though its evidence does not show that."""

    @cached_property
    def missing(self) -> tuple[MissingEvidence, ...]:
        """All evidence that is missing."""
        return (*missing_evidence(self.evidence), *self.also_missing)
