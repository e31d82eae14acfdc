"""What commands do on this machine before a run: packages, releases and the network.

The program may be in one of two networks. The machine's network is the ordinary one. The private
network is a network namespace for embedded hosts, and has no route out. The program enters it at
its start if it can. A thread stays in the network in which it was started, so the choice must be
made before users' code is imported.
"""

import os
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import click

from splitbrain.cluster.embedded.network_namespace import (
    enter_program_network,
    is_program_private,
    leave_program_network,
    require_namespaces,
)
from splitbrain.core.errors import ContractError
from splitbrain.core.system import needed_packages
from splitbrain.util.linux import IS_LINUX, thread_count

if TYPE_CHECKING:
    from splitbrain.core.cluster_kind import ClusterKind
    from splitbrain.core.run import Plan
    from splitbrain.runs.preparation.plan import PlanOptions

_say = partial(click.echo, err=True)


def kind_of(cluster: str) -> ClusterKind:
    """Return the kind of a cluster. A plug-in is imported in the machine's network.

    Raises: ContractError if its nodes are in the private network, but its import starts a thread,
    which could not reach them.
    """
    from splitbrain import catalog  # noqa: PLC0415

    if catalog.is_builtin("cluster", cluster) or not is_program_private():
        return catalog.cluster_kind(cluster)

    # Which network a plug-in needs is known only after its import.
    leave_program_network()
    threads = thread_count()
    kind = catalog.cluster_kind(cluster)
    if kind.network == "private" and thread_count() > threads:
        message = f"{cluster} starts a thread when it is imported, outside its private network"
        raise ContractError(message, advice="start it in `up`")
    # For private or simulated nodes, return to a private network. `for_good=False` lets the program
    # leave it again later.
    if kind.network != "machine":
        enter_program_network(for_good=False)
    return kind


def prepare_machine(kind: ClusterKind, options: PlanOptions, base: Plan | None = None) -> None:
    """Install and download what a system needs, before an ordinary user loses the network.

    For embedded hosts, `enter_network` puts an ordinary user into the private network for good.
    Root can return from there, and so installs and downloads during the run instead.

    base: the plan of a replay or finding, which the options change.
    """
    if kind.network != "private" or os.geteuid() == 0 or not IS_LINUX:
        return
    from splitbrain import catalog  # noqa: PLC0415
    from splitbrain.cluster.packages import install_here, missing_here  # noqa: PLC0415
    from splitbrain.core.run import Plan  # noqa: PLC0415
    from splitbrain.runs.preparation.local_files import with_fetched_release  # noqa: PLC0415
    from splitbrain.runs.preparation.plan import with_build_options, with_faults  # noqa: PLC0415
    from splitbrain.runs.preparation.upgrade_releases import fetch_upgrades  # noqa: PLC0415

    name = options.system or (None if base is None else base.system)
    if name is None:
        return

    # The real plan is made later. This draft only says which builds run: a `release` to download,
    # or an existing installation in `home`, and perhaps another one to upgrade to.
    plan = with_build_options(base or Plan(system=name, workload=""), options)
    has_release = plan.release or (plan.upgrade_to and plan.upgrade_to.release)
    # Import a user's own system this early only for the sake of a download. Otherwise the run
    # reports its missing packages.
    if not has_release and not catalog.is_builtin("system", name):
        return
    system = catalog.system(name, {**plan.options, **options.options}, seed=plan.seed)
    plan = with_fetched_release(plan, system, _say)

    # Upgrade faults may name further releases. Reading their schedule takes the time limit.
    limit_s = options.time_limit_s or plan.time_limit_s
    plan = replace(plan, nemeses=options.nemeses or (), time_limit_s=limit_s)
    fetch_upgrades(with_faults(plan, options), system, _say)

    missing = missing_here(needed_packages(system, has_home=plan.home is not None))
    if missing:
        install_here(missing, _say)


def fetch_releases(plan: Plan) -> None:
    """Fetch the releases of a plan now, so that messages are shown before the run begins."""
    from splitbrain import catalog  # noqa: PLC0415
    from splitbrain.runs.preparation.local_files import with_fetched_release  # noqa: PLC0415
    from splitbrain.runs.preparation.upgrade_releases import fetch_upgrades  # noqa: PLC0415

    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    fetch_upgrades(with_fetched_release(plan, system, _say), system, _say)


def usable_workers(
    kind: ClusterKind, workers: int | None, dask: str | None, *, prefers_one: bool
) -> tuple[int | None, str | None]:
    """Return `--workers` and `--dask` as a cluster can use them, and say if it cannot.

    prefers_one: runs may depend on each other, as when the user's commands write to the same files.
    """
    # `exists_once` means that simultaneous runs might share their nodes, so they must take turns.
    if not kind.exists_once:
        return workers or (1 if prefers_one else None), dask
    if dask or (workers or 1) > 1:
        _say("splitbrain: this cluster exists once, so its runs use one worker, on this machine")
    return 1, None


def enter_network(kind: ClusterKind, dask: str | None = None) -> None:
    """Enter the network in which a cluster's nodes are reachable, before user code is imported.

    Embedded hosts are created in the private network. That takes root's rights, so the command of
    an ordinary user is restarted as root of a user namespace. Other real nodes, and a Dask
    scheduler, are reached from the machine's network. Simulated nodes work in either network.
    """
    from splitbrain.cluster.embedded.user_namespace import ensure_root  # noqa: PLC0415

    if kind.network == "private" and not dask:
        require_namespaces()
        ensure_root()
    elif kind.network == "machine" or dask:
        leave_program_network()
    if kind.become_root is not None:
        kind.become_root()
