"""Episodes: groups of faults that start together, once the system has recovered from the last.

Random schedules are drawn as a series of episodes. Their lengths depend on the failover time: how
long the system needs to work again without a failed node.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Protocol

from msgspec import structs

from splitbrain.core.facts import Facts
from splitbrain.core.fault import After, At, Fault
from splitbrain.core.value import Value

_DEFAULT_FAILOVER_SHARE = 1 / 6
"""The default failover time, as a share of the recovery bound. It is small, since a restart takes
longer than a failover."""


def failover_s(facts: Mapping[str, Value], recovery_bound_s: float) -> float:
    """Return how long a failover takes by a system's facts, before the pace is applied."""
    declared = Facts(facts).failover_s
    if declared is None:
        return recovery_bound_s * _DEFAULT_FAILOVER_SHARE
    return float(declared)


@dataclass(frozen=True, slots=True, kw_only=True)
class Episode:
    """A quiet period, then a fault, and perhaps others that start with a delay after it.

    For example, a partition lasts 5 s, and a kill of 4 s has the start `After(partition.id, 2.0)`.
    The `length_s` is then 6. The episode has no time of its own until it is placed in a run:
    `at(10, 60)` gives the partition the start `At(10)`, and so the kill comes at 12 s.
    """

    quiet_s: float
    faults: tuple[Fault, ...]
    is_required: bool = False
    """Whether a run that ends before this episode has tested too little."""

    @property
    def length_s(self) -> float:
        """The time from the start of the first fault until the last one ends."""
        return max(_get_delay_s(fault) + (fault.duration_s or 0.0) for fault in self.faults)

    def at(self, start_s: float, end_s: float) -> tuple[Fault, ...]:
        """Return the faults that start before `end_s` if the first one starts at `start_s`."""
        first, *others = self.faults
        in_time = (fault for fault in others if start_s + _get_delay_s(fault) < end_s)
        return (structs.replace(first, start=At(round(start_s, 3))), *in_time)


def _get_delay_s(fault: Fault) -> float:
    """Return how long a fault waits after the one that it follows; 0 if it follows none."""
    return fault.start.delay_s if isinstance(fault.start, After) else 0.0


class Episodes(Protocol):
    """The source of a run's episodes."""

    def __iter__(self) -> Iterator[Episode]:
        """Yield episodes for as long as they are asked for; the required ones come first."""

    def draw_extra_episode(self, number: int, kind: str | None) -> Episode | None:
        """Return a long, mild fault for a run that tested too little, if there is one.

        number: counts these extra episodes from 1; each is longer than the one before.
        kind: the kind of fault, or None for any.
        """
