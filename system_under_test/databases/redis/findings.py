"""Known anomalies of Redis with Sentinel, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.analysis.consequences import LOST_OR_STALE
from splitbrain.core.fault import After
from splitbrain.system_under_test.databases.shared.known_finding import (
    FAILOVER,
    STAYS_DOWN,
    known_finding,
)
from splitbrain.system_under_test.schedules import fault, schedule

PARTITION = schedule(fault("cut-primary", "partition", 3.0, 10.0, shape="leader"))
TORN_WRITES = schedule(
    fault("outage-0", "file-power", 2.0, 0.0, "all", nth=20),
    *(
        fault(
            f"outage-{n + 1}",
            "file-power",
            After(f"outage-{n}", 1.0, healed=True, ready=False),
            0.0,
            "all",
            nth=20,
        )
        for n in range(7)
    ),
)
"""Eight power cuts, each at the 20th matching file operation after its fault begins.

Each fault after the first begins a second after the previous one was healed, even if the server is
not ready yet. There are so many because a cut leaves a hole in the append-only file only by chance.
"""

_finding = partial(
    known_finding,
    system="redis",
    # A promoted replica logs "MASTER MODE enabled", or in Valkey "PRIMARY MODE enabled".
    logged=" MODE enabled",
    source="https://aphyr.com/posts/283-jepsen-redis",
)

FINDINGS = (
    _finding(
        "redis-lost-writes",
        "a cut-off primary still acknowledges writes, and discards them when the partition "
        "heals after another primary was elected",
        "set",
        "set: lost-element",
        nature="documented",
        consequences=LOST_OR_STALE,
        caused_by=(FAILOVER,),
        schedule=PARTITION,
        parameters={"consistency": "eventual"},
        time_limit_s=16.0,
    ),
    _finding(
        "redis-stale-reads",
        "registers are not linearizable while the primary is cut off",
        "register",
        "linearizable: stale-read lost-write lost-update",
        nature="documented",
        consequences=(),  # `redis-lost-writes` explains the other workloads
        schedule=PARTITION,
        time_limit_s=16.0,
    ),
    _finding(
        "redis-torn-log",
        "after a power cut that leaves a hole in the unsynced end of its log, a server does not "
        "start until somebody runs `redis-check-aof`",
        "set",
        "recovery: no-recovery",
        nature="documented",
        consequences=STAYS_DOWN,
        stops_node=True,
        logged="Bad file format reading the append only file",
        is_certain=False,
        schedule=TORN_WRITES,
        options={"waitaof": True},
        helping_options=("waitaof",),  # it only makes the failure more likely
        cluster_options={"disk": "ext4"},
        node_count=1,
        time_limit_s=45.0,
        rate_hz=2000.0,
        source="https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/",
    ),
    _finding(
        "redis-early-waitaof",
        "in Valkey `WAITAOF` returns before the log is synced, so a power cut loses acknowledged "
        "writes",
        "set",
        "set: lost-element",
        nature="defect",
        can_fetch_fix=False,  # `--release` does not accept the release in `repaired_in`
        introduced_in="Redis 7.4",
        repaired_in=("Redis 8.0.0",),
        consequences=LOST_OR_STALE,
        logged=None,
        schedule=schedule(*(fault(f"outage-{n}", "power", 5.0 * n, 0.0, "all") for n in (1, 2, 3))),
        options={"server": "valkey", "waitaof": True},
        helping_options=("server",),
        cluster_options={"disk": "ext4"},
        node_count=1,
        rate_hz=500.0,
        source="https://github.com/redis/redis/pull/13793",
    ),
    _finding(
        "redis-control",
        "no write is lost without faults",
        "set",
        time_limit_s=10.0,
    ),
)
