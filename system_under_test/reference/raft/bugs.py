"""Planted bugs in elections, reads and the log of the reference Raft, with their schedules.

The defective code is in `reference/node/raft/bugs.py`, under the same names. A bug may also disable
a safeguard that would hide it, and set timers of single nodes; comments say so.

The arguments of `_bug` are the name, the broken promise, the defect, the expected "checker:
anomaly" and the schedule. Those of `fault` are the id, kind, start, duration in seconds and target.
The start `WORKING` waits until a leader has committed a few entries. `After(..., healed=True,
ready=False)` counts from the healing of another fault, without waiting for its daemons to be ready.

`N1_LEADS` gives n1 the shortest election timeout, so that it leads first. A node whose
`election_ms` is None never times out, and so only votes.
"""

from functools import partial

from splitbrain.core.fault import After, Condition, When
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.reference.raft.data_bugs import DATA_BUGS
from splitbrain.system_under_test.reference.raft.member_bugs import MEMBER_BUGS, N1_LEADS, WORKING
from splitbrain.system_under_test.schedules import fault, grudge, schedule

_LEADER_PARTITIONED = schedule(fault("cut-leader", "partition", WORKING, 4.0, shape="leader"))
"""The old leader is partitioned from its peers but not from its clients, whose writes it accepts.

With check-quorum it would step down within an election timeout, most likely before any client
reads there.
"""

_MANY_READS: Value = {"reads": 8, "writes": 2, "cas": 0}
"""With mostly reads, a write that the old leader misses is likely to be read at another node. The
checker then reports the expected stale read instead of a lost write."""

_LATE_INPUT: dict[str, Value] = {"shape": "delay", "delay_ms": 200, "direction": "in"}
_MUTE: dict[str, Value] = {"shape": "one-way", "direction": "mute"}

# Starts a fault once n1 has committed about a hundred entries that n4 and n5 lack.
_N1_AHEAD = When(
    Condition("trace", {"event": "commit", "index": {"at_least": 130}}, node="n1"),
    within_s=2.8,
    after="two-behind",
)

_bug = partial(
    planted_bug,
    system="raft",
    workload="register",
    operation_timeout_s=1.0,
    time_limit_s=8.0,
    rate_hz=100.0,
)

_READ_BUGS = (
    _bug(
        "stale-read",
        "a read returns the newest value, whichever node leads",
        "a leader answers reads from its state without checking that it still leads",
        "linearizable: stale-read",
        _LEADER_PARTITIONED,
        options={"check_quorum": False},
        parameters=_MANY_READS,
        time_limit_s=7.0,
    ),
    _bug(
        "unconfirmed-read-index",
        "a read returns the newest value, whichever node leads",
        "ReadIndex without the round that confirms the leader (thesis, 6.4)",
        "linearizable: stale-read",
        _LEADER_PARTITIONED,
        options={"check_quorum": False},
        parameters=_MANY_READS,
        time_limit_s=7.0,
    ),
    _bug(
        "early-read-index",
        "reads of a new leader return what its predecessor acknowledged",
        "ReadIndex before an entry of the leader's own term is committed (thesis, 6.4)",
        "linearizable: stale-read",
        # n1 leads first, and n4 and n5 fall behind. Because of a slow link n2 does not yet know
        # n1's last commit index when n1 is gone and n2 becomes the leader of nodes that are far
        # behind: it must send them a hundred entries one by one before an entry of its own term is
        # committed. Until then reads do not show what was acknowledged.
        schedule(
            fault("slow", "packets", WORKING, None, ["n2"], **_LATE_INPUT),
            fault("two-behind", "partition", After("slow", 0.3), 3.0, ["n4", "n5"]),
            fault("n1-cut-off", "partition", _N1_AHEAD, target=["n1"]),
            fault("n1-gone", "kill", After("n1-cut-off", 0.3), target=["n1"]),
        ),
        options={
            # n2 needs the votes of both n4 and n5. When packets are lost, it would rarely win both
            # a round of pre-votes and the election, so pre-vote is off.
            "pre_vote": False,
            "election_ms": None,
            "nodes": {**N1_LEADS, "n2": {"election_ms": [700, 900], "batch_entries": 1}},
        },
        # Each client has its own key, so that an unknown outcome does not retire the keys that
        # matter; it writes as often as it reads, because the checker reports a lost write when
        # several reads in a row miss one.
        parameters={
            "ops_per_key": 100_000,
            "concurrent_keys": 120,
            "reads": 1,
            "writes": 1,
            "cas": 0,
        },
        concurrency=120,
        operation_timeout_s=5.0,
        time_limit_s=9.0,
        rate_hz=300.0,
    ),
)

_ELECTION_BUGS = (
    _bug(
        "forgotten-vote",
        "a node votes for one candidate in a term, even if it restarts",
        "the term and the vote are not persisted",
        "raft: double-vote",
        # n1 leads first; n3 never becomes a candidate, it only votes. Partitioned with n3 alone, n1
        # starts an election term after term and gets n3's vote in each, but no majority; pre-vote
        # would prevent these elections. n3 then loses its votes in a restart, and votes again in
        # those terms when the others elect their next leader.
        schedule(
            fault("n1-with-n3", "partition", WORKING, 5.0, ["n1", "n3"]),
            fault("n1-alone", "partition", After("n1-with-n3", 4.2), target=["n1"]),
            fault("n3-forgets", "kill", After("n1-alone", 0.1), 1.5, ["n3"]),
            fault(
                "next-election",
                "kill",
                After("n3-forgets", 1.5, healed=True, ready=False),
                2.5,
                "leader",
            ),
        ),
        options={
            "pre_vote": False,
            "election_ms": [1000, 1500],
            "nodes": {**N1_LEADS, "n3": {"election_ms": None}},
        },
        time_limit_s=14.0,
        rate_hz=60.0,
    ),
    _bug(
        "lost-vote",
        "a restarted node knows its vote in the current term",
        "the term is persisted, and the vote is not",
        "raft: forgotten-vote",
        # A leader voted for itself in the very term that it recovers from its disk.
        schedule(fault("leader-forgets", "kill", WORKING, 1.0, "leader")),
        operation_timeout_s=2.0,
        time_limit_s=6.0,
    ),
    _bug(
        "kept-vote",
        "a leader is elected once all faults are healed",
        "a node keeps its vote when a new term begins",
        "recovery: no-leader",
        # While the leader is down the others become candidates, and keep the votes for themselves
        # forever. Pre-vote would allow only one of them to become a candidate at a time, and some
        # of them never.
        schedule(fault("leader-away", "kill", WORKING, 4.0, "leader")),
        options={"pre_vote": False, "election_ms": [300, 600]},
        time_limit_s=20.0,
        rate_hz=30.0,
    ),
    _bug(
        "votes-never-enough",
        "a leader is elected",
        "however many votes arrive, one is counted",
        "recovery: no-leader",
        schedule(),
        options={"pre_vote": False},  # with it no node would get as far as requesting votes
        time_limit_s=15.0,
        rate_hz=30.0,
    ),
    _bug(
        "unanimous-election",
        "a majority serves while the other nodes are down",
        "a candidate waits for the votes of all nodes",
        "recovery: no-failover",
        # A leader is elected as soon as the old one is back, so the system recovers in time.
        schedule(fault("leader-away", "kill", WORKING, 14.0, "leader")),
        time_limit_s=20.0,
        rate_hz=30.0,
    ),
    _bug(
        "votes-always-enough",
        "a term has at most one leader",
        "the first vote counts as a majority",
        "raft: two-leaders",
        # n1 leads first. The partition leaves two pairs of nodes, in each of which a candidate gets
        # its partner's vote. n1 loses contact with a majority, and starts an election for the next
        # term. n3 starts one for the same term, or n4 does if n3's log is the shorter one. Both
        # candidates then consider themselves elected. A vote may be lost or late, so the partition
        # lasts for several rounds. All election timeouts are at least as long as a delayed message
        # takes.
        schedule(
            fault("three-groups", "partition", WORKING, 5.5, grudge=grudge("n1 n2", "n3 n4", "n5"))
        ),
        options={
            "election_ms": None,
            "nodes": {
                "n1": {"election_ms": [450, 500]},
                "n3": {"election_ms": [750, 800]},
                "n4": {"election_ms": [900, 1000]},
            },
        },
        time_limit_s=9.0,
    ),
    _bug(
        "half-majority",
        "the two sides of a partition do not commit different entries",
        "half of the nodes, rounded down, count as a majority",
        "raft: divergent-commit",
        # n1 leads first, and continues with n2 alone, while the other three elect a leader.
        schedule(fault("n1-with-n2", "partition", WORKING, 4.0, ["n1", "n2"])),
        options={"election_ms": [1000, 1500], "nodes": N1_LEADS},
    ),
    _bug(
        "stale-candidate",
        "a leader has every committed entry",
        "voters do not check whether a candidate's log is up to date",
        "raft: leader-incomplete",
        # n1 leads first. After it only n5 becomes a candidate, which returns with a log that is
        # behind.
        schedule(
            fault("n5-behind", "partition", WORKING, 2.5, ["n5"]),
            fault("n1-gone", "kill", After("n5-behind", 1.5), 4.0, ["n1"]),
        ),
        options={"election_ms": None, "nodes": {**N1_LEADS, "n5": {"election_ms": [600, 900]}}},
        time_limit_s=9.0,
    ),
)

_LOG_BUGS = (
    _bug(
        "unverified-commit",
        "all nodes apply the same entry at an index",
        "a follower commits up to the leader's commit index, also where its log is not verified",
        "raft: divergent-apply",
        # After healing, the new leader's first message makes the old one commit its conflicting
        # suffix.
        _LEADER_PARTITIONED,
        options={"check_quorum": False},
    ),
    _bug(
        "unmatched-append",
        "logs with the same index and term of an entry are equal up to there",
        "a follower does not check the previous entry's term in AppendEntries",
        "raft: log-mismatch",
        # A new leader's first AppendEntries refers to the entry at which its log ended when it was
        # elected. For the first successor, the old leader has that same entry. Only a second
        # successor refers to an index at which the logs differ, so the first one is killed.
        schedule(
            fault("cut-leader", "partition", WORKING, 6.0, shape="leader"),
            fault("next-leader-gone", "kill", After("cut-leader", 2.5), 1.5, "leader"),
        ),
        options={"check_quorum": False},
        time_limit_s=10.0,
    ),
    _bug(
        "truncated-log",
        "committed entries stay in the log",
        "a follower truncates its log at every AppendEntries, also at a repeated one",
        "raft: committed-entry-lost",
        # A follower whose answers are lost commits what it receives, and receives the same again.
        schedule(fault("unheard", "partition", WORKING, 2.0, "one-follower", **_MUTE)),
        time_limit_s=7.0,
    ),
    _bug(
        "old-term-commit",
        "a leader counts replicas only for entries of its own term",
        "a leader commits entries of earlier terms by counting replicas (paper, figure 8)",
        "raft: stale-term-commit",
        schedule(
            fault("leader-gone", "kill", WORKING, 2.0, "leader"),
            fault(
                "next-leader-gone",
                "kill",
                After("leader-gone", 1.0, healed=True, ready=False),
                2.0,
                "leader",
            ),
        ),
        # The next leader must hold an entry without knowing that it is committed. Reads are left
        # out because they cause heartbeats, which would tell the followers the commit index.
        parameters={"reads": 0, "writes": 1, "cas": 0},
        time_limit_s=9.0,
    ),
    _bug(
        "lone-commit",
        "committed entries are on the disks of a majority",
        "a leader commits entries that are only on its own disk",
        "raft: divergent-commit",
        _LEADER_PARTITIONED,
        options={"check_quorum": False},
    ),
    _bug(
        "early-apply",
        "only committed entries are applied and answered",
        "entries are applied before they are committed",
        "raft: applied-uncommitted",
        _LEADER_PARTITIONED,
    ),
    _bug(
        "early-acknowledgement",
        "acknowledged entries are durable",
        "entries are acknowledged before they are on disk; the log is synced later",
        "raft: committed-entry-lost",
        # All nodes at once: a majority that kept its memory would restore the others. They restart
        # together, so that at the second crash all have entries that are not synced yet.
        schedule(
            fault("all-down", "kill", WORKING, 0.5, "all"),
            fault(
                "all-down-again",
                "kill",
                After("all-down", 2.5, healed=True, ready=False),
                0.5,
                "all",
            ),
        ),
    ),
)

BUGS = (*_READ_BUGS, *_ELECTION_BUGS, *_LOG_BUGS, *MEMBER_BUGS, *DATA_BUGS)
