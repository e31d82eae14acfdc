"""Decides which sort of run comes next in a hunt, from the number of that run.

If the system may elect leaders, every other run is a *chain run*, which only makes one leader after
another fail. Chain runs form one series, and the other runs another. A run's *turn* is its place in
its series:

    run number            1  2  3  4  5  6
    turn of a chain run   1     2     3
    turn of another run      1     2     3

If the system does not report its leader, only every third run is a chain run.

At regular turns, one of the other runs *fills* the system with large values. The rest are
*ordinary*. Once the user has accepted a finding, some runs of either series are replaced by runs
without faults. Run numbers continue from earlier hunts in the same store.

A *profile* says what the clients of a run do, and which faults go with that.
"""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.search.planner import filling
from splitbrain.search.planner.fault_kinds import FaultKind
from splitbrain.search.planner.hunt_settings import HuntSettings
from splitbrain.search.planner.profile_chooser import ProfileChooser
from splitbrain.search.planner.profiles import LIGHT, SLOW_FAILOVER_S, Profile
from splitbrain.search.planner.run_outline import RunSort
from splitbrain.search.planner.workload_turns import REGISTER

EARLY_TURNS = 16
"""How many of the first turns keep the usual nodes and parameters. Most bugs need no others."""
FAULTLESS_EVERY = 8
"""Once a finding is accepted, one run in this many has no faults, beginning with the second. During
faults, a bug that needs none may look like the accepted finding."""
FAULTLESS_IF_ALL_AVOIDED = 2
"""Replaces `FAULTLESS_EVERY` if each kind of fault in the hunt is needed by an accepted finding.
Any run with faults may then repeat such a finding, so more runs go without faults."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """The order of the runs of one hunt."""

    hunt: HuntSettings
    runs_before_hunt: int
    faultless_every: int | None
    """One run in this many has no faults; None if there are no such runs."""
    has_short_first_run: bool
    """Whether the first run is a short one that finds the data files. Disk faults and crashes at
    file operations cannot be planned until those are known."""

    def choose_sort(self, run_number: int, profiles: ProfileChooser) -> RunSort:
        """Return the sort of a run: without faults, or else a chain, a fill or an ordinary one."""
        sort = self._choose_by_series(run_number, profiles)
        return replace(sort, is_short=run_number == 1 and self.has_short_first_run)

    def _choose_by_series(self, run_number: int, profiles: ProfileChooser) -> RunSort:
        if self._is_faultless(run_number):
            # Such a run belongs to neither series, so its number serves as its turn.
            return replace(self._make_sort(LIGHT, turn=run_number), is_faultless=True)

        # `chain_runs` counts the chain runs up to and including this run. With a share of 0.5 it is
        # 1, 1, 2, 2 for the runs 1 to 4. A run is a chain run if the count rises with it.
        chain_share = self.hunt.weights.chain_share if profiles.list_chain_kinds() else 0
        chain_runs = math.ceil(run_number * chain_share)
        earlier_chain_runs = math.ceil((run_number - 1) * chain_share)
        if chain_runs > earlier_chain_runs:
            return self._make_sort(profiles.choose_for_chains(chain_runs), turn=chain_runs)

        # Likewise, a run is a fill if the count of fills rises with its turn.
        turn = run_number - chain_runs
        fills = self._count_fills_until(turn)
        if fills > self._count_fills_until(turn - 1):
            return self._make_sort(filling.choose_fill_profile(fills), turn)

        # The count of ordinary runs selects the profile. Without peers, a short first run has
        # hardly any useful fault. So it is not counted, and gets the same number as the next.
        ordinary_runs = turn - fills
        if self.has_short_first_run and not self.hunt.has_peers:
            ordinary_runs -= 1
        return self._make_sort(profiles.choose_ordinary(max(1, ordinary_runs)), turn)

    def _make_sort(self, profile: Profile, turn: int) -> RunSort:
        is_first_ordinary = turn == 1 and not profile.has_chains
        return RunSort(
            profile=profile,
            # The register workload comes first, since it has the strictest checker.
            preferred_workloads=(REGISTER,) if is_first_ordinary else profile.workloads,
            is_early=turn <= EARLY_TURNS,
            # Some bugs need several of the system's options together, so every other turn draws
            # them all. Otherwise each option keeps its default half of the time.
            draws_all_options=profile.leaves_follower_far_behind or turn % 2 == 1,
            prefers_fewest_clients=self._is_turn_of_fewest_clients(turn),
            fill_number=self._count_fills_until(turn),
        )

    def _is_faultless(self, run_number: int) -> bool:
        """Return whether a run is to have no faults.

        Such runs begin with the second of this hunt, since a short hunt may have time for only one.
        """
        if self.faultless_every is None:
            return False
        second_run_of_hunt = self.runs_before_hunt + 2
        return (run_number - second_run_of_hunt) % self.faultless_every == 0

    def _count_fills_until(self, turn: int) -> int:
        """Return how many runs fill the system, up to and including the one with this turn."""
        can_fill = filling.can_fill(self.hunt.usual)
        return filling.count_fills_until(turn, has_peers=self.hunt.has_peers) if can_fill else 0

    def _is_turn_of_fewest_clients(self, turn: int) -> bool:
        # Spread such runs evenly over the ordinary ones. A share of 0.4 selects the 3rd, 5th, 8th,
        # 10th and so on.
        ordinary_runs = turn - self._count_fills_until(turn)
        share = self.hunt.weights.few_clients_share
        return int(ordinary_runs * share) > int((ordinary_runs - 1) * share)


def is_short_run_worthwhile(hunt: HuntSettings) -> bool:
    """Return whether a hunt should begin with a short run, to learn of the data files sooner.

    A system of one node has few other faults. With peers, a short run pays only if its failovers
    are over in seconds, and other clusters can test meanwhile.
    """
    if not hunt.has_peers:
        return True
    has_several_clusters = hunt.cluster_kind.keeps_hosts
    return has_several_clusters and get_failover_s(hunt.usual.system) <= SLOW_FAILOVER_S


def choose_faultless_interval(
    kinds: Sequence[FaultKind], avoided: Collection[str], *, has_accepted: bool
) -> int | None:
    """Return the interval between runs without faults; None if the hunt needs no such runs.

    avoided: the effects, such as a crash, that runs leave out so as not to repeat a finding.
    has_accepted: whether the user has accepted any finding.
    """
    if not kinds or not (has_accepted or avoided):
        return None
    if all(kind.is_avoided(avoided) for kind in kinds):
        return FAULTLESS_IF_ALL_AVOIDED
    return FAULTLESS_EVERY
