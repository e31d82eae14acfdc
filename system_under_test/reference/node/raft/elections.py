"""Elections: timeouts, pre-votes and votes, and terms (paper 5.2, thesis 6.2 and 9.6).

A node that hears no leader within its timeout first asks for pre-votes, which change no term, so
that a node that cannot win does not disturb a working leader. With a majority of them it starts the
next term and asks for votes. With a majority of votes it leads.

A node enters a role through one method: `_start_election` (pre-candidate), `_campaign` (candidate),
`_become_leader` and `_follow`. `options.lease_ns` is the minimum election timeout. For that long
after a message of its leader, a node considers the leader alive. With the option `lease_reads`, the
leader relies on this to answer reads without asking anyone.

`_policy` makes the decisions that planted bugs override. state.py cites the paper and the thesis.
"""

from __future__ import annotations

import hashlib

from .config import Options
from .leadership import Leadership
from .log import NO_OP, Entry
from .membership import configuration_text
from .messages import PreVote, PreVoteReply, TimeoutNow, Vote, VoteReply
from .state import RaftState, Role
from .storage import Stored


class Elections(RaftState):
    """The part of a node that elects leaders."""

    def __init__(self, options: Options, stored: Stored, now_ns: int) -> None:
        super().__init__(options, stored, now_ns)
        self._leader_contact_ns = now_ns
        self._timeouts_drawn = 0
        self._timeout_ns = 0
        """The length of the current election timeout, which `_draw_timeout` chooses at random."""
        self._election_deadline_ns = 0
        self._votes: set[str] = set()
        """The members that granted this node's latest request for pre-votes or votes."""

    def _start_election(self) -> None:
        """Handle an election timeout: ask for pre-votes, or for votes if pre-vote is off."""
        self.leader = None
        self._draw_timeout()
        if not self._may_lead():
            self.role = Role.FOLLOWER
            return
        if not self.options.pre_vote:
            self._campaign()
            return

        self.role = Role.PRE_CANDIDATE
        self._votes.clear()
        if self._count_vote(self.options.node):
            self._campaign()
            return

        for other in self._other_members():
            self._outbox.send(
                other,
                PreVote(
                    term=self.term + 1, last_index=self.log.last_index, last_term=self.log.last_term
                ),
            )

    def _campaign(self, *, transfer: bool = False) -> None:
        """Start the next term, and ask for votes.

        transfer: whether the leader asked for this election, to hand its leadership to this node.
        """
        self.role = Role.CANDIDATE
        self.term += 1
        self._cast_vote(self.options.node)
        self._votes.clear()
        self._draw_timeout()
        if self._count_vote(self.options.node):
            self._become_leader()
            return

        for other in self._other_members():
            self._outbox.send(
                other,
                Vote(
                    term=self.term,
                    last_index=self.log.last_index,
                    last_term=self.log.last_term,
                    transfer=transfer,
                ),
            )

    def _count_vote(self, voter: str) -> bool:
        """Count a vote or a pre-vote, but only that of a member; return whether they suffice."""
        if voter in self.membership.members:
            self._votes.add(voter)
        return self._policy.votes_suffice(len(self._votes), self._majority)

    def _may_lead(self) -> bool:
        """Return whether this node may lead: as a member, or until its removal is committed.

        See thesis 4.2.2.
        """
        latest = self.membership.latest
        node = self.options.node
        if node in latest.members:
            return True
        is_change_uncommitted = latest.index > self.commit
        was_member_before = node in self.membership.at(latest.index - 1).members
        return is_change_uncommitted and was_member_before

    def _become_leader(self) -> None:
        self.role = Role.LEADER
        self.leader = self.options.node
        self._outbox.trace(
            "lead",
            term=self.term,
            last_index=self.log.last_index,
            last_term=self.log.last_term,
            hash=self.log.hash_at(self.log.last_index),
            votes=sorted(self._votes),
            members=list(self.membership.members),
        )

        self._leadership = Leadership.begin(
            self.log.last_index, self._other_members(), self._now_ns, self.options.lease_ns
        )
        self._apply_members()

        # Paper, section 8: entries of earlier terms are committed with the first one of this term.
        # `mark` asks for an event once the entry is on disk, so the leader can count its own copy.
        self._append([Entry(self.term, NO_OP)], mark=True)

        # Only a planted bug changes the members at this point.
        members = self._policy.members_on_election(self.membership.members)
        if members is not None:
            self._append([Entry(self.term, configuration_text(members))], mark=True)

    def _draw_timeout(self) -> None:
        """Start a new election timeout, whose random length is reproducible from the seed."""
        low, high = self.options.election_ns or (0, 0)
        self._timeouts_drawn += 1
        draw_key = f"{self.options.seed}/{self.options.node}/{self.term}/{self._timeouts_drawn}"
        digest = hashlib.blake2b(draw_key.encode(), digest_size=8).digest()
        random_64_bits = int.from_bytes(digest, "big")
        self._timeout_ns = low + (high - low) * random_64_bits // 2**64
        self._election_deadline_ns = self._now_ns + self._timeout_ns

    # -- votes

    def _on_timeout_now(self, sender: str, message: TimeoutNow) -> None:
        """Start an election at once, without a pre-vote (thesis 3.10)."""
        if message.term == self.term and self.leader == sender and self._may_lead():
            self._campaign(transfer=True)

    def _on_pre_vote(self, sender: str, message: PreVote) -> None:
        granted = (
            self._may_vote(message.term, sender)
            and self._policy.is_up_to_date(self.log, message.last_index, message.last_term)
            and not self._has_live_leader()
        )
        self._outbox.send(
            sender, PreVoteReply(term=self.term, proposed=message.term, granted=granted)
        )

    def _on_pre_vote_reply(self, sender: str, message: PreVoteReply) -> None:
        self._adopt_term_if_newer(message.term)
        is_current = self.role is Role.PRE_CANDIDATE and message.proposed == self.term + 1
        if is_current and message.granted and self._count_vote(sender):
            self._campaign()

    def _on_vote(self, sender: str, message: Vote) -> None:
        if self._ignores_candidate(message):
            return

        self._adopt_term_if_newer(message.term)
        is_vote_free = self._may_vote(message.term, sender)
        is_log_recent = self._policy.is_up_to_date(self.log, message.last_index, message.last_term)
        granted = is_vote_free and is_log_recent
        if granted:
            if self.vote is None:
                self._cast_vote(sender)
            self._election_deadline_ns = self._now_ns + self._timeout_ns
        self._outbox.send(sender, VoteReply(term=self.term, granted=granted))

    def _ignores_candidate(self, message: Vote) -> bool:
        """Return whether to drop a request for a vote, to protect a live leader (thesis 4.2.3)."""
        if not self.options.check_quorum or not self._has_live_leader():
            return False
        if message.transfer:
            # The leader itself asked for this election.
            return False
        if self.options.lease_reads:
            # The leader serves reads on the assumption that no other node is elected during its
            # lease. So ignore every candidate, even one whose term is not newer.
            return True
        return message.term > self.term

    def _on_vote_reply(self, sender: str, message: VoteReply) -> None:
        self._adopt_term_if_newer(message.term)
        is_current = self.role is Role.CANDIDATE and message.term == self.term
        if is_current and message.granted and self._count_vote(sender):
            self._become_leader()

    def _may_vote(self, term: int, candidate: str) -> bool:
        """Return whether this node is free to vote for a candidate in a term (paper 5.2)."""
        if term > self.term:
            return True
        return term == self.term and self.vote in (None, candidate)

    def _cast_vote(self, candidate: str) -> None:
        self.vote = candidate
        self._persist_vote()
        self._outbox.trace("vote", term=self.term, **{"for": candidate})

    # -- terms and leaders

    def _adopt_term_if_newer(self, term: int) -> None:
        """Become a follower if a message has a higher term (paper 5.1)."""
        if term > self.term:
            self._adopt_term(term)

    def _adopt_term(self, term: int) -> None:
        previous_role = self.role
        self._follow(None, "higher-term")
        self.term = term
        self.vote = self._policy.vote_in_new_term(self.vote)
        self._persist_vote()
        if previous_role is not Role.FOLLOWER:
            self._draw_timeout()

    def _follow(self, leader: str | None, reason: str) -> None:
        """Become a follower, and refuse the requests that only a leader can serve.

        leader: the node to follow, or None if no leader is known.
        reason: the cause that is traced if this node was the leader.
        """
        self.role = Role.FOLLOWER
        self.leader = leader
        if self._leadership is not None:
            self._end_leadership(reason, write_code="lost-leadership", read_code="not-leader")
            self._draw_timeout()
        for token, _ in self._queued_writes:
            self._refuse(token, "not-leader")
        self._queued_writes.clear()

    def _end_leadership(self, reason: str, *, write_code: str, read_code: str) -> None:
        """Step down, and refuse the waiting writes and reads with these error codes."""
        leadership = self._leadership
        self._leadership = None
        assert leadership is not None
        self._outbox.trace("step-down", term=self.term, reason=reason)
        for token in leadership.writes.values():
            self._refuse(token, write_code)
        for read in leadership.all_reads():
            self._refuse(read.token, read_code)

    def _accept_leader(self, leader: str) -> None:
        """Follow the leader that sent a message, and restart the election timeout."""
        follows_already = self.role is Role.FOLLOWER and self.leader == leader
        if not follows_already or self._queued_writes:
            self._follow(leader, reason="")
        self._leader_contact_ns = self._now_ns
        self._election_deadline_ns = self._now_ns + self._timeout_ns

    def _has_live_leader(self) -> bool:
        """Return whether this node leads, or heard a leader within the minimum timeout."""
        if self.role is Role.LEADER:
            return True
        if self._now_ns - self._leader_contact_ns >= self.options.lease_ns:
            return False
        if self.leader is not None:
            return True
        # This node knows no leader, but it may have forgotten one when it restarted or entered a
        # new term. With lease reads that leader may still hold a lease, so assume that it is alive.
        return self.options.lease_reads

    def _suspect_leader(self) -> None:
        """Prepare for an early election, since the failure detector reports the leader as gone."""
        # Backdate the last contact, so that `_has_live_leader` no longer prevents a vote.
        min_timeout_ns = self.options.lease_ns
        self._leader_contact_ns = min(self._leader_contact_ns, self._now_ns - min_timeout_ns)

        # Keep the random part of the timeout, so that the nodes do not all campaign at once.
        random_part_ns = self._timeout_ns - min_timeout_ns
        early_deadline_ns = self._now_ns + self.options.heartbeat_ns + random_part_ns
        self._election_deadline_ns = min(self._election_deadline_ns, early_deadline_ns)
