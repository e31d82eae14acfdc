"""Builds everything that a plan names, without starting anything.

A plan holds only names and numbers. All mistakes in them are found here, before there are hosts.
`_build_run` takes these steps, each of which needs the results of the earlier ones:

1. Create the system, cluster and workload, and choose the faults (`run_faults.py`).
2. Choose the *traffic*: which operations the clients send, and the consistency level to check.
3. Create the checkers (`run_checkers.py`), and collect the warnings and the facts for them.
4. Bundle the objects as an `Experiment`, which the controller can perform.

A cluster is *attached* if the system was running there before the run (`--attach`). Systems and
workloads may be the user's code. `plugin_code` adds a name to the errors of such code, and
`implemented` tests whether it defines an optional method.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from msgspec import json, structs

from splitbrain import catalog
from splitbrain.analysis.coverage.goals import Goal, goals_of
from splitbrain.catalog.contracts import plugin_code, require_daemons
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import (
    ADDED_OPERATIONS,
    FINAL_READ_NAME_FACT,
    OLD_DATA,
    PLAN_WARNINGS,
    RETRIES_FACT,
    Evidence,
)
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Schedule
from splitbrain.core.guarantee import CHECKED_LEVEL_FACT, UNPROMISED_CHECKERS_FACT, CheckedLevel
from splitbrain.core.meanings import declaration_facts
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits
from splitbrain.core.roles import ROLES, assign_nodes_to_roles
from splitbrain.core.run import ALL_DRAWINGS, LIMITS, Plan
from splitbrain.core.simulated import require_hosted
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.value_sizes import sizes
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import KEPT_KEYS, Load
from splitbrain.engine.controller.experiment import Experiment, MissingData
from splitbrain.engine.controller.faults.testbed import require_allowed
from splitbrain.engine.store.run_directory import learn_plan
from splitbrain.engine.verdicts.checked_level import with_level
from splitbrain.runs import client_process
from splitbrain.runs.preparation.builtin_names import warn_of_builtin_names
from splitbrain.runs.preparation.client_roles import assign_clients
from splitbrain.runs.preparation.contention import contention_facts
from splitbrain.runs.preparation.local_files import (
    explain_ignored_mounts,
    mount_files,
    use_home,
    with_fetched_release,
)
from splitbrain.runs.preparation.objectives import make_objective_facts
from splitbrain.runs.preparation.parameters import select_workload_parameters
from splitbrain.runs.preparation.run_checkers import (
    create_checkers,
    list_standard_checkers,
    list_workload_checkers,
    make_recipe,
)
from splitbrain.runs.preparation.run_faults import (
    describe_required_faults,
    load_nemeses,
    make_schedule,
    plan_overtime,
    select_spare_kinds,
)
from splitbrain.runs.preparation.script_setting import prepare_script
from splitbrain.runs.preparation.upgrade_releases import prepare_upgrades
from splitbrain.runs.preparation.value_settings import choose_value_settings
from splitbrain.runs.preparation.vocabulary import (
    added_operations,
    require_final_read,
    select_supported_operations,
)
from splitbrain.user_code.adapter import warnings_of
from splitbrain.user_code.calls import is_users, with_timeout
from splitbrain.user_code.references import why_only_here
from splitbrain.user_code.role_systems import leading_roles, parts_of
from splitbrain.workloads.shared.derived import KeyRenaming, NewKeys, Replayed
from splitbrain.workloads.shared.readers import WithReaders, choose_worker_timeouts, reader_count
from splitbrain.workloads.shared.workload import Workload


@dataclass(frozen=True, slots=True, kw_only=True)
class Prepared:
    """A plan with all its names resolved to objects, and the checkers that will judge the run.

    recipes: the names and parameters from which the checkers can be created again. goals: events
    that should occur in some run. warnings: about the plan; each run of it reports them too.
    """

    experiment: Experiment
    checkers: tuple[Checker, ...]
    recipes: tuple[Value, ...]
    goals: tuple[Goal, ...] = ()
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class _Components:
    """The objects that a plan names. The load and the checkers are chosen to fit them."""

    plan: Plan
    """The plan, in which `home` is the directory of its release, if it has one."""
    system: System
    cluster: Cluster
    nemeses: Mapping[str, Nemesis]
    optional_kinds: frozenset[str]
    """The kinds of fault that the run leaves out if the cluster does not support them."""
    schedule: Schedule
    named_workload: Workload
    """The workload as the catalog returns it."""
    workload: Workload
    """The workload as it runs, which is `named_workload` after `_wrap_workload`."""
    supported_operations: Vocabulary
    text_settings: sizes.ValueSettings | None
    """How texts are written; None if the run writes integers."""
    readers: int
    """The number of workers that only read. The others perform the workload's operations."""
    contention_facts: Mapping[str, Value]
    """Whether some operations are required to overlap, or only expected to."""
    workload_warnings: tuple[str, ...]
    port_warning: str | None
    """A warning from assigning the clients to the nodes, if there was one."""

    @property
    def spare_kinds(self) -> frozenset[str]:
        """The kinds of fault that need not take hold for the run to be valid."""
        return select_spare_kinds(self.plan, self.nemeses, self.optional_kinds)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Traffic:
    """What the clients send, and the consistency level for which it is checked."""

    load: Load
    vocabulary: Vocabulary
    added_operations: Collection[str]
    """The operations in `vocabulary` that the workload does not declare."""
    level: CheckedLevel | None
    unpromised_reason: str | None
    """If the system promises nothing that this workload checks, a sentence that explains this to
    the user; otherwise None."""


def prepare(plan: Plan) -> Prepared:
    """Build everything that a plan names, and draw its faults if it has none.

    Raises: UsageError or ContractError for the first name or number that cannot be used.
    """
    learn_plan(plan)
    _require_limits(plan)
    with with_timeout(plan.plugin_timeout_s):
        _require_planted(plan)
        return _build_run(plan)


def _build_run(plan: Plan) -> Prepared:
    """Create the system, cluster, nemeses, load and checkers, checking each on the way."""
    components = _create_components(plan)
    traffic = _choose_traffic(components)
    checkers = _choose_checkers(components, traffic)
    with plugin_code(f"{plan.workload}: setup"):
        # This reports invalid parameters before there are hosts.
        components.workload.setup(traffic.load)

    warnings = _collect_warnings(components, traffic, checkers)
    facts = _collect_facts(components, traffic, checkers, warnings)
    experiment = _make_experiment(components, traffic, checkers, facts)
    with plugin_code(f"{plan.system}: goals"):
        goals = goals_of(components.system)
    return Prepared(
        experiment=experiment,
        checkers=checkers,
        recipes=tuple(make_recipe(checker, checkers) for checker in checkers),
        goals=goals,
        warnings=warnings,
    )


def _create_components(plan: Plan) -> _Components:
    """Look up the names of a plan, check that the objects fit together, and draw the faults."""
    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    plan = with_fetched_release(plan, system)
    use_home(system, plan.home)
    workload = catalog.workload(plan.workload)
    workload_warnings = tuple(warnings_of(workload))

    # Create the cluster, and divide the clients among its nodes.
    cluster = create_cluster_with_roles(
        plan.cluster, plan.node_count, plan.cluster_options, system, guesses_leader=plan.observes
    )
    if plan.script is not None:
        cluster.choose_subnet(plan.script.subnet)
    port_warning = assign_clients(system, cluster)
    readers = reader_count(plan, workload.vocabulary, len(cluster.topology.client_nodes))
    contention = contention_facts(plan, workload, writers=plan.concurrency - readers)

    # Check that the cluster can run the system and the faults, and name the files that it needs.
    nemeses, optional_kinds = load_nemeses(plan, system, cluster)
    _require_runnable(plan, system, cluster)
    require_allowed(nemeses, optional_kinds, cluster)
    upgrade_homes = prepare_upgrades(plan, system, cluster, nemeses)
    mount_files(plan, system, cluster, homes=upgrade_homes)
    cluster.require_memory(system.needed_memory_mb)
    cluster.precheck()

    vocabulary = _choose_operations(plan, system, workload, cluster)
    text_settings = choose_value_settings(plan, system, workload, is_attached=cluster.is_attached)
    return _Components(
        plan=plan,
        system=system,
        cluster=cluster,
        named_workload=workload,
        supported_operations=replace(vocabulary, has_texts=text_settings is not None),
        workload=_wrap_workload(workload, plan, cluster, readers),
        nemeses=nemeses,
        optional_kinds=optional_kinds,
        schedule=make_schedule(plan, system, cluster, nemeses, optional_kinds),
        text_settings=text_settings,
        readers=readers,
        contention_facts=contention,
        workload_warnings=workload_warnings,
        port_warning=port_warning,
    )


def _choose_operations(
    plan: Plan, system: System, workload: Workload, cluster: Cluster
) -> Vocabulary:
    """Return the operations of a workload that its clients support."""
    # Most workloads use the clients of the system, but some bring their own.
    if implemented(workload.clients):
        vocabulary = workload.vocabulary
    else:
        vocabulary = select_supported_operations(workload, system, cluster)
    require_final_read(workload, vocabulary)

    has_several_processes = plan.client_processes != 1 and not cluster.cluster_kind.is_simulated
    if has_several_processes and clients_share_memory(system, workload, vocabulary):
        message = f"the clients of {system.name} share memory in the workload {plan.workload}"
        raise UsageError(message, advice="leave --client-processes out")
    return vocabulary


def _choose_traffic(components: _Components) -> _Traffic:
    """Describe the load, and choose the consistency level to check."""
    plan = components.plan
    system = components.system
    cluster = components.cluster
    workload = components.workload
    vocabulary = components.supported_operations
    load = Load(
        seed=plan.seed,
        nodes=cluster.topology.client_nodes,
        concurrency=plan.concurrency,
        time_limit_s=plan.time_limit_s,
        rate_hz=plan.rate_hz,
        params=select_workload_parameters(plan, workload),
        functions=frozenset(vocabulary.functions),
        contended=plan.contended,
        fill_bytes=plan.fill_bytes,
        kept_keys=KEPT_KEYS if plan.keeps_old_data else 0,
    )
    load, level, unpromised_reason = with_level(system, workload, load, cluster.topology)

    # The workload `register` may also get `delete`, depending on the level that was just chosen.
    added = added_operations(plan, system, workload, load, cluster, to=vocabulary)
    if added:
        vocabulary = vocabulary.with_functions(added)
        load = replace(load, functions=frozenset(vocabulary.functions))

    if implemented(components.named_workload.clients):
        components.named_workload.precheck(load, cluster)
    return _Traffic(
        load=load,
        vocabulary=vocabulary,
        added_operations=added,
        level=level,
        unpromised_reason=unpromised_reason,
    )


def _choose_checkers(components: _Components, traffic: _Traffic) -> tuple[Checker, ...]:
    plan = components.plan
    return create_checkers(
        plan,
        components.system,
        components.workload,
        traffic.load,
        always=list_standard_checkers(components.system, components.cluster, traffic.vocabulary),
        required_faults=describe_required_faults(plan, components.nemeses, components.spare_kinds),
    )


def _collect_warnings(
    components: _Components, traffic: _Traffic, checkers: Sequence[Checker]
) -> tuple[str, ...]:
    """Return the warnings about a plan and its plug-ins."""
    system = components.system
    warnings = [
        *warnings_of(system, *parts_of(system).values(), *components.nemeses.values(), *checkers),
        *components.workload_warnings,
        *warn_of_builtin_names(components.plan, system, components.nemeses, checkers),
    ]
    if portability_warning := why_only_here(components.plan.names()):
        warnings.append(portability_warning)
    if components.port_warning:
        warnings.append(components.port_warning)
    warnings += explain_ignored_mounts(system, components.cluster).values()
    if (reason := traffic.unpromised_reason) is not None:
        warnings.append(f"{reason}: an anomaly makes the run unknown, not invalid")
    return tuple(warnings)


def _collect_facts(
    components: _Components, traffic: _Traffic, checkers: Sequence[Checker], warnings: Sequence[str]
) -> Mapping[str, Value]:
    """Return what the checkers need to know about a plan."""
    plan = components.plan
    workload = components.workload
    facts: dict[str, Value] = {}
    if traffic.level is not None:
        facts[CHECKED_LEVEL_FACT] = traffic.level.to_value()
    facts |= components.contention_facts
    facts |= make_objective_facts(plan, components.system, traffic.vocabulary)
    facts |= _make_plan_facts(components, traffic)

    # `_wrap_workload` chose new keys if earlier runs may have left data. With a user's workload,
    # the report then names that data as a possible cause of an anomaly.
    may_have_old_data = isinstance(workload, NewKeys)
    if may_have_old_data and is_users(components.named_workload):
        facts[OLD_DATA] = True
    if traffic.unpromised_reason is not None:
        checker_names = list_workload_checkers(plan, workload, traffic.load, checkers)
        facts[UNPROMISED_CHECKERS_FACT] = dict.fromkeys(checker_names, traffic.unpromised_reason)
    if warnings:
        facts[PLAN_WARNINGS] = [*warnings]
    return facts


def _make_experiment(
    components: _Components,
    traffic: _Traffic,
    checkers: Sequence[Checker],
    facts: Mapping[str, Value],
) -> Experiment:
    """Put together everything that the controller needs to perform the run."""
    plan = components.plan
    system = components.system
    cluster = components.cluster
    nemeses = components.nemeses
    named_workload = components.named_workload
    has_users_workload = is_users(named_workload)
    # Whether a hunt may reuse the daemons and data of its previous run, with new keys. A user's
    # workload must opt in: an application may remember more than keys, such as request tokens.
    tolerates_old_data = components.workload.tolerates_old_data or not has_users_workload
    return Experiment(
        plan=plan,
        cluster=cluster,
        system=system,
        workload=components.workload,
        has_users_workload=has_users_workload,
        tolerates_old_data=tolerates_old_data,
        workload_with_clients=named_workload if implemented(named_workload.clients) else None,
        vocabulary=traffic.vocabulary,
        load=traffic.load,
        values=components.text_settings,
        nemeses=nemeses,
        optional=components.optional_kinds,
        schedule=components.schedule,
        client_module=client_process.__name__,
        facts=facts,
        checkers=tuple(str(checker.name) for checker in checkers),
        roles=cluster.topology.roles,
        worker_timeouts_s=choose_worker_timeouts(
            plan, components.readers, len(cluster.topology.client_nodes)
        ),
        # What the run needs to go on past its time limit, if it has tested too little.
        overtime=plan_overtime(
            plan, system, cluster, checkers, nemeses, spare=components.spare_kinds
        ),
        script=prepare_script(plan, system, components.workload, nemeses, checkers),
        missing_data=partial(_find_missing_data, checkers),
    )


def _require_runnable(plan: Plan, system: System, cluster: Cluster) -> None:
    """Refuse a system that lacks what this cluster needs to run it."""
    # In a cluster of containers, the containers are the daemons. Elsewhere the system defines them.
    if not cluster.daemons_of(cluster.topology.nodes[0]):
        require_daemons(system, plan.system, is_attached=cluster.is_attached)
    if not cluster.cluster_kind.is_simulated:
        require_hosted(system)


def _make_quorum(plan: Plan, system: System, cluster: Cluster, vocabulary: Vocabulary) -> Quorum:
    """Return how many nodes may fail while the system still promises to serve."""
    topology = cluster.topology
    facts = system.facts
    # The promise is a number of nodes, or a description such as "minority".
    tolerates: object = system.tolerates_for(plan.workload, plan.parameters, topology)
    if not system.promises_failover(vocabulary):
        tolerates = 0
    # Without a promise for this particular workload, the system's general one applies.
    elif tolerates is None:
        tolerates = Facts(facts).tolerates

    return Quorum(
        build_failure_limits(tolerates, topology.nodes, topology.roles),
        covers_partial_partitions=Facts(facts).tolerates_partial_partitions,
        holds_after_faults=Facts(facts).tolerates_after_faults,
    )


def _find_missing_data(checkers: Sequence[Checker], evidence: Evidence) -> MissingData | None:
    from splitbrain.engine.verdicts.missing_data import missing_data  # noqa: PLC0415 - slow

    return missing_data(checkers, evidence)


def _make_plan_facts(components: _Components, traffic: _Traffic) -> Mapping[str, Value]:
    """Return the settings of the run that checkers need to know.

    Facts must be plain values, so structs are converted by a round trip through JSON.
    """
    plan = components.plan
    cluster = components.cluster
    workload = components.workload
    facts = {**declaration_facts(workload.vocabulary)}
    if traffic.added_operations:
        facts[ADDED_OPERATIONS] = [*traffic.added_operations]
    if components.text_settings is not None:
        facts[sizes.FACT] = json.decode(json.encode(components.text_settings))
    # Fixed operations have no rate, and no retries can be added to them.
    if plan.operations is None:
        if plan.rate_hz:
            facts["rate_hz"] = plan.rate_hz
        timeout_s = float(plan.operation_timeout_s)
        facts[RETRIES_FACT] = {"timeout_s": timeout_s, "samples": True, "samples_load": True}
    quorum = _make_quorum(plan, components.system, cluster, workload.vocabulary)
    facts[QUORUM] = json.decode(json.encode(quorum))
    overrides_final_read = workload.final_read != Workload.final_read
    if overrides_final_read:
        facts[FINAL_READ_NAME_FACT] = workload.final_read
    if cluster.topology.roles:
        facts[ROLES] = json.decode(json.encode(cluster.topology.roles))
    return facts


def _wrap_workload(workload: Workload, plan: Plan, cluster: Cluster, readers: int) -> Workload:
    """Wrap a workload so that it replays recorded operations, has readers, or uses new keys.

    New keys are needed if the system may have data from earlier runs, which checkers would mistake
    for values that nobody wrote.

    readers: the number of workers that only read.
    """
    if plan.operations is not None:
        workload = Replayed(workload, plan.operations)
    elif readers:
        workload = WithReaders(workload, readers)
    if _may_have_old_data(plan, cluster):
        # The first key is taken from the clock, and advances by 10,000 a second. That must be
        # faster than a run uses keys, because the next run may follow at once.
        return NewKeys(workload, KeyRenaming(time.time_ns() // 100_000))
    return workload


def _may_have_old_data(plan: Plan, cluster: Cluster) -> bool:
    """Return whether the system may begin this run with data that earlier runs have left."""
    if cluster.is_attached:
        return True

    # A user's system need not declare its data directories, since the run can infer them. But hosts
    # that all runs share keep such a directory if they cannot trace who created it.
    infers_data_dirs = plan.observes
    has_shared_hosts = cluster.cluster_kind.exists_once
    return infers_data_dirs and has_shared_hosts and not catalog.is_builtin("system", plan.system)


def create_cluster_with_roles(
    name: str,
    node_count: int,
    options: Mapping[str, Value],
    system: System | None = None,
    *,
    guesses_leader: bool = False,
) -> Cluster:
    """Create a cluster without starting it, and assign the system's roles to its nodes.

    The nodes' addresses are withheld for now. A system's `client` method may connect as soon as it
    is called, and without hosts that connection would leave this machine by the default route.

    guesses_leader: whether the run infers a leader that the system does not report.
    Raises: UsageError if the nodes do not fit the system's roles.
    """
    cluster = catalog.cluster(name, node_count=node_count, options=options)
    cluster.withhold_addresses()
    cluster.dispense_with_leases()
    system = System() if system is None else system
    if roles := assign_nodes_to_roles(system.roles, cluster.roles, cluster.topology.nodes):
        leading = leading_roles(system, roles, guesses=guesses_leader)
        cluster.assign_roles(
            {name: structs.replace(role, leader=name in leading) for name, role in roles.items()}
        )
    return cluster


def clients_share_memory(system: System, workload: Workload, vocabulary: Vocabulary) -> bool:
    """Return whether the clients of a run must be in one process."""
    return bool(implemented(workload.clients) or system.clients_share(vocabulary))


def _require_limits(plan: Plan) -> None:
    """Refuse a plan with a number that is out of range, or with an unknown drawing strategy."""
    times = ("patient_timeout_s", "reader_timeout_s", "failover_s")
    timeout_limits = dict.fromkeys(times, LIMITS["operation_timeout_s"])
    for name, (least, most) in {**LIMITS, **timeout_limits}.items():
        value = getattr(plan, name)
        if value is not None and not least <= value <= most:
            raise UsageError(f"{name} must be from {least:g} to {most:g}, not {value:g}")
    if plan.drawing not in ALL_DRAWINGS:
        raise UsageError(
            f"--drawing must be one of {', '.join(ALL_DRAWINGS)}, not {plan.drawing!r}"
        )


def _require_planted(plan: Plan) -> None:
    """Refuse a plan that names a planted bug, but sets none of the options that switch it on."""
    if plan.bug is None:
        return
    options = catalog.bug(plan.bug).options
    if not options.keys() & plan.options.keys():
        message = f"the plan names the bug {plan.bug!r} without enabling it"
        advice = "create it with catalog.plan_of_bug, or copy the bug's options"
        raise UsageError(message, advice=advice)
