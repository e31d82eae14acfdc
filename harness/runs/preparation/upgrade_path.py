"""Writes the scenarios with which `--upgrade-to` tests the way from one build to another.

Bugs of upgrades need a certain mix of versions: a new leader with an old follower, or an old node
that meets what a new one has written. Random faults seldom produce such a mix, and never roll a
node back. So a run takes the steps of an operator, and checks the service after each:

1. The old build writes keys that are then left alone, and read after each later step.
2. Half of the nodes of each role are upgraded, one at a time; at least one of each role.
3. The run's other faults hit the mixed cluster.
4. Those nodes are rolled back, unless the system has no rollback.
5. All nodes are upgraded. The other half goes first, so that each half has its turn at running
   the new version beside old nodes. Then the upgrade is finalized, if the system has such a step.
6. All nodes are stopped at once and started again, so that they have only what they have stored.

Only the final phase reads every key, and an error during the load proves nothing. Some data that
the old build cannot read therefore shows only if the run ends with that build. So runs with an even
seed leave out step 5, and it takes two runs to test everything.

If the system has an `upgrade_order`, each step takes the next node in it, whatever its role.
If the two releases need that order, step 3 comes after step 5, since a failover would break it.

This sequence is the *upgrade path*. A *build* is a version of the system's programs and options.
Each part of the path becomes a `Scenario`, which is a list of faults and waits.

All scenarios created here have `when="last"`, so they are played even after the time limit. If a
fault of a scenario with `is_required` is missed, the rest is skipped and the verdict is unknown.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import BRANCH, Schedule
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import require_role, split_aim
from splitbrain.core.run import Plan
from splitbrain.core.scenario import (
    AwaitFault,
    AwaitOldData,
    AwaitQuorum,
    AwaitWrites,
    CheckService,
    Heal,
    Inject,
    Scenario,
    Sleep,
    Step,
)
from splitbrain.core.system import System, recovery_bound_s
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.nemeses.restarts.deployment import Deployment
from splitbrain.nemeses.restarts.process import Stop
from splitbrain.nemeses.restarts.upgrade import Upgrade
from splitbrain.nemeses.schedules.failover_schedule import FailoverEpisodes
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.run_builds import RunBuilds, find_system_for_build
from splitbrain.runs.preparation.run_faults import make_draw_context
from splitbrain.runs.preparation.upgrade_releases import fetch_upgrades
from splitbrain.user_code.role_systems import own_system

STAGE_WRITES = 10
"""Each mix of versions gets this many writes while its fault lasts."""
STAGE_S = 1.0
"""The time for each mix after that, so that load balancers and peers notice the node."""
OLD_DATA_S = 60.0
"""The wait for the old data to be written, which depends on the rate."""
INJECT_S = 60.0
"""The wait for a fault to take hold. The scheduler gives up sooner, with a better message."""


def without_random_upgrades(plan: Plan) -> Plan:
    """Return a plan without the nemesis `upgrade`, whose random faults would disturb the path."""
    nemeses = [name for name in plan.nemeses if split_aim(name)[0] != Upgrade.kind]
    return replace(plan, nemeses=tuple(nemeses))


def count_upgrade_paths(plan: Plan) -> int:
    """Return how many consecutive seeds it takes to test the whole upgrade of a plan."""
    return 2 if _needs_path(plan) and _can_roll_back(plan) else 1


def with_upgrade_path(plan: Plan) -> Plan:
    """Return the plan with the upgrade path, unless its script or faults already do the upgrade.

    Its own scenarios, or else random faults of its nemeses, come while the versions are mixed.
    Raises: UsageError if the plan cannot be used.
    """
    if plan.upgrade_to is None or not _needs_path(plan):
        return plan
    if plan.schedule is not None or plan.resolved is not None:
        message = "the schedule has no fault of the kind `upgrade`"
        raise UsageError(message, advice="add one, or leave out --upgrade-to or the schedule")

    # Prepare the run without faults, only to learn its nodes, roles and nemeses.
    experiment = prepare(replace(plan, schedule=Schedule())).experiment
    bound_s = recovery_bound_s(experiment.system.facts)
    builds = RunBuilds(
        experiment.plan, experiment.system, fetch_upgrades(experiment.plan, experiment.system)
    )
    owner = builds.create_owner(plan.upgrade_to)
    first_half, second_half = _split_nodes(experiment, builds)
    all_nodes = [*second_half, *first_half]
    # If each role has a single node, one of them waits, so that the faults meet mixed versions.
    late = first_half[-1:] if not second_half and len(first_half) > 1 else []
    early = [node for node in first_half if node not in late]

    in_order = [*early, *late, *second_half] if owner.upgrade_order else []
    roll = partial(_make_rolling_change, bound_s=bound_s, in_order=in_order)
    faults = plan.scenarios or _draw_other_faults(experiment)
    deployment = Deployment(builds, lambda: experiment.cluster.topology)
    are_faults_last = deployment.needs_order(plan.upgrade_to)

    scenarios = [
        Scenario("old data", (AwaitOldData(OLD_DATA_S),), when="last", is_required=True),
        roll("half of the nodes", "upgrade", early),
        *(() if are_faults_last else faults),
        roll("last role", "upgrade", late),
    ]
    if not owner.can_roll_back:
        scenarios.append(roll("all nodes", "upgrade", second_half))
        scenarios += _make_finalization(owner, all_nodes, bound_s)
    else:
        # In the order of the upgrade, which gives other mixes of roles than the reverse would.
        scenarios.append(roll("rollback", "rollback", first_half))
        if plan.seed % 2 == 1:
            scenarios.append(roll("all nodes", "full-upgrade", in_order or all_nodes))
            scenarios += _make_finalization(owner, all_nodes, bound_s)
    if are_faults_last:
        scenarios += faults
    if owner.survives_full_stop:
        scenarios.append(_make_full_restart(all_nodes, bound_s))

    return replace(
        plan,
        scenarios=tuple(scenario for scenario in scenarios if scenario.steps),
        nemeses=tuple(dict.fromkeys((*plan.nemeses, Upgrade.kind, Stop.kind))),
        keeps_old_data=True,
        overtime=True,  # the load goes on after its time limit while too little was tested
    )


def _needs_path(plan: Plan) -> bool:
    """Return whether a plan has `upgrade_to`, but no script or fault that performs the upgrade."""
    if plan.upgrade_to is None or plan.script is not None:
        return False
    kinds = [step.kind for scenario in plan.scenarios for step in scenario.injects]
    return Upgrade.kind not in (*kinds, *plan.kinds())


def _can_roll_back(plan: Plan) -> bool:
    assert plan.upgrade_to is not None
    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    # The build is either for the system itself, or for another system that one of its roles runs.
    _, owner = find_system_for_build(plan, system, plan.upgrade_to)
    return owner.can_roll_back


def _split_nodes(experiment: Experiment, builds: RunBuilds) -> tuple[list[str], list[str]]:
    """Split the nodes that get the new build into those upgraded first, and the rest."""
    build = experiment.plan.upgrade_to
    assert build is not None
    roles = experiment.roles
    if build.role is not None:
        groups = [require_role(build.role, roles).nodes]
    elif roles:
        # Leave out roles that run another system. A spared role, such as a load balancer, is left
        # out only if the build cannot change it.
        topology = experiment.cluster.topology
        has_install = implemented(own_system(experiment.system).install) is not None
        groups = [
            role.nodes
            for role in roles.values()
            if not role.system
            and (
                not role.spared
                or has_install
                or any(builds.changes_commands(build, node, topology) for node in role.nodes)
            )
        ]
    else:
        groups = [experiment.cluster.topology.nodes]
    if not groups:
        message = "each role runs another system, or is spared and unchanged"
        raise UsageError(message, advice=f"name one: --upgrade-to BUILD@{next(iter(roles))}")

    rng = Keyed.of(experiment.plan.seed, "upgrade")
    first_half: list[str] = []
    second_half: list[str] = []
    for group in rng.shuffled(groups):
        nodes = rng.child(group[0]).shuffled(group)
        count = max(1, len(nodes) // 2)
        first_half += nodes[:count]
        second_half += nodes[count:]
    return first_half, second_half


def _make_rolling_change(
    name: str, action: str, nodes: Sequence[str], *, bound_s: float, in_order: Sequence[str]
) -> Scenario:
    """Return a scenario that upgrades or rolls back nodes one at a time.

    action: the prefix of the faults' ids. "rollback" also makes them return to the old build.
    bound_s: the recovery bound, which limits the waits for writes and for healing.
    in_order: all nodes, if the system has an order. That is known only during the run, so each of
    `nodes` then stands for the next one in it.
    """
    params = {"rollback": True} if action == "rollback" else {}
    steps: list[Step] = []
    for node in nodes:
        change = Inject(f"{action}-{node}", Upgrade.kind, [node], params)
        if in_order:
            fault_id = f"{action}-{in_order.index(node) + 1}"
            change = Inject(fault_id, Upgrade.kind, sorted(in_order), {**params, "only_next": True})
        steps += _list_stage_steps(change, bound_s)
    return Scenario(name, tuple(steps), when="last", is_required=True)


def _make_finalization(owner: System, nodes: Sequence[str], bound_s: float) -> list[Scenario]:
    """Return the scenario that calls `finalize_upgrade`; none if the system does not define it."""
    if not implemented(owner.finalize_upgrade):
        return []
    change = Inject("finalize", Upgrade.kind, sorted(nodes), {"finalize": True})
    steps = _list_stage_steps(change, bound_s)
    return [Scenario("finalized upgrade", tuple(steps), when="last", is_required=True)]


def _list_stage_steps(change: Inject, bound_s: float) -> list[Step]:
    """Return the steps that make one change, and let the system work with it."""
    return [
        change,
        AwaitFault(change.id, INJECT_S + bound_s),  # the node also has to rejoin
        AwaitWrites(STAGE_WRITES, bound_s),
        Heal(change.id, bound_s),  # waits until the node is ready; it does not undo the change
        Sleep(STAGE_S),  # the old data is read meanwhile
        AwaitOldData(bound_s),
        CheckService(),
    ]


def _make_full_restart(nodes: Sequence[str], bound_s: float) -> Scenario:
    fault = "restart-all"
    steps = (
        Inject(fault, Stop.kind, sorted(nodes)),
        AwaitFault(fault, INJECT_S),
        Heal(fault, bound_s),
    )
    return Scenario("restart of all nodes", steps, when="last", is_required=True)


def _draw_other_faults(experiment: Experiment) -> Sequence[Scenario]:
    """Return random faults for the time of mixed versions, each as a scenario.

    Every kind gets one fault, even beyond the time limit. More follow as long as they fit into it.
    Without nemeses, the mixed cluster simply runs for half of the time limit.
    """
    plan = experiment.plan
    nemeses = [nemesis for kind, nemesis in experiment.nemeses.items() if kind != BRANCH]
    if not nemeses:
        return [Scenario("mixed versions", (Sleep(plan.time_limit_s / 2),), when="last")]

    context = make_draw_context(plan, experiment.system, experiment.cluster)
    scenarios = []
    total_s = 0.0
    for episode in FailoverEpisodes(nemeses, plan.seed, context):
        fault = episode.faults[0]
        total_s += episode.quiet_s + episode.length_s
        if total_s > plan.time_limit_s and not episode.is_required:
            break

        steps = (
            Inject(fault.id, fault.kind, fault.target, fault.params),
            AwaitFault(fault.id, INJECT_S),
            Sleep(fault.duration_s or 0.0),
            AwaitQuorum(),
        )
        is_required = episode.is_required and fault.kind not in experiment.optional
        scenarios.append(Scenario(fault.kind, steps, when="last", is_required=is_required))
    return scenarios
