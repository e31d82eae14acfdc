"""Known anomalies of NATS JetStream, and controls.

The schedules of `nats-one-outage` and `nats-corruption` need a release before 2.14. A server of
2.14 first syncs after one to two minutes, so the power cut usually destroys its whole stream, and
the server then waits for the others. It also notices when it lacks messages that its snapshot
covers, and fetches them before it becomes leader.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.analysis.consequences import MISSING, UNSYNCED
from splitbrain.core.bug import Cause
from splitbrain.core.effects import Effect
from splitbrain.core.fault import After
from splitbrain.core.value import Value
from splitbrain.system_under_test.databases.shared.known_finding import (
    FAILOVER,
    UNREACHABLE,
    known_finding,
)
from splitbrain.system_under_test.schedules import fault, schedule

ALL_WITHOUT_POWER = schedule(fault("outage", "power", 75.0, 0.0, "all"))
"""The servers sync at about 60 s and lose power at 75 s, so the messages in between are lost."""

ONE_WITHOUT_POWER = schedule(
    fault("behind", "kill", 48.0, 36.0, ["n3"]),
    fault("still", "pause", 68.0, 14.0, ["n2"]),
    fault("away", "kill", After("still"), 45.0, ["n1"]),
    fault("outage", "power", After("away"), 0.0, ["n2"]),
)
"""n2 loses what n1 and n2 acknowledged while n3 was down; then n2 and n3 continue alone.

The servers sync a minute after their start; half a minute later the kernel may write back the rest
by itself. n2 is paused before its power is cut: otherwise it would start an election once n1 is
down, and sync its disk for that.
"""

_TRUNCATED: dict[str, Value] = {
    "shape": "truncate",
    "files": "*/streams/splitbrain/msgs/*.blk",
    "bytes": 30_000,
}
ONE_CORRUPTED = schedule(
    fault("behind", "kill", 8.0, 30.0, ["n3"]),
    fault("no-leader", "kill", 14.0, 0.5, ["n1"]),
    fault("snapshot", "stop", 32.0, 0.5, ["n1"]),
    fault("away", "kill", 36.0, 36.0, ["n2"]),
    fault("corrupted", "corruption", 37.0, 0.5, ["n1"], **_TRUNCATED),
)
"""n1 loses what n1 and n2 acknowledged while n3 was down; then n1 and n3 continue alone.

NATS 2.9 takes a snapshot when it restarts, unless it was the leader before: hence two restarts.
NATS 2.14 takes one when it is stopped. The snapshot removes the messages from the replication log,
so n1 cannot restore them from there once its message file is truncated.
"""

SMALL_SETS: dict[str, Value] = {"consistency": "eventual", "ops_per_key": 15}
"""Options for sets so small that they are read without consumers. Each consumer changes the
cluster's metadata, and NATS 2.9 loses the whole stream if the power fails after that."""

_finding = partial(known_finding, system="nats", source="https://jepsen.io/analyses/nats-2.12.1")

FINDINGS = (
    _finding(
        "nats-lost-messages",
        "acknowledged messages of up to a minute are lost when all servers lose power: they "
        "are synced once a minute, and 2.9 has no setting for that",
        "set",
        "set: lost-element",
        nature="documented",
        schedule=ALL_WITHOUT_POWER,
        cluster_options={"disk": "ext4"},
        parameters=SMALL_SETS,
        time_limit_s=85.0,
        rate_hz=50.0,
        # Unsynced data must be lost on 5 nodes at once (all nodes of a smaller cluster), or on as
        # many as the option `replicas` says if a run sets it.
        caused_by=(Cause((Effect.LOSES_UNSYNCED,), 5, "replicas"),),
        consequences=UNSYNCED,
    ),
    _finding(
        "nats-sync-control",
        "with `sync_always=true` no acknowledged message is lost when all servers lose power",
        "set",
        schedule=schedule(fault("outage", "power", 8.0, 0.0, "all")),
        options={"sync_always": True},
        introduced_in="2.10.0",
        cluster_options={"disk": "ext4"},
        parameters={"consistency": "eventual"},
        rate_hz=50.0,
    ),
    _finding(
        "nats-one-outage",
        "acknowledged messages are lost when a single server loses power while others are "
        "unavailable",
        "set",
        "set: lost-element",
        nature="documented",
        schedule=ONE_WITHOUT_POWER,
        caused_by=(Cause((Effect.LOSES_UNSYNCED,)), Cause(UNREACHABLE, 2)),
        consequences=UNSYNCED,
        cluster_options={"disk": "ext4"},
        parameters=SMALL_SETS,
        time_limit_s=128.0,
        rate_hz=50.0,
        source="https://github.com/nats-io/nats-server/issues/7567",
    ),
    _finding(
        "nats-corruption",
        "a damaged file on one server loses messages for all of them",
        "set",
        "set: lost-element",
        nature="defect",
        caused_by=(Cause((Effect.DAMAGES_FILES,)),),
        consequences=(*MISSING, "recovery: total-loss"),
        schedule=ONE_CORRUPTED,
        parameters=SMALL_SETS,
        time_limit_s=80.0,
        rate_hz=50.0,
        source="https://github.com/nats-io/nats-server/issues/7549",
    ),
    _finding(
        "nats-compare-and-set",
        "until 2.9.21 two publishers that expect the same last message both succeed, since "
        "it is checked before the servers agree on the messages",
        "register",
        "linearizable: lost-update",
        nature="defect",
        # How the defect shows in runs that check only the consistency level that NATS promises.
        consequences=("linearizable-writes: lost-update", "linearizable-writes: broken-cas-chain"),
        repaired_in=("2.9.21",),
        parameters={"consistency": "linearizable"},
        time_limit_s=8.0,
        source="https://github.com/nats-io/nats-server/issues/4320",
    ),
    _finding(
        "nats-diverged-replicas",
        "in 2.9.10 some replicas skip an acknowledged message when the leader changes under load",
        "set",
        "convergence: diverged-replicas",
        nature="defect",
        consequences=(*MISSING, "convergence: diverged-replicas"),
        caused_by=(FAILOVER,),
        # This release has one of many related fixes. Diverged replicas in a later release need
        # their own investigation.
        repaired_in=("2.9.21",),
        is_certain=False,
        nemeses=("partition",),
        node_count=5,
        time_limit_s=50.0,
        source="https://github.com/nats-io/nats-server/pull/4365",
    ),
    _finding(
        "nats-log-control",
        "a stream loses no message and has one order as long as no server loses power",
        "log",
        nemeses=("partition", "kill", "pause"),
        time_limit_s=30.0,
        interval_s=6.0,
    ),
)
