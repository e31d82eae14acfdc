"""Makes the plan of a run from the user's options; all defaults are applied here.

`make_plan` starts from a base plan, which is that of a stored run, that of a planted bug, or the
default one. It then overrides whatever the user has specified. Finally, a new run with random
faults gets a time limit and a *drawing* that suit its system. A drawing is a strategy for
generating a schedule of faults from the seed.
"""

import math
import os
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import MappingProxyType
from typing import Any

from splitbrain import catalog
from splitbrain.core.builds import Build
from splitbrain.core.errors import HarnessError, PluginTimeoutError, UsageError
from splitbrain.core.fault import At, DrawContext, Fault, Schedule, default_to_ready
from splitbrain.core.plugin import implemented
from splitbrain.core.roles import node_count
from splitbrain.core.run import FOR_FAILOVER, Plan
from splitbrain.core.schedule_validation import require_startable
from splitbrain.core.value import Value
from splitbrain.core.workload import MOST_CONTENDERS
from splitbrain.engine.store.run_directory import is_stored_schedule, read_resolved, read_schedule
from splitbrain.nemeses.schedules.even_schedule import MAX_KINDS_WITHOUT_TURNS
from splitbrain.nemeses.schedules.failover_schedule import compute_min_time_limit_s, draws_timetable
from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.runs.preparation.upgrade_path import without_random_upgrades
from splitbrain.user_code.calls import with_timeout


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanOptions:
    """The options of `splitbrain run`; None if not given.

    nemeses: kinds and packages; () for no faults. schedule: a value, a file or a stored run.
    resolved: a file or a stored run. concurrency: a number, or a string such as "2n" for two per
    node.
    """

    cluster: str
    system: str | None = None
    workload: str | None = None
    nemeses: tuple[str, ...] | None = None
    bug: str | None = None
    schedule: Schedule | Path | None = None
    resolved: Path | None = None
    node_count: int | None = None
    time_limit_s: float | None = None
    concurrency: int | str | None = None
    client_processes: int | None = None
    rate_hz: float | None = None
    interval_s: float | None = None
    drawing: str | None = None
    plugin_timeout_s: float | None = None
    seed: int | None = None
    checkers: tuple[str, ...] = ()
    options: Mapping[str, Value] = field(default_factory=dict)
    parameters: Mapping[str, Value] = field(default_factory=dict)
    cluster_options: Mapping[str, Value] = field(default_factory=dict)
    home: Path | None = None
    release: str | None = None
    upgrade_to: Build | None = None
    mounts: tuple[Path, ...] = ()
    other_fields: Mapping[str, Any] = field(default_factory=dict)
    """Further fields of `Plan` that were given. An option needs an attribute above only if other
    defaults depend on it, or if it is not simply copied to the plan."""


_COPIED = (
    *("node_count", "time_limit_s", "client_processes", "rate_hz", "interval_s", "drawing"),
    *("plugin_timeout_s", "seed"),
)
"""The attributes of `PlanOptions` that replace the plan's field of the same name."""


def make_plan(options: PlanOptions, base: Plan | None = None) -> Plan:
    """Return the plan for these options, with defaults filled in.

    A planted bug (`--bug`) supplies a system, a workload, and a schedule that provokes the bug. If
    the user also names nemeses, their random faults replace that schedule. A user who gives a
    schedule need not name the nemeses that it uses.

    base: the plan of a stored run or of a known finding, which replaces the defaults.
    Raises: UsageError for names that do not exist, or for options that cannot be combined.
    """
    with with_timeout(options.plugin_timeout_s or (base.plugin_timeout_s if base else None)):
        return _apply_options(options, base)


def _apply_options(options: PlanOptions, base: Plan | None) -> Plan:
    """Override a base plan with the options. With None as `base`, start from the defaults."""
    _require_cluster_options(options)
    plan = _make_default_plan(options) if base is None else _adapt_stored_plan(base, options)
    overrides = {**{name: getattr(options, name) for name in _COPIED}, **options.other_fields}
    plan = replace(plan, **{name: value for name, value in overrides.items() if value is not None})
    # The schedule of a planted bug comes with the number of clients that provokes it.
    if base is None and plan.schedule is None:
        plan = with_two_clients_per_node(plan)

    plan = replace(
        plan,
        concurrency=_parse_concurrency(options.concurrency, plan),
        checkers=(*plan.checkers, *options.checkers),
        options={**plan.options, **options.options},
        parameters={**plan.parameters, **options.parameters},
        cluster_options={**plan.cluster_options, **options.cluster_options},
        mounts=(*plan.mounts, *(str(path.resolve()) for path in options.mounts)),
    )
    if plan.script is not None:
        return _fit_to_script(with_build_options(plan, options), options, base)

    plan = with_faults(with_build_options(plan, options), options)
    if options.upgrade_to is not None and not plan.scenarios:
        plan = without_random_upgrades(plan)

    # Only the random faults of a new run are fitted to the system. Stored runs and planted bugs
    # keep their timing, and so do plans with a schedule or resolved faults (`plan.kinds()`).
    keeps_timing = base is not None or options.bug is not None
    lists_its_faults = bool(plan.kinds())
    if keeps_timing or lists_its_faults or not plan.nemeses:
        return plan
    return _fit_faults_to_system(plan, options)


def _fit_to_script(plan: Plan, options: PlanOptions, base: Plan | None) -> Plan:
    """Return a plan whose only faults are its script's, with the cluster options that they need."""
    if options.schedule is not None or options.resolved is not None:
        message = "the steps of the test determine the faults of this run"
        raise UsageError(message, advice="leave out --schedule and --resolved")
    is_replay = base is not None and base.script is not None
    nemeses = plan.nemeses if is_replay else options.nemeses or ()

    # Some kinds of fault need a cluster option. Options that the plan already has take precedence.
    cluster_options: dict[str, Value] = {}
    kinds, _ = catalog.expanded(nemeses)
    for kind in kinds:
        cluster_options |= catalog.cluster_kind(plan.cluster).options_for(kind)
    cluster_options |= plan.cluster_options
    return replace(plan, nemeses=nemeses, schedule=None, cluster_options=cluster_options)


def with_two_clients_per_node(plan: Plan) -> Plan:
    """Raise the number of clients to two per node, up to the most that may share one key."""
    least = min(2 * plan.node_count, MOST_CONTENDERS)
    return replace(plan, concurrency=max(plan.concurrency, least))


def _fit_faults_to_system(plan: Plan, options: PlanOptions) -> Plan:
    """Return a plan with random faults whose drawing and time limit fit the system.

    The drawing `FOR_FAILOVER` makes each fault last as long as the system needs to fail over. It is
    chosen if there are only a few kinds of fault, and neither the user nor a nemesis sets the
    timing. The default time limit then grows until all kinds fit into it.
    """
    kinds, _ = catalog.expanded(plan.nemeses)
    cluster_kind = catalog.cluster_kind(plan.cluster)
    # On reproducible clusters, such as the simulator, faults keep to fixed times.
    if not cluster_kind.reproducible:
        # Overtime lets the load exceed its time limit while too little was tested. It is off when
        # the run attaches to a system that is already running, and that others may be using.
        may_have_other_users = plan.cluster_options.get("attach") and not cluster_kind.is_virtual
        plan = replace(plan, overtime=not may_have_other_users)
        if _may_time_faults_by_failover(kinds, plan, options):
            plan = replace(plan, drawing=FOR_FAILOVER)

    if plan.drawing != FOR_FAILOVER or options.time_limit_s is not None:
        return plan

    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    # Round up to a multiple of five seconds.
    least_s = math.ceil(compute_min_time_limit_s(len(kinds), get_failover_s(system)) / 5) * 5.0
    return replace(plan, time_limit_s=max(plan.time_limit_s, least_s))


def _may_time_faults_by_failover(kinds: Collection[str], plan: Plan, options: PlanOptions) -> bool:
    user_sets_timing = options.drawing is not None or options.interval_s is not None
    has_few_kinds = 0 < len(kinds) <= MAX_KINDS_WITHOUT_TURNS
    if user_sets_timing or not has_few_kinds:
        return False
    return not any(_has_own_times(kind, plan) for kind in kinds)


def _has_own_times(name: str, plan: Plan) -> bool:
    """Return whether the faults of a nemesis must come at the times that it draws."""
    try:
        nemesis = catalog.nemesis(name)
        if nemesis.own_times is not None or catalog.is_builtin("nemesis", name):
            return bool(nemesis.own_times)
        system = catalog.system(plan.system, plan.options, seed=plan.seed)
        # A user's nemesis has not declared `own_times`, so infer it from a sample of its faults.
        context = DrawContext(
            nodes=tuple(f"n{number}" for number in range(1, plan.node_count + 1)),
            time_limit_s=plan.time_limit_s,
            powers=frozenset({"primaries"} if implemented(system.primaries) else ()),
            commands=tuple(system.admin_commands),
        )
        return draws_timetable(nemesis, context)
    except PluginTimeoutError:
        raise
    except HarnessError:
        return True  # preparing the run reports what is wrong with it


def with_build_options(plan: Plan, options: PlanOptions) -> Plan:
    """Return the plan with the options that select which build of the system runs.

    These are `home` or `release`, which exclude each other, and `upgrade_to`.
    """
    if options.upgrade_to is not None:
        plan = replace(plan, upgrade_to=options.upgrade_to, keeps_old_data=True)
    if options.home is not None and options.release is not None:
        raise UsageError("--home and --release cannot be combined")
    if options.home is not None:
        return replace(plan, home=str(options.home.resolve()), release=None)
    return plan if options.release is None else replace(plan, home=None, release=options.release)


def default_workload(
    system: str, seed: int, options: Mapping[str, Value] = MappingProxyType({})
) -> str:
    """Create a system with these options, and return the name of its default workload."""
    return str(catalog.system(system, options, seed=seed).default_workload)


def _get_default_node_count(system: str, seed: int, options: PlanOptions) -> int | None:
    """Return the default number of nodes of a system that the user named, if it declares one."""
    if options.node_count is not None:
        return None
    tested = catalog.system(system, options.options, seed=seed)
    return node_count(tested.roles) or tested.usual_nodes


def count_nodes_for_roles(plan: Plan) -> int | None:
    """Return the number of nodes that a plan must have for its roles; None without roles."""
    # Some clusters have a fixed set of nodes. If they also define roles, their size decides.
    fixed = catalog.node_count_of(plan.cluster)
    if fixed is not None and catalog.cluster(plan.cluster, node_count=fixed).roles:
        return fixed
    return node_count(catalog.system(plan.system, plan.options, seed=plan.seed).roles)


def _make_default_plan(options: PlanOptions) -> Plan:
    """Return the base plan of a new run: that of the planted bug, or else the defaults."""
    seed = int.from_bytes(os.urandom(4), "big") if options.seed is None else options.seed
    if options.bug is not None:
        return _make_bug_plan(options.bug, seed, options)

    system = options.system or "raft"
    cluster_size = catalog.node_count_of(options.cluster)
    default_node_count = cluster_size or _get_default_node_count(system, seed, options)
    workload = options.workload or default_workload(system, seed, options.options)
    nemeses = options.nemeses
    if nemeses is None:
        actual_node_count = options.node_count or default_node_count
        nemeses = catalog.usual_faults(options.cluster, options.cluster_options, actual_node_count)

    plan = Plan(
        system=system,
        workload=workload,
        nemeses=nemeses,
        cluster=options.cluster,
        rate_hz=catalog.rate_of(options.cluster),
        seed=seed,
    )
    return replace(plan, node_count=default_node_count or plan.node_count)


def _make_bug_plan(name: str, seed: int, options: PlanOptions) -> Plan:
    """Return the plan of a planted bug. If the user names nemeses, they replace its schedule."""
    bug = catalog.bug(name)
    if options.system not in (None, bug.system):
        raise UsageError(f"the bug {bug.name!r} is one of {bug.system}, not of {options.system}")

    plan = catalog.plan_of_bug(bug, seed=seed, cluster=options.cluster)
    plan = replace(plan, workload=options.workload or plan.workload)
    if options.nemeses is None:
        return plan

    return replace(plan, nemeses=options.nemeses, schedule=None)


def _adapt_stored_plan(plan: Plan, options: PlanOptions) -> Plan:
    """Return a stored plan for the requested cluster, or for a subclass of its system.

    Cluster options are dropped if the cluster differs.

    Raises: UsageError for options that would change what the stored plan tests.
    """
    is_subclass = options.system is not None and catalog.is_subclass(options.system, plan.system)
    if is_subclass:  # the same database, with changes of the user
        plan = replace(plan, system=str(options.system))

    forbidden_options = {
        "system": None if is_subclass else options.system,
        "workload": options.workload,
        "nemesis": options.nemeses,
        "bug": options.bug,
    }
    conflict = next((name for name, value in forbidden_options.items() if value is not None), None)
    if conflict is not None:
        message = f"--replay and --finding determine the {conflict}: leave out --{conflict}"
        advice = f"or name a subclass of {plan.system}" if conflict == "system" else None
        raise UsageError(message, advice=advice)
    is_same_cluster = plan.cluster == options.cluster
    return plan if is_same_cluster else replace(plan, cluster=options.cluster, cluster_options={})


def with_faults(plan: Plan, options: PlanOptions) -> Plan:
    """Return the plan with the schedule or the resolved faults that were given, if any."""
    if options.schedule is not None and options.resolved is not None:
        raise UsageError("--schedule and --resolved cannot be combined")
    if options.resolved is not None:
        return _with_resolved_faults(plan, options.resolved, options)
    if options.schedule is not None:
        return _with_schedule(plan, options.schedule, options)
    return plan


def _with_resolved_faults(plan: Plan, source: Path, options: PlanOptions) -> Plan:
    """Return a plan that repeats the faults of a file or a stored run, on the same nodes."""
    resolved = read_resolved(source)
    # A directory is a stored run, whose load may have been longer than ours.
    if source.is_dir():
        plan = _extend_time_limit(plan, [stored.fault for stored in resolved], options)
    return replace(
        plan,
        resolved=resolved,
        schedule=None,
        schedule_is_written=False,
        nemeses=options.nemeses or (),
    )


def _with_schedule(plan: Plan, source: Schedule | Path, options: PlanOptions) -> Plan:
    """Return a plan with a schedule, which is a value, or comes from a file or a stored run."""
    if isinstance(source, Path):
        if source.is_dir():
            plan = _extend_time_limit(plan, read_schedule(source), options)
        schedule = read_schedule(source, time_limit_s=plan.time_limit_s)
        is_from_user = not is_stored_schedule(source)
    else:
        require_startable(source, plan.time_limit_s)
        schedule = source
        is_from_user = True

    if is_from_user:
        # In a user's schedule, a fault that follows the healing of another by default also waits
        # until restarted daemons are ready. A stored run's schedule does not get this default,
        # because it must replay unchanged.
        schedule = default_to_ready(schedule)
    return replace(
        plan,
        schedule=schedule,
        schedule_is_written=is_from_user,
        resolved=None,
        nemeses=options.nemeses or (),
    )


def _extend_time_limit(plan: Plan, faults: Iterable[Fault], options: PlanOptions) -> Plan:
    """Extend the time limit to cover stored faults that would otherwise start too late.

    A time limit that the user has set is never changed.
    """
    late_ends_s = [
        fault.start.s + (fault.duration_s or 1.0)
        for fault in faults
        if isinstance(fault.start, At) and fault.start.s >= plan.time_limit_s
    ]
    if not late_ends_s or options.time_limit_s is not None:
        return plan
    return replace(plan, time_limit_s=float(math.ceil(max(late_ends_s) + 0.1)))


def _require_cluster_options(options: PlanOptions) -> None:
    """Refuse options that belong to other kinds of cluster."""
    supported = catalog.cluster_kind(options.cluster).options
    if supported is None:
        return

    for option in options.cluster_options.keys() - supported:
        owners = {
            name: kind
            for name, kind in catalog.cluster_kinds().items()
            if option in (kind.options or ())
        }
        if owners:
            # A kind with `patterns` is selected by a value such as a file name, not by its own
            # name.
            names = [name for name, kind in owners.items() if not kind.patterns]
            clusters = " or ".join(names) or "HOSTS.toml"
            message = f"--{option} is for --cluster {clusters} alone, not for {options.cluster}"
            raise UsageError(f"{message}: leave it out")


def _parse_concurrency(option: int | str | None, plan: Plan) -> int:
    if not isinstance(option, str):
        return plan.concurrency if option is None else option
    number = option.removesuffix("n")
    factor = plan.node_count if option.endswith("n") else 1
    if not (number.isdecimal() and number.isascii() and 1 <= int(number) * factor <= 1000):
        message = f"--concurrency {option!r} is neither a number from 1 to 1000 nor one like `2n`"
        raise UsageError(message)
    return int(number) * factor
