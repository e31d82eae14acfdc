"""What faults do to nodes. Ask for that, not for their kind, which users' nemeses choose freely.

Before a run, `declared_effects` says what a nemesis may do. Afterwards, each `FaultLife` of
`fault_lives(evidence.faults)` says what its fault did, and to which nodes.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum


class Effect(StrEnum):
    """What a fault does to a node."""

    ENDS_PROCESS = "ends-process"
    PAUSES_PROCESS = "pauses-process"
    HOLDS_DOWN = "holds-down"
    """The process that was ended or paused certainly does not run until the fault is healed."""
    SLOWS_PROCESS = "slows-process"
    REBOOTS = "reboots"
    LOSES_UNSYNCED = "loses-unsynced"
    LOSES_ALL_DATA = "loses-all-data"
    DAMAGES_FILES = "damages-files"
    DENIES_WRITES = "denies-writes"
    SLOWS_DISK = "slows-disk"
    CHANGES_CLOCKS = "changes-clocks"
    CUTS_MESSAGES = "cuts-messages"
    DELAYS_MESSAGES = "delays-messages"
    """Also by losing, corrupting or reordering some packets."""
    BREAKS_REQUESTS = "breaks-requests"
    BREAKS_DNS = "breaks-dns"
    CHANGES_MEMBERS = "changes-members"
    ADMINISTERS = "administers"
    UPGRADES = "upgrades"
    UNKNOWN = "unknown"
    """Its nemesis acts without facets, and declares nothing. That excuses no anomaly."""


STOPPING = frozenset({Effect.ENDS_PROCESS, Effect.PAUSES_PROCESS, Effect.REBOOTS})
"""The effects under which a node does not answer."""
TRANSIENT = frozenset(
    {Effect.ENDS_PROCESS, Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN, Effect.SLOWS_PROCESS}
    | {Effect.CUTS_MESSAGES, Effect.DELAYS_MESSAGES, Effect.BREAKS_REQUESTS, Effect.BREAKS_DNS}
    | {Effect.ADMINISTERS, Effect.SLOWS_DISK}
)
"""Those that leave nothing behind once they are healed and the system has settled."""
KILL: tuple[Effect, ...] = (Effect.ENDS_PROCESS, Effect.HOLDS_DOWN)
REBOOT: tuple[Effect, ...] = (Effect.ENDS_PROCESS, Effect.REBOOTS)
POWER_CUT = (*REBOOT, Effect.LOSES_UNSYNCED)

OF_OLDER_RUNS: Mapping[str, tuple[Effect, ...]] = {
    **dict.fromkeys(("kill", "stop", "file-crash"), KILL),
    **dict.fromkeys(("restart", "pod-delete", "pod-evict"), (Effect.ENDS_PROCESS,)),
    **dict.fromkeys(("power", "file-power"), POWER_CUT),
    **dict.fromkeys(("corruption", "damage"), (Effect.DAMAGES_FILES,)),
    **dict.fromkeys(("stress", "failpoint"), (Effect.SLOWS_PROCESS,)),
    **dict.fromkeys(("reset", "cancel"), (Effect.BREAKS_REQUESTS,)),
    "pause": (Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN),
    "reboot": REBOOT,
    "wipe": (Effect.ENDS_PROCESS, Effect.LOSES_ALL_DATA),
    "disk": (Effect.DENIES_WRITES, Effect.SLOWS_DISK),
    "clock": (Effect.CHANGES_CLOCKS,),
    "partition": (Effect.CUTS_MESSAGES,),
    "packets": (Effect.DELAYS_MESSAGES,),
    "dns": (Effect.BREAKS_DNS,),
    "membership": (Effect.CHANGES_MEMBERS,),
    "admin": (Effect.ADMINISTERS,),
    "upgrade": (Effect.UPGRADES,),
    "branch": (),
}
"""By kind, the effects of faults whose journal records none."""


def declared_effects(nemesis: object) -> frozenset[Effect]:
    """Return what the faults of a nemesis may do; only `UNKNOWN` if it has no `effects`."""
    return frozenset(map(Effect, getattr(nemesis, "effects", (Effect.UNKNOWN,))))
