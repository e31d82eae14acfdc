"""Creates the entries of the tables of known findings.

The constants are shared by the entries of all databases. Tuples of "checker: anomaly" texts serve
as a finding's `consequences`: the failures that it can explain. A `Cause` serves in its
`caused_by`, and lists effects of faults that can bring the finding about.

For example, a finding with `consequences=LOST_OR_STALE` and `caused_by=(FAILOVER,)` can explain a
stale read after a partition or a kill. It explains neither a read of a value that nobody wrote, nor
a stale read before the first fault.
"""

from __future__ import annotations

from typing import Any

from splitbrain.core.bug import Cause, KnownFinding
from splitbrain.core.effects import Effect
from splitbrain.core.verdict import Failure


def _failures(checker: str, anomalies: str) -> tuple[str, ...]:
    """Return "checker: anomaly" for each of the space-separated names in `anomalies`."""
    return tuple(f"{checker}: {name}" for name in anomalies.split())


MISSING = (
    *_failures("log", "lost-write unseen poll-skip int-poll-skip inconsistent-offsets"),
    *("set: lost-element", "queue: lost-message", "cart: lost-item", "linearizable: lost-write"),
    *_failures("eventual", "lost-write diverged-replicas"),
    *_failures("final-state", "lost-write out-of-bounds diverged-replicas"),
)
"""What clients observe when single acknowledged writes are gone."""

_CAUSAL = "write-co-read write-co-init-read write-hb-init-read cyclic-cf"
"""Violations of causal consistency, such as a read that misses a write on which it depends."""
_CYCLES = "G0 G1c G-monotonic G-single-item G-nonadjacent-item G2-item"
"""An append that no read shows is taken to come last, so a lost one can close any cycle."""
"""Cycles of dependencies between transactions, in which some read has missed a write."""
LOST_OR_STALE = (
    *MISSING,
    *_failures("linearizable", "lost-update stale-read nonlinearizable broken-cas-chain"),
    "read-your-writes: read-your-writes-violation",
    "monotonic-reads: monotonic-reads-violation",
    "monotonic-writes: monotonic-writes-violation",
    "writes-follow-reads: writes-follow-reads-violation",
    *_failures("linearizable-writes", "lost-update nonlinearizable broken-cas-chain"),
    "regular: stale-read",
    *_failures("causal", _CAUSAL),
    *_failures("sequential", f"no-sequential-order {_CAUSAL}"),
    *_failures("set", "stale-read long-fork"),
    *_failures("queue", "duplicate-delivery reordered-delivery false-empty"),
    *_failures("log", "nonmonotonic-poll nonmonotonic-send"),
    *_failures("list-append", f"incompatible-order lost-update {_CYCLES}"),
    # Cycles that close only through the order within a process or in real time: "G0-realtime".
    *(
        f"{cycle}-{order}"
        for cycle in _failures("list-append", _CYCLES)
        for order in ("process", "realtime")
    ),
    "long-fork: long-fork",
    *_failures("monotonic", "nonmonotonic-value long-fork"),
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
STAYS_DOWN = ("logs: crash-in-log", "recovery: no-recovery", "recovery: daemon-down")
"""What checkers observe when a daemon crashes and does not come back."""

UNREACHABLE = (Effect.ENDS_PROCESS, Effect.PAUSES_PROCESS, Effect.CUTS_MESSAGES, Effect.UPGRADES)
"""The effects with which a node does not answer at all."""
OUTAGE = Cause((*UNREACHABLE, Effect.DELAYS_MESSAGES, Effect.DENIES_WRITES, Effect.SLOWS_DISK))
"""A node does not answer in time."""
FAILOVER = Cause(
    (*OUTAGE.effects, Effect.BREAKS_REQUESTS, Effect.CHANGES_MEMBERS, Effect.ADMINISTERS)
)
"""Sessions end, or another node takes over."""


def known_finding(
    name: str,
    summary: str,
    workload: str,
    found_as: str = "",
    **settings: Any,  # noqa: ANN401 - as `KnownFinding` declares them
) -> KnownFinding:
    """Return a known finding.

    found_as: the checker and the accepted anomalies, as "checker: anomaly anomaly"; without them it
    is a control, which must be valid.

    A documented loss of writes is part of the system's design, so it affects every workload. Its
    `consequences` therefore default to `LOST_OR_STALE`.
    """
    checker, anomalies = Failure.parse(found_as)
    loses_writes = any(failure in MISSING for failure in _failures(checker, anomalies))
    if loses_writes and settings.get("nature") == "documented":
        settings.setdefault("consequences", LOST_OR_STALE)
    return KnownFinding(
        name=name,
        summary=summary,
        workload=workload,
        checker=checker or None,
        anomalies=tuple(anomalies.split()),
        **settings,
    )
