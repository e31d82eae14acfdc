"""Gives a system and its hosts the files of this machine that a plan names.

A *home* is a directory with the system's programs: that of `--home`, or of a fetched release.
*Mounts* are further files that the hosts need.
"""

import logging
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from pathlib import Path

from splitbrain import catalog
from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.core.cluster import Cluster, can_mount, collect_daemon_specs
from splitbrain.core.errors import ERRORS_AND_EXITS, ContractError, PluginTimeoutError, UsageError
from splitbrain.core.plugin import unwrapped
from splitbrain.core.run import Plan
from splitbrain.core.system import (
    ReleaseSource,
    System,
)
from splitbrain.releases.cache import fetch_release, has_release, release_path
from splitbrain.runs.preparation.python_files import find_environment_mounts, find_python_mounts
from splitbrain.user_code.role_systems import parts_of

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")


def with_fetched_release(
    plan: Plan, system: System, say: Callable[[str], None] = progress.info
) -> Plan:
    """Return the plan with the directory of its release as home; it is fetched if it is missing.

    Raises: UsageError if the system has no releases, or not this one, SetupError when it cannot be
    fetched.
    """
    # A role may run another system, called a part. Each part gets its own default release.
    for part in parts_of(system).values():
        use_home(part, with_fetched_release(replace(plan, home=None, release=None), part, say).home)
    release = plan.release or _choose_default_release(plan, system)
    if release is None:
        return plan
    source = require_release_source(system)
    if not has_release(source, release):
        # This thread may be in a private network namespace, so leave that for the download.
        with machine_network():
            fetch_release(source, release, say)
    return replace(plan, release=release, home=str(release_path(source, release)))


def _choose_default_release(plan: Plan, system: System) -> str | None:
    """Return the system's default release, unless the plan or the cluster has programs."""
    kind = catalog.cluster_kind(plan.cluster)
    if plan.home is not None or kind.has_programs or plan.cluster_options.get("attach"):
        return None
    # A system may name a release only for virtual machines, whose Debian may lack its package.
    for_guests = getattr(unwrapped(system), "release_for_guests", None)
    return system.default_release or (for_guests if kind.is_virtual else None)


def require_release_source(system: System) -> ReleaseSource:
    """Return where the releases of a system come from. Raises: UsageError if it has none."""
    releases = system.releases
    if releases is None:
        message = f"there are no releases of {system.name} to fetch"
        raise UsageError(message, advice="download one, and name its directory with --home")
    return releases


def use_home(system: System, home: str | None) -> None:
    """Make a system run the programs of `home`, if there is one.

    Raises: UsageError if the system cannot do that.
    """
    if home is None:
        return
    if not hasattr(system, "home"):
        message = f"the system {system.name} cannot run other programs than its own"
        raise UsageError(message, advice="leave out --home, or give its class an attribute `home`")
    system.home = home


def mount_files(plan: Plan, system: System, cluster: Cluster, homes: Collection[str] = ()) -> None:
    """Make the files of this machine that a run needs available on its hosts.

    These are the homes and mounts of the plan and of the system, and the Python files that the
    daemons of a user's system, and the commands of a test, need.

    homes: the directories of further releases.

    Raises: UsageError for a path that does not exist, for programs that are missing in the home,
    and for a cluster whose hosts cannot have files of this machine.
    """
    left_out = explain_ignored_mounts(system, cluster)
    declared = [path for path in system.mounts if path not in left_out]
    declared += filter(None, (getattr(part, "home", None) for part in parts_of(system).values()))
    paths = {Path(path).resolve() for path in (*plan.files(), *homes, *declared)}
    if cluster.hidden_dirs and not catalog.is_builtin("system", plan.system):
        paths |= _find_python_files(system, cluster, paths)
    if cluster.hidden_dirs:
        paths |= _find_environments(plan, cluster, declared)
    if not paths:
        return

    for path in sorted(paths):
        if not path.exists() or "\n" in str(path):
            message = f"there is no {path} on this machine"
            raise UsageError(message, advice="name an existing file or directory")

    if plan.cluster_options.get("attach"):
        message = "the system already runs on these hosts, with its own files"
        raise UsageError(message, advice="leave out --home and --mount, or --attach")
    if cluster.mount is None or cluster.is_attached:
        message = f"a {cluster.name} cluster has no hosts that could have files of this machine"
        raise UsageError(message, advice="use --cluster embedded, or leave out --home and --mount")

    # A path inside another mounted directory needs no mount of its own.
    outermost = [path for path in sorted(paths) if paths.isdisjoint(path.parents)]
    cluster.mount([str(path) for path in outermost])
    if plan.home is not None:
        require_programs(system, cluster)


def _find_environments(plan: Plan, cluster: Cluster, declared: Collection[str]) -> set[Path]:
    """Return the files of the virtual environments that are mounted, and of that of the test.

    declared: the system's mounts.
    """
    mounted = [Path(path).resolve() for path in (*plan.files(), *declared)]
    folders = [*mounted, *(it.parent for path in mounted for it in path.glob("*/pyvenv.cfg"))]
    if plan.script is not None:  # the test may pass `sys.executable` to `cluster.run`
        folders.append(Path(sys.prefix))
    return find_environment_mounts(folders, [*map(Path, cluster.hidden_dirs)])


def _find_python_files(system: System, cluster: Cluster, named: Collection[Path]) -> set[Path]:
    """Return the Python files that daemons need, but that their hosts cannot see.

    Hosts that share this machine's file system see `cluster.hidden_dirs` only where they are
    mounted. If `System.daemons` raises an error, no files are returned: the run calls it again
    later, and reports the error then.

    named: the paths that will be mounted anyway.
    """
    hidden = [*map(Path, cluster.hidden_dirs)]
    try:
        specs = [
            spec
            for node_specs in collect_daemon_specs(system, cluster).values()
            for spec in node_specs
        ]
        return {path for spec in specs for path in find_python_mounts(spec, hidden, named)}
    except PluginTimeoutError:
        raise
    except ERRORS_AND_EXITS:
        logger.debug("the files of daemons are unknown before there are hosts", exc_info=True)
        return set()


def explain_ignored_mounts(system: System, cluster: Cluster) -> Mapping[str, str]:
    """Return a warning for each path in a system's `mounts` that its hosts cannot have.

    This is no error, because a user's class may have an attribute `mounts` for another purpose.
    """
    reason = "it is not on this machine" if can_mount(cluster) else "this cluster mounts no files"
    return {
        path: f"{str(path)!r} of the system's 'mounts' is ignored: {reason}"
        for path in system.mounts
        if not (can_mount(cluster) and Path(path).exists())
    }


def require_programs(system: System, cluster: Cluster) -> None:
    """Call `System.daemons` before the hosts exist, so that missing programs are reported early.

    Only a UsageError or a ContractError is passed on. Any other exception is ignored,
    since the method may have failed just because it needs running hosts.
    """
    try:
        collect_daemon_specs(system, cluster)
    except ContractError, UsageError:
        raise
    except ERRORS_AND_EXITS:
        logger.debug("no daemons before there are hosts", exc_info=True)
