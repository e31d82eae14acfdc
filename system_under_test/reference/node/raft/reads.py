"""Reads, which bypass the log (section 6.4 of Ongaro's thesis on Raft).

A leader answers a read from its own state once a majority has confirmed that it still leads, or at
once while it has a lease: a time after the last confirmation in which no other leader can be
elected. Without a lease, a read goes through these steps:

1. It waits in `new_reads`, since only one batch of reads is confirmed at a time.
2. It moves to `read_round`, which notes the commit index. The leader starts a new *round*: a number
   that it sends to its followers, and that they repeat in their replies.
3. It is answered when a majority has repeated the number, and the noted index is applied.

`self._policy` makes the decisions that a planted bug may replace with wrong ones.
"""

from __future__ import annotations

from .leadership import Leadership, WaitingRead
from .state import RaftState


class Reads(RaftState):
    """The part of a leader that serves reads."""

    def _serve_reads(self, leadership: Leadership) -> None:
        """Answer the reads that are confirmed, and start a round for those that arrived since."""
        if leadership.new_reads and self._lease_holds(leadership):
            new_reads = leadership.new_reads
            leadership.new_reads = []
            for read in new_reads:
                self._answer_read(read)

        # This is a loop because a leader that is the only member confirms a new round at once.
        while True:
            read_round = leadership.read_round
            if read_round is not None:
                is_confirmed = self._policy.round_confirmed(leadership, self._majority)
                if not is_confirmed or self.applied < read_round.index:
                    return
                leadership.read_round = None
                for read in read_round.reads:
                    self._answer_read(read)

            if not leadership.new_reads:
                return
            if not self._is_commit_fresh(leadership):
                return
            leadership.begin_read_round(self.commit)

    def _is_commit_fresh(self, leadership: Leadership) -> bool:
        """Return whether the first entry of this leader's term, at `begun_at`, is committed.

        Until then, its commit index may be behind writes that earlier leaders have acknowledged.
        """
        return self._policy.commit_is_fresh(self.commit, leadership.begun_at)

    def _lease_holds(self, leadership: Leadership) -> bool:
        """Return whether the lease allows reads without a confirmation round (thesis 6.4.1)."""
        return (
            self.options.lease_reads
            and self._is_commit_fresh(leadership)
            and leadership.lease.holds(leadership.confirmed_round(self._majority), self._wall_ns)
        )

    def _answer_read(self, read: WaitingRead) -> None:
        value = self.store.answer(self.applied, read.command)
        self._answer(read.token, value, applied=True, index=self.applied)
