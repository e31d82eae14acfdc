"""Creates the entries of the tables of known findings."""

from __future__ import annotations

from typing import Any

from splitbrain.core.bug import KnownFinding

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

UNSYNCED: dict[str, Any] = {
    "caused_by": ("power", "file-power"),
    "consequences": (*LOST_OR_STALE, "recovery: total-loss", "convergence: diverged-replicas"),
}
"""The settings of a finding on a system that acknowledges writes before it syncs them."""


def known_finding(
    name: str,
    claim: str,
    workload: str,
    found_as: str = "",
    **settings: Any,  # noqa: ANN401 - as `KnownFinding` declares them
) -> KnownFinding:
    """Return a known finding.

    found_as: the checker and the accepted anomalies, as "checker: anomaly anomaly"; without them it
    is a control, which must be valid.
    """
    checker, _, anomalies = found_as.partition(": ")
    return KnownFinding(
        name=name,
        claim=claim,
        workload=workload,
        checker=checker or None,
        anomalies=tuple(anomalies.split()),
        **settings,
    )
