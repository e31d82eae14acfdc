"""Adjusts the weights of situations to one run, by what it can reach and how long that takes.

A situation's *weight* is its wanted share of all scenarios. It starts from the hunt's settings in
`run.weights`, and is multiplied by two factors: one for the run's load, and one for the kinds of
fault that the situation needs.

A *heavy* load sends at the cluster's full rate. It is costly, so its time should go to situations
that a light load rarely reaches. These get the factor `needs_heavy_load`.
"""

from dataclasses import replace

from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.situations import Situation, State, weigh_situations

QUICK_FAILOVER_S = 1.5
"""If a failover takes longer than this, the weight of failovers is reduced in proportion, so that
they use about the same share of the time as in a quicker system."""
LEAST_FAILOVER_WEIGHT = 0.5
"""Even the slowest failovers are too important to become rare."""


def weigh_for_run(run: RunContext) -> dict[Situation, float]:
    """Return the possible situations, with weights adjusted to this run's load and times."""
    failover = run.weights.failover * min(1.0, QUICK_FAILOVER_S / run.times.failover_s)
    weights = replace(run.weights, failover=max(LEAST_FAILOVER_WEIGHT, failover))
    return {
        situation: weight * _factor_for_load(run, situation) * _factor_for_kinds(run, situation)
        for situation, weight in weigh_situations(run.kinds, weights).items()
    }


def _factor_for_kinds(run: RunContext, situation: Situation) -> float:
    """Return a weight factor for situations with faults that do not test storage; else 1.

    Disk faults, crashes and thread pauses test storage, while a partition does not. So a hunt can
    concentrate on storage by setting `beside_storage` below 1.
    """
    # If the situation has a second fault, `other` is the effect of that one.
    used = (kind for kind in run.kinds if kind.effect in (situation.effect, situation.other))
    return 1.0 if all(kind.tests_storage for kind in used) else run.weights.beside_storage


def _factor_for_load(run: RunContext, situation: Situation) -> float:
    """Return a weight factor for how well a situation suits this run's load.

    A heavy load favours a node that crashes again and again (`REPEATED`), and a restart from a
    snapshot.
    """
    heavy_factor = run.weights.needs_heavy_load if run.profile.is_heavy else 1.0
    # On a single node, repeated crashes get no extra weight: a sweep is more precise.
    if situation.state is State.REPEATED:
        return 1.0 if run.profile.uses_one_node else heavy_factor
    return heavy_factor if situation.tests_restart_from_snapshot else 1.0
