"""The names that releases have taken from the spaces that splitbrain shares with its users.

A program may be older than such a name, and mean something else by it. So a member that is listed
here is never an error: if it does not fit, it stays the user's own, and the run warns. And a
checker of this name in a run of an earlier release is the user's.
"""

import re
from collections.abc import Mapping

ADDED_NAMES: Mapping[str, tuple[str, ...]] = {
    "0.7.0": ("checker.values",),
    "0.8.0": (
        "checker.eventual",
        "Checker.judges_retries",
        "Checker.keys_to_read_again",
        "Checker.relies_on_final_reads",
        "ConnectedClient.keep_after_timeout",
        "System.can_transfer_leadership",
        "System.hunt_scenarios",
        "System.lock_lease_s",
        "System.survives_failed_fsync",
        "System.tolerates",
        "System.tolerates_after_faults",
        "System.tolerates_for",
        "System.tolerates_partial_partitions",
        "Workload.can_resume",
        "Workload.hunt_parameters",
        "Workload.retry_steps",
    ),
    "0.9.0": (
        "checker.final-state",
        "System.all_rejoined",
        "System.can_roll_back",
        "System.followers_refuse",
        "System.objectives",
        "System.promises_failover",
    ),
    "0.10.0": (
        "ConnectedClient.follow_directions",
        "ConnectedClient.stays_at_node",
        "System.finalize_upgrade",
        "System.find_release",
        "System.is_upgrade_final",
        "System.stops_leaders_last",
        "System.stops_on_corruption",
        "System.survives_full_stop",
        "System.tolerates_memory_loss",
    ),
    "0.11.0": (
        "ConnectedClient.keep_connection",
        "System.advise_against_upgrade",
        "System.needs_upgrade_order",
        "System.survives_power_cut",
        "System.upgrade_order",
    ),
}
"""For each release, its new names as "SPACE.NAME". The space is a base class, or "checker"."""

_RELEASE_BY_NAME = {name: release for release, names in ADDED_NAMES.items() for name in names}


def find_release(space: str, name: str) -> str | None:
    """Return the release that added a name, or None if the name is not listed."""
    return _RELEASE_BY_NAME.get(f"{space}.{name}")


def is_added_after(space: str, name: str, version: str) -> bool:
    """Return whether a name was still free in a version; False if that is not a version."""
    release = find_release(space, name)
    return release is not None and () < _parse_version(version) < _parse_version(release)


def _parse_version(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d{1,9}", version)))


def describe_ignored_name(space: str, name: str, problem: str) -> str:
    """Return the warning about an added name that the user's code uses in another way."""
    release = find_release(space, name)
    return (
        f"{name!r} is ignored: {problem}. splitbrain reads this name since {release}: "
        "correct it, or rename it if you mean something else"
    )
