"""Gives a single run what hunts in the same store have learned about the user's system."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from statistics import median

from splitbrain import catalog
from splitbrain.core.episode import FAILOVER
from splitbrain.core.run import Plan
from splitbrain.planner.design import Leadership, majority_of
from splitbrain.planner.experience import Experience, file_of
from splitbrain.plugins.role_systems import reports_leader
from splitbrain.runs.preparation.prepare import failover_of


def with_learned(plan: Plan, store: Path) -> tuple[Plan, list[str]]:
    """Return a plan with what its system does not declare, and a phrase for each such thing.

    Runs that a seed repeats exactly stay as they are. So do the data directories of hosts that
    outlive the run: there a stored guess is no reason to touch a file.
    """
    cluster = catalog.cluster_kind(plan.cluster)
    if cluster.reproducible or catalog.is_builtin("system", plan.system):
        return plan, []
    known = Experience.read(file_of(store, plan))
    used = []
    paths = sorted({path for paths in known.observed.data_dirs.values() for path in paths})
    if paths and not (cluster.exists_once or known.observed.on_lasting_hosts):
        plan = replace(plan, data_dirs=known.observed.data_dirs)
        used.append(f"data in {', '.join(paths)}")
    if Leadership.ELECTED not in (
        majority_of(votes).leadership for votes in known.surveys.values()
    ):
        return plan, used
    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    if known.observed.stood_out and not reports_leader(system):
        plan = replace(plan, observes=True)
        used.append("an elected leader, guessed by its traffic")
    failover_s = round(median(known.failovers_s or [0.0]), 1)
    # Faults that are too short depose nobody, while longer ones only take time.
    if FAILOVER not in system.facts and failover_s > failover_of(system):
        plan = replace(plan, failover_s=failover_s)
        used.append(f"a failover of {failover_s:g} s")
    return plan, used
