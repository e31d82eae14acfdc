"""Planted bugs of Raft's transactions and data types, each with its schedule.

The arguments of `fault` are its name, kind, start, duration in seconds, and target. The start
`WORKING` waits until there is a leader and the clients have written a few entries.

The arguments of `_bug` are its name, the guarantee that it breaks, what the code does wrong, the
expected "checker: anomaly", and its schedule.
"""

from functools import partial

from splitbrain.core.fault import After, Condition, When
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.reference.raft.member_bugs import WORKING
from splitbrain.system_under_test.schedules import fault, schedule

_INCIDENTAL_KILL = schedule(fault("kill", "kill", WORKING, 1.0, "one-follower"))
"""The schedule for bugs that concurrent clients expose by themselves. It kills one follower, but
these bugs do not depend on that."""

_NEW_LEADERS = schedule(
    fault("leader-gone", "kill", WORKING, 1.5, "leader"),
    fault(
        "next-leader-gone",
        "kill",
        After("leader-gone", 1.0, healed=True, ready=False),
        1.5,
        "leader",
    ),
)
"""Kills the leader twice. The second kill does not wait for the restarted node to be ready."""

_SNAPSHOT = When(Condition("trace", {"event": "snapshot", "index": {"at_least": 50}}), 8.0)
_ALL_RESTART = schedule(
    fault("all-down", "kill", _SNAPSHOT, 0.5, "all"),
    fault("all-down-again", "kill", After("all-down", 2.5, healed=True, ready=False), 0.5, "all"),
)
"""All nodes restart from snapshots."""

_bug = partial(planted_bug, system="raft", operation_timeout_s=1.0, time_limit_s=8.0, rate_hz=100.0)

DATA_BUGS = (
    _bug(
        "half-transaction",
        "a transaction is visible completely or not at all",
        "the second half of a transaction's keys is written with the next entry",
        "list-append: fractured-read",
        _INCIDENTAL_KILL,
        time_limit_s=6.0,
    ),
    _bug(
        "two-moments",
        "a read-only transaction sees all keys in one state",
        "a read-only transaction reads its first key from an older state",
        "list-append: fractured-read",
        _INCIDENTAL_KILL,
        time_limit_s=6.0,
    ),
    _bug(
        "write-skew",
        "of two concurrent transactions, one sees the effects of the other",
        "only writes are checked for conflicts, not reads, as under snapshot isolation",
        "list-append: G2-item",
        _INCIDENTAL_KILL,
        time_limit_s=6.0,
    ),
    _bug(
        "long-fork",
        "all readers see writes in one order",
        "readers miss one of the last two entries, in turn (Sovran et al. 2011)",
        "long-fork: long-fork",
        _INCIDENTAL_KILL,
        time_limit_s=6.0,
    ),
    _bug(
        "half-transfer",
        "the total of all accounts never changes",
        "money leaves one account, and reaches the other with the next entry",
        "bank: wrong-total",
        _INCIDENTAL_KILL,
        time_limit_s=6.0,
    ),
    _bug(
        "rolled-back",
        "acknowledged changes survive a change of leader",
        "a new leader reverts the last commands of its predecessor",
        "set: lost-element",
        _NEW_LEADERS,
    ),
    _bug(
        "unsaved-element",
        "a snapshot contains every element of a set",
        "a snapshot lacks the changes of the last entries",
        "set: lost-element",
        _ALL_RESTART,
        options={"snapshot_entries": 10},
    ),
    _bug(
        "reused-ids",
        "identifiers are unique, also after a restart",
        "identifiers are counted in memory, from 1 after each start from a snapshot",
        "unique-ids: duplicate-id",
        _ALL_RESTART,
        options={"snapshot_entries": 10},
    ),
    _bug(
        "repeated-increment",
        "a retried increment counts once",
        "sessions do not remember increments, which return no value",
        "counter: out-of-bounds",
        _INCIDENTAL_KILL,
        options={"retry": True},  # one answer in eight is lost, and the client retries
        operation_timeout_s=2.0,
        time_limit_s=6.0,
    ),
    _bug(
        "requeued-element",
        "a dequeued element does not come back",
        "a new leader enqueues the last dequeued elements again",
        "queue: duplicate-delivery",
        _NEW_LEADERS,
    ),
    _bug(
        "reused-offset",
        "an offset of a log has one value",
        "the next offset is persisted only once in ten offsets, and a new leader continues there",
        "log: inconsistent-offsets",
        _NEW_LEADERS,
    ),
    _bug(
        "forgotten-locks",
        "a lock has one holder, also after a change of leader",
        "only the memory of the leader has the holders of locks",
        "mutex: mutual-exclusion-violation",
        _NEW_LEADERS,
        # A lock must be held from before the old leader is gone until the new one leads.
        parameters={"held_ms": 2000},
    ),
    _bug(
        "token-of-term",
        "a later holder of a lock has a greater fencing token",
        "each leader counts fencing tokens from the beginning",
        "mutex: nonmonotonic-token",
        _NEW_LEADERS,
        # If a client loses its connection when the leader is killed, its lock is never released.
        # Use several locks, so that some can still be acquired under the next leader.
        parameters={"held_ms": 20, "concurrent_keys": 5},
    ),
    _bug(
        "cut-value",
        "a read returns every byte that was written",
        "of a value that is longer than a page, only the first page is kept",
        "values: corrupt-value",
        _INCIDENTAL_KILL,
        workload="register",
        parameters={"cas": 0},
    ),
)
