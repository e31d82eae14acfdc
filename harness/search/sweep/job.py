"""What the sweep asks of the process of one try, and what that answers."""

from dataclasses import dataclass

from splitbrain.core.errors import WaitTimeoutError
from splitbrain.engine.store.sweep_file import Try
from splitbrain.search.sweep.kind import Probe
from splitbrain.user_code.tracebacks import brief_error_text


@dataclass(frozen=True, slots=True)
class Job:
    """What one process does with the test."""

    probe: Probe
    patience_s: float
    """The test hangs if it takes no step for this long."""
    has_fault: bool = False
    runs_again: bool = False
    """Whether a second round follows: without a fault always, and else if the judge needs it."""
    has_attempt: bool = False
    """Whether the test is known to have an `attempt` block."""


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


def describe_error(error: BaseException) -> str:
    """Return the first line of an exception, with its class unless that says nothing."""
    return brief_error_text(error, plain=(AssertionError, WaitTimeoutError))
