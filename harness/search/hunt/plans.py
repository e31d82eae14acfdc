"""The plans of a hunt: one for each workload, and its variant for each seed."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT
from splitbrain.core.run import DRAWINGS, Plan
from splitbrain.runs.preparation.plan import PlanOptions, count_nodes_for_roles, make_plan
from splitbrain.runs.preparation.prepare import clients_share_memory, prepare
from splitbrain.runs.preparation.upgrade_path import with_upgrade_path
from splitbrain.search.hunt.attached_hunt import choose_harmless_kinds, select_isolated_workloads
from splitbrain.search.hunt.seeded_plan import declared_rate_hz, vary_plan_by_seed
from splitbrain.search.hunt.supported_workloads import is_simulated, supported_workloads

FIXED = ("node_count", "concurrency", "options", "parameters", "drawing")
"""The fields of a plan that a hunt does not vary by seed in emulated machines. Setting a system up
again takes long there. `drawing`, the strategy for drawing faults, is fixed because the other
strategies draw many short faults, which would take longer than the run lasts."""
SET_UP_RUNS = 12
"""The number of consecutive runs with one workload in emulated machines, which share a set-up."""
HOSTS = 3
CLIENTS = 25
"""The numbers of embedded hosts and of clients in a base plan. Single runs may use others."""


def usual_cluster(system: str) -> str:
    """Return the default cluster: the simulator for built-in systems that support it.

    User-defined systems are not imported for that, since importing them may open connections.
    """
    is_builtin = catalog.is_builtin("system", system)
    return "sim" if is_builtin and is_simulated(system) else "embedded"


def make_base_plans(
    options: PlanOptions,
    workloads: Sequence[str] = (),
    warn: Callable[[str], object] = lambda _: None,
) -> Sequence[Plan]:
    """Return a plan for each of these workloads, or for all whose guarantee the system promises.

    warn: is called once with each warning about the plans.
    Raises: UsageError for invalid options, and if the system supports no workload.
    """
    kind = catalog.cluster_kind(options.cluster)
    hunt_options = _add_hunt_defaults(options, warn)
    named_workloads = workloads or ([options.workload] if options.workload else [])
    names = _choose_workloads(options, named_workloads)

    rates = {name: options.rate_hz or declared_rate_hz(name) or kind.hunt_rate_hz for name in names}
    plans = [make_plan(replace(hunt_options, workload=name, rate_hz=rates[name])) for name in names]
    if kind.is_local:
        plans = [_fit_to_this_machine(plan, options) for plan in plans]

    # Preparing reports errors before anything is started.
    prepared_plans = [(plan, prepare(with_upgrade_path(plan))) for plan in plans]
    if not named_workloads:
        # `UNPROMISED_CHECKERS_FACT` marks a workload whose checkers test more than the system
        # promises.
        # Drop such workloads, unless none would be left.
        promised = [
            (plan, prepared)
            for plan, prepared in prepared_plans
            if UNPROMISED_CHECKERS_FACT not in prepared.experiment.facts
        ]
        prepared_plans = promised or prepared_plans

    warnings = [line for _, prepared in prepared_plans for line in prepared.warnings]
    for warning in dict.fromkeys(warnings):
        warn(warning)
    return [plan for plan, _ in prepared_plans]


def _add_hunt_defaults(options: PlanOptions, warn: Callable[[str], object]) -> PlanOptions:
    """Return the options with the time limit and the nemeses of a hunt, unless they are set."""
    kind = catalog.cluster_kind(options.cluster)
    nemeses = options.nemeses
    if nemeses is None:
        is_attached = options.cluster_options.get("attach")
        nemeses = choose_harmless_kinds(options, warn) if is_attached else kind.hunt_nemeses
    return replace(
        options, time_limit_s=options.time_limit_s or kind.hunt_time_limit_s, nemeses=nemeses
    )


def _choose_workloads(options: PlanOptions, named: Sequence[str]) -> Sequence[str]:
    """Return the workloads that the user has named, or else all that the system supports."""
    assert options.system is not None
    names = named or supported_workloads(options.system, options.cluster, options.options)
    if not names:
        message = f"the system {options.system!r} supports none of the built-in workloads"
        raise UsageError(message, advice="name one of your own by --workload file.py:Name")
    if "none" in names and catalog.is_builtin("workload", "none"):
        message = "a hunt needs operations, which the workload none does not send"
        raise UsageError(message, advice="choose another, or use `splitbrain run`")
    if options.cluster_options.get("attach"):
        return select_isolated_workloads(names, are_named=bool(named))
    return names


def _fit_to_this_machine(plan: Plan, options: PlanOptions) -> Plan:
    """Return a plan for hosts that share a machine: with few nodes, and more clients.

    Nodes compete for the processors. More clients keep up the load while those of a node that is
    cut off wait for their timeouts.
    """
    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    workload = catalog.workload(plan.workload)
    # If the client library can crash Python, the clients get processes of their own. That is not
    # possible if they have to share memory.
    isolates_clients = system.driver_may_crash and not clients_share_memory(
        system, workload, workload.vocabulary
    )
    most_nodes = system.usual_nodes or HOSTS
    usual_nodes = catalog.node_count_of(plan.cluster) or min(plan.node_count, most_nodes)
    return replace(
        plan,
        client_processes=options.client_processes or (2 if isolates_clients else 1),
        node_count=options.node_count or count_nodes_for_roles(plan) or usual_nodes,
        concurrency=CLIENTS,
    )


def choose_plan_for_seed(plans: Sequence[Plan], seed: int, fixed: Collection[str] = ()) -> Plan:
    """Return the plan for a seed; consecutive seeds combine each plan with each drawing strategy.

    This is used for clusters on which a seed always gives the same run, such as the simulator. On
    other clusters, a `Planner` chooses the plans.

    fixed: the fields of the plan that must not vary with the seed.
    """
    kind = catalog.cluster_kind(plans[0].cluster)
    runs_per_plan = SET_UP_RUNS if kind.emulated else len(DRAWINGS)
    fixed = (*fixed, *FIXED) if kind.emulated else fixed
    base = plans[(seed // runs_per_plan) % len(plans)]
    return with_upgrade_path(vary_plan_by_seed(base, seed, fixed))
