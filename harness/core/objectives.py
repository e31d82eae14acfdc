"""Objectives: the limits on failures, outages, latency and throughput that a user requires."""

import math
from collections.abc import Mapping
from typing import Any, Literal, TypedDict

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean

OBJECTIVES = "load_objectives"
"""The name of the fact that lists the objectives for the whole load."""
REQUESTED = "requested_objectives"
"""The name of the fact with those of them that were given for this run, and not by its system."""
SMALL_SAMPLES_WARN = "small_samples_warn"
"""The name of a fact beside `REQUESTED`. Runs of 0.10.0 lack it, and stay unknown if too few
requests have met such an objective."""
RESULTS = "objectives"
"""The name of the statistic in which the checker `availability` lists each `ObjectiveResult`."""
PERCENTILES = {"p50_ms": 50, "p95_ms": 95, "p99_ms": 99}


class Objectives(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, repr_omit_defaults=True
):
    """Limits that the service must keep, also during faults. A run that misses one is invalid.

    Times are for plain hardware, and are multiplied by the cluster's pace.
    Raises: UsageError if there is no limit, or one that makes no sense.
    """

    max_failed: int | None = None
    """How many requests may fail or have an unknown outcome."""
    min_success_share: float | None = None
    """The share of requests that must succeed, up to 1."""
    max_outage_s: float | None = None
    """For how long clients may try without any success."""
    p50_ms: float | None = None
    """The highest median latency. Failures count with the time that they took; for a request
    without an answer, that is only a lower bound."""
    p95_ms: float | None = None
    p99_ms: float | None = None
    min_throughput_share: float | None = None
    """The least successes per second, as a share of those before the first fault."""
    f: str | None = None
    """If set, only operations of this name count."""

    def __post_init__(self) -> None:
        if not self.limits:
            raise UsageError("the objectives have no limit", advice="set one, such as max_failed=0")
        if not isinstance(self.f, str | None):
            raise UsageError(f"f must be the name of an operation, not {self.f!r}")
        for name, limit in self.limits.items():
            _require_limit(name, limit)

    @property
    def limits(self) -> dict[str, Any]:
        """The limits that are set, by name."""
        values = msgspec.structs.asdict(self)
        return {name: value for name, value in values.items() if name != "f" and value is not None}


class ObjectiveArguments(TypedDict, total=False):
    """The fields of `Objectives` as keyword arguments, for editors and type checkers."""

    max_failed: int | None
    min_success_share: float | None
    max_outage_s: float | None
    p50_ms: float | None
    p95_ms: float | None
    p99_ms: float | None
    min_throughput_share: float | None
    f: str | None


Attainment = Literal["missed", "unknown", "not-applied", "met"]


class ObjectiveResult(msgspec.Struct, frozen=True, kw_only=True):
    """One limit, and what was measured for it."""

    name: str
    limit: int | float
    """Multiplied by the pace, if it is a time."""
    measured: int | float | None
    status: Attainment
    f: str | None = None
    block: str | None = None
    """The line of the test that required it; None for the whole load."""


def parse_objectives(values: Mapping[str, Any]) -> Objectives:
    """Return the objectives with these fields. Raises: UsageError."""
    for name in values:
        if name not in Objectives.__struct_fields__:
            hint = did_you_mean(name, Objectives.__struct_fields__)
            raise UsageError(f"there is no objective {name!r}; {hint}")
    return Objectives(**values)


def add_objective_values(weaker: Mapping[str, Any], stronger: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields from two sources, such as a settings file and the command line.

    Limits add up, and the stronger source replaces only a limit of the same name.
    Raises: UsageError if the two are for different operations, so that one would change meaning.
    """
    if weaker and stronger and weaker.get("f") != stronger.get("f"):
        first, second = (values.get("f") or "all operations" for values in (weaker, stronger))
        raise UsageError(
            f"objectives for {second} cannot be added to those that are set for {first}",
            advice="give both the same f, or declare one as the system's `objectives`",
        )
    return {**weaker, **stronger}


def combine_objectives(of_system: Objectives | None, of_run: Objectives | None) -> list[Objectives]:
    """Return the objectives of a load. A limit of the run replaces the same one of the system."""
    if of_system is not None and of_run is not None and of_system.f == of_run.f:
        return [msgspec.structs.replace(of_system, **of_run.limits)]
    return [objectives for objectives in (of_system, of_run) if objectives is not None]


def _require_limit(name: str, limit: object) -> None:
    # Anything but a number becomes NaN, which fails each of the tests below.
    number = limit if isinstance(limit, int | float) and not isinstance(limit, bool) else math.nan
    if name == "max_failed":
        wanted = "a whole number from 0 on"
        fits = isinstance(number, int) and number >= 0
    elif name.endswith("_share"):
        wanted = "above 0 and at most 1"
        fits = 0 < number <= 1
    else:
        wanted = "a number above 0"
        fits = 0 < number < math.inf
    if not fits:
        raise UsageError(f"the objective {name} must be {wanted}, not {limit!r}")
