"""Chooses the faults of a run: loads its nemeses, and takes or draws its schedule.

A plan specifies its faults in one of these fields:

- `script`: a test injects them step by step.
- `resolved`: the faults of an earlier run, with the exact nodes that they hit.
- `schedule`: a list of faults, whose targets are resolved during the run.
- `scenarios`: sequences of faults and waits, which a hunt or an upgrade test has chosen.
- None of these: the faults are drawn from the seed, by the strategy that `drawing` names.

The *kind* of a fault is the name of its nemesis. A kind is *optional* if the run may leave it out
on a cluster that does not support it. It is *spare* if the run can be valid although no fault of
that kind took hold. With the nemeses `kill` and `all`, every kind but `kill` is optional and spare,
because the user did not ask for it by name. If the strategy picks only some kinds for each seed,
`kill` is spare too, but the cluster must still support it.

A *branch* is an entry in a schedule that disturbs nothing: it saves an emulated machine, so that
many seeds can continue from that moment.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any, cast

from msgspec import structs

from splitbrain import catalog
from splitbrain.analysis.coverage.goals import goals_of
from splitbrain.catalog.contracts import plugin_code
from splitbrain.core.cluster import Cluster
from splitbrain.core.effects import STOPPING_EFFECTS, Effect, declared_effects
from splitbrain.core.episode import Episodes, failover_s
from splitbrain.core.fault import BRANCH, After, At, DrawContext, Fault, Schedule, rename_reference
from splitbrain.core.nemesis import Nemesis, by_kind
from splitbrain.core.plugin import implemented, implements
from splitbrain.core.roles import require_role, split_aim
from splitbrain.core.run import CATCH_UP, DRAWINGS, FOR_FAILOVER, Plan
from splitbrain.core.simulated import SimulatedCluster, require_simulated
from splitbrain.core.system import System, recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.engine.controller.faults.episode_player import Overtime
from splitbrain.engine.controller.faults.testbed import find_unusable_kinds, make_testbed
from splitbrain.nemeses.restarts.branch import Branch
from splitbrain.nemeses.schedules.drawing import draw
from splitbrain.nemeses.schedules.failover_schedule import FailoverEpisodes
from splitbrain.nemeses.shared.node_fault import NodeFault, why_cannot_hit_clients
from splitbrain.runs.preparation.fault_validation import (
    naming_fault_in_errors,
    validate_faults,
    validate_resolved_faults,
)
from splitbrain.user_code.calls import is_users

ENOUGH_FAULTS = 3
"""A run of a hunt counts if this many faults took hold, even if it missed most others."""


def load_nemeses(
    plan: Plan, system: System, cluster: Cluster
) -> tuple[Mapping[str, Nemesis], frozenset[str]]:
    """Return the nemeses that a plan names or its faults need, and the optional kinds."""
    names, optional = catalog.expanded(plan.nemeses)
    special_kinds = [
        name for name in names if name in optional and name in catalog.PACKAGED_IF_USABLE
    ]
    loaded = [catalog.nemesis(name) for name in names if name not in special_kinds]
    # A user's nemesis takes the place of the built-in one of its kind, which a group may include.
    users_kinds = {nemesis.kind for nemesis in loaded if is_users(nemesis)}
    replaced_kinds = {nemesis.kind for nemesis in loaded if not is_users(nemesis)} & users_kinds
    kept = [item for item in loaded if is_users(item) or item.kind not in replaced_kinds]
    nemeses = dict(by_kind(kept))

    # Groups such as `all` bring these kinds only where they can take hold.
    added_kinds = [
        kind
        for kind in special_kinds
        if kind not in nemeses and _can_use_kind(kind, plan, system, cluster)
    ]
    if not nemeses and not added_kinds:
        # Keep the unusable kinds, so that the run reports why none of them works.
        added_kinds = special_kinds
    nemeses |= {kind: catalog.nemesis(kind) for kind in added_kinds}
    dropped_kinds = set(special_kinds) - set(added_kinds)

    # Each fault that the plan lists needs its nemesis, which is then no longer optional.
    listed_faults = list(plan.schedule or ()) + [stored.fault for stored in plan.resolved or ()]
    for fault in listed_faults:
        if fault.kind not in nemeses:
            with naming_fault_in_errors(fault):
                nemeses[fault.kind] = catalog.nemesis(fault.kind)
    listed_kinds = {fault.kind for fault in listed_faults}
    return nemeses, optional - dropped_kinds - listed_kinds - replaced_kinds


def _can_use_kind(kind: str, plan: Plan, system: System, cluster: Cluster) -> bool:
    """Return whether a kind of `PACKAGED_IF_USABLE` has its facet in this run's testbed."""
    if cluster.cluster_kind.is_simulated:
        return False
    if catalog.is_replaced("nemesis", kind):
        return True
    nemesis = cast("NodeFault[Any]", catalog.nemesis(kind))
    # The programs of an attached system are changed only if the user names this kind explicitly.
    if cluster.is_attached and nemesis.changes_programs:
        return False
    with plugin_code(plan.system):
        testbed = make_testbed(system, cluster)
    return getattr(testbed, nemesis.facet) is not None


def make_schedule(
    plan: Plan,
    system: System,
    cluster: Cluster,
    nemeses: Mapping[str, Nemesis],
    optional: frozenset[str],
) -> Schedule:
    """Return the schedule of the plan, or draw one, and check that all its faults can be used.

    For real hosts, unsupported faults are known only during the run, which leaves them out.
    """
    available = dict(nemeses)
    if implements(cluster, SimulatedCluster):
        with plugin_code(plan.system):
            cluster.deploy(require_simulated(system), plan.seed)
        with plugin_code(f"the nemeses {', '.join(nemeses)}"):
            for kind in find_unusable_kinds(
                nemeses, optional, make_testbed(system, cluster), cluster
            ):
                del available[kind]

    if plan.resolved is not None:
        validate_resolved_faults(plan.resolved, nemeses, system, cluster)
        return Schedule(tuple(item.fault for item in plan.resolved))

    schedule = plan.schedule or Schedule(())
    if _is_drawn(plan) and not plan.plays_scenarios:  # scenarios inject their own faults
        # The schedule is empty or has only a branch, so this loop runs at most once. All runs that
        # continue from a branch must be identical up to it. Their faults are therefore drawn from
        # the seed in the branch's parameters, not from each run's own seed.
        for branch in schedule:
            plan = replace(plan, seed=Branch().read_parameters(branch).seed)
        kinds = [nemesis for kind, nemesis in available.items() if kind != BRANCH]
        schedule = Schedule((*schedule, *_draw_faults(plan, system, cluster, kinds)))
    validate_faults(schedule, nemeses, system, cluster, plan.seed)
    return schedule


def _is_drawn(plan: Plan) -> bool:
    """Return whether the faults of a plan are drawn: it has none, or only a branch."""
    if plan.script is not None:
        return False
    return plan.resolved is None and (plan.schedule is None or plan.schedule.kinds == (BRANCH,))


def _draw_faults(
    plan: Plan, system: System, cluster: Cluster, nemeses: Sequence[Nemesis]
) -> Schedule:
    """Return random faults for a plan."""
    return draw(plan.drawing, nemeses, plan.seed, make_draw_context(plan, system, cluster))


def make_draw_context(plan: Plan, system: System, cluster: Cluster) -> DrawContext:
    """Return what nemeses may know when they draw faults for a plan."""
    interval: dict[str, Any] = {} if plan.interval_s is None else {"interval_s": plan.interval_s}
    # The "powers" are what faults can aim at besides plain nodes: the leader, and the clients'
    # packets. A plan that `observes` infers the leader if the system does not report it.
    powers = {"primaries"} if implemented(system.primaries) or plan.observes else set()
    if why_cannot_hit_clients(make_testbed(system, cluster)) is None:
        powers.add("clients")
    if _may_draw_silent_kills(plan, cluster):
        powers.add("silence")

    return DrawContext(
        nodes=cluster.topology.nodes,
        time_limit_s=plan.time_limit_s,
        powers=frozenset(powers),
        # A fault may be timed to the first event that matches one of the system's goals.
        events=tuple(structs.replace(goal.condition, count=1) for goal in goals_of(system)),
        commands=tuple(system.admin_commands),
        failover_s=plan.failover_s or get_failover_s(system),
        roles=cluster.topology.roles,
        aims=_collect_aims(plan, cluster),
        clients=plan.concurrency,
        can_transfer_leadership=system.can_transfer_leadership,
        **interval,
    )


def _may_draw_silent_kills(plan: Plan, cluster: Cluster) -> bool:
    """Return whether random kills may be silent.

    That takes firewall rules, so the hosts' owner must allow partitions, and `--attach` gets only
    what was asked for. Simulated nodes have no connections that could stay half-open.
    """
    if cluster.cluster_kind.is_simulated:
        return False
    return not plan.cluster_options.get("attach") and cluster.forbidden("partition") is None


def _collect_aims(plan: Plan, cluster: Cluster) -> Mapping[str, Sequence[str]]:
    """Return, for each kind of fault, the roles of nodes that the plan tells it to target.

    Raises: UsageError for a role that does not exist.
    """
    aims: dict[str, list[str]] = {}
    for name, role in map(split_aim, plan.nemeses):
        if role is not None:
            require_role(role, cluster.topology.roles)  # raises for an unknown role
            group_members, _ = catalog.expanded([name])
            for member in group_members:
                aims.setdefault(catalog.nemesis(member).kind, []).append(role)
    return aims


def get_failover_s(system: System) -> float:
    """Return how long a system needs to fail over, not multiplied by the pace."""
    return failover_s(system.facts, recovery_bound_s(system.facts))


def draw_faults_after_branch(
    plan: Plan, system: System, cluster: Cluster, nemeses: Mapping[str, Nemesis], passed_s: float
) -> Schedule:
    """Return random faults for the rest of a run, of the kinds that its plan names.

    This is used after a branch. The new faults get the prefix "later-", so that their ids differ
    from those of the faults before the branch. References between them are renamed to match.

    passed_s: time since the load began, from which the times of faults count.
    """
    remaining_plan = replace(plan, time_limit_s=max(1.0, plan.time_limit_s - passed_s))
    requested_kinds, _ = catalog.expanded(plan.nemeses)
    kinds = sorted(set(requested_kinds) & nemeses.keys())
    if not kinds:
        return Schedule(())
    faults = _draw_faults(remaining_plan, system, cluster, [nemeses[kind] for kind in kinds])

    def postpone(fault: Fault) -> Fault:
        start = fault.start
        if isinstance(start, At):
            start = structs.replace(start, s=start.s + passed_s)
        elif isinstance(start, After):
            start = structs.replace(start, fault=f"later-{start.fault}")
        elif start.after is not None:  # it waits for a condition, after another fault
            start = structs.replace(start, after=f"later-{start.after}")
        # A target such as {"same": ID} refers to the nodes of another fault.
        target = rename_reference(fault.target, lambda name: f"later-{name}")
        return structs.replace(fault, id=f"later-{fault.id}", start=start, target=target)

    return Schedule(tuple(map(postpone, faults)))


def plan_overtime(
    plan: Plan,
    system: System,
    cluster: Cluster,
    checkers: Sequence[Checker],
    nemeses: Mapping[str, Nemesis],
    *,
    spare: frozenset[str],
) -> Overtime | None:
    """Return the settings for overtime, or None if the load must end at its time limit.

    In overtime the load continues, with further episodes of faults, while too little was tested.

    spare: the kinds of fault that need not take hold.
    """
    from splitbrain.checkers.every_run.stats import Stats  # noqa: PLC0415 - slow

    replays_operations = plan.operations is not None
    if not plan.overtime or not nemeses or replays_operations or BRANCH in nemeses:
        return None
    context = make_draw_context(plan, system, cluster)
    are_faults_drawn = _is_drawn(plan)

    def episodes(available: Sequence[Nemesis], pace: float) -> Episodes:
        # Random faults are never added to faults that the plan lists itself.
        kinds = available if are_faults_drawn else ()
        return FailoverEpisodes(kinds, plan.seed, replace(context, pace=pace))

    # The floor is the number of operations that must succeed during faults. It cannot be reached if
    # there is only one node and every fault stops it, or cuts it off from its clients.
    floor = max(
        (checker.floor_during for checker in checkers if isinstance(checker, Stats)), default=0
    )
    all_faults_block_nodes = all(
        {*STOPPING_EFFECTS, Effect.CUTS_MESSAGES} & declared_effects(nemesis)
        for nemesis in nemeses.values()
    )
    can_serve_during_faults = len(context.nodes) > 1 or not all_faults_block_nodes
    return Overtime(
        episodes=episodes,
        # With this strategy, episodes make up the whole load, and not only its overtime.
        replaces_schedule=are_faults_drawn and plan.drawing == FOR_FAILOVER,
        failover_s=context.failover_s,
        min_successes=floor if can_serve_during_faults else 0,
        optional=spare,
    )


def select_spare_kinds(
    plan: Plan, nemeses: Collection[str], optional: frozenset[str]
) -> frozenset[str]:
    """Return the kinds of fault that need not take hold for the run to be valid.

    Usually these are the optional kinds. But scenarios and some drawing strategies choose among the
    kinds, so that no particular kind can be expected.
    """
    # The strategy "even" is excluded because it uses every kind, so each can be required.
    choosing_strategies = {*DRAWINGS, CATCH_UP} - {"even"}
    if plan.scenarios or (_is_drawn(plan) and plan.drawing in choosing_strategies):
        return frozenset(nemeses) - {BRANCH}
    return optional


def describe_required_faults(
    plan: Plan, nemeses: Mapping[str, Nemesis], spare_kinds: frozenset[str]
) -> Mapping[str, Value]:
    """Return the parameters that tell the checker `faults` which faults it must find.

    - "steps": the ids of faults that must each take hold.
    - "written": whether the user wrote the schedule, and so expects all of its faults.
    - "enough": if this many faults took hold, it does not matter that most were missed.
    - "kinds": the kinds that must each take hold.
    - "of_package": the kinds of which any one is enough.
    """
    scenarios = plan.scenarios if plan.plays_scenarios else ()
    required_scenarios = [scenario for scenario in scenarios if scenario.is_required]
    has_listed_faults = bool(plan.kinds())

    # One of the spare kinds must take hold if the faults are drawn, or if a list of faults has
    # replaced the scenarios. Faults of scenarios that are played count as drawn.
    has_replaced_scenarios = bool(plan.scenarios) and has_listed_faults
    needs_any_spare_kind = _is_drawn(plan) or has_replaced_scenarios
    return {
        "steps": [step.id for scenario in required_scenarios for step in scenario.injects],
        "written": plan.schedule_is_written and not _is_drawn(plan),
        "enough": ENOUGH_FAULTS if plan.scenarios else None,
        "kinds": [*sorted(nemeses.keys() - spare_kinds - {BRANCH})],
        "of_package": [*sorted(spare_kinds)] if needs_any_spare_kind else [],
    }
