"""The options of a node of the actor system."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ..canonical import Json
from ..config import NodeOptions, integer, milliseconds, names, one_of, option
from .kinds import KINDS


class Overflow(StrEnum):
    """Which message becomes a dead letter when a mailbox is full: the new one, or the oldest.

    An actor's messages to itself, and notices of watched actors, are always accepted.
    """

    NEWEST = "newest"
    OLDEST = "oldest"


def kinds(value: Json) -> frozenset[str]:
    """Parse a list of actor kinds."""
    if not isinstance(value, list) or not all(kind in KINDS for kind in value):
        raise ValueError(f"a list of some of {', '.join(KINDS)}")
    return frozenset(map(str, value))


@dataclass(frozen=True, slots=True, kw_only=True)
class Options(NodeOptions):
    """The options of the core; reference/actors/README.md describes the guarantees."""

    persisted: frozenset[str] = option("persisted", ["counter", "account"], kinds)
    """Kinds of actors whose state survives crashes and restarts; others start afresh."""
    mailbox: int = option("mailbox", 100, integer(1))
    """Maximum number of messages waiting for an actor."""
    overflow: Overflow = option("overflow", "newest", one_of(Overflow))
    restart_limit: int = option("restart_limit", 3, integer(0))
    """An actor with more restarts than this within restart_within_ns is stopped."""
    restart_within_ns: int = option("restart_within_ms", 1000, milliseconds)
    timeout_ns: int = option("timeout_ms", 900, milliseconds)
    """Time limit of an ask."""
    watch_ns: int = option("watch_ms", 100, milliseconds)
    """How often watched actors are checked."""
    compact_records: int = option("compact_records", 10_000, integer(1))
    """Minimum number of log records before compaction."""
    bugs: tuple[str, ...] = option("bugs", [], names)
