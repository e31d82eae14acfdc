"""Draws the nodes, options and workload parameters of a run.

The planner has already made an *outline* of the run: its seed, its workload, and its *profile*,
which says what the clients do, such as "mostly writes, at the full rate". `outline.sort` has what
follows from the run's place in the hunt, such as being among the first.

This module starts from the usual plan of the workload, sets what the profile needs, and lets
`vary_plan_by_seed` draw every field that is not `fixed`. The drawn length, rate and number of
clients are proposals, which `load_fitting.py` then adjusts.
"""

from dataclasses import replace

from splitbrain import catalog
from splitbrain.core.run import Plan
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed, with_default_parameter
from splitbrain.search.planner.hunt_settings import HuntSettings
from splitbrain.search.planner.profiles import FEW_CLIENTS
from splitbrain.search.planner.run_outline import RunOutline

FEWEST_CLIENTS = 4
"""The clients of a run for which `_has_fewest_clients` is true. One of them only reads, and two
can race while the request of the fourth is held up."""


def vary_plan(hunt: HuntSettings, outline: RunOutline) -> Plan:
    """Return the variant of the usual plan for a run. It has no scenarios yet."""
    profile = outline.profile
    plan = hunt.plans[outline.workload]
    fixed = _list_fixed_fields(hunt, outline)

    # `with_default_parameter` does nothing if the parameter is already set, or if the workload does
    # not offer the value. So of the settings below, the first for each parameter wins.
    for name, weight in profile.operation_weights:
        plan = with_default_parameter(plan, name, weight)

    if _has_fewest_clients(hunt, outline):
        # So few clients race only if they share a key.
        fixed |= {"concurrency", "parameters"}
        plan = replace(plan, concurrency=FEWEST_CLIENTS)
        plan = _with_short_lived_keys(plan, concurrent_keys=1)
    if profile.has_one_key and not outline.has_survey:
        plan = with_default_parameter(plan, "concurrent_keys", 1)
    if profile.has_many_keys and "concurrency" not in fixed:  # each key needs a client
        plan = _with_short_lived_keys(plan, concurrent_keys=5)

    plan = vary_plan_by_seed(plan, outline.seed, fixed, all_options=outline.sort.draws_all_options)

    # A paused thread shows a race only if other requests come meanwhile. Such runs, and those that
    # fill the system with large values, get at least as many clients as a light load may have.
    if (profile.pauses_threads or profile.fills) and "concurrency" not in fixed:
        plan = replace(plan, concurrency=max(plan.concurrency, FEW_CLIENTS))
    return replace(plan, node_count=1) if profile.uses_one_node else plan


def _list_fixed_fields(hunt: HuntSettings, outline: RunOutline) -> set[str]:
    """Return the fields of the plan that are not drawn in this run."""
    profile = outline.profile
    is_early = outline.sort.is_early
    fixed = {*hunt.fixed, *profile.fixed}
    if profile.is_heavy:  # the clients send at the cluster's full rate
        fixed |= {"node_count", "rate_hz", "time_limit_s"}
    if outline.has_survey:
        # A survey takes each node down in turn, to learn how the usual system works.
        fixed |= {"node_count", "options", "parameters"}
    if is_early:  # the first runs of a hunt keep the usual nodes
        fixed.add("node_count")
    # The default parameters test the most: a variant may lack compare-and-set, or compactions.
    if outline.is_first_of_workload or (is_early and not profile.leaves_follower_far_behind):
        fixed.add("parameters")
    return fixed


def _has_fewest_clients(hunt: HuntSettings, outline: RunOutline) -> bool:
    """Return whether the run should have only `FEWEST_CLIENTS`, and nothing needs more."""
    if outline.profile.fills or outline.profile.has_many_clients or "concurrency" in hunt.fixed:
        return False
    workload = outline.workload
    if hunt.plans[workload].parameters or not catalog.is_builtin("workload", workload):
        return False  # the user's parameters and workloads may need all their clients
    return outline.sort.prefers_fewest_clients


def _with_short_lived_keys(plan: Plan, concurrent_keys: int) -> Plan:
    """Return a plan that uses this many keys at a time, each for only a few operations."""
    plan = with_default_parameter(plan, "concurrent_keys", concurrent_keys)
    return with_default_parameter(plan, "ops_per_key", 10)
