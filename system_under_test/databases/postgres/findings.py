"""Known anomalies of PostgreSQL, alone, with hot standbys and with Patroni, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial
from typing import Any

from splitbrain.analysis.consequences import LOST_OR_STALE
from splitbrain.core.bug import Cause
from splitbrain.core.effects import Effect
from splitbrain.system_under_test.databases.shared.known_finding import FAILOVER, known_finding
from splitbrain.system_under_test.schedules import fault, schedule

RDS = "https://jepsen.io/analyses/amazon-rds-for-postgresql-17.4"
ISOLATION = schedule(
    fault("cut-primary", "partition", 4.0, 38.0, shape="leader"),
)
"""Cuts the primary off for long enough that its leader lock expires. That takes 20 s from Patroni
3.2 on."""

VISIBLE_ORDERS = ("commit_delay = 50000", "commit_siblings = 0", "recovery_min_apply_delay = 100ms")
"""Settings that give readers time to see two commits in one order on the primary, and in the other
on a standby. On the primary, a commit that waits for the disk becomes visible 50 ms after its log
record was written, so a later commit that does not wait can overtake it. A standby applies each
commit 100 ms after its record was written, which keeps the gaps between commits. Without that
delay, it would show several commits at once."""

_finding = partial(
    known_finding, system="postgres", source="https://jepsen.io/analyses/postgresql-12.3"
)
_patroni = partial(
    known_finding,
    system="patroni",
    source="https://patroni.readthedocs.io/en/latest/replication_modes.html",
)
_LOCKS: dict[str, Any] = {
    "summary": "two clients hold one advisory lock: it ends with its session when the server "
    "stops, and the client continues as if it still had the lock",
    "workload": "mutex",
    "found_as": "mutex: mutual-exclusion-violation",
    "consequences": ("mutex: mutual-exclusion-violation",),
    "caused_by": (FAILOVER,),
    "schedule": schedule(fault("restart", "stop", 6.0, 0.5, "leader")),
    "parameters": {"held_ms": 5000, "concurrent_keys": 10, "ops_per_key": 10_000},
    "time_limit_s": 25.0,
    "concurrency": 30,
    "rate_hz": 100.0,
    "source": "https://www.postgresql.org/docs/current/explicit-locking.html#ADVISORY-LOCKS",
}
_IDS: dict[str, Any] = {
    "workload": "unique-ids",
    "source": "https://www.postgresql.org/docs/current/functions-sequence.html",
}
_IDS_AT_CRASHES: dict[str, Any] = {
    **_IDS,
    "schedule": schedule(*(fault(f"crash-{n}", "kill", 2.0 + 3 * n, 0.2, "all") for n in range(5))),
    "helping_options": ("settings",),
    "node_count": 1,
    "time_limit_s": 17.0,
    "rate_hz": 300.0,
}
_LATE_LOG = ("commit_delay = 100000", "commit_siblings = 0")
"""Settings that make each commit wait 100 ms before it writes the write-ahead log to disk. A crash
is then likely to come during such a wait."""
_FAILING_DISK: dict[str, Any] = {
    "workload": "register",
    "schedule": schedule(
        # A run gets the verdict unknown if no operation succeeds during any fault. This mild fault
        # lets some succeed.
        fault("slow", "disk", 0.5, 2.0, "all", shape="slow", slow_ms=1.0),
        fault("errors", "disk", 3.0, 6.0, "leader", shape="error", error=1.0),
    ),
    "time_limit_s": 11.0,
    "caused_by": (Cause((Effect.DENIES_WRITES,)),),
    "rate_hz": 100.0,
    "source": "https://www.postgresql.org/docs/current/runtime-config-error-handling.html",
}

FINDINGS = (
    _finding(
        "postgres-write-skew",
        "`repeatable read` is snapshot isolation: two transactions each read what the other "
        "one changes, and both commit",
        "list-append",
        "list-append: G2-item",
        nature="documented",
        options={"isolation": "repeatable read"},
        parameters={"consistency": "serializable"},
        node_count=1,
        time_limit_s=15.0,
    ),
    _finding(
        "postgres-snapshot-control",
        "`repeatable read` provides snapshot isolation",
        "list-append",
        options={"isolation": "repeatable read"},
        parameters={"consistency": "snapshot-isolation"},
        node_count=1,
        time_limit_s=15.0,
    ),
    _finding(
        "postgres-serializable",
        "`serializable` transactions that insert with `on conflict` were not serializable "
        "before 12.4; a report of 2026 says the same of 18.4",
        "list-append",
        "list-append: G2-item G-single-item G-nonadjacent-item",
        nature="defect",
        repaired_in=("12.4",),  # so that a case in a later release is reported as new
        is_certain=False,
        # The anomaly needs a row that is inserted and updated during one reader's transaction.
        parameters={"consistency": "serializable", "txns_per_set": 20},
        node_count=1,
        time_limit_s=30.0,
        rate_hz=3000.0,
    ),
    _finding(
        "postgres-long-fork",
        "a standby shows transactions in the order of the log, the primary in the order of "
        "their completion, which differs if some do not wait for the disk: readers of both see "
        "two writes in opposite orders",
        "long-fork",
        "long-fork: long-fork",
        options={
            "isolation": "repeatable read",
            "reads": "own",
            "mixed_commits": True,
            "settings": VISIBLE_ORDERS,
        },
        helping_options=("settings",),
        parameters={"consistency": "snapshot-isolation", "reads": 14},
        node_count=2,
        time_limit_s=15.0,
        concurrency=30,
        rate_hz=300.0,
        source=RDS,
    ),
    _finding(
        "postgres-long-fork-control",
        "all readers of the primary see writes in one order",
        "long-fork",
        options={
            "isolation": "repeatable read",
            "mixed_commits": True,
            "settings": VISIBLE_ORDERS,
        },
        parameters={"reads": 14},
        node_count=2,
        time_limit_s=15.0,
        concurrency=30,
        rate_hz=300.0,
        source=RDS,
    ),
    _finding("postgres-locks", nature="documented", node_count=1, **_LOCKS),
    _finding(
        "postgres-duplicate-ids",
        "a sequence returns a committed number again after a crash: only every 33rd `nextval` "
        "writes to the log, and the others do not wait until that is on disk",
        nature="defect",
        found_as="unique-ids: duplicate-id",
        consequences=("unique-ids: duplicate-id",),
        logged="automatic recovery in progress",
        caused_by=(Cause((Effect.ENDS_PROCESS, Effect.DENIES_WRITES)),),
        options={"settings": _LATE_LOG},
        **_IDS_AT_CRASHES,
    ),
    _finding(
        "postgres-stored-ids-control",
        "numbers of a sequence are unique if the transaction that takes one also writes a row",
        options={"settings": _LATE_LOG, "stored_ids": True},
        **_IDS_AT_CRASHES,
    ),
    _finding(
        "postgres-stuck-in-recovery",
        "from 18.4 on the server neither recovers nor exits if its disk fails during the restart "
        "after a crash; it refuses connections until it is killed",
        nature="defect",
        found_as="recovery: no-recovery",
        consequences=("recovery: no-recovery",),
        logged="PANIC:  could not write file",
        introduced_in="PostgreSQL 18.4",
        is_certain=False,
        node_count=1,
        **_FAILING_DISK,
    ),
    _finding(
        "postgres-exit-control",
        "with `restart_after_crash = off` the server exits, and recovers when it is started again",
        options={"settings": ("restart_after_crash = off",)},
        node_count=1,
        **_FAILING_DISK,
    ),
    _patroni("patroni-locks", nature="documented", **_LOCKS),
    _patroni(
        "patroni-stuck-in-recovery",
        "a primary that hangs as in `postgres-stuck-in-recovery` keeps the leader lock: Patroni "
        "waits five minutes for it to start",
        nature="defect",
        found_as="recovery: no-recovery",
        consequences=("recovery: no-recovery",),
        logged="PostgreSQL is still starting up",
        introduced_in="PostgreSQL 18.4",
        is_certain=False,
        **_FAILING_DISK,
    ),
    _patroni(
        "patroni-duplicate-ids",
        "a sequence returns a committed number again after a failover, even with "
        "`synchronous=true`: only every 33rd `nextval` waits for a standby",
        nature="defect",
        found_as="unique-ids: duplicate-id",
        consequences=("unique-ids: duplicate-id",),
        schedule=ISOLATION,
        caused_by=(FAILOVER,),
        options={"synchronous": True},
        time_limit_s=50.0,
        **_IDS,
    ),
    _patroni(
        "patroni-stored-ids-control",
        "with `synchronous=true` numbers of a sequence are unique if the transaction that takes "
        "one also writes a row",
        schedule=ISOLATION,
        options={"synchronous": True, "stored_ids": True},
        time_limit_s=50.0,
        **_IDS,
    ),
    _patroni(
        "patroni-lost-writes",
        "a cut-off primary commits until it learns that it was replaced; commits that the "
        "new primary had not received are lost",
        "set",
        "set: lost-element",
        consequences=(),  # `patroni-stale-reads` explains the other workloads
        nature="documented",
        schedule=ISOLATION,
        parameters={"consistency": "eventual"},
        time_limit_s=50.0,
    ),
    _patroni(
        "patroni-stale-reads",
        "after a failover registers return to older values: the new primary had not received "
        "the latest commits",
        "register",
        "linearizable: stale-read lost-write lost-update",
        nature="documented",
        consequences=LOST_OR_STALE,
        logged="promoted self to leader",
        caused_by=(FAILOVER,),
        schedule=ISOLATION,
        time_limit_s=50.0,
    ),
    _patroni(
        "patroni-synchronous-control",
        "with `synchronous=true` no acknowledged write is lost",
        "set",
        schedule=ISOLATION,
        options={"synchronous": True},
        parameters={"consistency": "eventual"},
        time_limit_s=50.0,
    ),
    _patroni(
        "patroni-cancelled-waits",
        "a commit that waits for a standby is already visible on the primary if the client "
        "cancels the wait, and is gone after a failover",
        "register",
        "linearizable: stale-read lost-write lost-update",
        nature="documented",
        schedule=ISOLATION,
        options={"synchronous": True, "cancels": True},
        parameters={"reads": 20},
        time_limit_s=50.0,
        source="https://www.postgresql.org/docs/15/warm-standby.html#SYNCHRONOUS-REPLICATION",
    ),
    _patroni(
        "patroni-waits-control",
        "with `synchronous=true` registers are linearizable as long as no client cancels a wait",
        "register",
        schedule=ISOLATION,
        options={"synchronous": True},
        time_limit_s=50.0,
        source="https://www.postgresql.org/docs/15/warm-standby.html#SYNCHRONOUS-REPLICATION",
    ),
)
