"""Chooses the kinds of fault of one run. A *kind* is a nemesis for the nodes of one role.

`list_allowed_kinds` drops those that cannot work, that do not suit the run's profile, or that the
run avoids so as not to repeat a finding. `ration_kinds` then draws among those that leave damage.
"""

from collections import Counter
from collections.abc import Collection, Sequence

from splitbrain.core.randomness import Keyed
from splitbrain.search.planner.fault_kinds import (
    CLOCK,
    CORRUPTION,
    PAUSE,
    POWER_CUT,
    FaultKind,
    select_simplest_kinds,
)
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.run_outline import RunOutline
from splitbrain.search.planner.single_node import SingleNode
from splitbrain.search.planner.situations import PRODUCTIVE_EFFECTS
from splitbrain.search.planner.weights import Weights
from splitbrain.search.planner.workload_turns import ACCUMULATING_WORKLOADS


def list_allowed_kinds(
    kinds: Sequence[FaultKind],
    outline: RunOutline,
    knowledge: Knowledge,
    single_node: SingleNode,
    usable_workloads: Collection[str],
) -> Sequence[FaultKind]:
    """Narrow the kinds down for a run. A rule that would leave none is ignored (`or kinds`).

    outline: what has been decided about the run so far. Its `profile` says what the clients do, and
        which effects of faults go with that.
    knowledge: what earlier runs have shown about the system.
    single_node: chooses the faults for runs with only one node.
    usable_workloads: the workloads that this hunt can use.
    """
    profile = outline.profile
    avoided = {*outline.avoided}
    if not _can_test_corruption(outline, usable_workloads):
        avoided.add(CORRUPTION)

    kinds = [kind for kind in kinds if knowledge.may_take_hold(kind)] or kinds

    # Where two rules conflict, the earlier one wins. Usually the profile comes before avoidance. A
    # run for chains (failovers in a row, with no time to settle) drops the avoided kinds first,
    # even if it then has no chains.
    if profile.has_chains:
        kinds = [kind for kind in kinds if not kind.is_avoided(avoided)] or kinds
    kinds = [kind for kind in kinds if profile.allows(kind)] or kinds
    if profile.uses_one_node:
        kinds = [kind for kind in kinds if single_node.allows(kind)] or kinds
    return [kind for kind in kinds if not kind.is_avoided(avoided)] or kinds


def _can_test_corruption(outline: RunOutline, usable_workloads: Collection[str]) -> bool:
    """Return whether a run would notice that a damaged file has lost an old write."""
    # Profiles that keep a follower away for thousands of writes, or that fill the system with
    # data, come with faults of their own.
    if outline.profile.leaves_follower_far_behind or outline.profile.fills:
        return False

    # Accumulating workloads, such as a set, never overwrite a value, and so show every lost
    # write. Another workload will do only if the hunt has none of those.
    has_accumulating = any(name in ACCUMULATING_WORKLOADS for name in usable_workloads)
    return outline.workload in ACCUMULATING_WORKLOADS or not has_accumulating


def ration_kinds(
    weights: Weights, kinds: Sequence[FaultKind], count_by_kind: Counter[str], rng: Keyed
) -> Sequence[FaultKind]:
    """Choose the kinds of a run. Damage can hide other bugs, so only some runs have it.

    Kinds that leave no damage, or have not been tried, always pass the draw. Corruption gets a
    run of its own, but only after the kinds that find most bugs have been tried.

    weights: has the *shares*, the probabilities with which a run gets each sort of damage.
    count_by_kind: how many faults of each kind have been tried; 0 marks a kind as new.
    """
    shares = dict.fromkeys((POWER_CUT, CLOCK), weights.power_cut_share)
    shares[CORRUPTION] = weights.corruption_share

    def is_drawn(kind: FaultKind) -> bool:
        if not kind.may_damage or count_by_kind[kind.name] == 0:
            return True
        # `effect` labels the kind's most severe effect. The label also determines the random
        # number, so kinds with the same label pass or fail together.
        share = shares.get(kind.effect, weights.damage_share)
        return rng.child(kind.effect).uniform(0, 1) < share

    drawn = [*filter(is_drawn, kinds)] or kinds
    without_corruption = [kind for kind in drawn if kind.effect != CORRUPTION]
    has_corruption = len(without_corruption) < len(drawn)
    # `PRODUCTIVE_EFFECTS` often find a bug without a second fault. It is enough to have tried one
    # simple kind for each of them.
    has_tried_best_kinds = all(
        count_by_kind[kind.name]
        for kind in select_simplest_kinds(without_corruption, *PRODUCTIVE_EFFECTS)
    )
    if not (has_corruption and has_tried_best_kinds):
        return without_corruption
    # This is a run for corruption. While one node has damaged files, the others must lose
    # nothing. So only pauses and clean stops are kept, as a way to change the leader.
    return [kind for kind in kinds if kind.effect in (CORRUPTION, PAUSE) or kind.is_clean_stop]
