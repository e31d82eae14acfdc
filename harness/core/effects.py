"""Effects: what faults do to nodes, such as ending a process or cutting messages.

Code that judges or describes a fault looks at its effects. Its kind is only a name, which users'
nemeses choose freely.

Before a run, `declared_effects` says what a nemesis may do. Afterwards, each `FaultLife` of
`fault_lives(evidence.faults)` says what its fault did, and to which nodes.

A new effect needs a member of `Effect` and a row in `EFFECTS`.

The table `EFFECTS` has the words that reports use for each effect. The planner, which chooses the
faults of a hunt's next run, reads it too.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass
from enum import Enum, StrEnum, auto


class Effect(StrEnum):
    """What a fault does to a node."""

    ENDS_PROCESS = "ends-process"
    PAUSES_PROCESS = "pauses-process"
    HOLDS_DOWN = "holds-down"
    """The process that was ended or paused certainly does not run until the fault is healed."""
    SLOWS_PROCESS = "slows-process"
    PAUSES_THREADS = "pauses-threads"
    """Single threads stand still, while the others of their process go on."""
    REBOOTS = "reboots"
    LOSES_UNSYNCED = "loses-unsynced"
    LOSES_ALL_DATA = "loses-all-data"
    DAMAGES_FILES = "damages-files"
    DENIES_WRITES = "denies-writes"
    SLOWS_DISK = "slows-disk"
    CHANGES_CLOCKS = "changes-clocks"
    CUTS_MESSAGES = "cuts-messages"
    DELAYS_MESSAGES = "delays-messages"
    """Includes losing, corrupting or reordering some packets."""
    BREAKS_REQUESTS = "breaks-requests"
    BREAKS_DNS = "breaks-dns"
    CHANGES_MEMBERS = "changes-members"
    ADMINISTERS = "administers"
    UPGRADES = "upgrades"
    UNKNOWN = "unknown"
    """The nemesis acts without facets and declares no effects. This excuses no anomaly."""


class Trigger(StrEnum):
    """The circumstances of an anomaly. docs/guides/findings.md defines each."""

    POWER_CUT = "power-cut"
    DISK_ERROR = "disk-error"
    CORRUPTION = "corruption"
    WIPE = "wipe"
    UPGRADE = "upgrade"
    MEMBERSHIP = "membership"
    CLOCK = "clock"
    ADMIN = "admin"
    FULL_CRASH = "full-crash"
    ISOLATED_READ = "isolated-read"
    INTERRUPTED_REQUEST = "interrupted-request"
    LAGGING_NODE = "lagging-node"
    OUTAGE = "outage"
    THREAD_PAUSE = "thread-pause"
    SLOWNESS = "slowness"
    OTHER_FAULT = "other-fault"
    ANY = "any"
    """The anomaly came before the first fault, and so may occur under any circumstances."""


class Impact(Enum):
    """How long an effect matters."""

    MILD = auto()
    """The effect only makes race conditions more likely. Hunts keep such faults active for a whole
    run, so their presence during an anomaly says little about its cause."""
    PASSING = auto()
    """The effect disturbs the system until it is healed."""
    LASTING = auto()
    """The effect changes what a node has stored. The damage may show long after healing."""


@dataclass(frozen=True, slots=True)
class EffectRow:
    """What reports, findings and the planner need to know about one effect."""

    noun: str
    """What reports call a fault with this effect, such as "a crash". If it is empty, they use the
    kind of the fault."""
    on_node: str
    """What happened to a node. `{shape}` stands for details, such as the size of a skew."""
    label: str
    """The effect's name in the planner's table of situations. It is stored, so it must not change.
    The planner treats effects with the same label alike; with "" it uses the kind of the fault."""
    trigger: Trigger
    """The trigger that is assumed for an anomaly under this effect, unless the anomaly's operations
    point to a more specific one."""
    impact: Impact = Impact.PASSING
    preposition: str = "on"
    """Joins the noun and the nodes: a crash "of" the leader, but stress "on" the leader."""
    stops_node: bool = False
    """Whether the node certainly does not answer meanwhile."""
    leaves_traces: bool = False
    """Whether a host may still differ from a fresh one after healing. Rows with `Impact.LASTING`
    need not set this, because `TRANSIENT_EFFECTS` excludes them anyway."""


EFFECTS: Mapping[Effect, EffectRow] = {
    Effect.LOSES_ALL_DATA: EffectRow(
        "a wiped disk", "got an empty disk", "lost disk", Trigger.WIPE, Impact.LASTING
    ),
    Effect.DAMAGES_FILES: EffectRow(
        "a corrupted file",
        "had its data damaged{shape}",
        "corruption",
        Trigger.CORRUPTION,
        Impact.LASTING,
    ),
    Effect.LOSES_UNSYNCED: EffectRow(
        "a power cut", "lost power", "power cut", Trigger.POWER_CUT, Impact.LASTING, "of"
    ),
    Effect.DENIES_WRITES: EffectRow(
        "a disk error", "had a disk fault{shape}", "disk fault", Trigger.DISK_ERROR, Impact.LASTING
    ),
    Effect.UPGRADES: EffectRow(
        "an upgrade", "was upgraded{shape}", "upgrade", Trigger.UPGRADE, Impact.LASTING, "of"
    ),
    Effect.CHANGES_MEMBERS: EffectRow(
        "a membership change",
        "had a change of its membership",
        "member change",
        Trigger.MEMBERSHIP,
        Impact.LASTING,
        "of",
    ),
    Effect.CHANGES_CLOCKS: EffectRow(
        "a wrong clock",
        "had its clock changed{shape}",
        "clock skew",
        Trigger.CLOCK,
        leaves_traces=True,
    ),
    Effect.REBOOTS: EffectRow(
        "a reboot",
        "was rebooted",
        "crash",
        Trigger.OUTAGE,
        preposition="of",
        stops_node=True,
        leaves_traces=True,
    ),
    Effect.ENDS_PROCESS: EffectRow(
        "a crash", "was killed", "crash", Trigger.OUTAGE, preposition="of", stops_node=True
    ),
    Effect.PAUSES_PROCESS: EffectRow(
        "a pause", "was paused", "pause", Trigger.OUTAGE, preposition="of", stops_node=True
    ),
    Effect.CUTS_MESSAGES: EffectRow(
        "a partition", "was hit by a partition", "partition", Trigger.OUTAGE, preposition="of"
    ),
    Effect.ADMINISTERS: EffectRow(
        "an admin command", "was given a command{shape}", "admin command", Trigger.ADMIN
    ),
    Effect.BREAKS_REQUESTS: EffectRow(
        "interrupted requests",
        "had requests interrupted",
        "broken requests",
        Trigger.INTERRUPTED_REQUEST,
    ),
    Effect.PAUSES_THREADS: EffectRow(
        "paused threads", "had threads paused", "thread pause", Trigger.THREAD_PAUSE, Impact.MILD
    ),
    Effect.DELAYS_MESSAGES: EffectRow(
        "late or lost packets",
        "had its packets disturbed{shape}",
        "late packets",
        Trigger.SLOWNESS,
        Impact.MILD,
    ),
    Effect.SLOWS_DISK: EffectRow(
        "a slow disk", "had a disk fault{shape}", "disk fault", Trigger.SLOWNESS, Impact.MILD
    ),
    Effect.BREAKS_DNS: EffectRow(
        "a DNS fault", "had a DNS fault{shape}", "DNS fault", Trigger.SLOWNESS, Impact.MILD
    ),
    Effect.SLOWS_PROCESS: EffectRow(
        "stress", "was under stress{shape}", "stress", Trigger.SLOWNESS, Impact.MILD
    ),
    Effect.UNKNOWN: EffectRow("", "", "", Trigger.OTHER_FAULT, leaves_traces=True),
    Effect.HOLDS_DOWN: EffectRow("", "", "", Trigger.OTHER_FAULT),  # accompanies a kill or pause
}
"""One row for each effect, the gravest first. A fault is named by the gravest of its effects."""

STOPPING_EFFECTS = frozenset(effect for effect, row in EFFECTS.items() if row.stops_node)
"""The effects under which a node does not answer."""
MILD_EFFECTS = frozenset(effect for effect, row in EFFECTS.items() if row.impact is Impact.MILD)
LASTING_EFFECTS = frozenset(
    effect for effect, row in EFFECTS.items() if row.impact is Impact.LASTING
)
TRANSIENT_EFFECTS = (
    frozenset(effect for effect, row in EFFECTS.items() if not row.leaves_traces) - LASTING_EFFECTS
)
"""The effects that leave nothing behind once they are healed and the system has settled."""
# The combinations of effects that a kill, a reboot and a power cut have.
KILL: tuple[Effect, ...] = (Effect.ENDS_PROCESS, Effect.HOLDS_DOWN)
REBOOT: tuple[Effect, ...] = (Effect.ENDS_PROCESS, Effect.REBOOTS)
POWER_CUT = (*REBOOT, Effect.LOSES_UNSYNCED)

BUILT_IN_FAULTS: Mapping[str, tuple[Effect, ...]] = {
    **dict.fromkeys(("kill", "stop", "file-crash"), KILL),
    **dict.fromkeys(("restart", "pod-delete", "pod-evict"), (Effect.ENDS_PROCESS,)),
    **dict.fromkeys(("power", "file-power"), POWER_CUT),
    **dict.fromkeys(("corruption", "damage"), (Effect.DAMAGES_FILES,)),
    **dict.fromkeys(("stress", "failpoint"), (Effect.SLOWS_PROCESS,)),
    **dict.fromkeys(("reset", "cancel", "message"), (Effect.BREAKS_REQUESTS,)),
    "pause": (Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN),
    "rolling-restart": (Effect.ENDS_PROCESS,),
    "reboot": REBOOT,
    "wipe": (Effect.ENDS_PROCESS, Effect.LOSES_ALL_DATA),
    "disk": (Effect.DENIES_WRITES, Effect.SLOWS_DISK),
    **dict.fromkeys(("fsync", "file-error"), (Effect.DENIES_WRITES,)),
    "clock": (Effect.CHANGES_CLOCKS,),
    "partition": (Effect.CUTS_MESSAGES,),
    "packets": (Effect.DELAYS_MESSAGES,),
    "dns": (Effect.BREAKS_DNS,),
    "membership": (Effect.CHANGES_MEMBERS,),
    "admin": (Effect.ADMINISTERS,),
    "kept-down": KILL,
    "image-crash": KILL,
    "image-power": POWER_CUT,
    "upgrade": (Effect.UPGRADES,),
    "thread-pause": (Effect.PAUSES_THREADS,),
    "branch": (),
}
"""Every built-in kind of fault, with its usual effects.

Reports name these faults by their effects, and users' faults by their kinds. The effects here are
used only where a journal records none, as in runs of early releases.
"""


def find_gravest_effect(effects: Container[Effect]) -> Effect:
    """Return the effect that names a fault with these effects; `UNKNOWN` if none has a name."""
    named = (effect for effect, row in EFFECTS.items() if row.noun and effect in effects)
    return next(named, Effect.UNKNOWN)


def declared_effects(nemesis: object) -> frozenset[Effect]:
    """Return what the faults of a nemesis may do; only `UNKNOWN` if it has no `effects`."""
    effects = getattr(nemesis, "effects", None)
    return frozenset(map(Effect, (Effect.UNKNOWN,) if effects is None else effects))
