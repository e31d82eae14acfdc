"""A row of the checkers' benchmark."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from splitbrain.core.evidence import Evidence
from splitbrain.core.verdict import Checker

OtherChecker = Callable[[Evidence], tuple[float, str]]
"""Judges the same evidence; returns its own seconds and its answer."""


@dataclass(frozen=True, slots=True)
class Case:
    """The shape of a history."""

    size: int
    concurrency: int = 10
    crashed: float = 0.0
    """Share of writes with an unknown outcome."""
    keys: int = 1
    broken: bool = False
    """It has an anomaly."""
    compared: bool = False
    """The other checker gets it as well."""

    def of_size(self, size: int) -> Case:
        """Return the same shape in another size."""
        return replace(self, size=size, compared=False)


@dataclass(frozen=True, slots=True)
class Row:
    """A checker with the histories that it is measured on."""

    name: str
    checker: Checker
    make: Callable[[Case], Evidence]
    """Returns the evidence of a case, always the same."""
    cases: tuple[Case, ...]
    other: OtherChecker | None = None

    def warm_up(self) -> None:
        """Judge a short history, so that everything is imported before the measurement."""
        self.checker.check(self.make(Case(200, 5, keys=3)))


def sizes(concurrency: int = 10, *, keys: int = 1, broken: bool = False) -> tuple[Case, ...]:
    """Return a case for each usual size."""
    return tuple(
        Case(size, concurrency, keys=keys, broken=broken) for size in (10_000, 100_000, 1_000_000)
    )
