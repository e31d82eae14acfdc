"""Known anomalies of MySQL, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

SLOW_PRIMARY = schedule(fault("slow", "disk", 3.0, 14.0, "leader", shape="slow", slow_ms=50))
"""The primary needs longer than the others to commit its own transactions."""

_one_node = partial(
    known_finding,
    system="mysql",
    workload="list-append",
    node_count=1,
    parameters={"consistency": "repeatable-read"},
    time_limit_s=8.0,
    rate_hz=200.0,
    source="https://jepsen.io/analyses/mysql-8.0.34",
)
_group = partial(
    known_finding,
    system="mysql",
    workload="register",
    node_count=3,
    parameters={"consistency": "linearizable"},
    time_limit_s=20.0,
    concurrency=20,
    rate_hz=400.0,
    source="https://dev.mysql.com/doc/refman/9.6/en/group-replication-consistency-guarantees.html",
)

FINDINGS = (
    _one_node(
        "mysql-repeatable-read",
        "`repeatable-read` loses updates, and shows inconsistent states, even without faults",
        nature="documented",
        found_as="list-append: lost-update G-single-item",
    ),
    _one_node(
        "mysql-serializable-control",
        "`serializable` loses no updates, and shows consistent states",
        options={"isolation": "serializable"},
    ),
    _group(
        "mysql-group-stale-reads",
        "with `group_replication_consistency=EVENTUAL` reads of secondaries are stale, even "
        "without faults",
        nature="documented",
        found_as="linearizable: stale-read lost-update",
        options={"reads": "own", "group_consistency": "EVENTUAL"},
    ),
    _group(
        "mysql-group-primary-control",
        "reads of the primary are not stale as long as it is not cut off",
        options={"reads": "primary", "group_consistency": "EVENTUAL"},
    ),
    _group(
        "mysql-group-before-control",
        "with `group_replication_consistency=BEFORE` reads of secondaries show all earlier writes",
        workload="quorum-register",
        options={"reads": "own", "group_consistency": "BEFORE"},
        parameters={"promise": "regular"},
    ),
    _group(
        "mysql-group-early-reads",
        "even with `group_replication_consistency=BEFORE` a read of a secondary may return a "
        "write, and a later read of the primary the value before it",
        found_as="linearizable: stale-read",
        schedule=SLOW_PRIMARY,
        options={"reads": "own", "group_consistency": "BEFORE"},
        source="https://github.com/mysql/mysql-server/blob/trunk/plugin/group_replication/src/"
        "consistency_manager.cc",
    ),
)
