"""Fetches and checks the versions to which a run upgrades its system, before the hosts start.

A *build* is a version of the system: a published `release`, a `home` (a local directory with its
programs), or just other options. An empty `Build()` names none of these. A build may be meant for
one role, and a role may run another system; the build's *owner* is the system that it belongs to.

Each fault of the kind `upgrade` may name its build. Those that do not get the *default* build,
which is that of `--upgrade-to`, or else the newest release. All builds are fetched in advance,
because the hosts get their files when they start.

For example, take `--release 1.0` and a schedule with three upgrades: one names the release 1.1, one
names nothing, and one is a rollback. Then 1.1 and the newest release are fetched here. The rollback
has the empty build, which stands for the one that the run begins with.
"""

import logging
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.core.builds import Build
from splitbrain.core.cluster import Cluster, can_mount, collect_daemon_specs
from splitbrain.core.errors import ERRORS_AND_EXITS, SetupError, UsageError
from splitbrain.core.fault import At, Fault
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implemented
from splitbrain.core.roles import require_role, split_aim
from splitbrain.core.run import Plan
from splitbrain.core.system import ReleaseSource, System
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.upgrade import have_same_commands
from splitbrain.nemeses.restarts.deployment import Deployment, describe_unsupported
from splitbrain.nemeses.restarts.upgrade import Upgrade
from splitbrain.releases.cache import fetched_versions
from splitbrain.runs.preparation.fault_validation import naming_fault_in_errors
from splitbrain.runs.preparation.local_files import (
    require_programs,
    require_release_source,
    with_fetched_release,
)
from splitbrain.runs.preparation.run_builds import RunBuilds, find_system_for_build

progress = logging.getLogger("splitbrain.progress")

_FINAL_VERSION = re.compile(r"\d+(\.\d+)*")
"""Matches a final version such as 1.2.3, but not a preview such as 1.2.3-rc1."""
_version_cache: dict[tuple[str, str], Sequence[str]] = {}
"""A cache of the versions of each origin and program, since each run of a hunt needs them."""


class _ListedUpgrade(NamedTuple):
    """A fault of the kind `upgrade` that is known before the run, unlike a randomly drawn one."""

    fault: Fault
    detail: Value = None
    """For a fault that is replayed, the record of the release that it used in its first run."""


def prepare_upgrades(
    plan: Plan, system: System, cluster: Cluster, nemeses: Mapping[str, Nemesis]
) -> Collection[str]:
    """Fetch and check the other builds of a plan, and pass them to the nemesis `upgrade`.

    Return their directories, which the hosts need.

    Raises: UsageError if the system or the cluster cannot run one of them, SetupError when it
    cannot be fetched.
    """
    nemesis = nemeses.get(Upgrade.kind)
    if not isinstance(nemesis, Upgrade) and plan.upgrade_to is None:
        return ()
    if not can_mount(cluster):
        reason = Upgrade.unavailable_reason
        raise UsageError(f"the nemesis {Upgrade.kind!r} cannot work here: {reason}")

    homes = fetch_upgrades(plan, system)
    builds = RunBuilds(plan, system, homes)
    for build in _list_builds(plan, system):
        if build.role is not None:
            require_role(build.role, cluster.topology.roles)  # raises for an unknown role
        require_programs(builds.create_system(build), cluster)
    if plan.upgrade_to is not None:
        _require_difference(plan.upgrade_to, builds, system, cluster)
    approved = _require_allowed_path(plan, system, cluster)

    if isinstance(nemesis, Upgrade):
        pass_builds_to_nemesis(nemesis, plan, system, cluster)
        nemesis.approved = approved
    return homes


def pass_builds_to_nemesis(nemesis: Upgrade, plan: Plan, system: System, cluster: Cluster) -> None:
    """Pass the builds of a plan to the nemesis."""
    builds = RunBuilds(plan, system, fetch_upgrades(plan, system))
    nemesis.deployment = Deployment(builds, lambda: cluster.topology)
    nemesis.default = _choose_default(plan, system)


def _require_allowed_path(plan: Plan, system: System, cluster: Cluster) -> Collection[str]:
    """Go through a plan's upgrades without making them; return their ids.

    Raises: UsageError for the first that the system forbids.
    """
    nemesis = Upgrade()
    pass_builds_to_nemesis(nemesis, plan, system, cluster)
    if not nemesis.default.is_empty:
        # Drawn faults and the steps of a test are not listed, but will use this build.
        first = Fault(id="first", kind=Upgrade.kind, start=At(0.0), target="all")
        if reason := nemesis.explain_forbidden(first):
            raise UsageError(reason)

    # A replay has each fault in several forms. Those with fixed times may be listed in any order.
    faults = [*{fault.id: fault for fault, _ in _list_upgrades(plan)}.values()]
    if all(isinstance(fault.start, At) for fault in faults):
        faults.sort(key=lambda fault: fault.start.s if isinstance(fault.start, At) else 0.0)
    for fault in faults:
        with naming_fault_in_errors(fault):
            if reason := nemesis.explain_forbidden(fault):
                is_on_path = plan.plays_scenarios and nemesis.read_parameters(fault).rollback
                advice = "use more nodes, so that some keep the old build" if is_on_path else None
                raise UsageError(reason, advice=advice)
        nemesis.assume_done(fault)
    return {fault.id for fault in faults}


def fetch_upgrades(
    plan: Plan, system: System, say: Callable[[str], None] = progress.info
) -> Collection[str]:
    """Fetch the other releases that a plan needs; return the directories of all its other builds.

    Raises: UsageError if one of them does not exist, SetupError when it cannot be fetched.
    """
    if plan.upgrade_to is not None:
        _require_supported(plan, system, plan.upgrade_to)

    homes = set()
    for build in _list_builds(plan, system):
        if build.release is not None:
            _, owner = find_system_for_build(plan, system, build)
            _require_releases(owner, build.release)
            fetched = with_fetched_release(
                replace(plan, release=build.release, home=None), owner, say
            )
            homes.add(str(fetched.home))
        elif build.home is not None:
            if not Path(build.home).exists():
                message = f"there is no {build.home} to upgrade to"
                raise UsageError(message, advice="name an existing file or directory")
            homes.add(build.home)
    return homes


def _list_upgrades(plan: Plan) -> list[_ListedUpgrade]:
    """Return the upgrades in a plan's scenarios, script, schedule and resolved faults."""
    steps = [step for scenario in plan.scenarios for step in scenario.injects]
    if plan.script is not None:
        steps += plan.script.injects

    candidates = [_ListedUpgrade(step.fault()) for step in steps]
    candidates += [_ListedUpgrade(fault) for fault in plan.schedule or ()]
    candidates += [_ListedUpgrade(stored.fault, stored.detail) for stored in plan.resolved or ()]
    return [candidate for candidate in candidates if candidate.fault.kind == Upgrade.kind]


def _list_builds(plan: Plan, system: System) -> list[Build]:
    """Return the builds that a plan needs beside the one that it begins with."""
    nemesis = Upgrade()
    nemesis.default = _choose_default(plan, system)
    builds = [nemesis.default]
    for fault, detail in _list_upgrades(plan):
        with naming_fault_in_errors(fault):
            build = nemesis.read_build(fault, detail)
        if build not in builds:
            builds.append(build)
    return [build for build in builds if not build.is_empty]


def _choose_default(plan: Plan, system: System) -> Build:
    """Return the build for faults that name none; an empty one if there will be no such fault."""
    if plan.upgrade_to is not None:
        return plan.upgrade_to

    upgrades = _list_upgrades(plan)
    # This nemesis has no default yet, so it reads an empty build from a fault that names none.
    nemesis = Upgrade()
    for fault, detail in upgrades:
        with naming_fault_in_errors(fault):
            parameters = nemesis.read_parameters(fault)
            has_own_build = parameters.rollback or not nemesis.read_build(fault).is_empty
        if not has_own_build:
            # A replayed fault keeps the release that was the newest in its original run.
            release = nemesis.read_build(fault, detail).release
            return Build(release=release or _find_newest_release(plan, system))

    # No listed fault needs a default, but randomly drawn ones would. `split_aim` separates the name
    # of a nemesis from the role at which it aims.
    is_drawn = not upgrades and Upgrade.kind in (split_aim(name)[0] for name in plan.nemeses)
    return Build(release=_find_newest_release(plan, system)) if is_drawn else Build()


def _require_releases(system: System, wanted: str | None = None) -> None:
    if system.releases is None:
        message = f"there are no releases of {system.name} to upgrade to"
        if wanted is not None:
            message += f", such as {wanted!r}"
        advice = "name your own build with --upgrade-to PATH, or with `home` in the fault"
        raise UsageError(message, advice=advice)


def _require_supported(plan: Plan, system: System, build: Build) -> None:
    """Raise a UsageError if the build's owner allows no upgrade between the two releases.

    This spares a download. The check of the whole path also covers homes.
    """
    plan, system = find_system_for_build(plan, system, build)
    if not plan.release or build.release in (None, plan.release):
        return
    if build.release and not system.supports_upgrade(plan.release, build.release):
        raise UsageError(describe_unsupported(system, plan.release, build.release))


def _require_difference(build: Build, builds: RunBuilds, system: System, cluster: Cluster) -> None:
    """Refuse an upgrade that would only restart the nodes, and so pass without being tested."""
    # `complete` fills a build's gaps from the plan, so an empty build becomes the initial one.
    if builds.complete(build) == builds.complete(Build(role=build.role)):
        message = "--upgrade-to names the build that the run begins with"
        raise UsageError(message, advice="name the old one with --release, --home or --option")
    # The system's own `install` may change the programs even if their command lines stay the same.
    if implemented(system.install):
        return

    is_same = False
    # The system may be unable to list its daemons before the hosts exist. So if its code raises any
    # exception, the upgrade is allowed.
    with suppress(*ERRORS_AND_EXITS):
        old = collect_daemon_specs(system, cluster)
        new = collect_daemon_specs(builds.create_system(build), cluster)
        is_same = all(have_same_commands(old[node], new[node]) for node in old)
    if is_same:
        message = f"--upgrade-to changes no daemon of {system.name}"
        raise UsageError(message, advice="use `self.home` or the option in `daemons` or `install`")


def _find_newest_release(plan: Plan, system: System) -> str:
    """Return the newest release to which the system can be upgraded."""
    _require_releases(system)
    plan = replace(plan, release=RunBuilds(plan, system).find_release(Build()))
    versions = _list_final_versions(require_release_source(system))
    reachable = _select_reachable_versions(versions, plan, system)
    if not reachable or reachable[-1] == plan.release:
        raise _make_no_upgrade_error(versions, plan, system)

    # Prefer a newer version that the system does not advise against.
    if (old := plan.release) is not None:
        for new in reversed(reachable):
            is_newer = _split_version(new) > _split_version(old)
            if is_newer and not system.advise_against_upgrade(old, new):
                return new
    return reachable[-1]


def _split_version(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def _list_final_versions(source: ReleaseSource) -> list[str]:
    """Return the versions that are no previews, the oldest first.

    If the source cannot be reached, the versions that were downloaded earlier are used.
    """
    key = source.origin, source.program
    try:
        with machine_network():
            available = _version_cache.get(key) or source.versions()
            _version_cache[key] = available
    except SetupError:
        available = fetched_versions(source)
        if not available:
            raise

    versions = [version for version in available if _FINAL_VERSION.fullmatch(version)]
    if not versions:
        message = f"{source.origin} lists no releases of {source.program}"
        raise UsageError(message, advice='name one in the fault: "params": {"release": "1.2.3"}')
    return sorted(versions, key=_split_version)


def _select_reachable_versions(versions: list[str], plan: Plan, system: System) -> list[str]:
    """Return the versions to which the system allows an upgrade from the plan's release."""
    if not implemented(system.supports_upgrade) and not implemented(system.needs_upgrade_order):
        return versions
    # With `--home` the initial version is unknown to us, so compatibility is left to the user.
    if plan.home and not plan.release:
        return versions
    if plan.release is None:
        message = f"{system.name} can be upgraded only between some releases"
        raise UsageError(message, advice="say which one it starts with: --release VERSION")
    # Other faults may come at any time, and break an order that the two versions need.
    return [
        version
        for version in versions
        if system.supports_upgrade(plan.release, version)
        and not system.needs_upgrade_order(plan.release, version)
    ]


def _make_no_upgrade_error(versions: list[str], plan: Plan, system: System) -> UsageError:
    """Return an error that suggests the newest release from which an upgrade would work."""
    program = require_release_source(system).program
    message = f"{plan.release} is the newest release of {program}"
    suggested_start = "VERSION"
    if implemented(system.supports_upgrade):
        if plan.release != versions[-1]:
            message = f"{program} {plan.release} has no newer release that it can be upgraded to"
        for old, new in reversed([*pairwise(versions)]):
            if system.supports_upgrade(old, new) and not system.needs_upgrade_order(old, new):
                suggested_start = old
                break
    return UsageError(message, advice=f"start with an older one: --release {suggested_start}")
