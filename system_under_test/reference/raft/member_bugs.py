"""Planted bugs of Raft's snapshots, sessions, members and lease, each with its schedule.

The positional arguments of `_bug` are the bug's name, the promise that it breaks, the defect, the
expected "checker: anomaly", and the schedule of faults that exposes it. Those of `fault` are the
fault's id, kind, start, duration in seconds, and target.
"""

from collections.abc import Mapping
from functools import partial

from splitbrain.core.fault import After, Condition, Fault, When
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.schedules import fault, schedule

WORKING = When(Condition("trace", {"event": "commit", "index": {"at_least": 20}}), within_s=8.0)
"""Starts a fault once there is a leader and the clients have written a few entries."""

N1_LEADS: dict[str, Value] = {"n1": {"election_ms": [250, 350]}}
"""n1 becomes a candidate first, since its election timeout is the shortest."""

_SNAPSHOT = Condition("trace", {"event": "snapshot", "index": {"at_least": 20}})
_LATER_SNAPSHOT = Condition("trace", {"event": "snapshot", "index": {"at_least": 50}})

_RESTARTS = schedule(
    fault("restart", "restart", When(_SNAPSHOT, 8.0), 5.0, ["n4", "n5"], down_s=0.3, up_s=0.7)
)

_A_MINUTE_BACK: dict[str, Value] = {"shape": "jump", "offset_s": -60.0}

_N1_KEEPS_LEADING: Mapping[str, Value] = {
    "check_quorum": False,
    "election_ms": [1000, 1500],
    "nodes": N1_LEADS,
}
"""Options with which n1 is elected first, and does not step down when it loses its majority. It
then cannot commit anything, but still accepts membership changes."""


def _partition_and_clock(suffix: str, start: When | After) -> tuple[Fault, Fault]:
    """Return faults that partition the leader, and set its clock back by a minute."""
    cut = f"cut{suffix}"
    return (
        fault(cut, "partition", start, 8.0, shape="leader"),
        fault(f"back{suffix}", "clock", After(cut, 0.2), 7.0, "leader", **_A_MINUTE_BACK),
    )


_bug = partial(
    planted_bug,
    system="raft",
    workload="register",
    operation_timeout_s=1.0,
    time_limit_s=12.0,
    rate_hz=100.0,
)

MEMBER_BUGS = (
    _bug(
        "snapshot-without-tail",
        "a snapshot contains the effects of all entries up to its index",
        "a snapshot's state is copied before its index is read, while entries are applied",
        "raft: divergent-state",
        # Nodes that were restarted, or received a snapshot, lack the last entries; at the next
        # snapshots their state differs from that of the others.
        _RESTARTS,
        options={"snapshot_entries": 10},
        # With few keys a missing write would soon be overwritten.
        parameters={"reads": 0, "writes": 1, "cas": 0, "concurrent_keys": 10},
        time_limit_s=10.0,
    ),
    _bug(
        "duplicate-request",
        "a retried command of a session is executed once",
        "sessions do not remember the commands that were executed (thesis, 6.3)",
        "linearizable: thin-air-read",
        # The bug does not depend on this kill. With the option `retry`, one answer in eight is
        # lost, and the client sends its request again.
        schedule(fault("kill", "kill", WORKING, 1.0, "one-follower")),
        options={"retry": True},
        operation_timeout_s=2.0,
        time_limit_s=6.0,
    ),
    _bug(
        "forgotten-sessions",
        "a snapshot contains the last request of each session, with its answer",
        "snapshots do not contain the table of sessions (thesis, 6.3)",
        "raft: divergent-state",
        _RESTARTS,
        options={"retry": True, "snapshot_entries": 20},
        time_limit_s=10.0,
    ),
    _bug(
        "eager-snapshot",
        "entries after a snapshot stay in the log (paper, figure 13, step 6)",
        "a follower discards its whole log for every snapshot that it receives",
        "raft: install-discarded-entries",
        # The kill comes a little after a snapshot, so that the logs have entries beyond it. With
        # this bug, each new leader sends its snapshot even to followers that do not need it.
        schedule(
            fault("kill", "kill", When(_LATER_SNAPSHOT, 8.0, delay_s=0.25), 2.0, "leader"),
            fault("again", "kill", After("kill", 0.7, healed=True, ready=False), 2.0, "leader"),
        ),
        options={"snapshot_entries": 50},
        time_limit_s=9.0,
    ),
    _bug(
        "two-changes",
        "a leader changes the members only after its last change is committed",
        "a leader accepts a membership change while another one is pending (thesis, 4.1)",
        "raft: two-changes",
        schedule(
            fault("cut", "partition", WORKING, 6.0, ["n1"]),
            fault("first", "membership", After("cut", 2.0), 3.0, ["n4"]),
            fault("second", "membership", After("first", 0.5), 2.5, ["n5"]),
        ),
        options=_N1_KEEPS_LEADING,
    ),
    _bug(
        "unready-change",
        "a leader changes the members only after it committed an entry of its own term",
        "a new leader changes the members at once (Ongaro, raft-dev, 2015)",
        "raft: unready-change",
        # All nodes are asked to remove n5, and with this bug those that refuse remember the
        # request. After n5 is added again, the leader is killed, and its successor removes n5 at
        # once. n5 would not remove itself, so it has no election timeout and never leads.
        schedule(
            fault("remove", "membership", WORKING, 1.0, ["n5"]),
            fault("kill", "kill", After("remove", 1.5, healed=True, ready=False), 2.0, "leader"),
        ),
        options={"nodes": {"n5": {"election_ms": None}}},
    ),
    _bug(
        "removed-leader-counts",
        "a leader that removes itself commits by a majority of the remaining members",
        "a leader that removes itself still counts itself (thesis, 4.2.2)",
        "raft: committed-without-majority",
        # n4 and n5 are down while the leader n1 removes itself. Of the four remaining members only
        # n2 and n3 run, which is no majority. With the bug, n1 counts itself as the third.
        schedule(
            fault("down", "kill", WORKING, 5.0, ["n4", "n5"]),
            fault("remove", "membership", After("down", 0.5), 3.0, ["n1"]),
        ),
        options=_N1_KEEPS_LEADING,
    ),
    _bug(
        "learner-counts",
        "a node that is still receiving the log does not count for majorities",
        "a node that is being added counts before it has the log (thesis, 4.2.1)",
        "raft: committed-without-majority",
        # With n3 and n4 cut off, n1 and n2 are only two of four voters and cannot commit. With the
        # bug, n5 counts as the third while it is still being added.
        schedule(
            fault("cut", "partition", WORKING, 6.0, ["n3", "n4"]),
            fault("add", "membership", After("cut", 1.5), 1.0, ["n5"], wish="add"),
        ),
        options={**_N1_KEEPS_LEADING, "voters": ["n1", "n2", "n3", "n4"]},
    ),
    _bug(
        "stale-lease",
        "a read returns the newest value, whichever node leads",
        "a wall clock that is set back extends the leader's lease (thesis, 6.4.1)",
        "linearizable: stale-read",
        # A stale read needs a successor to be elected before the partitioned leader steps down. It
        # steps down after the maximum election timeout, so that is set to 7 s. The faults are
        # injected twice, because once in a few hundred seeds the successor still comes too late.
        schedule(
            *_partition_and_clock("", When(WORKING.condition, 12.0)),
            *_partition_and_clock("-again", After("cut", 4.0, healed=True, ready=False)),
        ),
        # No faulty code is planted: the option "reads": "lease" is itself the defect.
        is_option=True,
        options={"reads": "lease", "election_ms": [1000, 7000]},
        # Mostly reads: a write at the old leader blocks its client.
        parameters={"reads": 20, "writes": 2, "cas": 0, "ops_per_key": 1000},
        operation_timeout_s=0.5,
        time_limit_s=32.0,
    ),
)
