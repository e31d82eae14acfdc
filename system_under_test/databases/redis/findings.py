"""Known anomalies of Redis with Sentinel, and controls."""

from __future__ import annotations

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

PARTITION = schedule(fault("cut-primary", "partition", 3.0, 10.0, shape="leader"))

LOST_OR_STALE = (
    *(
        f"linearizable: {name}"
        for name in ("lost-write", "lost-update", "stale-read", "nonlinearizable")
    ),
    "linearizable: broken-cas-chain",
    "read-your-writes: read-your-writes-violation",
    "monotonic-reads: monotonic-reads-violation",
    "monotonic-writes: monotonic-writes-violation",
    "writes-follow-reads: writes-follow-reads-violation",
    "regular: stale-read",
    "sequential: no-sequential-order",
    *(
        f"{checker}: {name}"
        for checker in ("causal", "sequential")
        for name in ("write-co-read", "write-co-init-read", "write-hb-init-read", "cyclic-cf")
    ),
    "set: lost-element",
    "set: stale-read",
    "set: long-fork",
    "long-fork: long-fork",
    *(f"{checker}: *" for checker in ("cart", "queue", "log", "list-append", "monotonic")),
    "counter: out-of-bounds",
    "bank: out-of-bounds",
    "unique-ids: duplicate-id",
    "mutex: mutual-exclusion-violation",
)
"""What clients observe when another primary takes over without the latest writes."""

_finding = partial(
    known_finding,
    system="redis",
    logged=" MODE enabled",  # by a replica that is promoted: MASTER, or PRIMARY in Valkey
    source="https://aphyr.com/posts/283-jepsen-redis",
)

FINDINGS = (
    _finding(
        "redis-lost-writes",
        "a cut-off primary still acknowledges writes, and discards them when the partition "
        "heals after another primary was elected",
        "set",
        "set: lost-element",
        consequences=LOST_OR_STALE,
        schedule=PARTITION,
        parameters={"consistency": "eventual"},
        time_limit_s=16.0,
    ),
    _finding(
        "redis-stale-reads",
        "registers are not linearizable while the primary is cut off",
        "register",
        "linearizable: stale-read lost-write lost-update",
        schedule=PARTITION,
        time_limit_s=16.0,
    ),
    _finding(
        "redis-control",
        "no write is lost without faults",
        "set",
        time_limit_s=10.0,
    ),
)
