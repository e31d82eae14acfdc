"""What a workload is given, and the values that it declares."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.value import Value


@dataclass(frozen=True, slots=True, kw_only=True)
class Floor:
    """How many operations must have succeeded for a valid verdict."""

    during: int = 1
    """The minimum in the main phase, while at least one fault was active (if any was)."""
    after: int = 1
    """The minimum in the final phase."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """The load to put on the system."""

    seed: int
    nodes: tuple[str, ...]
    concurrency: int
    """Number of client workers."""
    time_limit_s: float
    """Length of the main phase."""
    rate_hz: float | None = None
    """Total operations per second, None for the workload's default."""
    params: Mapping[str, Value] = field(default_factory=dict)
    """The workload's parameters, by name."""
    functions: frozenset[str] | None = None
    """The functions that the system supports; None for all. See `Workload.optional`."""
    reads_all_everywhere: bool = False
    """Whether final reads that go to every node do so for all keys, not only for the last ones."""
    contended: bool = True
    """Whether several workers of each node share a key, and start operations together."""
    first_unique: int = 1
    """Where unique values begin: above those of earlier runs, if their data is still there."""
    fill_bytes: int = 0
    """How many bytes the run is to write in order to fill the store; 0 in ordinary runs."""
    kept_keys: int = 0
    """How many keys get a few operations at first and none later, so that their data gets old."""

    # Every load does all this. The names are for users' workloads that ask.
    uses_old_keys = checks_convergence = checks_final_state = accepts_fencing = True


KEPT_KEYS = 12
"""The `Load.kept_keys` of a run with upgrades."""

MOST_CONTENDERS = 18
"""The most workers that share one key. The search for a linearization grows exponentially with the
number of concurrent operations, and with 50 it does not end."""

CONTENTION = "contention"
"""The name of a fact of runs whose guarantee can be tested only by overlapping operations. Its
value says how to judge the run if none overlapped. With `CONTENTION_REQUIRED` the run is unknown.
With `CONTENTION_EXPECTED` it only gets a warning, since the user has chosen the load."""
CONTENTION_REQUIRED = "required"
CONTENTION_EXPECTED = "expected"


def merge_facts(system: Mapping[str, Value], workload: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the facts of a system and a workload; the workload's take precedence.

    The exception is a fact that the workload sets to None. For example, if the workload says that
    keys start as None, and the system that they start as 0, the system's value is used.
    """
    declared = {name: value for name, value in workload.items() if value is not None}
    # Later entries win, so the workload's nulls remain only where the system has no such fact.
    return {**workload, **system, **declared}


Drawable = Mapping[str, Sequence[Value]]
"""The values that a hunt may try, by the name of the option or parameter."""
