"""The input of `judge_run`, which turns evidence into verdicts and an overall result.

A case is a run that has just ended, a stored run, or a history file. A stored run may have lost
files since it was made. The last three fields keep that loss from making it look valid.
"""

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
    """A run or a history file that is to be judged."""

    label: str
    """A name for people, such as "raft register" or the file's name."""
    path: Path
    """The run directory, or the history file."""
    evidence: Evidence = field(default_factory=Evidence)
    plan: Plan | None = None
    schedule: Schedule | None = None
    failure: str | None = None
    """The error, if the harness itself failed."""
    refused: bool = False
    """Whether `failure` is a usage error: something unsupported was requested."""
    interrupted: bool = False
    notes: tuple[str, ...] = ()
    """Remarks for the report, such as what was assumed about a file."""
    has_ended: bool = True
    """False if the journal lacks the last phases."""
    verdicts: Mapping[str, Verdict] = field(default_factory=dict)
    """The verdicts that are known without running a checker, such as the stored ones."""
    runs_only_some_checkers: bool = False
    """Whether only some checkers are asked, as with `--checker`. The harness then adds no
    verdicts of its own for lost checkers or failed plug-ins."""
    earlier_verdicts: Mapping[str, Verdict] = field(default_factory=dict)
    """The stored verdicts, if the same checkers now run again with the same options. Their
    anomalies are kept if the run has lost files, which may have held the proof."""
    lost_checkers: Mapping[str, MissingEvidence] = field(default_factory=dict)
    """The checkers of a stored run that are missing from checkers.json."""
    also_missing: tuple[MissingEvidence, ...] = ()
    """What a stored run has lost, though its evidence does not show that."""

    @cached_property
    def missing(self) -> tuple[MissingEvidence, ...]:
        """All evidence that is missing."""
        return (*missing_evidence(self.evidence), *self.also_missing)
