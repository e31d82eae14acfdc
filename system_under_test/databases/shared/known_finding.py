"""Creates the entries of the tables of known findings.

The constants are shared by the entries of all databases. Tuples of "checker: anomaly" texts serve
as a finding's `consequences`: the failures that it can explain. A `Cause` serves in its
`caused_by`, and lists effects of faults that can bring the finding about.

For example, a finding with `consequences=LOST_OR_STALE` and `caused_by=(FAILOVER,)` can explain a
stale read after a partition or a kill. It explains neither a read of a value that nobody wrote, nor
a stale read before the first fault.
"""

from typing import Any

from splitbrain.analysis.consequences import LOST_OR_STALE, MISSING, list_failures
from splitbrain.core.bug import Cause, KnownFinding
from splitbrain.core.effects import Effect
from splitbrain.core.verdict import Failure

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
    loses_writes = any(failure in MISSING for failure in list_failures(checker, anomalies))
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
