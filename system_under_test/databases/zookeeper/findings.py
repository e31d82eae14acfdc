"""Known anomalies of ZooKeeper, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.core.fault import After
from splitbrain.system_under_test.databases.shared.known_finding import (
    STAYS_DOWN,
    known_finding,
)
from splitbrain.system_under_test.schedules import fault, schedule

CONSISTENCY = "https://zookeeper.apache.org/doc/r3.8.0/zookeeperInternals.html"

FOLLOWERS_BEHIND = schedule(
    *(fault(f"behind-{n}", "partition", 8.0 * n - 5.0, 5.0, "one-follower") for n in (1, 2, 3))
)
"""Cuts a follower off three times, for 5 s each. That is too short for the follower to notice, so
it keeps answering reads."""

ONE_AFTER_THE_OTHER = schedule(
    fault("n1", "pause", 3.0, 15.0, ["n1"]),
    fault("n2", "pause", 23.0, 15.0, ["n2"]),
    fault("n3", "pause", 43.0, 15.0, ["n3"]),
)
"""Pauses each node in turn, for longer than the timeout of a session. No session expires while the
paused node is the leader, since it is the leader that expires them."""

ONE_THING_AT_A_TIME = schedule(
    fault("dead", "kill", 5.0, 6.0, "leader"),
    fault("apart", "partition", 16.0, 8.0, shape="leader"),
    fault("behind", "pause", 29.0, 6.0, "one-follower"),
    fault("crash", "kill", 39.0, 1.0, "all"),
    fault("silent", "pause", 47.0, 7.0, "leader"),
)
"""Each fault lasts long enough for two of the three nodes to elect a new leader."""

EPOCH_WITHOUT_HISTORY = schedule(
    fault("n3-leads", "kill", 0.5, 1.0, ["n2"]),
    fault("behind", "partition", 5.0, 22.0, ["n2"], shape="group"),
    fault("slow", "disk", 16.0, 37.5, ["n2"], shape="slow", slow_ms=2500),
    fault("away", "kill", After("slow", delay_s=7.5), 32.0, ["n1"]),
    fault(
        "forgetful", "kill", After("behind", healed=True, delay_s=21.0, ready=False), 8.0, ["n2"]
    ),
    fault("gone", "kill", After("forgetful"), 24.0, ["n3"]),
)
"""n2 crashes after it has written the new epoch, but before it writes the commits that it missed.

An epoch numbers a leader's term. n2's slow disk takes 2.5 s for each step. An election needs six
steps (15 s) and writing the log at least three more (22.5 s in all), so the kill after 21 s falls
between the two. Because of its epoch, n2 then counts as newer than n1, and makes n1 discard the
commits that n2 lacks.
"""

_finding = partial(
    known_finding, system="zookeeper", source="https://aphyr.com/posts/291-call-me-maybe-zookeeper"
)

FINDINGS = (
    _finding(
        "zookeeper-stale-reads",
        "with `sync=false` nodes answer reads from their own state, which may be stale",
        "register",
        "linearizable: stale-read",
        nature="documented",
        schedule=FOLLOWERS_BEHIND,
        options={"sync": False},
        parameters={"consistency": "linearizable", "reads": 20},
        time_limit_s=26.0,
    ),
    _finding(
        "zookeeper-sequential-control",
        "such stale reads are still sequentially consistent",
        "sessions",
        nemeses=("partition", "pause"),
        options={"sync": False},
        time_limit_s=30.0,
        interval_s=6.0,
        source=CONSISTENCY,
    ),
    _finding(
        "zookeeper-transactions-control",
        "transactions are strictly serializable under faults of nodes, clocks and the network",
        "list-append",
        schedule=ONE_THING_AT_A_TIME,
        options={"tick_ms": 500},
        time_limit_s=58.0,
        source=CONSISTENCY,
    ),
    _finding(
        "zookeeper-locks",
        "two clients hold one lock: a node is paused, its client's session expires, and the "
        "client continues as if it still had the lock",
        "mutex",
        "mutex: mutual-exclusion-violation",
        schedule=ONE_AFTER_THE_OTHER,
        # The default level allows it, since the holders have fencing tokens.
        parameters={
            "held_ms": 20_000,
            "concurrent_keys": 10,
            "ops_per_key": 10_000,
            "level": "exclusive",
        },
        time_limit_s=62.0,
        concurrency=20,
        rate_hz=100.0,
    ),
    _finding(
        "zookeeper-unsynced-snapshot",
        "a new server does not start after a power cut, since it has not synced its first snapshot",
        "set",
        "logs: crash-in-log",
        nature="defect",
        consequences=STAYS_DOWN,
        stops_node=True,
        logged="No snapshot found, but there are log entries",
        schedule=schedule(fault("outage", "power", 3.0, 0.0, ["n1"])),
        cluster_options={"disk": "ext4"},
        time_limit_s=15.0,
        source="https://github.com/apache/zookeeper/pull/117",
    ),
    _finding(
        "zookeeper-lost-transactions",
        "before 3.9.2 committed transactions are lost when a follower crashes after writing the "
        "new epoch's number, and before writing the transactions that it received with it",
        "set",
        "set: lost-element",
        nature="defect",
        repaired_in=("3.9.2",),
        schedule=EPOCH_WITHOUT_HISTORY,
        time_limit_s=80.0,
        rate_hz=20.0,
        source="https://issues.apache.org/jira/browse/ZOOKEEPER-4643",
    ),
)
