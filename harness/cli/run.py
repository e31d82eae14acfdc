"""The command `run`: makes a plan of its options, executes it, and shows the result.

The order of the steps matters. Stored plans must be trusted before anything in them is loaded.
Downloads come before the process enters the cluster's network, and users' code and threads after
that. This is one reason why many imports are inside functions; the other is start-up time.

The runs are then performed in one of three ways: `_replay_exactly` repeats an emulated run in its
saved machine, `_run_seeds` simulates many seeds and prints a summary, and `RunSeries` stores and
shows each run.
"""

import os
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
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
    ATTACH,
    CI_FILES,
    COMMANDS,
    DISK,
    OBJECTIVE,
    PLUGIN_TIMEOUT,
    PROGRAMS,
    STORE,
    TRUST,
    VERBOSE,
    catalog_option,
    cluster_values,
    duration,
    parallel_options,
    plan_option,
    plan_options,
    values_option,
)
from splitbrain.cli.output import (
    Collected,
    Results,
    console,
    ignoring_closed_pipe,
    print_json,
    say,
)
from splitbrain.cli.request import Request
from splitbrain.core.errors import FaultError, UsageError
from splitbrain.core.exit_code import BAD_USAGE, FAILED, UNKNOWN, code_after_mistake, worst_code
from splitbrain.core.fault import Schedule
from splitbrain.core.run import ALL_DRAWINGS

if TYPE_CHECKING:
    from splitbrain.cli.keeping import Keeping
    from splitbrain.core.cluster_kind import ClusterKind
    from splitbrain.core.run import Plan, RunResult
    from splitbrain.runs.preparation.plan import PlanOptions
    from splitbrain.runs.replay import RepeatedRun

_DEFAULT_HOLD_S = 3600.0
"""The default of `--keep-for`."""


@click.command(
    cls=settings.SettableCommand,
    epilog=examples(
        "run --bug stale-read",
        "run --system etcd --nemesis partition,kill,clock",
        "run --system myapp.py --nemesis kill@worker --time-limit 1m",
        "run --cluster sim --test-count 20",
        "run --replay store/latest",
    ),
)
@catalog_option("system", "System to test: a name, or file.py:Name.  [default: raft]")
@catalog_option(
    "workload",
    "What the clients do: a name, or file.py:Name.  [default: the system's own]",
)
@COMMANDS
@catalog_option(
    "nemesis",
    "Faults to inject, groups such as `network`, or `none`. `all` has only those that the system "
    "must survive, or promises to (`splitbrain list nemeses`). `kill@worker` hits only nodes with "
    "the role `worker`.  [default: partition,kill]",
    several=True,
)
@click.option(
    "--bug",
    metavar="NAME",
    shell_complete=completion.bugs,
    help="Enable a planted bug, with the schedule of faults that triggers it.",
)
@click.option(
    "--finding",
    metavar="NAME",
    shell_complete=completion.findings,
    help="Reproduce a finding of a hunt in the store, or a known anomaly of a real database "
    "(`splitbrain manual findings`).",
)
@catalog_option("cluster", f"Where nodes run: {cluster_values()}.  [default: embedded]")
@DISK
@ATTACH
@PROGRAMS
@plan_option("nodes", "node_count", "Number of nodes, 1 to 50.  [default: 5]")
@plan_option(
    "time-limit",
    "time_limit_s",
    "How long the clients run. On real hosts it is extended if too little was tested.  "
    "[default: 30, or more for a system with a slow failover]",
    metavar="SECONDS",
)
@plan_option(
    "concurrency",
    "concurrency",
    "Number of concurrent clients, or `2n` for two per node.  [default: 2n, from 10 to 18]",
    type=str,
    metavar="NUMBER",
)
@plan_option(
    "client-processes",
    "client_processes",
    "Number of processes that run the clients; more for heavy load.  [default: 1]",
    metavar="NUMBER",
)
@plan_option(
    "rate",
    "rate_hz",
    "Operations per second of all clients together; 1000000 means unlimited.  "
    "[default: set by the workload; 30 in the simulator]",
    metavar="HZ",
)
@plan_option(
    "operation-timeout",
    "operation_timeout_s",
    "Timeout of each operation; after it, the outcome is unknown.  [default: 2]",
    metavar="SECONDS",
)
@PLUGIN_TIMEOUT
@plan_option(
    "interval",
    "interval_s",
    "Approximate time from one fault to the next of the same kind.  [default: 10]",
    metavar="SECONDS",
)
@plan_option(
    "drawing",
    "drawing",
    "Strategy for random faults, such as all kinds equally often, or one after the other and "
    "long enough for a failover (`splitbrain manual schedules`).  "
    "[default: failover on real hosts, else even]",
    type=click.Choice(ALL_DRAWINGS),
)
@click.option(
    "--seed",
    type=click.IntRange(min=0),
    metavar="NUMBER",
    help="Seed of all random choices.  [default: a new one for each run]",
)
@plan_option(
    "integer-values",
    "integer_values",
    "Write plain integers instead of texts of all sizes. It is faster, and finds less.",
    is_flag=True,
)
@click.option(
    "--schedule",
    type=click.Path(path_type=Path),
    metavar="FILE|RUN",
    help="Take the faults from a schedule file (`splitbrain manual schedules`) or a stored run.",
)
@click.option(
    "--resolved",
    type=click.Path(path_type=Path),
    metavar="FILE|RUN",
    help="Like --schedule, but with the exact nodes that the faults hit in that run.",
)
@click.option(
    "--replay",
    type=click.Path(path_type=Path),
    metavar="RUN|FILE",
    shell_complete=completion.runs,
    help="Repeat a stored run, or a file of `export --with-machine`; other options given here "
    "override its own. It is not limited to the cluster `replay`.",
)
@click.option(
    "--new-machine",
    is_flag=True,
    help="Replay an emulated run with today's packages and files, not in its own machine.",
)
@TRUST
@catalog_option("checker", "Additional checkers: names, or file.py:Name.", several=True)
@OBJECTIVE
@values_option("option", "Set an option of the system, such as heartbeat_ms=20.")
@values_option("parameter", "Set a parameter of the workload or your checker: ops_per_key=50.")
@click.option(
    "--test-count",
    type=click.IntRange(1, 10_000),
    default=1,
    metavar="NUMBER",
    help="Number of runs; the seed increases by one each time.  [default: 1; 2 for --upgrade-to]",
)
@parallel_options("as many clusters as fit; in the simulator one per core")
@STORE
@click.option(
    "--messages", is_flag=True, help="Store every message of a simulated run, for message diagrams."
)
@click.option(
    "--debug",
    is_flag=True,
    help="Debug your own code: use one client, print each operation and full tracebacks, and wait "
    "at breakpoints (`splitbrain manual debugging`).",
)
@click.option(
    "--stop-on-violation",
    is_flag=True,
    help="Stop the load as soon as the history is proved not linearizable (registers only).",
)
@click.option(
    "--keep", is_flag=True, help="Keep the hosts of an invalid run up, for `splitbrain shell`."
)
@click.option(
    "--keep-for",
    type=duration(),
    metavar="TIME",
    help="How long --keep keeps the hosts; `splitbrain cleanup` stops them sooner.  [default: 1h]",
)
@click.option(
    "--keep-data",
    type=click.IntRange(min=0),
    default=100,
    metavar="MB",
    help="How much of each node's data directories and core dumps an invalid run keeps; 0 for "
    "none.  [default: 100]",
)
@click.option(
    "--repetitions",
    type=click.IntRange(0, 1000),
    metavar="NUMBER",
    help="Repeat an invalid run this many times, and report whether it is exactly the same; for "
    "the clusters `replay` and `sim`.  [default: 2 for `replay`, else 0]",
)
@click.option(
    "--require",
    type=click.Choice(["all", "most", "any"]),
    default="all",
    help="How many of several runs must be valid for exit code 0.  [default: all]",
)
@CI_FILES
@VERBOSE
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per run.")
def run(**_options: object) -> int:
    """Start a cluster, run clients while faults are injected, and check the history."""
    return RunRequest.from_command_line(click.get_current_context()).perform()


@dataclass(frozen=True, kw_only=True)
class RunRequest(Request):
    """The options of `run` that do not go into the plan."""

    finding: str | None
    replay: Path | None
    new_machine: bool
    keep: bool
    keep_for: float | None
    keep_data: int
    test_count: int
    debug: bool
    stop_on_violation: bool
    repetitions: int | None
    require: str

    def find_cluster(self) -> str:
        """Return the name of the cluster that the run will use, without loading any user's code."""
        if self.cluster is not None or self.replay is None:
            return self.cluster or "embedded"
        from splitbrain.engine.findings.by_name import resolve_run_argument  # noqa: PLC0415
        from splitbrain.engine.store.run_archive import is_run_archive  # noqa: PLC0415
        from splitbrain.runs.replay import load_replay  # noqa: PLC0415

        if self.replay.is_file() and not is_run_archive(self.replay):
            return "replay"  # the file is an exported emulated machine
        return load_replay(resolve_run_argument(self.store, str(self.replay))).plan.cluster

    def _perform(self, collected: Collected | None) -> int:
        with ExitStack() as cleanup:
            return _perform_runs(self, collected, cleanup)


def _perform_runs(request: RunRequest, collected: Collected | None, cleanup: ExitStack) -> int:
    """Perform the runs of a request, and return the exit code."""
    from splitbrain.cli.trust import trust_faults  # noqa: PLC0415

    store = request.store
    trust = request.trust
    make_results = partial(
        Results,
        as_json=request.as_json,
        summary=request.summary,
        junit=request.junit,
        required=request.require,
        verbose=request.verbose,
        collected=collected,
    )

    # Find out which stored run is repeated, if any, and on which cluster.
    finding, replay = request.finding, request.replay
    if replay is None:
        finding, replay = _finding_or_run(finding, store)
    repeated = None if replay is None else _load_repeated_run(replay, store, trust=trust)
    cluster = request.cluster or ("embedded" if repeated is None else repeated.plan.cluster)
    kind = kind_of(cluster)
    if request.debug:
        from splitbrain.cli.debugging import debug_options  # noqa: PLC0415

        planned = debug_options(
            kind, request, test_count=request.test_count, is_repeated=bool(repeated or finding)
        )
        request = replace(request, planned=planned, test_count=1)

    # Decide how many clusters run at once. `hold_s` is how long hosts stay up after an invalid run.
    workers, dask = _choose_workers(kind, request)
    request = replace(request, workers=workers, dask=dask)
    hold_s = request.keep_for or (_DEFAULT_HOLD_S if request.keep else None)
    in_parallel = _runs_in_parallel(request, holds_hosts=bool(hold_s))
    _require_holdable(hold_s, kind, in_parallel=in_parallel)

    # An exact replay brings its own emulated machine, and so needs none of the preparation below.
    base_plan = _base_plan(repeated, finding)
    options = plan_options(cluster, request.planned)
    wants_same_machine = (
        kind.emulated
        and request.test_count == 1
        and not (request.new_machine or request.stop_on_violation)
    )
    if repeated and wants_same_machine and _can_replay_exactly(repeated, options, trust=trust):
        return _replay_exactly(repeated, store, make_results(), request.repetitions or 0)

    trust_faults(options.schedule, options.resolved, options.nemeses or (), trust=trust)
    prepare_machine(kind, options, base_plan)
    enter_network(kind, dask)
    keeping = _set_up_process(request, hold_s, cleanup)

    from splitbrain.cli.run_series import RunSeries  # noqa: PLC0415

    plan = _build_plan(options, base_plan, store, request.test)
    if repeated is not None:
        plan = repeated.keep_faults(plan)
        if repeated.other_version:
            say(repeated.describe_other_version(), 0)
    _say_if_faults_may_differ(plan, repeated)
    kind.precheck(lambda line: click.echo(line, err=True))
    fetch_releases(plan)

    with _naming_file(options.schedule or options.resolved):
        results = make_results()
        if kind.is_simulated and request.test_count > 1:
            return _run_seeds(plan, request, results)

        plans = _list_plans(plan, request, options)
        repetitions = request.repetitions
        if request.stop_on_violation:  # a run that is cut short cannot be compared with another
            repeated = None
            repetitions = 0
        if repeated is not None and repetitions is None:
            repetitions = 0  # this run is itself a repetition
        series = RunSeries(
            store, keeping, repeated, repetitions, request.stop_on_violation, request.debug
        )
        if in_parallel:
            return series.in_parallel(plans, results, workers, dask)
        return series.in_turn(plans, results)


def _choose_workers(kind: ClusterKind, request: RunRequest) -> tuple[int | None, str | None]:
    """Return the values of `--workers` and `--dask` that apply. A single run uses neither."""
    workers, dask = request.workers, request.dask
    if request.test_count == 1:
        values = {"--workers": workers, "--dask": dask}
        if any(value and flag not in request.sources for flag, value in values.items()):
            raise UsageError("--workers and --dask distribute several runs: add --test-count")
        workers = dask = None
    return usable_workers(kind, workers, dask, prefers_one=bool(request.planned["commands"]))


def _runs_in_parallel(request: RunRequest, *, holds_hosts: bool) -> bool:
    if request.dask:
        return True
    if request.workers:
        return request.workers > 1

    # On the command line, several runs are parallel by default. A caller in Python must ask for
    # workers, since other processes lack what it has set up.
    return request.has_own_process and request.test_count > 1 and not holds_hosts


def _set_up_process(request: RunRequest, hold_s: float | None, cleanup: ExitStack) -> Keeping:
    """Prepare this process for `--keep` and `--debug`; return what keeps data and hosts of runs."""
    from splitbrain.cli.keeping import Keeping  # noqa: PLC0415

    # Hosts end with their process. To hold them, continue in a child that outlives the command.
    keeping = Keeping(request.keep_data, hold_s)
    if hold_s and request.has_own_process:
        keeping.fork()

    # Debugging starts a thread, so it comes after entering the network and forking.
    if request.debug:
        from splitbrain.cli.debugging import debugging  # noqa: PLC0415

        cleanup.enter_context(debugging())
    return keeping


def _list_plans(plan: Plan, request: RunRequest, options: PlanOptions) -> list[Plan]:
    """Return a plan for each seed. By default, an upgrade gets one for each way that it can end."""
    from splitbrain.runs.preparation import upgrade_path  # noqa: PLC0415

    count = request.test_count
    upgrades = options.upgrade_to is not None
    if upgrades and not request.debug and "--test-count" not in request.given:
        count = upgrade_path.count_upgrade_paths(plan)

    plans = [replace(plan, seed=plan.seed + number) for number in range(count)]
    return list(map(upgrade_path.with_upgrade_path, plans)) if upgrades else plans


def _require_holdable(hold_s: float | None, kind: ClusterKind, *, in_parallel: bool) -> None:
    """Raises: UsageError if `--keep` was given and there are no hosts that it could hold."""
    if hold_s and in_parallel:
        raise UsageError("--keep holds the hosts of one cluster: leave out --workers and --dask")
    if hold_s and (kind.is_simulated or kind.emulated):
        advice = "`splitbrain shell` enters any run of --cluster replay" if kind.emulated else None
        raise UsageError("--keep holds real nodes: leave it out", advice=advice)


def _say_if_faults_may_differ(plan: Plan, repeated: RepeatedRun | None) -> None:
    """Warn if the replay of a hunt's run may not get the same faults.

    A hunt plans more scenarios than a run has time for, so a faster run plays more of them.
    """
    if repeated is None or (plan == repeated.plan and kind_of(plan.cluster).reproducible):
        return
    if plan.plays_scenarios and any(scenario.when == "in-turn" for scenario in plan.scenarios):
        why = "the faults of a hunt's run wait for the system, so this run may get more or fewer"
        say(f"{why}; for the same faults, add --resolved {shlex.quote(str(repeated.path))}", 0)


def _build_plan(options: PlanOptions, base: Plan | None, store: Path, test: str) -> Plan:
    """Return the plan to execute. A replay outside of pytest keeps the test of its original."""
    from splitbrain.runs.preparation.plan import make_plan  # noqa: PLC0415

    plan = make_plan(options, base) if base else _with_learned(make_plan(options), store)
    return replace(plan, test=test or plan.test)


def _with_learned(plan: Plan, store: Path) -> Plan:
    """Return a plan with what hunts have learned about its system, and say what that is."""
    if not any(store.glob("*-hunt")):  # the planner takes long to import
        return plan
    from splitbrain.search.planner.learned import with_learned  # noqa: PLC0415

    plan, used = with_learned(plan, store)
    if used:
        say(f"from hunts in {store}: {'; '.join(used)}", 0)
    return plan


def _finding_or_run(finding: str | None, store: Path) -> tuple[str | None, Path | None]:
    """Interpret `--finding`, and return the values to use for `--finding` and `--replay`.

    A known finding of a database stays as it is. A finding of a hunt becomes a replay of its run.
    """
    from splitbrain import catalog  # noqa: PLC0415

    if finding is None or any(built_in.name == finding for built_in in catalog.findings()):
        return finding, None
    from splitbrain.engine.findings.by_name import run_of_finding  # noqa: PLC0415

    if (run := run_of_finding(store, finding)) is None:
        return finding, None
    say(f"the finding {finding} is replayed from {run}", 0)
    return None, run


def _load_repeated_run(source: Path, store: Path, *, trust: bool) -> RepeatedRun:
    """Read the run of `--replay`, once the user trusts it."""
    from splitbrain.cli.trust import trust_machine, trust_plans  # noqa: PLC0415
    from splitbrain.engine.findings.by_name import resolve_run_argument  # noqa: PLC0415
    from splitbrain.engine.store.run_archive import is_run_archive  # noqa: PLC0415
    from splitbrain.runs.replay import load_replay  # noqa: PLC0415

    if source.is_file() and not is_run_archive(source):
        from splitbrain.runs.emulator.machine_export import import_machine, require_export  # noqa: PLC0415

        require_export(source)
        trust_machine(source, trust=trust)
        return replace(load_replay(import_machine(source)), file=source)
    repeated = load_replay(resolve_run_argument(store, str(source)))
    trust_plans(repeated.path, [repeated.plan], trust=trust)
    return repeated


def _can_replay_exactly(repeated: RepeatedRun, options: PlanOptions, *, trust: bool) -> bool:
    """Return whether a run can be repeated in its own emulated machine; if not, say why."""
    from splitbrain.cluster.replay.own_machine import OwnMachine  # noqa: PLC0415
    from splitbrain.engine.store.seal import is_sealed  # noqa: PLC0415
    from splitbrain.runs.preparation.plan import PlanOptions  # noqa: PLC0415

    machine = OwnMachine.of(repeated.path)
    if machine is None:
        return False
    if machine.first_state() is None:
        why = "the run's own is not in the cache"
    elif options != PlanOptions(cluster=options.cluster):
        why = "options change the plan"
    elif not (trust or repeated.file or is_sealed(repeated.path)):
        why = "the run was not created here by you; --trust uses its own"
    else:
        return True
    say(f"it gets a machine with today's software: {why}", 0)
    return False


def _replay_exactly(repeated: RepeatedRun, store: Path, results: Results, repetitions: int) -> int:
    from splitbrain.cli.time_travel import replay_exactly  # noqa: PLC0415
    from splitbrain.engine.report.null_monitor import NullMonitor  # noqa: PLC0415
    from splitbrain.engine.report.terminal.live import LiveReport  # noqa: PLC0415
    from splitbrain.runs.repeat import repeat_if_invalid  # noqa: PLC0415

    with LiveReport(
        console(stderr=results.as_json), quiet=results.as_json, verbose=results.verbose
    ) as report:
        result = repeated.add_comparison_note(replay_exactly(repeated, store, report))
        again = partial(replay_exactly, repeated, monitor=NullMonitor())
        result, _ = repeat_if_invalid(result, repetitions, report, again)
    results.add(result)
    return results.finish()


def _base_plan(repeated: RepeatedRun | None, finding: str | None) -> Plan | None:
    """Return the plan that replaces the defaults, if any.

    Raises: UsageError if there are two.
    """
    from splitbrain import catalog  # noqa: PLC0415

    if finding is None:
        return None if repeated is None else repeated.plan
    if repeated is not None:
        raise UsageError("--replay and --finding cannot be combined")
    seed = int.from_bytes(os.urandom(4), "big")
    return catalog.plan_of_finding(catalog.finding(finding), seed=seed)


@contextmanager
def _naming_file(file: object) -> Iterator[None]:
    """Add the file's name to errors about its faults."""
    try:
        yield
    except FaultError as error:
        raise UsageError(f"{file}: {error}" if isinstance(file, Path) else str(error)) from error


def _run_seeds(plan: Plan, request: RunRequest, results: Results) -> int:
    """Simulate consecutive seeds, and show failures with commands to reproduce them."""
    from splitbrain.cli.many_runs import show_search  # noqa: PLC0415
    from splitbrain.parallel.calls import open_executor  # noqa: PLC0415
    from splitbrain.runs.early_stop import require_early_stop_support  # noqa: PLC0415
    from splitbrain.runs.preparation.prepare import prepare  # noqa: PLC0415
    from splitbrain.search.hunt.campaign import Campaign  # noqa: PLC0415
    from splitbrain.search.hunt.runner import ExecutorRunner  # noqa: PLC0415

    prepared = prepare(plan)  # reports errors once, before anything is started
    for warning in prepared.warnings:
        say(f"warning: {warning}", 0)
    if request.stop_on_violation:
        require_early_stop_support(prepared.checkers)
    command = _command_to_repeat(request)
    results.files.command = command

    def report_result(result: RunResult, path: Path | None) -> None:
        results.files.take(result, path)
        if results.as_json:
            with ignoring_closed_pipe():
                print_json(result, path, results.collected)

    campaign = Campaign(
        plan=plan,
        seeds=request.test_count,
        store=request.store,
        on_result=report_result,
        stop_on_violation=request.stop_on_violation,
        command=command,
    )
    executor = open_executor(workers=request.workers, dask=request.dask, names=plan.names())
    show_search(
        campaign,
        ExecutorRunner(executor, campaign.trial),
        quiet=results.as_json,
        verbose=results.verbose,
    )
    if results.collected is not None:
        results.collected.summary_path = campaign.summary_path
    results.files.write()
    codes = [results.exit_code(campaign.run_results)]
    if campaign.interrupted:
        codes.append(UNKNOWN)
    if campaign.mistake is not None:
        say(campaign.mistake, BAD_USAGE)
        codes = [code_after_mistake(campaign.run_results)]
    if campaign.error is not None:
        codes.append(say(campaign.error, FAILED))
    return worst_code(codes)


def _command_to_repeat(request: RunRequest) -> str:
    """Return a command line that does the same, without the seed."""
    from splitbrain.engine.report.commands import command_line  # noqa: PLC0415

    words = ["run"]
    for flag, value in request.given.items():
        # A flag may be switched off in the settings.
        if flag in _SERIES_FLAGS or value is None or value is False:
            continue
        for item in value if isinstance(value, tuple) else (value,):
            text = "FILE" if isinstance(item, Schedule) else str(item)
            words += [flag] if item is True else [flag, text]
    return command_line(*words)


_SERIES_FLAGS = (
    *("--seed", "--test-count", "--workers", "--dask", "--require"),
    *("--summary", "--junit", "--json", "--yes"),
)
"""Options that only apply to many runs, that select the seed, or that give consent."""
