"""The command `shrink`, and the steps that `new test` shares with it."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from splitbrain.cli import completion
from splitbrain.cli.examples import examples
from splitbrain.cli.machine import enter_network, kind_of, usable_workers
from splitbrain.cli.options import STORE, TRUST, catalog_option
from splitbrain.cli.output import console, ignoring_closed_pipe, print_as_json, say
from splitbrain.core.exit_code import INVALID, UNKNOWN

if TYPE_CHECKING:
    from splitbrain.core.run import Plan


@click.command(epilog=examples("shrink store/latest", "shrink store/latest --anomaly stale-read"))
@click.argument("run", metavar="RUN", shell_complete=completion.runs)
@catalog_option(
    "checker",
    "Shrink the failure that this checker found.  [default: the first that found one]",
)
@click.option(
    "--anomaly",
    metavar="NAME",
    help="Shrink this anomaly, or the crash whose message has this string.  [default: the worst]",
)
@click.option(
    "--workers",
    type=click.IntRange(1, 1024),
    metavar="NUMBER",
    help="Number of embedded clusters that run at once.  [default: as many as fit]",
)
@click.option(
    "--time-limit",
    type=click.FloatRange(min=1),
    metavar="SECONDS",
    help="Time limit for the whole search, not for each run; CPU time in the simulator.  "
    "[default: 50; on other clusters 1800]",
)
@click.option(
    "--try-embedded",
    type=click.IntRange(0, 1000),
    default=0,
    metavar="NUMBER",
    help="Run the result this many times on embedded hosts, and report how often it failed.",
)
@STORE
@TRUST
@click.option("--verbose", is_flag=True, help="Print every candidate, and the full report.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def shrink(
    run: str,
    checker: str | None,
    time_limit: float | None,
    try_embedded: int,
    store: Path,
    *,
    anomaly: str | None,
    workers: int | None,
    trust: bool,
    verbose: bool,
    as_json: bool,
) -> int:
    """Reduce a failing run to the fewest faults, operations and nodes that still fail.

    Simulated runs are reduced fully. On the cluster `replay`, where a run takes about a minute,
    faults and operations are removed. On real nodes, where runs do not repeat exactly, only faults
    are removed, and the rest is run several times with and without them. RUN is a path, a name
    below the store, or the name of a hunt's finding.
    """
    path, plan = open_run(store, run, trust=trust, cluster="embedded" if try_embedded else None)

    from splitbrain.cli.shrink_progress import shrink_with_progress  # noqa: PLC0415
    from splitbrain.engine.findings.by_name import resolve_finding_argument  # noqa: PLC0415
    from splitbrain.engine.report.terminal.shrunk import show_shrunk, shrunk_as_json  # noqa: PLC0415
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415
    from splitbrain.shrinking.stored_run import (  # noqa: PLC0415
        failures_on_hosts,
        named_symptom,
        require_hosts,
        symptom_to_shrink,
    )

    if try_embedded:
        require_hosts(path)  # fail now, not after the search, if the system cannot run on hosts
    stored = show_path(path)  # loads the run's result

    # Choose the symptom that a smaller run must still show: the one that `--anomaly` names, or that
    # of the finding that RUN names. Without either, `symptom_to_shrink` picks the default.
    symptom = None
    if anomaly is not None:
        symptom = named_symptom(stored, anomaly, checker)
    elif checker is None and (finding := resolve_finding_argument(store, run)):
        symptom = finding.symptom_in(stored)

    try:
        shrunk = shrink_with_progress(
            console(stderr=as_json),
            path,
            store=store,
            symptom=symptom or symptom_to_shrink(stored, checker),
            time_limit_s=time_limit,
            workers=usable_clusters(plan, workers),
            verbose=verbose,
        )
    except KeyboardInterrupt:
        return say("interrupted before anything smaller was found", UNKNOWN)

    # For each run of `--try-embedded`, whether it showed the same failure.
    failed_on_hosts: tuple[bool, ...] = ()
    if try_embedded and not shrunk.interrupted:
        failed_on_hosts = failures_on_hosts(shrunk, store=store, count=try_embedded)

    with ignoring_closed_pipe():
        if as_json:
            print_as_json(shrunk_as_json(shrunk, failed_on_hosts))
        else:
            show_shrunk(console(), shrunk, failed_on_hosts, verbose=verbose)
    return INVALID  # the exit code is the verdict of the shrunk run


def open_run(
    store: Path, name: str | None, *, trust: bool, cluster: str | None = None
) -> tuple[Path, Plan | None]:
    """Find a stored run, make sure that it is trusted, and return its path and plan.

    Trust matters because a plan can name code to run. This also enters the network from which the
    nodes of `cluster` are reachable, by default those of the run's own cluster. For embedded hosts,
    that may restart the whole command as root of a user namespace.
    """
    from splitbrain.cli.trust import trust_plans  # noqa: PLC0415
    from splitbrain.engine.findings.by_name import resolve_run_argument  # noqa: PLC0415
    from splitbrain.engine.store.run_directory import load_run  # noqa: PLC0415
    from splitbrain.util.resource_limits import USUAL, within  # noqa: PLC0415

    path = resolve_run_argument(store, name)
    # Load the run under the default resource limits.
    with within(USUAL, path):
        plan = load_run(path).plan
    if plan is not None:
        trust_plans(path, [plan], trust=trust)
        enter_network(kind_of(cluster or plan.cluster))
    return path, plan


def usable_clusters(plan: Plan | None, workers: int | None) -> int | None:
    """Return how many clusters may run a plan at once; None means as many as fit.

    workers: the value of `--workers`. For the workload `commands` the default is one, because the
    user's commands may write to the same files in every run.
    """
    if plan is None:
        return workers
    has_commands = plan.workload == "commands"
    count, _ = usable_workers(kind_of(plan.cluster), workers, dask=None, prefers_one=has_commands)
    return count
