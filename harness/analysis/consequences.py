"""What checkers report when a system loses writes, each as "checker: anomaly"."""


def list_failures(checker: str, anomalies: str) -> tuple[str, ...]:
    """Return "checker: anomaly" for each of the space-separated names in `anomalies`."""
    return tuple(f"{checker}: {name}" for name in anomalies.split())


MISSING = (
    *list_failures("log", "lost-write unseen poll-skip int-poll-skip inconsistent-offsets"),
    *("set: lost-element", "queue: lost-message", "cart: lost-item", "linearizable: lost-write"),
    *list_failures("eventual", "lost-write diverged-replicas"),
    *list_failures("final-state", "lost-write out-of-bounds diverged-replicas"),
)
"""What clients observe when single acknowledged writes are gone."""

_CAUSAL = "write-co-read write-co-init-read write-hb-init-read cyclic-cf"
"""Violations of causal consistency, such as a read that misses a write on which it depends."""
_CYCLES = "G0 G1c G-monotonic G-single-item G-nonadjacent-item G2-item"
"""Cycles of dependencies between transactions, in which some read has missed a write. An append
that no read shows is taken to come last, so a lost one can close any cycle."""
LOST_OR_STALE = (
    *MISSING,
    *list_failures("linearizable", "lost-update stale-read nonlinearizable broken-cas-chain"),
    "read-your-writes: read-your-writes-violation",
    "monotonic-reads: monotonic-reads-violation",
    "monotonic-writes: monotonic-writes-violation",
    "writes-follow-reads: writes-follow-reads-violation",
    *list_failures("linearizable-writes", "lost-update nonlinearizable broken-cas-chain"),
    "regular: stale-read",
    *list_failures("causal", _CAUSAL),
    *list_failures("sequential", f"no-sequential-order {_CAUSAL}"),
    *list_failures("set", "stale-read long-fork"),
    *list_failures("queue", "duplicate-delivery reordered-delivery false-empty"),
    *list_failures("log", "nonmonotonic-poll nonmonotonic-send"),
    *list_failures("list-append", f"incompatible-order lost-update {_CYCLES}"),
    # Cycles that close only through the order within a process or in real time: "G0-realtime".
    *(
        f"{cycle}-{order}"
        for cycle in list_failures("list-append", _CYCLES)
        for order in ("process", "realtime")
    ),
    "long-fork: long-fork",
    *list_failures("monotonic", "nonmonotonic-value long-fork"),
    "counter: out-of-bounds",
    "bank: out-of-bounds",
    "unique-ids: duplicate-id",
    "mutex: mutual-exclusion-violation",
)
"""What checkers observe when a system goes on from an earlier state. That invents no value,
commits nothing that was aborted, and splits no transaction."""
UNSYNCED = (
    *LOST_OR_STALE,
    "recovery: total-loss",
    "convergence: diverged-replicas",
    "convergence: stuck-replica",
)
"""What checkers observe when each node goes on from the state that it had synced."""
