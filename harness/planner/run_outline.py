"""The decisions about a run from which its plan is then worked out."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from splitbrain.planner.fault_kinds import FaultKind
from splitbrain.planner.profiles import Profile


@dataclass(frozen=True, slots=True, kw_only=True)
class RunSort:
    """What follows from a run's place in the hunt. `rotation.py` decides it."""

    profile: Profile
    """What the clients do, and which faults go with that."""
    preferred_workloads: tuple[str, ...]
    is_faultless: bool = False
    is_short: bool
    """Whether the run is there to find the data files, and so gets the shortest load."""
    is_early: bool
    """Whether the run is among the first, which keep the usual nodes and parameters."""
    draws_all_options: bool
    """Whether every option of the system is drawn, since some bugs need several together.
    Otherwise each option keeps its default half of the time."""
    prefers_fewest_clients: bool
    fill_number: int
    """For a run that fills the system with data, its number among such runs, from 1."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOutline:
    """The sort of a run, and what the planner has assigned to it."""

    seed: int
    sort: RunSort
    workload: str
    is_first_of_workload: bool
    available_s: float
    """The time into which the run should fit."""
    avoided: Collection[str]
    """The effects of faults that the run should go without, so as not to repeat a finding."""
    survey_kind: FaultKind | None
    """The kind of fault for a *survey*, which takes each node down in turn to learn whether one
    leads. It is None if the run has no survey."""

    @property
    def profile(self) -> Profile:
        return self.sort.profile

    @property
    def has_survey(self) -> bool:
        return self.survey_kind is not None
