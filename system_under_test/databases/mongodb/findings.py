"""Known anomalies of MongoDB, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the
start and the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

PRIMARY_CUT_OFF = schedule(fault("cut-primary", "partition", 3.0, 14.0, shape="leader"))
ONE_FAULT_AT_A_TIME = schedule(
    fault("apart", "partition", 3.0, 6.0, shape="leader"),
    fault("dead", "kill", 13.0, 5.0, "leader"),
    fault("silent", "pause", 23.0, 6.0, "leader"),
)
"""Each fault lasts long enough for the other two nodes to elect a new primary."""

POWER_CUT = schedule(fault("outage", "power", 8.0, 0.0, "all"))

_finding = partial(
    known_finding,
    system="mongodb",
    source="https://www.mongodb.com/docs/manual/core/replica-set-rollbacks/",
)

# `nature` says whether the documentation allows the anomaly or it is a defect. With
# `is_certain=False`, a run of the entry may either show the anomaly or be valid.
FINDINGS = (
    _finding(
        "mongodb-lost-writes",
        "with `w=1` a primary that is cut off acknowledges writes, and rolls them back when the "
        "partition heals after another primary was elected",
        "set",
        "set: lost-element",
        nature="documented",
        schedule=PRIMARY_CUT_OFF,
        options={"w": 1},
        parameters={"consistency": "eventual"},
        time_limit_s=20.0,
    ),
    _finding(
        "mongodb-majority-control",
        "with `w=majority` no acknowledged write is lost in the same partition",
        "set",
        schedule=PRIMARY_CUT_OFF,
        parameters={"consistency": "eventual"},
        time_limit_s=20.0,
    ),
    _finding(
        "mongodb-unjournaled-writes",
        "with `journal=false` acknowledged writes are lost when the node loses power",
        "set",
        "set: lost-element",
        nature="documented",
        schedule=POWER_CUT,
        cluster_options={"disk": "ext4"},
        options={"journal": False, "journal_ms": 500},
        node_count=1,
        parameters={"consistency": "eventual"},
        time_limit_s=12.0,
    ),
    _finding(
        "mongodb-journaled-control",
        "with `journal=true` no acknowledged write is lost when the node loses power",
        "set",
        schedule=POWER_CUT,
        cluster_options={"disk": "ext4"},
        options={"journal_ms": 500},
        node_count=1,
        parameters={"consistency": "eventual"},
        time_limit_s=12.0,
    ),
    _finding(
        "mongodb-stale-reads",
        "with `read=local` a primary that is cut off answers reads with old values",
        "register",
        "linearizable: stale-read",
        nature="documented",
        schedule=PRIMARY_CUT_OFF,
        options={"read": "local"},
        # Writes are rare here, because a client stays with the old primary, and can read stale
        # values from it, only until that node refuses a write.
        parameters={
            "consistency": "linearizable",
            "ops_per_key": 1000,
            "reads": 30,
            "writes": 1,
            "cas": 0,
        },
        time_limit_s=20.0,
        concurrency=20,
        rate_hz=200.0,
        source="https://www.mongodb.com/docs/manual/reference/read-concern-local/",
    ),
    _finding(
        "mongodb-linearizable-control",
        "registers are linearizable in the same partition",
        "register",
        schedule=PRIMARY_CUT_OFF,
        time_limit_s=20.0,
        source="https://www.mongodb.com/docs/manual/reference/read-concern-linearizable/",
    ),
    _finding(
        "mongodb-write-skew",
        "transactions guarantee snapshot isolation, and not serializability, even without faults",
        "list-append",
        "list-append: G2-item",
        nature="documented",
        is_certain=False,
        parameters={"consistency": "serializable"},
        time_limit_s=10.0,
        rate_hz=200.0,
        source="https://jepsen.io/analyses/mongodb-4.2.6",
    ),
    _finding(
        "mongodb-transactions-control",
        "transactions guarantee snapshot isolation under faults of nodes and the network",
        "list-append",
        schedule=ONE_FAULT_AT_A_TIME,
        time_limit_s=32.0,
        source="https://jepsen.io/analyses/mongodb-4.2.6",
    ),
)
