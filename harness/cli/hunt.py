"""The command `hunt`: many random runs with common results.

The command prepares this machine and enters the cluster's network, which must come before users'
code is imported. It then builds a `Hunt`, whose chooser decides the plan of each run, and a
`Runner`, which performs the runs.

Four properties of the kind of cluster decide how that is done:

- `reproducible`: equal seeds give equal runs.
- `is_simulated`: runs take place in the simulator.
- `emulated`: each run takes place in an emulated machine (`--cluster replay`).
- `is_local`: the hosts share this machine, so the hunt chooses their number and load.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from splitbrain.cli import completion, settings
from splitbrain.cli.examples import examples
from splitbrain.cli.machine import (
    enter_network,
    fetch_releases,
    kind_of,
    prepare_machine,
    usable_workers,
)
from splitbrain.cli.options import (
    ACCEPTED,
    ACCEPTED_FILE,
    ATTACH,
    CI_FILES,
    COMMANDS,
    DISK,
    OBJECTIVE,
    PLUGIN_TIMEOUT,
    PROGRAMS,
    STORE,
    TRUST,
    catalog_option,
    cluster_values,
    duration,
    parallel_options,
    plan_option,
    plan_options,
    values_option,
)
from splitbrain.cli.output import Collected, ignoring_closed_pipe, print_as_json, say
from splitbrain.cli.request import Request
from splitbrain.core.errors import UsageError
from splitbrain.core.names import listed_names

if TYPE_CHECKING:
    from splitbrain.core.cluster_kind import ClusterKind
    from splitbrain.core.run import Plan
    from splitbrain.engine.findings.accepted import AcceptedFinding
    from splitbrain.engine.findings.earlier import EarlierFinding
    from splitbrain.runs.preparation.plan import PlanOptions
    from splitbrain.search.hunt.hunt import Chooser, Hunt
    from splitbrain.search.hunt.runner import Runner

_VARYING_OPTIONS = ("node_count", "time_limit_s", "rate_hz")
"""Options that vary from run to run unless they are given."""


@click.command(
    cls=settings.SettableCommand,
    epilog=examples(
        "hunt --system postgres --for 10m",
        "hunt --system mydb.py --fail-fast",
        "hunt --system myapp.py --nemesis partition,kill@worker --for 5m",
        "hunt --system etcd --known --for 1h",
    ),
)
@click.option(
    "--system",
    metavar="NAME",
    default="raft",
    show_default=True,
    shell_complete=completion.names_of("system"),
    help="System to test: a name, or file.py:Name.",
)
@catalog_option(
    "workload",
    "Workloads to alternate between.  [default: all that the system supports]",
    several=True,
)
@COMMANDS
@catalog_option(
    "nemesis",
    "Faults to choose from. `kill@worker` hits only nodes with the role `worker`.  "
    "[default: all that the cluster supports; with --attach those that leave no damage]",
    several=True,
)
@catalog_option(
    "cluster",
    f"Where nodes run: {cluster_values()}.  [default: embedded; sim for reference systems]",
)
@DISK
@ATTACH
@PROGRAMS
@click.option(
    "--for",
    "limit_s",
    type=duration(),
    metavar="TIME",
    help="Duration of the hunt, such as 10m.  [default: until nothing new is found]",
)
@plan_option("nodes", "node_count", "Number of nodes.  [default: varies]")
@plan_option(
    "time-limit",
    "time_limit_s",
    "How long the clients of each run go on; --for limits the whole hunt.  [default: varies]",
    metavar="SECONDS",
)
@plan_option(
    "rate",
    "rate_hz",
    "Operations per second of all clients together.  [default: varies]",
    metavar="HZ",
)
@PLUGIN_TIMEOUT
@values_option("option", "Set an option of the system for all runs; the others vary.")
@values_option("parameter", "Set a parameter of the workloads.")
@catalog_option("checker", "Additional checkers: names, or file.py:Name.", several=True)
@OBJECTIVE
@click.option(
    "--goal",
    "goals",
    multiple=True,
    metavar="JSON|TEXT",
    help="Report whether any run had these fields in a trace record, or this string in a log.",
)
@click.option(
    "--branches",
    type=click.IntRange(min=0),
    default=0,
    show_default=True,
    metavar="NUMBER",
    help="With --cluster replay: how many runs continue from each rare state.",
)
@click.option(
    "--known",
    is_flag=True,
    help="First retry the findings of earlier hunts (STORE/known), to see whether they are fixed.",
)
@ACCEPTED
@click.option("--fail-fast", is_flag=True, help="Stop at the first finding that is not accepted.")
@click.option(
    "--no-shrink", is_flag=True, help="Do not shrink findings; spend the time on new runs."
)
@click.option(
    "--seed",
    type=click.IntRange(min=0),
    metavar="NUMBER",
    help="Seed of the first run; it increases by one each time.  [default: a new one]",
)
@click.option(
    "--keep-valid",
    type=click.IntRange(min=0),
    default=1000,
    metavar="MB",
    help="Disk space for valid runs. Once it is used up, only their plans and results are "
    "kept.  [default: 1000]",
)
@parallel_options("as many clusters as fit; in the simulator one per core")
@STORE
@CI_FILES
@click.option(
    "--verbose",
    is_flag=True,
    help="Print every finding in full, and the tables of what was tested.",
)
@click.option("--coverage", "shows_coverage", is_flag=True, help="The same as --verbose.")
@TRUST
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object at the end.")
def hunt(**_options: object) -> int:
    """Search for failures with many random runs, and shrink each one found.

    Workloads, faults, load, cluster size and options of the system vary from run to run.

    Exit codes: 0 if nothing new was found, 1 for a finding that you have not accepted, and 2 if
    the hunt was inconclusive, for example because no fault could be injected.
    """
    return HuntRequest.from_command_line(click.get_current_context()).perform()


@dataclass(frozen=True, kw_only=True)
class HuntRequest(Request):
    """The options of `hunt` that do not simply go into each plan."""

    system: str
    workload: tuple[str, ...]
    limit_s: float | None
    goals: tuple[str, ...]
    branches: int
    known: bool
    accepted: Path | None
    shows_coverage: bool
    fail_fast: bool
    no_shrink: bool
    keep_valid: int

    def _perform(self, collected: Collected | None) -> int:
        return _perform_hunt(self, collected)


def _perform_hunt(request: HuntRequest, collected: Collected | None) -> int:
    """Perform the hunt of a request, and return the exit code."""
    from splitbrain.search.hunt.plans import make_base_plans, usual_cluster  # noqa: PLC0415

    system, store, branches = request.system, request.store, request.branches
    cluster = request.cluster or usual_cluster(system)
    kind = kind_of(cluster)
    # Such runs may depend on each other: a branch continues an earlier run, and the user's commands
    # may write to the same files.
    prefers_one_worker = bool(branches or request.planned["commands"])
    workers, dask = usable_workers(
        kind, request.workers, request.dask, prefers_one=prefers_one_worker
    )
    if branches and not kind.emulated:
        message = "--branches continues runs in emulated machines: it needs --cluster replay"
        raise UsageError(message)
    options = plan_options(
        cluster, {"system": system, "test": request.test or None, **request.planned}
    )
    prepare_machine(kind, options)
    enter_network(kind, dask)

    from splitbrain import catalog  # noqa: PLC0415
    from splitbrain.analysis.coverage.coverage import Coverage  # noqa: PLC0415
    from splitbrain.analysis.coverage.goals import Goal, goals_of  # noqa: PLC0415
    from splitbrain.cli.many_runs import show_search  # noqa: PLC0415
    from splitbrain.cli.trust import trust_plans  # noqa: PLC0415
    from splitbrain.engine.findings.earlier import locate_known_folder  # noqa: PLC0415
    from splitbrain.engine.report.exports.hunt_ci_files import write_ci_files  # noqa: PLC0415
    from splitbrain.runs.preparation.plan import make_plan  # noqa: PLC0415
    from splitbrain.search.hunt.hunt import Hunt  # noqa: PLC0415

    accepted_findings = _accepted_findings(request.accepted, system)
    _require_folders(request.summary, request.junit)

    # Make the basic plans, which each run then varies.
    if options.seed is None:
        options = replace(options, seed=int.from_bytes(os.urandom(4), "big"))
    fetch_releases(make_plan(options))
    workloads = listed_names(request.workload, "--workload") if request.workload else ()
    plans = make_base_plans(options, workloads, lambda warning: say(f"warning: {warning}", 0))
    first_plan = plans[0]

    earlier: Sequence[EarlierFinding] = ()
    if request.known:
        earlier = _list_findings_to_recheck(store, first_plan, options, accepted_findings)
    trust_plans(
        locate_known_folder(store),
        [finding.plan for finding in earlier],
        plans,
        trust=request.trust,
    )

    tested_system = catalog.system(first_plan.system, first_plan.options, seed=first_plan.seed)
    chooser = _create_chooser(
        kind,
        plans,
        options,
        accepted_findings,
        store=store,
        limit_s=request.limit_s,
        branches=branches,
    )
    kinds, optional_kinds = catalog.expanded(first_plan.nemeses)
    search = Hunt(
        named_kinds=frozenset(kinds) - optional_kinds,
        chooser=chooser,
        system=tested_system.name,
        first_seed=first_plan.seed,
        store=store,
        coverage=Coverage([*map(Goal.read, request.goals), *goals_of(tested_system)]),
        limit_s=request.limit_s,
        fail_fast=request.fail_fast,
        shrinks=not request.no_shrink,
        # With --no-shrink, repeat a failing simulated run once in order to store it.
        stores_unshrunk=True,
        valid_mb=request.keep_valid,
        known=earlier,
        accepted=[finding.as_known_finding() for finding in accepted_findings],
        # This makes the hunt inconclusive unless a fault takes hold. `Hunt` normally sets it at the
        # first run that has a nemesis. But with accepted findings some runs are planned without
        # faults, and a short hunt might consist only of those.
        wants_faults=bool(accepted_findings and first_plan.nemeses),
    )
    runner = _create_runner(search, plans, workers, dask)
    notice = _make_opening_line(tested_system.name, cluster, request, is_emulated=kind.emulated)
    show_search(
        search,
        runner,
        quiet=request.as_json,
        notice=notice,
        verbose=request.verbose or request.shows_coverage,
    )

    _deliver_summary(search, collected, as_json=request.as_json)
    write_ci_files(search.summary(), system, markdown=request.summary, junit=request.junit)
    return search.exit_code


def _create_chooser(
    kind: ClusterKind,
    plans: Sequence[Plan],
    options: PlanOptions,
    accepted: Sequence[AcceptedFinding],
    *,
    store: Path,
    limit_s: float | None,
    branches: int,
) -> Chooser:
    """Return the object that decides the plan of each run.

    Where runs repeat exactly, a plan follows from its seed. On real nodes, it is chosen from what
    earlier runs have shown.
    """
    from splitbrain.search.hunt.branches import Branches  # noqa: PLC0415
    from splitbrain.search.hunt.plans import choose_plan_for_seed  # noqa: PLC0415
    from splitbrain.search.planner.file_sweep import FileSweep  # noqa: PLC0415
    from splitbrain.search.planner.planner import Planner  # noqa: PLC0415

    fixed_options = [name for name in _VARYING_OPTIONS if getattr(options, name) is not None]
    if kind.reproducible:
        return Branches(lambda seed: choose_plan_for_seed(plans, seed, fixed_options), branches)

    avoided = {effect for finding in accepted for effect in finding.avoid}
    planner = Planner(plans, store, fixed_options, limit_s, avoided, has_accepted=bool(accepted))
    return FileSweep(planner)


def _make_opening_line(system: str, cluster: str, request: Request, *, is_emulated: bool) -> str:
    parts = [f"hunting {system} on {cluster}"]
    for source in dict.fromkeys(request.sources.values()):
        names = [flag[2:] for flag, its_source in request.sources.items() if its_source == source]
        parts.append(f"set by {source}: {', '.join(names)}")
    if is_emulated:
        parts.append("a new emulated machine takes minutes to make, and to set each system up")
    return "; ".join(parts)


def _deliver_summary(search: Hunt, collected: Collected | None, *, as_json: bool) -> None:
    """Hand the summary to a caller in Python if there is one, or else print it for `--json`."""
    if collected is not None:
        collected.summary = search.to_value()
        collected.summary_path = search.summary_path
    elif as_json:
        with ignoring_closed_pipe():
            print_as_json(search.to_value())


def _require_folders(*files: Path | None) -> None:
    """Check before hours of hunting that the folders of output files exist. Raises: UsageError."""
    for file in filter(None, files):
        if not file.parent.is_dir():
            raise UsageError(f"cannot write {file}", advice=f"create the directory {file.parent}")


def _accepted_findings(file: Path | None, system: str) -> Sequence[AcceptedFinding]:
    """Return the findings about a system that the user has accepted.

    file: the value of `--accepted`. If it is None, the default file is read if it exists.
    """
    from splitbrain.engine.findings.accepted import read_accepted  # noqa: PLC0415
    from splitbrain.engine.findings.mistakes import describe_likely_mistakes  # noqa: PLC0415

    if file is None and not ACCEPTED_FILE.exists():
        return ()
    findings = read_accepted(file or ACCEPTED_FILE)
    for warning in describe_likely_mistakes(findings, system):
        say(f"warning: {warning}", 0)
    return [finding for finding in findings if finding.is_about(system)]


def _list_findings_to_recheck(
    store: Path, hunt_plan: Plan, options: PlanOptions, accepted: Sequence[AcceptedFinding]
) -> Sequence[EarlierFinding]:
    """Return the findings of earlier hunts that the user has not accepted.

    Their plans get this hunt's system options, installation directory (`home`) and release, so that
    they test the current build. A hunt that attaches to a running system skips the plans that would
    install the system.
    """
    from splitbrain.engine.findings.earlier import read_earlier_findings  # noqa: PLC0415

    entries = [finding.as_known_finding() for finding in accepted]
    is_attached = hunt_plan.cluster_options.get("attach")
    to_recheck = []
    for earlier in read_earlier_findings(store, hunt_plan.system):
        would_install_system = not earlier.plan.cluster_options.get("attach")
        if is_attached and would_install_system:
            continue
        if earlier.is_accepted(entries):
            continue
        plan = replace(earlier.plan, options={**earlier.plan.options, **options.options})
        if hunt_plan.home or hunt_plan.release:
            plan = replace(plan, home=hunt_plan.home, release=hunt_plan.release)
        if hunt_plan.upgrade_to and plan.upgrade_to:
            plan = replace(plan, upgrade_to=hunt_plan.upgrade_to)
        to_recheck.append(replace(earlier, plan=plan))
    return to_recheck


def _create_runner(
    search: Hunt, plans: Sequence[Plan], workers: int | None, dask: str | None
) -> Runner:
    """Return what performs the runs of a hunt on the cluster of its plans."""
    from splitbrain import catalog  # noqa: PLC0415
    from splitbrain.parallel.calls import open_executor  # noqa: PLC0415
    from splitbrain.parallel.clusters.pool import Pool  # noqa: PLC0415
    from splitbrain.search.hunt.runner import ExecutorRunner, PoolRunner, make_serial_runner  # noqa: PLC0415
    from splitbrain.search.hunt.trial import make_trial_call  # noqa: PLC0415

    kind = catalog.cluster_kind(plans[0].cluster)
    all_plans = (*plans, *(finding.plan for finding in search.known))
    if kind.is_simulated:
        names = sorted({name for plan in all_plans for name in plan.names()})
        return ExecutorRunner(open_executor(workers=workers, dask=dask, names=names), search.trial)
    if workers == 1 and not (dask or kind.is_local):
        return make_serial_runner(search.trial)
    goals = search.coverage.goals
    call = partial(
        make_trial_call,
        store=search.store,
        goals=goals,
        patience_s=search.patience_s,
        accepted=search.accepted,
        ends_at_violation=search.ends_at_violation,
    )
    return PoolRunner(Pool(all_plans, search.store, workers, dask), call)
