"""What the sweep asks of the process of one try, and what that answers."""

from dataclasses import dataclass

from splitbrain.core.errors import WaitTimeoutError
from splitbrain.engine.store.sweep_file import Try
from splitbrain.search.sweep.kind import Probe
from splitbrain.user_code.tracebacks import brief_error_text

LEAST_PATIENCE_S = 120.0


@dataclass(frozen=True, slots=True)
class Job:
    """What a process does with the test, in one try."""

    probe: Probe
    patience_s: float
    """The test hangs if it takes no step for this long."""
    has_fault: bool = False
    runs_again: bool = False
    """Whether a second round follows: without a fault always, and else if the judge needs it."""
    has_attempt: bool = False
    """Whether the test is known to have an `attempt` block."""
    keeps: bool = False
    """Whether the process and its cluster stay for another job, if this one passes."""


@dataclass(frozen=True, slots=True)
class Testimony:
    """How a job has ended."""

    result: Try
    """Without a fault, the outcome is SURVIVED if the test has passed."""
    recording: object = None
    has_attempt: bool = False
    cluster_count: int = 0
    refusal: str | None = None
    """Why the probe cannot work on this cluster."""
    has_other_id: bool = False
    """Whether the test has another id in each session, as with a random parameter."""
    is_kept: bool = False
    """Whether its process and its cluster wait for another job."""
    why_not_kept: str = ""
    """Why its cluster was ended, although the job has passed and asked to keep it."""


def describe_error(error: BaseException) -> str:
    """Return the first line of an exception, with its class unless that says nothing."""
    return brief_error_text(error, plain=(AssertionError, WaitTimeoutError))
