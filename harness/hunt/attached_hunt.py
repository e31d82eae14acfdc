"""What a hunt may do to a service that runs already, and that nothing can set up anew."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.runs.hosts.kept_hosts import has_keys
from splitbrain.runs.preparation.plan import PlanOptions

HARMLESS = (
    *("partition", "packets", "dns", "reset", "cancel"),
    *("kill", "stop", "restart", "pause", "stress"),
)
"""The default kinds. Of the package `transient` it lacks those that crash a daemon in the middle of
a write on purpose, and the commands of administration, which may delete or compact data."""


def harmless_kinds(options: PlanOptions, warn: Callable[[str], object]) -> tuple[str, ...]:
    """Return the nemeses of a hunt that names none: those that are allowed and leave no damage."""
    listed = catalog.cluster_kind(options.cluster).attached_faults
    allowed = HARMLESS if listed is None else listed(options.cluster)
    if others := [kind for kind in allowed if kind not in HARMLESS]:
        names = ", ".join(others)
        warn(f"{names} may leave damage behind, so a hunt uses it only if --nemesis names it")
    elif not allowed:
        warn(f"{options.cluster} allows no faults: list some in `faults` of an inventory")
    return tuple(f"{kind}?" for kind in HARMLESS if kind in allowed)


def with_new_keys(workloads: Sequence[str], *, are_named: bool) -> Sequence[str]:
    """Return the workloads of which one run cannot see the data of another.

    Raises: UsageError if there is none, or if the user has named one that has no keys.
    """
    usable = [name for name in workloads if _has_own_data(name)]
    others = [name for name in workloads if name not in usable]
    if others and (are_named or not usable):
        message = f"the workload {others[0]!r} has no keys, so each run would find the data of "
        advice = "choose a workload with keys, such as register, or leave out --attach"
        raise UsageError(f"{message}the one before", advice=advice)
    return usable


def _has_own_data(workload: str) -> bool:
    """Return whether runs get new keys, or if not, whether old data does no harm."""
    return workload in ("commands", "unique-ids") or has_keys(catalog.workload(workload).vocabulary)
