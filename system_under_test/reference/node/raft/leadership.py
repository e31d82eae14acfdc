"""The state of a leader: its followers, the waiting clients, and its lease.

Before it answers reads, a leader must confirm that it still leads. For that it starts a new
*round*: a number that it sends in each Append, and that followers repeat in their replies. A round
is *confirmed* when a majority has repeated it.

A read waits in `new_reads` until a round starts for it, and then in `read_round` until that round
is confirmed. Only one round of reads is open at a time. A *token* identifies the request of a
waiting client. See state.py for the full references to "the paper" and "the thesis" on Raft.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field

from ..codec import value
from .command import Command
from .membership import Change
from .progress import Progress

MARGIN_PERCENT = 10
"""Allowed difference in clock rates; this share of the lease is not used."""


@value
class _SentRound:
    number: int
    wall_ns: int


@dataclass(slots=True)
class Lease:
    """Lets a leader serve reads without confirmation, as long as clocks are correct (thesis 6.4.1).

    A majority that answered a round does not elect another leader within the minimum election
    timeout after the round was sent, since followers ignore candidates for that long. The leader
    measures that time with its wall clock, as real systems have done: if it jumps back or runs
    slow, the leader relies on a lease that has expired, and its reads are stale. This weakness is
    deliberate.
    """

    length_ns: int
    """How long the lease lasts, counted from when a confirmed round was sent."""
    _sent_rounds: deque[_SentRound] = field(default_factory=deque)

    def record_round(self, number: int, wall_ns: int) -> None:
        """Record when a round was first sent, since an answer may be to that first message."""
        if not self._sent_rounds or self._sent_rounds[-1].number < number:
            self._sent_rounds.append(_SentRound(number, wall_ns))

    def holds(self, confirmed: int, wall_ns: int) -> bool:
        """Return whether the latest round that a majority confirmed is recent enough."""
        # Drop the rounds before the latest confirmed one, which then comes first.
        rounds = self._sent_rounds
        while len(rounds) > 1 and rounds[1].number <= confirmed:
            rounds.popleft()
        if not rounds or rounds[0].number > confirmed:
            return False

        latest_confirmed = rounds[0]
        usable_ns = self.length_ns * (100 - MARGIN_PERCENT) // 100
        return wall_ns < latest_confirmed.wall_ns + usable_ns


@value
class WaitingRead:
    """A read that waits for confirmation."""

    token: int
    command: Command


@dataclass(slots=True)
class ReadRound:
    """Reads that wait for a majority to confirm one round (thesis 6.4)."""

    number: int
    index: int
    """The log index that must be applied before the reads are served."""
    reads: list[WaitingRead]


@dataclass(slots=True, kw_only=True)
class Leadership:
    """The volatile state of a leader (paper, figure 2), and the clients that wait for it."""

    begun_at: int
    """The index of the empty entry with which this leader began its term."""
    durable: int
    """The last index on this node's disk."""
    followers: dict[str, Progress]
    heartbeat_ns: int
    """When the next heartbeat is due."""
    counted: frozenset[str]
    """The followers that count for a majority; others only catch up."""
    lease: Lease
    counts_self: bool = True
    """Whether the leader itself counts for a majority: only while it is a member (thesis 4.2.2)."""
    change: Change | None = None
    """A requested membership change or transfer that is in progress."""
    writes: dict[int, int] = field(default_factory=dict)
    """The request tokens of the waiting writes, by the index of their log entries."""
    new_reads: list[WaitingRead] = field(default_factory=list)
    """Reads without a confirmation round."""
    read_round: ReadRound | None = None
    round: int = 0
    """The current round. A new one starts for waiting reads, and to renew the lease."""
    _quorum_contact_ns: int | None = None
    """A cache: a majority is known to have replied at this time or later."""

    @classmethod
    def begin(
        cls, last_index: int, others: Iterable[str], now_ns: int, lease_ns: int = 0
    ) -> Leadership:
        """Start to lead with a log that ends here; the first heartbeat is due at once."""
        followers = {name: Progress(next=last_index + 1, last_reply_ns=now_ns) for name in others}
        return cls(
            begun_at=last_index + 1,
            durable=last_index,
            followers=followers,
            heartbeat_ns=now_ns,
            counted=frozenset(followers),
            lease=Lease(lease_ns),
        )

    def set_members(self, others: Iterable[str], now_ns: int, *, counts_self: bool) -> None:
        """Start to replicate to new members, and stop replicating to removed ones."""
        self.counted = frozenset(others)
        self.counts_self = counts_self
        self._quorum_contact_ns = None
        for name in self.counted - self.followers.keys():
            self.followers[name] = self.make_progress(now_ns)
        for name in self.followers.keys() - self.counted - {self._get_changing_node()}:
            del self.followers[name]

    def make_progress(self, now_ns: int) -> Progress:
        """Return the progress of a node whose log is unknown."""
        return Progress(next=self.durable + 1, last_reply_ns=now_ns)

    def _get_changing_node(self) -> str | None:
        """Return the node of the change in progress, which gets the log even if it is no member."""
        return self.change.node if self.change is not None else None

    @property
    def waiting_count(self) -> int:
        confirming = len(self.read_round.reads) if self.read_round else 0
        return len(self.writes) + len(self.new_reads) + confirming

    def all_reads(self) -> list[WaitingRead]:
        return [*(self.read_round.reads if self.read_round else ()), *self.new_reads]

    def majority_match(self, majority: int) -> int:
        """Return the greatest index that is on the disks of a majority, including this node."""
        matches = [self.followers[name].match for name in self.counted]
        if self.counts_self:
            matches.append(self.durable)
        return self._find_majority_value(matches, majority)

    def list_holders(self, index: int, node: str) -> list[str]:
        """Return the members that have the log up to an index on disk. node: this node's name."""
        names = [name for name in self.counted if self.followers[name].match >= index]
        if self.counts_self and self.durable >= index:
            names.append(node)
        return sorted(names)

    def confirmed_round(self, majority: int) -> int:
        """Return the latest round confirmed by a majority, including this node."""
        rounds = [self.followers[name].round for name in self.counted]
        if self.counts_self:
            rounds.append(self.round)
        return self._find_majority_value(rounds, majority)

    def _find_majority_value(self, numbers: list[int], majority: int) -> int:
        """Return the greatest number that a majority has reached, 0 for none."""
        if len(numbers) < majority:
            return 0
        descending = sorted(numbers, reverse=True)
        return descending[majority - 1]

    def has_quorum_contact(self, since_ns: int, majority: int) -> bool:
        """Return whether a majority, including this node, has replied since a time."""
        needed_followers = majority - 1 if self.counts_self else majority
        if needed_followers <= 0:
            return True

        cached_ns = self._quorum_contact_ns
        if cached_ns is not None and cached_ns > since_ns:
            return True  # times of replies only increase

        reply_times = [
            self.followers[name].last_reply_ns for name in self.followers.keys() & self.counted
        ]
        if len(reply_times) < needed_followers:
            return False
        self._quorum_contact_ns = self._find_majority_value(reply_times, needed_followers)
        return self._quorum_contact_ns > since_ns

    def round_confirmed(self, majority: int) -> bool:
        """Return whether there is a `read_round`, and a majority has confirmed it."""
        read_round = self.read_round
        return read_round is not None and self.confirmed_round(majority) >= read_round.number

    def begin_read_round(self, commit: int) -> None:
        """Start a round for `new_reads`, which must see the state at `commit` or later."""
        self.round += 1
        self.read_round = ReadRound(self.round, commit, self.new_reads)
        self.new_reads = []
