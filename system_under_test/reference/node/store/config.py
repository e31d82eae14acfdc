"""The options of a store node.

Each field of `Options` is declared as `option(name in the configuration, default, parser)`. Times
are configured in milliseconds, and stored in nanoseconds. The level SEQUENTIAL orders its writes
with an embedded Raft, which some of the options configure.

The levels STRONG and EVENTUAL keep each key on N replicas, of which R must answer a read and W a
write. A replica that has missed a write can catch up in three ways:

- *Read repair*: a read that finds the replica stale sends it the newer version.
- *Hinted handoff*: another node keeps the write as a *hint*, and delivers it later.
- *Anti-entropy*: replicas regularly compare all their keys.

A delete leaves a *tombstone*, so that none of these brings the value back.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ..config import (
    NodeOptions,
    integer,
    milliseconds,
    names,
    nullable,
    one_of,
    option,
    timeouts,
    truth,
    wrong,
)


class Level(StrEnum):
    """The consistency level of a request."""

    STRONG = "strong"
    SEQUENTIAL = "sequential"
    CAUSAL = "causal"
    EVENTUAL = "eventual"


class Replication(StrEnum):
    """How keys are placed, and how many replicas must answer."""

    SIMPLE = "simple"  # the first n nodes hold every key
    RING = "ring"  # consistent hashing; r and w default to a majority
    QUORUM = "quorum"  # consistent hashing; r and w default to 2


class Conflict(StrEnum):
    """How concurrent versions at EVENTUAL are resolved."""

    SIBLINGS = "siblings"  # a read returns all of them
    MERGE = "merge"  # they are lists, and a read returns their union
    LWW = "lww"  # last write wins: only the one with the greatest timestamp is kept


class Timestamps(StrEnum):
    """The source of last-write-wins timestamps."""

    WALL = "wall"  # the wall clock of the node that coordinates the write
    CAUSAL = "causal"  # the wall clock, but above every timestamp that the client has seen
    QUORUM = "quorum"  # above the timestamps that a read quorum reports


class Availability(StrEnum):
    """How many replicas a write needs."""

    MAJORITY = "majority"
    ANY = "any"  # one
    QUORUM = "quorum"  # the option `w`


@dataclass(frozen=True, slots=True, kw_only=True)
class Options(NodeOptions):
    """The options of the core; reference/store/README.md describes the guarantees.

    n: the number of replicas of a key.
    r, w: how many replicas must answer a read and a write. With None, that depends on
    `replication`. w is only used if `write_availability` is QUORUM.
    """

    seed: int = option("seed", 0, integer(-(1 << 63)))
    replication: Replication = option("replication", "quorum", one_of(Replication))
    n: int = option("n", 3, integer(1))
    r: int | None = option("r", None, nullable(integer(1)))
    w: int | None = option("w", None, nullable(integer(1)))
    # For consistent hashing: the points that each node has on the ring, and the bits of a point.
    vnodes: int = option("vnodes", 16, integer(1))
    ring_bits: int = option("ring_bits", 32, integer(4, 32))
    # Whether stand-ins count towards `w`. A stand-in is a node that is not one of a key's replicas,
    # and takes a write in place of one of them.
    sloppy: bool = option("sloppy", False, truth)
    write_availability: Availability = option("write_availability", "quorum", one_of(Availability))
    # Whether a read at EVENTUAL may answer from fewer than `r` replicas when it times out.
    stale_reads: bool = option("stale_reads", False, truth)
    conflict: Conflict = option("conflict", "siblings", one_of(Conflict))
    timestamps: Timestamps = option("timestamps", "quorum", one_of(Timestamps))
    read_repair: bool = option("read_repair", True, truth)
    hinted_handoff: bool = option("hinted_handoff", True, truth)
    heartbeat_ns: int = option("heartbeat_ms", 50, milliseconds)
    suspect_ns: int = option("suspect_ms", 400, milliseconds)
    """A node that was silent for this long is offline."""
    membership: bool = option("membership", False, truth)
    """Whether a failure detector decides which nodes are offline, instead of `suspect_ns`."""
    timeout_ns: int = option("timeout_ms", 900, milliseconds)
    """Time limit of a request."""
    hint_ns: int = option("hint_ms", 100, milliseconds)
    """How long a replica may take before a stand-in is asked as well."""
    anti_entropy_ns: int | None = option("anti_entropy_ms", 200, nullable(milliseconds))
    """Interval between comparisons of replicas; None: never."""
    causal_sync_ns: int = option("causal_sync_ms", 100, milliseconds)
    """How often a node asks another for missing causal writes."""
    gc_grace_ns: int = option("gc_grace_ms", 600_000, milliseconds)
    """How long a tombstone is kept."""
    compact_records: int = option("compact_records", 10_000, integer(1))
    """Minimum number of log records before compaction; also the number of entries between snapshots
    of the embedded Raft."""
    election_ns: tuple[int, int] = option("election_ms", [400, 800], timeouts)
    """Election timeout of the embedded Raft."""
    bugs: tuple[str, ...] = option("bugs", [], names)

    def __post_init__(self) -> None:
        """Check dependencies between options. Raises: NodeError."""
        for name, quorum in (("r", self.r), ("w", self.w)):
            if quorum is not None and quorum > self.n:
                raise wrong(field=name, expected=f"at most n, which is {self.n}")

    @property
    def replicas(self) -> int:
        """N, limited to the number of nodes."""
        return min(self.n, len(self.members))

    @property
    def read_quorum(self) -> int:
        """R; by default one replica with simple replication, and a majority with a ring."""
        defaults = {Replication.SIMPLE: 1, Replication.RING: self.n // 2 + 1, Replication.QUORUM: 2}
        return min(self.r or defaults[self.replication], self.replicas)

    @property
    def write_quorum(self) -> int:
        """W; by default all replicas with simple replication, and a majority with a ring."""
        if self.write_availability is Availability.ANY:
            return 1
        if self.write_availability is Availability.MAJORITY:
            return self.replicas // 2 + 1
        defaults = {
            Replication.SIMPLE: self.n,
            Replication.RING: self.n // 2 + 1,
            Replication.QUORUM: 2,
        }
        return min(self.w or defaults[self.replication], self.replicas)

    @property
    def quorums_meet(self) -> bool:
        """Whether every read quorum overlaps every write quorum."""
        return self.read_quorum + self.write_quorum > self.replicas
