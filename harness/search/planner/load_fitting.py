"""Sets the final length, rate, number of clients and timeouts of a run's load.

The plan comes with drawn values. They are fitted to the system's failover time, and to the run's
*profile*, which says what its clients do. A *heavy* load sends at the cluster's full rate, and a
*light* one at a lower rate. A *chain* is a scenario in which several leaders fail in a row.
`hunt.fixed` names the fields of the plan that are not to be varied.
"""

from dataclasses import replace

from splitbrain.core.run import Plan
from splitbrain.search.hunt.seeded_plan import declared_rate_hz
from splitbrain.search.planner import filling
from splitbrain.search.planner.hunt_settings import HuntSettings
from splitbrain.search.planner.overlap_steps import IDLE_S
from splitbrain.search.planner.profiles import FEW_CLIENTS, LIGHT_RATE_HZ, Profile
from splitbrain.search.planner.run_outline import RunSort
from splitbrain.search.planner.times import MAX_LOAD_SHARE_OF_HUNT, RunCosts, Times

CHAIN_LOAD_FAILOVERS = 12
"""The length of a load with chains, in failovers. That is time for several chains, so that each
deposed leader comes to lead again."""
CHAIN_LOAD_S = 25.0
"""The limit up to which a load is lengthened for chains."""
STORM_CLIENTS = 60
"""The clients of a run that looks for retry storms. They are enough to keep requests coming during
a stall, and stay within the common limit of 100 connections."""
CLIENTS_PER_NODE = 3
"""The least number of clients for each node: one that only reads, one whose timeout is longer than
the faults, and an ordinary one that times out and tries again."""
LEAST_TIMEOUT_S = 1.0
"""The planner shortens no operation timeout below this, or a busy machine would cause timeouts."""


def make_time_to_fill_or_idle(hunt: HuntSettings, plan: Plan, sort: RunSort) -> Plan:
    """Lengthen a run that fills the system with data or leaves it idle. Set the bytes to fill."""
    if sort.profile.fills:
        most_bytes = hunt.usual.system.max_fill_bytes
        plan = filling.with_fill_size_and_time(
            plan, sort.fill_number, most_bytes, hunt.fixed, hunt.limit_s
        )
    if sort.profile.idles and "time_limit_s" not in hunt.fixed:
        plan = replace(plan, time_limit_s=max(plan.time_limit_s, IDLE_S))
    return plan


def fit_length(
    hunt: HuntSettings,
    plan: Plan,
    profile: Profile,
    times: Times,
    *,
    costs: RunCosts,
    left_s: float,
) -> Plan:
    """Return a plan whose time limit is worth a run's set-up, and fits into `left_s`."""
    # With overtime, the load continues past its limit while too little has been tested.
    plan = replace(plan, overtime=plan.overtime or hunt.cluster_kind.is_simulated)
    if "time_limit_s" in hunt.fixed:
        return plan

    wanted_s = plan.time_limit_s
    if profile.has_chains:
        longest_s = min(CHAIN_LOAD_S, MAX_LOAD_SHARE_OF_HUNT * hunt.limit_s)
        chains_s = min(CHAIN_LOAD_FAILOVERS * times.failover_s, longest_s)
        wanted_s = max(wanted_s, chains_s)
    load_s = costs.choose_load_s(
        wanted_s, times, node_count=plan.node_count, hunt_s=hunt.limit_s, left_s=left_s
    )
    return replace(plan, time_limit_s=load_s)


def fit_clients(
    hunt: HuntSettings, plan: Plan, profile: Profile, times: Times, *, has_timed_failover: bool
) -> Plan:
    """Return a plan with the number, the rate and the timeouts of its clients."""
    timeout_s = plan.operation_timeout_s
    workload_has_own_clients = hunt.usual.workload_with_clients is not None
    if has_timed_failover and not profile.is_heavy and not workload_has_own_clients:
        # Writers that hang at the old leader must give up soon, or nobody notices the new one.
        timeout_s = min(timeout_s, max(LEAST_TIMEOUT_S, times.failover_s / 2))

    # This estimate is for the patient client of each node, whose requests outlast the faults.
    longest_scenario_s = 4 * times.failover_s + 2
    return replace(
        plan,
        rate_hz=_choose_rate_hz(hunt, plan, profile),
        concurrency=_choose_client_count(hunt, plan, profile),
        operation_timeout_s=timeout_s,
        reader_timeout_s=timeout_s / 2,
        patient_timeout_s=round(timeout_s + longest_scenario_s, 1),
    )


def _choose_rate_hz(hunt: HuntSettings, plan: Plan, profile: Profile) -> float | None:
    """Return the plan's rate, scaled down if the load is a light one."""
    full_hz = hunt.cluster_kind.hunt_rate_hz
    is_fixed = "rate_hz" in hunt.fixed or declared_rate_hz(plan.workload) is not None
    if is_fixed or profile.is_heavy or not plan.rate_hz or not full_hz:
        return plan.rate_hz

    # The drawn rate varies around the cluster's full rate. Make it vary around the light rate.
    light_hz = profile.rate_share * LIGHT_RATE_HZ
    return round(plan.rate_hz * min(1.0, light_hz / full_hz), 1)


def _choose_client_count(hunt: HuntSettings, plan: Plan, profile: Profile) -> int:
    """Return the number of clients. Its lower and upper limits apply even to a fixed number."""
    has_one_key = plan.parameters.get("concurrent_keys") == 1
    if profile.has_many_clients and _may_add_clients(hunt, plan):
        clients = STORM_CLIENTS
    elif profile.is_heavy and not has_one_key:
        clients = plan.concurrency
    else:
        clients = min(plan.concurrency, FEW_CLIENTS)
    return max(clients, CLIENTS_PER_NODE * plan.node_count)


def _may_add_clients(hunt: HuntSettings, plan: Plan) -> bool:
    """Return whether more clients would leave the rate, and the clients per key, as they are.

    A service that was already running (`--attach`) never gets more clients, since its other
    users may need the connections.
    """
    if "concurrency" in hunt.fixed or plan.cluster_options.get("attach"):
        return False
    has_fixed_keys = bool(plan.parameters.get("concurrent_keys"))
    return bool(plan.rate_hz) and not has_fixed_keys and hunt.usual.workload_with_clients is None
