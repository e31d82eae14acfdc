"""Gives a single run what hunts in the same store have learned about the user's system.

A user's system class may not say where its data is, which node leads, or how long a failover takes.
Hunts observe all three, and save them as their `Experience`. With these, the faults of a single run
can hit the right files and nodes, and last long enough.
"""

from dataclasses import replace
from pathlib import Path
from statistics import median

from splitbrain import catalog
from splitbrain.core.facts import Facts
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.search.planner.design import Leadership, find_majority_design
from splitbrain.search.planner.experience import Experience, locate_experience_file
from splitbrain.user_code.role_systems import reports_leader


def with_learned(plan: Plan, store: Path) -> tuple[Plan, list[str]]:
    """Return the plan with the learned settings, and a phrase for the user about each.

    On a reproducible cluster nothing is added, so that the same seed still gives the same run.
    """
    cluster = catalog.cluster_kind(plan.cluster)
    if cluster.reproducible or catalog.is_builtin("system", plan.system):
        return plan, []

    experience = Experience.read(locate_experience_file(store, plan))
    descriptions = []
    paths = sorted({path for paths in experience.observed.data_dirs.values() for path in paths})
    # On hosts that outlive the run, a stored guess is no reason to touch a file.
    hosts_outlive_run = cluster.exists_once or experience.observed.on_lasting_hosts
    if paths and not hosts_outlive_run:
        plan = replace(plan, data_dirs=experience.observed.data_dirs)
        descriptions.append(f"data in {', '.join(paths)}")

    # The rest applies only if some role elects a leader. Hunts learn that by surveys, which take
    # each node of a role down in turn. A role's design is what most of its surveys have shown.
    designs = [find_majority_design(surveys) for surveys in experience.surveys.values()]
    if not any(design.leadership is Leadership.ELECTED for design in designs):
        return plan, descriptions

    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    if experience.observed.traffic_shows_leader and not reports_leader(system):
        plan = replace(plan, observes=True)  # makes the run infer the leader
        descriptions.append("an elected leader, guessed by its traffic")

    failover_s = round(median(experience.failovers_s or [0.0]), 1)
    # Faults that are too short depose nobody, while longer ones only take time.
    if not Facts(system.facts).declares_failover and failover_s > get_failover_s(system):
        plan = replace(plan, failover_s=failover_s)
        descriptions.append(f"a failover of {failover_s:g} s")
    return plan, descriptions
