"""Fetches the releases to which the faults of a plan upgrade its system, before there are hosts."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise

from splitbrain import catalog
from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.core.cluster import Cluster, can_mount
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.nemeses.upgrade import Upgrade
from splitbrain.releases.cache import fetched_versions
from splitbrain.runs.preparation.local_files import (
    releases_of,
    require_programs,
    use_home,
    with_release,
)

progress = logging.getLogger("splitbrain.progress")

_FINAL = re.compile(r"\d+(\.\d+)*")
"""A version that is no preview."""
_listed: dict[tuple[str, str], Sequence[str]] = {}
"""Versions by origin and program. A hunt needs them for each run, and Maven takes long."""


def with_upgrades(
    plan: Plan, system: System, cluster: Cluster, nemeses: Mapping[str, Nemesis]
) -> Collection[str]:
    """Fetch the releases that faults of the kind `upgrade` need, and pass them to that nemesis.

    Return their directories, which the hosts need.

    Raises: UsageError if the system or the cluster cannot run one of them, SetupError when it
    cannot be fetched.
    """
    nemesis = nemeses.get(Upgrade.kind)
    if not isinstance(nemesis, Upgrade):
        return ()
    if not can_mount(cluster):
        raise UsageError(f"the nemesis {nemesis.kind!r} cannot work here: {nemesis.lack}")
    homes = fetch_upgrades(plan, system)
    for release, home in homes.items():
        other = catalog.system(plan.system, plan.options, seed=plan.seed)
        use_home(other, home)
        require_programs(other, cluster)
        nemesis.releases[release] = other
    nemesis.newest = next(iter(homes), None)
    return homes.values()


def fetch_upgrades(
    plan: Plan, system: System, say: Callable[[str], None] = progress.info
) -> Mapping[str, str]:
    """Fetch the releases that the faults of a plan need; return their directories by version.

    The first is the newest release, if a fault needs that.

    Raises: UsageError if the system does not have one of them, SetupError when it cannot be
    fetched.
    """
    found = {release or _newest(plan, system): None for release in sorted(_named(plan), key=bool)}
    plans = [with_release(replace(plan, release=item, home=None), system, say) for item in found]
    return {str(item.release): str(item.home) for item in plans}


def _named(plan: Plan) -> set[str | None]:
    """Return the releases that the faults of a plan name, and None for one that names none."""
    found: set[str | None] = {None} if Upgrade.kind in plan.nemeses else set()
    for fault in plan.schedule or ():
        if fault.kind == Upgrade.kind:
            found.add(Upgrade().read_parameters(fault).release)
    for item in plan.resolved or ():
        if item.fault.kind == Upgrade.kind and isinstance(item.detail, dict):
            found.add(str(item.detail.get("release")))
    return found


def _newest(plan: Plan, system: System) -> str:
    """Return the newest release to which the system can be upgraded.

    If its source cannot be reached, those in the cache are considered.
    """
    source = releases_of(system)
    key = source.origin, source.program
    try:
        with machine_network():
            known = _listed[key] = _listed.get(key) or source.versions()
    except SetupError:
        known = fetched_versions(source)
        if not known:
            raise
    versions = [item for item in known if _FINAL.fullmatch(item)]
    if not versions:
        message = f"{source.origin} lists no releases of {source.program}"
        raise UsageError(message, advice='name one in the fault: "params": {"release": "1.2.3"}')
    versions.sort(key=lambda item: [*map(int, item.split("."))])
    supports = implemented(system.supports_upgrade)
    if supports is None or (plan.home and not plan.release):  # the user knows what is there
        usable = versions
    elif plan.release is None:
        message = f"{system.name} can be upgraded only between some releases"
        advice = "say which one it starts with: --release VERSION"
        raise UsageError(message, advice=advice)
    else:
        usable = [item for item in versions if supports(plan.release, item)]
    if usable and usable[-1] != plan.release:
        return usable[-1]
    message = f"{plan.release} is the newest release of {source.program}"
    older = "VERSION"
    if supports is not None:
        message = f"{source.program} {plan.release} has no newer release that it can be upgraded to"
        older = next((a for a, b in [*pairwise(versions)][::-1] if supports(a, b)), older)
    raise UsageError(message, advice=f"start with an older one: --release {older}")
