"""Gives a single run what hunts in the same store have learned about the user's system."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from statistics import median

from splitbrain import catalog
from splitbrain.core.facts import Facts
from splitbrain.core.run import Plan
from splitbrain.planner.design import Leadership, find_majority_design
from splitbrain.planner.experience import Experience, locate_experience_file
from splitbrain.plugins.role_systems import reports_leader
from splitbrain.runs.preparation.run_faults import get_failover_s


def with_learned(plan: Plan, store: Path) -> tuple[Plan, list[str]]:
    """Return a plan with what its system does not declare, and a phrase for each such thing.

    Runs that a seed repeats exactly stay as they are. So do the data directories of hosts that
    outlive the run: there a stored guess is no reason to touch a file.
    """
    cluster = catalog.cluster_kind(plan.cluster)
    if cluster.reproducible or catalog.is_builtin("system", plan.system):
        return plan, []

    experience = Experience.read(locate_experience_file(store, plan))
    descriptions = []
    paths = sorted({path for paths in experience.observed.data_dirs.values() for path in paths})
    if paths and not (cluster.exists_once or experience.observed.on_lasting_hosts):
        plan = replace(plan, data_dirs=experience.observed.data_dirs)
        descriptions.append(f"data in {', '.join(paths)}")

    designs = [find_majority_design(surveys) for surveys in experience.surveys.values()]
    if not any(design.leadership is Leadership.ELECTED for design in designs):
        return plan, descriptions

    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    if experience.observed.traffic_shows_leader and not reports_leader(system):
        plan = replace(plan, observes=True)
        descriptions.append("an elected leader, guessed by its traffic")

    failover_s = round(median(experience.failovers_s or [0.0]), 1)
    # Faults that are too short depose nobody, while longer ones only take time.
    if not Facts(system.facts).declares_failover and failover_s > get_failover_s(system):
        plan = replace(plan, failover_s=failover_s)
        descriptions.append(f"a failover of {failover_s:g} s")
    return plan, descriptions
