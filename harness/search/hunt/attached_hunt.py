"""Chooses the faults and workloads of a hunt with `--attach`.

An attached service is already running, and cannot be reinstalled between runs. So faults must leave
no damage behind, and no run may be confused by the data of an earlier one.
"""

from collections.abc import Callable, Sequence

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.runs.hosts.kept_hosts import has_keys
from splitbrain.runs.preparation.plan import PlanOptions

HARMLESS = (
    "partition",
    "packets",
    "dns",
    "reset",
    "cancel",
    "kill",
    "stop",
    "restart",
    "pause",
    "stress",
)
"""The default fault kinds: the package `transient`, without the faults that crash a daemon in the
middle of a write, and without admin commands, which may delete or compact data."""


def choose_harmless_kinds(options: PlanOptions, warn: Callable[[str], object]) -> tuple[str, ...]:
    """Return the default nemeses: those that the cluster allows and that leave no damage."""
    list_allowed_kinds = catalog.cluster_kind(options.cluster).attached_faults
    allowed = HARMLESS if list_allowed_kinds is None else list_allowed_kinds(options.cluster)
    if harmful := [kind for kind in allowed if kind not in HARMLESS]:
        names = ", ".join(harmful)
        warn(f"{names} may leave damage behind, so a hunt uses it only if --nemesis names it")
    elif not allowed:
        warn(f"{options.cluster} allows no faults: list some in `faults` of an inventory")

    # The question mark makes a nemesis optional: it is left out where it cannot work.
    return tuple(f"{kind}?" for kind in HARMLESS if kind in allowed)


def select_isolated_workloads(workloads: Sequence[str], *, are_named: bool) -> Sequence[str]:
    """Return the workloads in which a run cannot see the data of earlier runs.

    are_named: whether the user chose these workloads.
    Raises: UsageError if there is none, or if the user has named one that has no keys.
    """
    usable = [name for name in workloads if _is_isolated(name)]
    unusable = [name for name in workloads if name not in usable]
    if unusable and (are_named or not usable):
        message = f"the workload {unusable[0]!r} has no keys, so each run would find the data of "
        advice = "choose a workload with keys, such as register, or leave out --attach"
        raise UsageError(f"{message}the one before", advice=advice)
    return usable


def _is_isolated(workload: str) -> bool:
    """Return whether runs get new keys, or if not, whether old data does no harm."""
    return workload in ("commands", "unique-ids") or has_keys(catalog.workload(workload).vocabulary)
