"""What the player of a script needs from the preparation of its run.

A test within `splitbrain.start` runs outside the run, and sends it steps such as "kill n1". The
*player* is the part of the run that performs them. It takes each step, wrapped in a `Call`, from a
`CallSource`, and returns an `Answer`. The step `End` finishes the script.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from splitbrain.core.cluster import Cluster
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Fault
from splitbrain.core.generator import Invocation
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operating import SpecChanges
from splitbrain.core.script import (
    Answer,
    Call,
    CheckpointResult,
    ClusterDescription,
    read_history_resets,
)
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.controller.hosts import Specs


class CallSource(Protocol):
    """Where the steps come from: a running test, or a stored script.

    Its methods raise EOFError if there will be no more steps, although `End` has not come.
    """

    is_live: bool
    """Whether a test sees each answer, and so can react to a step that has failed."""
    folder: Path | None
    """The folder that the test shares with the run; None if there is no test."""

    @property
    def is_awaiting_call(self) -> bool:
        """Whether the run is waiting in `next_call` just now."""

    def configure(self, specs: Specs) -> SpecChanges:
        """Return how the test changes the daemons, before they start."""

    def begin(self, cluster: ClusterDescription) -> None:
        """Announce that the system is ready for the first step."""

    def next_call(self, timeout_s: float | None) -> Call | None:
        """Return the next step, or None if it has not come in time.

        It may come before earlier ones are answered, if the test has several threads.
        """

    def answer(self, answer: Answer) -> None:
        """Pass on what came of a step."""


class KeyNames(Protocol):
    """Gives a test unused keys on a system that has data of earlier runs."""

    def rename_operation(self, operation: Invocation) -> Invocation:
        """Return an operation with the keys that the system sees."""

    def restore_result(self, f: str, result: Value) -> Value:
        """Return a result with the keys that the test knows."""


@dataclass(frozen=True, slots=True)
class PartEvidence:
    """The evidence about one test of a shared cluster (`part_reader.py`)."""

    own: Evidence
    in_context: Evidence | None
    """The same with earlier operations on its keys; None if too many of them matter."""
    read_whole: Callable[[Collection[Need]], Evidence]
    """Returns the evidence of the run so far, with logs and traces only if they are needed."""

    @property
    def begins_anew(self) -> bool:
        """Whether the test has begun a new history before its first operation."""
        resets_ns = read_history_resets(self.own.facts)
        return bool(resets_ns) and not (self.own.history.start_ns <= resets_ns[0]).any()

    @property
    def has_context(self) -> bool:
        """Whether earlier tests have used the keys of this one."""
        if self.begins_anew:
            return False
        return self.in_context is None or len(self.in_context.history) > len(self.own.history)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScriptSetting:
    """The extra inputs of a run that follows a script, kept in its `Experiment`."""

    source: CallSource
    find_nemesis: Callable[[Fault, Testbed, Cluster], Nemesis]
    """Returns the nemesis for a fault. Raises: UsageError if the fault cannot be injected here."""
    judge_part: Callable[[PartEvidence], CheckpointResult]
    """Runs the run's checkers after a test of a shared cluster."""
    find_anomaly: Callable[[Evidence], Anomaly | None]
    """Runs those of them that judge data or logs, on other evidence than the run's."""
    key_names: KeyNames | None = None
    """None if the test's keys reach the system unchanged."""
