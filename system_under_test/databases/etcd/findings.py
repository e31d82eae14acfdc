"""Known anomalies of etcd, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.

In `caused_by`, `OUTAGE` stands for faults that keep a node from answering in time. `FAILOVER` also
includes those that end sessions or make another node take over. With `is_certain=False`, the run
may either show the anomaly or be valid.
"""

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import (
    FAILOVER,
    OUTAGE,
    known_finding,
)
from splitbrain.system_under_test.schedules import fault, schedule

_finding = partial(known_finding, system="etcd", source="https://jepsen.io/analyses/etcd-3.4.3")

FINDINGS = (
    _finding(
        "etcd-locks",
        "two clients hold one lock: a node is paused for longer than its client's lease, "
        "which expires, and the client continues as if it still had the lock",
        "mutex",
        "mutex: mutual-exclusion-violation",
        nature="documented",
        consequences=("mutex: mutual-exclusion-violation",),
        caused_by=(FAILOVER,),
        nemeses=("pause",),
        # The default level allows it, since the holders have fencing tokens.
        parameters={"held_ms": 4000, "level": "exclusive"},
        time_limit_s=40.0,
        interval_s=8.0,
    ),
    _finding(
        "etcd-locks-control",
        "a lock has one holder at a time as long as no node is paused",
        "mutex",
        parameters={"level": "exclusive"},
        time_limit_s=15.0,
    ),
    _finding(
        "etcd-serializable-reads",
        "with `serializable=true` nodes answer reads from their own state, which may be stale",
        "register",
        "linearizable: stale-read",
        nature="documented",
        nemeses=("partition",),
        options={"serializable": True},
        parameters={"consistency": "linearizable"},
        time_limit_s=15.0,
        interval_s=6.0,
    ),
    _finding(
        "etcd-pauses",
        "reads are stale after short pauses, from 3.4.20 until 3.4.42, 3.5.28 and 3.6.9; rarely "
        "observed",
        "register",
        "linearizable: stale-read",
        nature="defect",
        introduced_in="3.4.20",
        repaired_in=("3.4.42", "3.5.28", "3.6.9"),
        is_certain=False,
        nemeses=("pause",),
        parameters={"reads": 6, "writes": 4, "cas": 0},
        time_limit_s=60.0,
        concurrency=30,
        rate_hz=3000.0,
        interval_s=1.5,
        source="https://github.com/etcd-io/etcd/issues/20418",
    ),
    _finding(
        "etcd-watch-replays",
        "a watch delivers old events again when its node catches up from a snapshot, until 3.4.25 "
        "and 3.5.8",
        "log",
        "log: int-nonmonotonic-poll nonmonotonic-poll",
        nature="defect",
        consequences=("watch: nonmonotonic-watch",),
        caused_by=(OUTAGE,),
        repaired_in=("3.4.25", "3.5.8"),
        is_certain=False,  # a busy machine may not reach 5,000 entries
        # etcd sends a snapshot only to a member that lags by 5,000 entries. To get that far within
        # the partition's 60 seconds, clients must complete about 85 sends a second.
        schedule=schedule(fault("cut", "partition", 2.0, 60.0, shape="one")),
        options={"snapshot_count": 100},
        parameters={"concurrent_keys": 1, "ops_per_key": 100_000},
        time_limit_s=75.0,
        concurrency=18,
        rate_hz=400.0,
        source="https://github.com/etcd-io/etcd/issues/15271",
    ),
    _finding(
        "etcd-watch-progress",
        "a watch reports progress before it has delivered the events up to there, or progress and "
        "events from before its start, until 3.4.38, 3.5.22 and 3.6.2",
        "watch",
        "watch: early-progress progress-before-start event-before-start",
        nature="defect",
        repaired_in=("3.4.38", "3.5.22", "3.6.2"),
        node_count=1,
        is_certain=False,
        source="https://github.com/etcd-io/etcd/issues/20221",
    ),
    _finding(
        "etcd-watch-gaps",
        "a compaction makes a watch skip events if it is slow, or a deletion if it starts at that "
        "revision, until 3.4.36 and 3.5.18",
        "watch",
        "watch: lost-event lost-deletion",
        nature="defect",
        repaired_in=("3.4.36", "3.5.18"),
        node_count=1,
        is_certain=False,
        source="https://github.com/etcd-io/etcd/issues/17529",
    ),
    _finding(
        "etcd-registers-control",
        "registers are linearizable under faults of nodes, clocks and the network",
        "register",
        nemeses=("partition", "kill", "pause", "clock"),
        time_limit_s=30.0,
        interval_s=6.0,
    ),
    _finding(
        "etcd-transactions-control",
        "transactions are strictly serializable under faults of nodes, clocks and the network",
        "list-append",
        nemeses=("partition", "kill", "pause", "clock"),
        time_limit_s=30.0,
        interval_s=6.0,
    ),
)
