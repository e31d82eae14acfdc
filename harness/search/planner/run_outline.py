"""The decisions about one run of a hunt, from which its plan is then worked out.

A hunt takes turns between sorts of run, such as those that make one leader after another fail, and
those that fill the system with data. A run's number first decides its `RunSort`. The planner then
adds a workload and the available time, which gives its `RunOutline`.
"""

from collections.abc import Collection
from dataclasses import dataclass

from splitbrain.search.planner.fault_kinds import FaultKind
from splitbrain.search.planner.profiles import Profile


@dataclass(frozen=True, slots=True, kw_only=True)
class RunSort:
    """What follows from a run's place in the hunt. `rotation.py` decides it."""

    profile: Profile
    """What the clients do, and which faults go with that."""
    preferred_workloads: tuple[str, ...]
    """Those of the profile, or at first the register workload, whose checker is the strictest."""
    is_faultless: bool = False
    """Whether the run has no faults. During faults, a bug that needs none may be mistaken for a
    finding that the user has accepted."""
    is_short: bool = False
    """Whether this is a first run with the shortest load, which shows where the system keeps its
    data files. Faults of those files cannot be planned until then."""
    is_early: bool
    """Whether the run is among the first, which keep the usual nodes and parameters."""
    draws_all_options: bool
    """Whether every option of the system is drawn, since some bugs need several together.
    Otherwise each option keeps its default half of the time."""
    prefers_fewest_clients: bool
    """Whether the run should have few clients. With many, what a race has left is soon
    overwritten."""
    fill_number: int
    """For a run that fills the system with data, its number among such runs, from 1. Their
    lengths vary with that number."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOutline:
    """The sort of a run, and what the planner has assigned to it."""

    seed: int
    sort: RunSort
    workload: str
    is_first_of_workload: bool
    """Whether this is the first run that is planned with this workload."""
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
