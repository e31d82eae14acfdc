"""The consistency level that a workload is checked for, and where that level comes from."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from splitbrain.core.value import Value

CHECKED_LEVEL_FACT = "guarantee"
"""The name of the fact that stores the `CheckedLevel` of a run."""
KEEPS_WRITES = "keeps_writes"
"""The fact that is false if acknowledged writes may be lost, at a level with stale reads."""
REPAIRS_REPLICAS_FACT = "mends"
"""The fact that is false if nothing repairs a replica that has missed a write."""
REPLICATES_TRANSACTIONS = "replicates_transactions"
"""The fact that is false if transactions are only isolated, and need never become visible."""

ANY_VERSION = 10**9
"""Staleness bound with which a read may return any value that was written before."""
UNPROMISED_CHECKERS_FACT = "unpromised"
"""The name of the fact that lists each checker which tests more than the system promises, together
with the reason."""


@dataclass(frozen=True, slots=True)
class Guarantee:
    """What a system guarantees to a workload, and the setting that determines it."""

    level: str | None
    """A value of the workload's level parameter, such as "snapshot-isolation"; None: the system
    guarantees nothing that the workload checks."""
    setting: str | None = None
    """Such as "isolation=repeatable-read"; None if the guarantee does not depend on a setting."""


_NAMES: Mapping[str, str] = {
    "eventual": "eventual consistency",
    "sequential": "sequential consistency",
    "ordered-sequential": "sequential consistency with linearizable writes",
    "causal": "causal consistency",
    "read-after-write": "read-after-write consistency",
    "regular": "regularity",
    "strong": "linearizability",
    "realtime": "order in real time",
    "session": "order within each session",
    "total-queue": "queues that lose nothing",
    "unordered-queue": "unordered queues",
    "fifo-queue": "FIFO queues",
    "exclusive": "mutual exclusion",
    "fenced": "mutual exclusion or fencing tokens",
    "lease": "mutual exclusion during a lease",
}


def level_name(level: str) -> str:
    """Return the common name of a level: "strict serializability" for "strict-serializable"."""
    words = _NAMES.get(level, level.replace("-", " "))
    # Turn an adjective such as "serializable" into its noun, "serializability".
    return f"{words.removesuffix('able')}ability" if words.endswith("zable") else words


class Source(StrEnum):
    """What determined a level: the system, the user, or the workload's default."""

    SYSTEM = "system"
    USER = "user"
    DEFAULT = "default"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedLevel:
    """The level that a run is checked for."""

    level: str
    source: Source
    setting: str | None = None
    """The option or parameter that determined it."""

    @property
    def text(self) -> str:
        """One clause that says what is checked for, and why."""
        reason = {
            Source.SYSTEM: "as the system promises",
            Source.USER: "as requested",
            Source.DEFAULT: "by default",
        }[self.source]
        if self.setting is not None:
            verb = "promises" if self.source is Source.SYSTEM else "asks"
            reason = f"as `{self.setting}` {verb}"
        return f"checked for {level_name(self.level)}, {reason}"

    def to_value(self) -> dict[str, Value]:
        """Return the level as a fact of a run."""
        return {"level": self.level, "source": self.source.value, "setting": self.setting}

    @classmethod
    def from_facts(cls, facts: Mapping[str, Value]) -> CheckedLevel | None:
        """Return the level recorded in the facts of a run, or None if there is none."""
        match facts.get(CHECKED_LEVEL_FACT):
            case {"level": str(level), "source": str(source), "setting": str() | None as setting}:
                if source in {*Source}:
                    return cls(level=level, source=Source(source), setting=setting)
        return None
