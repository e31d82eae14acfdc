"""The table of anomalies: how severe each is, and what may excuse it.

Checkers report anomalies by name. Reports sort them by the severity in this table, and the rules of
`core/rules.py` look up which of them overload or lost evidence can explain. The recovery bound is
the time in which a system must work again after its faults are healed.
"""

from collections.abc import Mapping
from enum import Enum, IntEnum, auto
from typing import NamedTuple

from splitbrain.core.rules import Rule


class Severity(IntEnum):
    """Severities, the worst first. UNRANKED: violations inside the system, and unknown names."""

    # Clients saw that data was lost, was wrong, was out of date, or came in an impossible order.
    # Outages and most anomalies of transactions are unranked too.
    LOST = 0
    WRONG = 1
    STALE = 2
    ORDER = 3
    UNRANKED = 4


LOST, WRONG, STALE, ORDER, UNRANKED = Severity


class Period(Enum):
    """A time in which the system had to get something done, and overload may have prevented it."""

    AFTER_HEALING = auto()
    """One recovery bound from the last healing."""
    ALL_ATTEMPTS = auto()
    """From the first to the last operation of the anomaly."""
    FIRST_ATTEMPTS = auto()
    """Like ALL_ATTEMPTS, but at most one recovery bound long. It may precede the last fault."""
    BEFORE_LAST_ATTEMPT = auto()
    """One recovery bound up to the anomaly's last operation, which may be long after any fault."""
    BEFORE_COMPARISON = auto()
    """One recovery bound up to the comparison of replicas during the load."""


class AnomalyKind(NamedTuple):
    """What holds for all anomalies of one name."""

    severity: Severity
    excused_by: Rule | None = None
    """The rule that may withdraw this kind of anomaly in particular. With None, only the general
    rules apply, which may withdraw any anomaly."""
    is_outage: bool = False
    """Whether it says that something stopped working, not that an answer was wrong."""
    from_retries: bool = False
    """Whether a client that sends a request twice can cause it on a correct server."""
    periods: tuple[Period, ...] = (Period.AFTER_HEALING,)
    """When the machine must have been overloaded for the anomaly to be withdrawn. This is used only
    if `excused_by` is a rule about the recovery bound, such as `OVERLOAD_IN_RECOVERY`."""
    from_exits: bool = False
    """Whether a daemon that stays down can cause it. If the run has such a daemon, overload does
    not excuse the anomaly."""
    needs_load: bool = False
    """Whether it is a measure of the whole load, so that shrinking must not remove operations."""


# docs/reference/anomalies.md defines the names, in the same order.
ANOMALIES: Mapping[str, AnomalyKind] = {
    "total-loss": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "corrupt-value": AnomalyKind(LOST),
    "lost-write": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-update": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION, from_retries=True),
    "lost-item": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-element": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "wrong-total": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-message": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-sibling": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "forgotten-write": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "forgotten-state": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "committed-entry-lost": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "forgotten-entries": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-event": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "lost-deletion": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "early-expiry": AnomalyKind(LOST, excused_by=Rule.LOST_OBSERVATION),
    "resurrected-value": AnomalyKind(WRONG),
    "failed-write-observed": AnomalyKind(WRONG, from_retries=True),
    "thin-air-read": AnomalyKind(WRONG),
    "phantom-item": AnomalyKind(WRONG),
    "phantom-element": AnomalyKind(WRONG),
    "duplicate-elements": AnomalyKind(WRONG, from_retries=True),
    "duplicate-id": AnomalyKind(WRONG),
    "wrong-accounts": AnomalyKind(WRONG),
    "overdrawn": AnomalyKind(WRONG),
    "out-of-bounds": AnomalyKind(WRONG, from_retries=True),
    "foreign-answer": AnomalyKind(WRONG),
    "spurious-delivery": AnomalyKind(WRONG),
    "delivery-after-unsubscribe": AnomalyKind(WRONG),
    "duplicate-delivery": AnomalyKind(WRONG),
    "resurrected-sibling": AnomalyKind(WRONG),
    "invented-sibling": AnomalyKind(WRONG),
    "mutual-exclusion-violation": AnomalyKind(WRONG),
    "inconsistent-offsets": AnomalyKind(WRONG),
    "duplicate": AnomalyKind(WRONG, from_retries=True),
    "nonmonotonic-token": AnomalyKind(WRONG),
    "divergent-commit": AnomalyKind(WRONG),
    "divergent-apply": AnomalyKind(WRONG),
    "divergent-state": AnomalyKind(WRONG),
    "divergent-snapshot": AnomalyKind(WRONG),
    "inconsistent-revisions": AnomalyKind(WRONG),
    "outlived-lease": AnomalyKind(WRONG, excused_by=Rule.OVERLOAD_IN_RECOVERY),
    "stale-read": AnomalyKind(STALE),
    "false-empty": AnomalyKind(STALE),
    "unseen": AnomalyKind(STALE),
    "k-exceeded": AnomalyKind(STALE),
    "staleness-exceeded": AnomalyKind(STALE, excused_by=Rule.OVERLOAD),
    "read-your-writes-violation": AnomalyKind(STALE),
    "monotonic-reads-violation": AnomalyKind(STALE),
    "monotonic-writes-violation": AnomalyKind(STALE),
    "writes-follow-reads-violation": AnomalyKind(STALE),
    "write-co-read": AnomalyKind(STALE),
    "write-co-init-read": AnomalyKind(STALE),
    "write-hb-init-read": AnomalyKind(STALE),
    "nonmonotonic-value": AnomalyKind(ORDER),
    "causal-reverse": AnomalyKind(ORDER),
    "long-fork": AnomalyKind(ORDER),
    "future-read": AnomalyKind(ORDER),
    "broken-cas-chain": AnomalyKind(ORDER),
    "incompatible-order": AnomalyKind(ORDER),
    "nonlinearizable": AnomalyKind(ORDER, from_retries=True),
    "cyclic-coherence": AnomalyKind(ORDER),
    "no-sequential-order": AnomalyKind(ORDER),
    "cyclic-co": AnomalyKind(ORDER),
    "cyclic-cf": AnomalyKind(ORDER),
    "cyclic-hb": AnomalyKind(ORDER),
    "reordered-delivery": AnomalyKind(ORDER),
    "poll-skip": AnomalyKind(ORDER),
    "int-poll-skip": AnomalyKind(ORDER),
    "nonmonotonic-poll": AnomalyKind(ORDER),
    "int-nonmonotonic-poll": AnomalyKind(ORDER),
    "nonmonotonic-send": AnomalyKind(ORDER),
    "int-nonmonotonic-send": AnomalyKind(ORDER),
    "precommitted-read": AnomalyKind(ORDER),
    "nonmonotonic-watch": AnomalyKind(ORDER),
    "event-before-start": AnomalyKind(ORDER),
    "early-progress": AnomalyKind(ORDER),
    "progress-before-start": AnomalyKind(ORDER),
    "G0": AnomalyKind(UNRANKED),
    "G1a": AnomalyKind(UNRANKED, from_retries=True),
    "G1b": AnomalyKind(UNRANKED),
    "G1c": AnomalyKind(UNRANKED),
    "dirty-update": AnomalyKind(UNRANKED),
    "internal": AnomalyKind(UNRANKED),
    "fractured-read": AnomalyKind(UNRANKED),
    "G-monotonic": AnomalyKind(UNRANKED),
    "G-single-item": AnomalyKind(UNRANKED),
    "G-nonadjacent-item": AnomalyKind(UNRANKED),
    "G2-item": AnomalyKind(UNRANKED),
    "non-monotonic-read": AnomalyKind(UNRANKED),
    "no-serial-order": AnomalyKind(UNRANKED),
    "no-snapshot-order": AnomalyKind(UNRANKED),
    "G2": AnomalyKind(UNRANKED),
    "under-replicated": AnomalyKind(UNRANKED),
    "replicas-left-out": AnomalyKind(UNRANKED),
    "too-few-acknowledgements": AnomalyKind(UNRANKED),
    "quorum-too-small": AnomalyKind(UNRANKED),
    "acknowledged-by-strangers": AnomalyKind(UNRANKED),
    "acknowledged-before-durable": AnomalyKind(UNRANKED),
    "diverged-replicas": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD_IN_SETTLING),
    "missing-replica": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD_IN_SETTLING),
    "undelivered-hint": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD_IN_SETTLING),
    "stuck-replica": AnomalyKind(
        UNRANKED,
        excused_by=Rule.OVERLOAD_IN_SETTLING,
        periods=(Period.AFTER_HEALING, Period.BEFORE_COMPARISON),
    ),
    "false-conflict": AnomalyKind(UNRANKED),
    "duplicate-dot": AnomalyKind(UNRANKED),
    "counter-went-back": AnomalyKind(UNRANKED),
    "clock-not-above-context": AnomalyKind(UNRANKED),
    "clock-behind-version": AnomalyKind(UNRANKED),
    "dominated-version": AnomalyKind(UNRANKED),
    "rings-differ": AnomalyKind(UNRANKED),
    "wrong-replicas": AnomalyKind(UNRANKED),
    "replicas-not-distinct": AnomalyKind(UNRANKED),
    "wrong-number-of-replicas": AnomalyKind(UNRANKED),
    "points-of-others": AnomalyKind(UNRANKED),
    "ring-not-promised": AnomalyKind(UNRANKED),
    "unbalanced-ring": AnomalyKind(UNRANKED),
    "two-leaders": AnomalyKind(UNRANKED),
    "double-vote": AnomalyKind(UNRANKED),
    "elected-without-majority": AnomalyKind(UNRANKED),
    "forgotten-vote": AnomalyKind(UNRANKED),
    "forgotten-term": AnomalyKind(UNRANKED),
    "term-decreased": AnomalyKind(UNRANKED),
    "leader-incomplete": AnomalyKind(UNRANKED),
    "log-mismatch": AnomalyKind(UNRANKED),
    "leader-rewrote-log": AnomalyKind(UNRANKED),
    "committed-without-majority": AnomalyKind(UNRANKED),
    "stale-term-commit": AnomalyKind(UNRANKED),
    "commit-backwards": AnomalyKind(UNRANKED),
    "commit-beyond-log": AnomalyKind(UNRANKED),
    "applied-uncommitted": AnomalyKind(UNRANKED),
    "apply-gap": AnomalyKind(UNRANKED),
    "apply-twice": AnomalyKind(UNRANKED),
    "snapshot-ahead": AnomalyKind(UNRANKED),
    "install-discarded-entries": AnomalyKind(UNRANKED),
    "two-changes": AnomalyKind(UNRANKED),
    "unready-change": AnomalyKind(UNRANKED),
    "disjoint-majorities": AnomalyKind(UNRANKED),
    "handled-twice": AnomalyKind(UNRANKED),
    "reordered": AnomalyKind(UNRANKED),
    "overlapping-handling": AnomalyKind(UNRANKED),
    "handled-after-stop": AnomalyKind(UNRANKED),
    "mailbox-overflow": AnomalyKind(UNRANKED),
    "answered-twice": AnomalyKind(UNRANKED),
    "unanswered-ask": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD),
    "wrong-directive": AnomalyKind(UNRANKED),
    "restart-limit-ignored": AnomalyKind(UNRANKED),
    "directive-ignored": AnomalyKind(UNRANKED),
    "two-under-one-name": AnomalyKind(UNRANKED),
    "parent-stopped-first": AnomalyKind(UNRANKED),
    "notified-twice": AnomalyKind(UNRANKED),
    "false-notice": AnomalyKind(UNRANKED),
    "missing-notice": AnomalyKind(UNRANKED),
    "undetected-crash": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD),
    "diverged-views": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD_IN_RECOVERY),
    "foreign-incarnation": AnomalyKind(UNRANKED),
    "altered-account": AnomalyKind(UNRANKED),
    "revived-member": AnomalyKind(UNRANKED),
    "returned-leaver": AnomalyKind(UNRANKED),
    "view-went-back": AnomalyKind(UNRANKED),
    "reused-incarnation": AnomalyKind(UNRANKED),
    "lost-metadata": AnomalyKind(UNRANKED),
    "wrong-phi": AnomalyKind(UNRANKED),
    "lone-suspicion": AnomalyKind(UNRANKED),
    "hasty-death": AnomalyKind(UNRANKED),
    "failed-assertion": AnomalyKind(UNRANKED),
    "failed-command": AnomalyKind(UNRANKED),
    "no-recovery": AnomalyKind(
        UNRANKED,
        excused_by=Rule.OVERLOAD_IN_RECOVERY,
        is_outage=True,
        periods=(Period.AFTER_HEALING, Period.FIRST_ATTEMPTS),
        from_exits=True,
    ),
    "no-failover": AnomalyKind(
        UNRANKED,
        excused_by=Rule.OVERLOAD_IN_RECOVERY,
        is_outage=True,
        periods=(Period.ALL_ATTEMPTS,),
    ),
    "daemon-down": AnomalyKind(UNRANKED, is_outage=True),
    "no-leader": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD_IN_RECOVERY, is_outage=True),
    "unavailable-key": AnomalyKind(
        UNRANKED,
        excused_by=Rule.OVERLOAD_IN_RECOVERY,
        is_outage=True,
        periods=(Period.AFTER_HEALING, Period.BEFORE_LAST_ATTEMPT),
    ),
    "slow-shutdown": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD),
    "crash-in-log": AnomalyKind(UNRANKED, is_outage=True),
    "low-availability": AnomalyKind(UNRANKED, excused_by=Rule.OVERLOAD, is_outage=True),
    "failed-requests": AnomalyKind(UNRANKED, is_outage=True, needs_load=True),
    "long-outage": AnomalyKind(UNRANKED, is_outage=True, needs_load=True),
    "high-latency": AnomalyKind(UNRANKED, is_outage=True, needs_load=True),
    "low-throughput": AnomalyKind(UNRANKED, is_outage=True, needs_load=True),
}
"""What the built-in checkers report. Cycles may also end in "-process" or "-realtime"."""

_POSITIONS = {name: position for position, name in enumerate(ANOMALIES)}


def anomaly_kind(anomaly: str) -> AnomalyKind:
    """Return the row of an anomaly by its name; one that a user's checker names is unranked."""
    return ANOMALIES.get(anomaly, AnomalyKind(UNRANKED))


def severity_of(anomaly: str) -> tuple[Severity, int]:
    """Return the rank of an anomaly by its name; the lowest rank is the worst.

    A rank is the severity, followed by the anomaly's position in the table. Unranked anomalies all
    share one position, except for "crash-in-log", which comes last.
    """
    severity = anomaly_kind(anomaly).severity
    if severity is UNRANKED:
        # A pattern in a log is weaker evidence than anything that clients saw.
        return severity, int(anomaly == "crash-in-log")
    return severity, _POSITIONS[anomaly]
