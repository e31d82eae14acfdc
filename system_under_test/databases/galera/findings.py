"""Known anomalies of MariaDB, with and without Galera, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.analysis.consequences import LOST_OR_STALE
from splitbrain.core.fault import After
from splitbrain.system_under_test.databases.shared.known_finding import OUTAGE, known_finding
from splitbrain.system_under_test.schedules import fault, schedule

MYSQL = "https://jepsen.io/analyses/mysql-8.0.34"

ALL_KILLED = schedule(fault("crash", "kill", 8.0, 1.0, "all"))

CRASHED_BEHIND_ONE = schedule(
    fault("slow", "disk", 5.0, 28.0, ["n2", "n3"], shape="slow", slow_ms=500),
    fault("apart", "partition", After("slow", delay_s=8.0), 50.0, ["n1"], shape="group"),
    fault("crash", "kill", After("apart", delay_s=12.0), 12.0, ["n2", "n3"]),
)
"""n2 and n3 certify what n1 commits, and crash before writing it, while n1 is partitioned.

To certify a transaction is to accept it as free of conflicts. The primary component is the group of
nodes that may commit. Before their crash, n2 and n3 have recorded one without n1, so they continue
alone. When n1 is back, they have committed transactions that it lacks, and it receives only later
ones: the nodes differ from then on. The anomaly does not appear if n2 and n3 are so slow to record
the new component that each takes the other for dead.
"""

RESTARTED_WITHOUT_ONE = schedule(
    fault("apart", "partition", 3.0, 12.0, ["n3"], shape="group"),
    fault("crash", "kill", 14.0, 3.0, ["n1", "n2"]),
)

_finding = partial(
    known_finding,
    system="galera",
    source="https://jepsen.io/analyses/mariadb-galera-cluster-12.1.2",
)

# `nature` says whether the documentation allows the anomaly or it is a defect. With
# `is_certain=False`, a run of the entry may either show the anomaly or be valid. With
# `can_fetch_fix=False`, `--release` cannot fetch the releases in `repaired_in`. A control that
# names `flush=1` or `sync_wait=7` sets no option, since these are the defaults of the harness.
FINDINGS = (
    _finding(
        "galera-lost-commits",
        "with `flush=0`, the setting recommended for Galera, commits are lost when all nodes crash",
        "set",
        "set: lost-element",
        nature="defect",
        schedule=ALL_KILLED,
        options={"flush": 0},
        parameters={"consistency": "eventual"},
        time_limit_s=12.0,
    ),
    _finding(
        "galera-flushed-control",
        "with `flush=1` no commit is lost when all nodes crash",
        "set",
        schedule=ALL_KILLED,
        parameters={"consistency": "eventual"},
        time_limit_s=12.0,
    ),
    _finding(
        "galera-crash-and-partition",
        "even with `flush=1` commits are lost when the node that made them is cut off and "
        "the others crash before writing them",
        "set",
        "set: lost-element",
        nature="defect",
        is_certain=False,
        schedule=CRASHED_BEHIND_ONE,
        parameters={"consistency": "eventual"},
        time_limit_s=85.0,
        rate_hz=50.0,
    ),
    _finding(
        "galera-reversed-history",
        "a node that was cut off overrules a majority that restarts, whose commits are lost",
        "set",
        "set: lost-element stale-read",
        nature="defect",
        consequences=(
            *LOST_OR_STALE,
            "logs: crash-in-log",
            "recovery: daemon-down",
            "convergence: diverged-replicas",
        ),
        caused_by=(OUTAGE,),
        logged="Reversing history",
        is_certain=False,
        schedule=RESTARTED_WITHOUT_ONE,
        time_limit_s=22.0,
        rate_hz=50.0,
        source="https://github.com/mariadb-corporation/galera/issues/538",
    ),
    _finding(
        "galera-lost-updates",
        "`repeatable-read` loses updates, even without faults",
        "list-append",
        "list-append: lost-update G-single-item",
        nature="defect",
        options={"sync_wait": 0},
        parameters={"consistency": "repeatable-read"},
        time_limit_s=8.0,
        rate_hz=200.0,
    ),
    _finding(
        "galera-bank",
        "transfers that read balances and write others lose and create money, even without faults",
        "bank",
        "bank: wrong-total",
        options={"sync_wait": 0, "locking_reads": False},
        parameters={"consistency": "snapshot-isolation"},
        time_limit_s=20.0,
        concurrency=20,
        rate_hz=400.0,
        source="https://aphyr.com/posts/327-jepsen-mariadb-galera-cluster",
    ),
    _finding(
        "galera-stale-reads",
        "with `sync_wait=0`, the default, reads are stale, even without faults",
        "register",
        "linearizable: stale-read",
        nature="documented",
        options={"sync_wait": 0},
        parameters={"consistency": "linearizable"},
        time_limit_s=20.0,
        concurrency=20,
        rate_hz=400.0,
    ),
    _finding(
        "galera-registers-control",
        "with `sync_wait=7` registers are linearizable",
        "register",
        time_limit_s=8.0,
        rate_hz=200.0,
    ),
    _finding(
        "mariadb-repeatable-read",
        "on a single node `repeatable-read` loses updates, and shows inconsistent states",
        "list-append",
        "list-append: lost-update G-single-item",
        nature="documented",
        can_fetch_fix=False,
        parameters={"consistency": "repeatable-read"},
        node_count=1,
        time_limit_s=8.0,
        rate_hz=200.0,
        repaired_in=("11.6.2",),  # `innodb_snapshot_isolation` is on by default
        source=MYSQL,
    ),
    _finding(
        "mariadb-snapshot-control",
        "with `snapshot_isolation=true` a single node loses no updates",
        "list-append",
        options={"snapshot_isolation": True},
        node_count=1,
        time_limit_s=8.0,
        rate_hz=200.0,
        source=MYSQL,
    ),
    _finding(
        "mariadb-serializable-control",
        "on a single node `serializable` transactions are serializable",
        "list-append",
        options={"isolation": "serializable"},
        node_count=1,
        time_limit_s=8.0,
        rate_hz=200.0,
        source=MYSQL,
    ),
)
