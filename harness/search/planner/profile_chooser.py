"""Chooses the profile of a run: the one that is due, or a substitute if that one cannot work.

A *profile* says what the clients do, and which faults go with that. Profiles take turns, each with
its share of the runs, which the hunt's `weights` set. The substitutes are:

    HEAVY     mostly writes, at the cluster's full rate
    WRITING   mostly writes, at a low rate
    LIGHT     the workload's usual mix of operations, at a low rate

A *chain* is a scenario in which several leaders fail in a row.
"""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.search.planner.fault_kinds import FaultKind, select_simplest_kinds
from splitbrain.search.planner.hunt_settings import HuntSettings
from splitbrain.search.planner.overlap_steps import IDLE_S
from splitbrain.search.planner.profiles import (
    CHAIN_PROFILES,
    CRASH_CHAINS,
    HEAVY,
    LIGHT,
    LIGHT_RATE_HZ,
    RACING_TRANSACTIONS,
    WRITING,
    Profile,
    choose_by_share,
)
from splitbrain.search.planner.situations import SILENCING_EFFECTS
from splitbrain.search.planner.workload_turns import TRANSACTIONS

IDLE_RUN_S = IDLE_S + 10
"""The time that a hunt must have left for a run that leaves the system idle and then crashes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProfileChooser:
    """Chooses for one run, by what is possible at this point of the hunt."""

    hunt: HuntSettings
    """Its `plans` has the unvaried plan of each workload, and `usual` describes the first."""
    kinds: Sequence[FaultKind]
    """The kinds of fault that may take hold."""
    avoided: Collection[str]
    """The effects of faults that the run should go without, so as not to repeat a finding."""
    left_s: float
    """The time that the hunt has left."""
    may_use_one_node: bool
    """Whether a system that usually has several nodes may run on a single one."""
    is_leaderless: bool

    def list_chain_kinds(self) -> list[FaultKind]:
        """Return the simplest crash, pause and partition, as far as they can depose leaders."""
        silencing = select_simplest_kinds(self.kinds, *SILENCING_EFFECTS)
        return [kind for kind in silencing if kind.can_chain]

    def choose_for_chains(self, number: int) -> Profile:
        """Return the profile of the nth run with chains, counted from 1.

        Some of these profiles exclude crashes. If that leaves no way to depose a leader, the
        profile is changed to allow them.
        """
        profile = CHAIN_PROFILES[(number - 1) % len(CHAIN_PROFILES)]
        kinds = [kind for kind in self.list_chain_kinds() if not kind.is_avoided(self.avoided)]
        if any(map(profile.allows, kinds)):
            return profile
        return replace(profile, effects=CRASH_CHAINS.effects)

    def choose_ordinary(self, number: int) -> Profile:
        """Return the profile of the nth ordinary run, counted from 1.

        A run is ordinary unless it has chains, or fills the system with large values.
        """
        weights = self.hunt.weights
        # The profiles that look for races need a kind that pauses threads.
        thread_kinds = [kind for kind in self.kinds if kind.can_pause_repeatedly]
        if not thread_kinds:
            weights = replace(weights, race_runs=0)

        # Take the profile that is furthest behind its share of the runs.
        profile = choose_by_share(number, get_failover_s(self.hunt.usual.system), weights)
        if profile.pauses_threads and all(kind.is_avoided(self.avoided) for kind in thread_kinds):
            return HEAVY
        return self._substitute_if_unfit(profile)

    def _substitute_if_unfit(self, profile: Profile) -> Profile:
        """Return the profile, or a substitute if the hunt lacks something that it needs."""
        has_transaction_workload = TRANSACTIONS in self.hunt.plans
        if profile is RACING_TRANSACTIONS and not has_transaction_workload:
            return LIGHT
        if profile.uses_one_node and not self.may_use_one_node:
            return LIGHT
        if profile.idles and self.left_s < IDLE_RUN_S:
            return WRITING

        has_low_rate = (self.hunt.usual.plan.rate_hz or math.inf) <= LIGHT_RATE_HZ
        if profile is HEAVY and has_low_rate:
            # At so low a rate, the scenarios of a heavy load would wait for writes in vain.
            return WRITING
        if profile is LIGHT and self.is_leaderless:
            # Without a leader, only reads that race on one key show that replicas differ.
            return replace(profile, has_one_key=True)
        return profile
