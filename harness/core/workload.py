"""A workload: what clients do, in which phases, and what is checked afterwards."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Protocol, TypeAlias, runtime_checkable

from splitbrain.core.client import ClientFactory
from splitbrain.core.cluster import Cluster
from splitbrain.core.generator import Generator
from splitbrain.core.operation import Vocabulary
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker


@dataclass(frozen=True, slots=True, kw_only=True)
class Floor:
    """How many operations must have succeeded for a valid verdict."""

    during: int = 1
    """In the main phase, while at least one fault was active (if any was)."""
    after: int = 1
    """In the final phase."""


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
    """Those of the vocabulary that the system supports, None for all; see `DoesWithout`."""
    reads_all_everywhere: bool = False
    """Whether final reads that go to every node do so for all keys, not only for the last ones."""
    contended: bool = False
    """Whether several workers of each node share a key, and start operations together."""


MOST_CONTENDERS = 18
"""Contention puts no more workers on one key: the search for a linearization grows exponentially
with the operations that are under way at once, and with 50 it does not end."""

CONTENTION = "contention"
"""The fact of a run whose guarantee is about concurrency: what it means if no operations overlap.
With `CONTENTION_REQUIRED` the run is unknown. With `CONTENTION_EXPECTED` it only gets a warning,
since the user has chosen the load."""
CONTENTION_REQUIRED, CONTENTION_EXPECTED = "required", "expected"


class Workload(Protocol):
    """Phases of operations over a vocabulary, and the checkers that judge them."""

    @property
    def name(self) -> str:
        """The workload's name."""

    @property
    def vocabulary(self) -> Vocabulary:
        """The operations that it uses."""

    @property
    def floor(self) -> Floor:
        """How many operations must have succeeded."""

    @property
    def facts(self) -> Mapping[str, Value]:
        """Facts for the checkers, such as "initial"."""

    def setup(self, load: Load) -> Generator | None:
        """Return the operations before the faults begin, or None."""

    def main(self, load: Load) -> Generator:
        """Return the operations while faults are injected; ends within the load's time limit."""

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return the operations after all faults are healed. keys: those used, by first use."""

    def checkers(self, load: Load) -> Sequence[Checker]:
        """Return the checkers of the history."""


def known_facts(system: Mapping[str, Value], workload: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the facts of a system and a workload; the workload's take precedence.

    A null of the workload does not override the system, whose keys may have another initial value.
    """
    declared = {name: value for name, value in workload.items() if value is not None}
    return {**workload, **system, **declared}


Drawable: TypeAlias = Mapping[str, Sequence[Value]]
"""Values to try, by the name of what they are values of."""


@runtime_checkable
class DeclaresDrawableParameters(Protocol):
    """Optional: declare parameters that may vary between runs without changing a guarantee.

    A search for defects draws them: what takes many reads of few keys never happens with few reads.
    """

    @property
    def drawable_parameters(self) -> Drawable:
        """Values to try, by the parameter's name; all combinations must be valid."""


@runtime_checkable
class ChecksLevels(Protocol):
    """Optional: support checks for several levels of consistency."""

    @property
    def level_parameter(self) -> str | None:
        """The parameter that selects the level; None: there is only one way to check."""

    def level(self, load: Load) -> str | None:
        """Return the level that a load is checked for; None: the checker chooses."""


@runtime_checkable
class BringsClients(Protocol):
    """Optional: perform the operations with clients of its own, whatever the system is.

    They may succeed while the system is down, so the checker `recovery` is left out.
    """

    def precheck(self, load: Load, cluster: Cluster) -> None:
        """Check the parameters before there are hosts. Raises: UsageError."""

    def before_up(self, cluster: Cluster) -> None:
        """Configure the cluster, which is about to come up."""

    def clients(self, load: Load, cluster: Cluster) -> AbstractContextManager[ClientFactory]:
        """Provide clients, from when the hosts are up until the run ends."""


@runtime_checkable
class DoesWithout(Protocol):
    """Optional: work without some operations if the system does not support them."""

    @property
    def optional(self) -> frozenset[str]:
        """The names of these operations; all others of the vocabulary are required."""
