"""Draws the scenarios of a run, and adds them to its plan with the nemeses that they need.

`draw_faults` decides what one run of a hunt may do: which kinds of fault, which of the user's own
scenarios, and how it may end. It then lets `choose_scenarios` pick enough scenarios for the load.
`with_scenarios` puts them into the plan.
"""

from collections.abc import Sequence
from dataclasses import replace

from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Scenario
from splitbrain.core.value import Value
from splitbrain.search.planner import own_scenarios
from splitbrain.search.planner.fault_kinds import POWER_CUT, FaultKind
from splitbrain.search.planner.hunt_settings import HuntSettings
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.run_kinds import ration_kinds
from splitbrain.search.planner.run_outline import RunOutline
from splitbrain.search.planner.scenario_chooser import ChosenScenarios, choose_scenarios
from splitbrain.search.planner.times import Times
from splitbrain.search.planner.tries import Tries

SPARE_SCENARIOS = 8
"""The extra scenarios of a run, in case some end at once."""
MOST_SCENARIOS = 2000
"""The limit on a run's scenarios, which keeps its plan readable."""


def draw_faults(
    hunt: HuntSettings,
    outline: RunOutline,
    plan: Plan,
    *,
    kinds: Sequence[FaultKind],
    tries: Tries,
    times: Times,
    scenario_s: float,
    knows_files: bool,
) -> ChosenScenarios:
    """Return the scenarios of a run.

    outline: what the planner has already assigned to the run. Its `profile` describes the sort of
        run, such as one with chains of failovers, in which one leader fails after another.
    kinds: the kinds of fault that the run may use.
    tries: how often the hunt has tried each kind and situation.
    times: how long the system takes to fail over and to restart.
    scenario_s: how long a scenario takes on average.
    knows_files: whether an earlier run has found the daemons' data directories.
    """
    rng = Keyed.of(plan.seed, "planner")
    # The user's scenarios are written for the nodes that the user configured (`hunt.usual`), so a
    # run with another number of nodes gets none of them.
    user_scenarios: Sequence[Scenario] = ()
    if plan.node_count == hunt.usual.plan.node_count:
        user_scenarios = own_scenarios.draw_scenarios(
            hunt.usual, rng.child("own"), times.failover_s
        )

    # Only some runs keep the kinds that leave damage. Chains of failovers draw their own subsets.
    rationed_kinds = kinds
    if not outline.profile.has_chains:
        rationed_kinds = ration_kinds(hunt.weights, kinds, tries.by_kind, rng.child("kinds"))

    # A run that fills the system with data always ends with a crash of all nodes.
    weights = replace(hunt.weights, last_crash_share=1) if outline.profile.fills else hunt.weights
    run = RunContext(
        kinds=rationed_kinds,
        # A scenario is playable if it needs no fault beyond `kinds`.
        user_scenarios=own_scenarios.index_playable_scenarios(user_scenarios, kinds),
        times=times,
        profile=outline.profile,
        weights=weights,
        rng=rng.child("scenarios"),
        # A workload's first run does not end with a power cut, since data lost by it would hide
        # the run's other failures.
        may_end_with_power_cut=not outline.is_first_of_workload,
        # If set, this kind takes each node down in turn, to learn whether one of them leads.
        survey_kind=outline.survey_kind,
        # These roles promise to serve without one of their nodes.
        tolerant_roles=hunt.list_tolerant_roles(),
        load_s=plan.time_limit_s,
        has_peers=hunt.has_peers,
        knows_files=knows_files,
    )
    return choose_scenarios(run, tries, _choose_scenario_count(plan.time_limit_s, scenario_s))


def _choose_scenario_count(load_s: float, scenario_s: float) -> int:
    """Return twice as many as are expected to fit, and at least one for each second."""
    scenarios_per_s = max(1.0, 2 / scenario_s)
    return min(MOST_SCENARIOS, SPARE_SCENARIOS + round(load_s * scenarios_per_s))


def with_scenarios(
    hunt: HuntSettings, plan: Plan, scenarios: tuple[Scenario, ...], kinds: Sequence[FaultKind]
) -> Plan:
    """Return a plan with these scenarios, and the nemeses and disks that they need."""
    injected_names = {step.kind for scenario in scenarios for step in scenario.injects}
    used_kinds = [kind for kind in kinds if kind.name in injected_names]
    return replace(
        plan,
        scenarios=scenarios,
        nemeses=tuple(dict.fromkeys(kind.name_in_plan for kind in used_kinds)),
        cluster_options={**_collect_cluster_options(hunt, used_kinds), **plan.cluster_options},
    )


def _collect_cluster_options(hunt: HuntSettings, kinds: Sequence[FaultKind]) -> dict[str, Value]:
    """Return the options of the cluster that these kinds of fault need."""
    options: dict[str, Value] = {}
    for kind in kinds:
        options |= hunt.cluster_kind.options_for(kind.name)
        # A nemesis of any name that cuts the power needs the same disks as `power`: ones that lose
        # unsynced data.
        if kind.effect == POWER_CUT:
            options |= hunt.cluster_kind.options_for("power")
    return options
