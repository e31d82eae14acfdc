"""Adjusts the weights of situations to one run, by what it can reach and how long that takes.

A situation's *weight* is its wanted share of all scenarios. It starts from the hunt's settings in
`run.weights`, and is multiplied by two factors: one for the run's load, and one for the kinds of
fault that the situation needs.

A *heavy* load sends at the cluster's full rate. It is costly, so its time should go to situations
that a light load rarely reaches. These get the factor `needs_heavy_load`.
"""

from __future__ import annotations

from dataclasses import replace

from splitbrain.planner.fault_kinds import ADMIN, select_simplest_kinds
from splitbrain.planner.run_context import RunContext
from splitbrain.planner.situations import Situation, State, weigh_situations
from splitbrain.planner.times import RARE_INTERVAL_S

QUICK_FAILOVER_S = 1.5
"""If a failover takes longer than this, the weight of failovers is reduced in proportion, so that
they use about the same share of the time as in a quicker system."""
LEAST_FAILOVER_WEIGHT = 0.5
"""Even the slowest failovers are too important to become rare."""
CONSTANT_S = 1.0
"""A file operation with at most this interval counts as constant: a crash at it comes quickly."""
CONSTANT_FACTOR = 2.5
"""The weight factor for crashes at such operations: they are quick, so there is time for more."""
RARE_FACTOR = 0.1
"""The weight factor for a file operation that this load is unlikely to reach in time."""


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

    A heavy load favours a node that crashes again and again (`REPEATED`), a restart from a
    snapshot, and some crashes at a file operation (`AT_FILE`).
    """
    heavy_factor = run.weights.needs_heavy_load if run.profile.is_heavy else 1.0
    # On a single node, repeated crashes get no extra weight: crash points are more precise.
    if situation.state is State.REPEATED:
        return 1.0 if run.profile.uses_one_node else heavy_factor
    if situation.state is not State.AT_FILE:
        return heavy_factor if situation.tests_restart_from_snapshot else 1.0
    return _factor_for_crash_point(run, situation, heavy_factor)


def _factor_for_crash_point(run: RunContext, situation: Situation, heavy_factor: float) -> float:
    """Return a weight factor by how long a crash must wait for its file operation.

    The operation comes                                              factor
    whenever an admin command asks for it                            CONSTANT_FACTOR
    less often than every `RARE_INTERVAL_S` (doubled if heavy)       RARE_FACTOR
    less often than every `CONSTANT_S`                               heavy_factor
    constantly, but mostly while the daemon starts (`at_start`)      1
    constantly                                                       CONSTANT_FACTOR
    """
    operation_name = situation.other
    admin_kinds = select_simplest_kinds(run.kinds, ADMIN)
    if any(operation_name in kind.operations_caused_by_admin for kind in admin_kinds):
        return CONSTANT_FACTOR

    operation = run.list_file_operations(situation)[0]
    every_s = run.times.estimate_interval_s(operation)
    rare_interval_s = 2 * RARE_INTERVAL_S if run.profile.is_heavy else RARE_INTERVAL_S
    if every_s > rare_interval_s:
        return RARE_FACTOR
    if every_s > CONSTANT_S:
        return heavy_factor
    return 1.0 if operation.at_start else CONSTANT_FACTOR
