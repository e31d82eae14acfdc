"""The options of a Raft node."""

from __future__ import annotations

from dataclasses import dataclass

from ..canonical import Json
from ..config import (
    NodeOptions,
    integer,
    milliseconds,
    names,
    nullable,
    option,
    timeouts,
    truth,
    wrong,
)


def _parse_lease_reads(value: Json) -> bool:
    if value not in ("index", "lease"):
        raise ValueError('"index" or "lease"')
    return value == "lease"


def _parse_voters(value: Json) -> tuple[str, ...]:
    return tuple(sorted({*names(value)}))


@dataclass(frozen=True, slots=True, kw_only=True)
class Options(NodeOptions):
    """The options of the Raft algorithm on one node.

    Each `option` takes the name in the configuration, the default as it would be written there, and
    a parser. For example, "heartbeat_ms" defaults to 50, and is parsed into nanoseconds.

    The inherited field `members` lists all possible nodes, including this one.
    """

    seed: int = option("seed", 0, integer(-(1 << 63)))
    heartbeat_ns: int = option("heartbeat_ms", 50, milliseconds)
    election_ns: tuple[int, int] | None = option("election_ms", [400, 800], nullable(timeouts))
    """Minimum and maximum election timeout, drawn for each candidacy; None: the node never
    becomes a candidate."""
    batch_entries: int = option("batch_entries", 64, integer(1))
    """Maximum number of entries per Append."""
    pre_vote: bool = option("pre_vote", True, truth)
    check_quorum: bool = option("check_quorum", True, truth)
    """A leader that does not hear a majority steps down, and nodes that hear a leader ignore
    candidates."""
    bugs: tuple[str, ...] = option("bugs", [], names)
    voters: tuple[str, ...] | None = option("voters", None, nullable(_parse_voters))
    """The initial members; None: all nodes."""
    snapshot_entries: int = option("snapshot_entries", 10_000, integer(0))
    """A snapshot is taken at every entry whose index is a multiple of this; 0: never."""
    snapshot_chunk: int = option("snapshot_chunk_bytes", 1 << 20, integer(1, 8 << 20))
    """Size of the snapshot pieces in messages."""
    session_limit: int = option("session_limit", 1024, integer(1))
    """Maximum number of client sessions."""
    lease_reads: bool = option("reads", "index", _parse_lease_reads)
    """A leader serves reads under a lease."""
    membership: bool = option("membership", False, truth)
    """Whether the node uses a failure detector, so that a leader that is reported as gone is
    replaced at once. This is unrelated to changing the set of voters."""

    def __post_init__(self) -> None:
        """Check dependencies between options. Raises: NodeError."""
        voters = self.voters
        if voters is not None and (not voters or not set(voters).issubset(self.members)):
            raise wrong(field="voters", expected="a list of some of the peers, or null for all")

        if self.lease_reads and not self.check_quorum:
            # A lease is the time for which followers promise not to elect another leader. Without
            # `check_quorum` they make no such promise, and may vote for a candidate at any time.
            raise wrong(field="check_quorum", expected='true where reads are "lease"')

        if self.lease_reads and self.membership:
            # Replacing a leader as soon as it is reported as gone would break that promise.
            raise wrong(field="membership", expected='false where reads are "lease"')

    @property
    def lease_ns(self) -> int:
        """How long a node ignores candidates after a message of its leader: the minimum timeout."""
        return self.election_ns[0] if self.election_ns else 6 * self.heartbeat_ns

    @property
    def quorum_ns(self) -> int:
        """How long a leader continues without hearing a majority: the maximum timeout."""
        return self.election_ns[1] if self.election_ns else 12 * self.heartbeat_ns
