"""Finds the outages during an absence, of all operations or of one *kind*, such as `write`.

In an *absence*, some nodes are away, and the others, the *rest*, must serve. The failures of the
rest's clients are cut into *series* at each answer. With x for a failure and A for an answer:

    absence begins   x x x x   A A   x   A   x x x x x x   absence ends

The recovery bound of the first series counts from the start of the absence, and that of the last
from its own first failure. The single failure is too short to be a series. A series is an outage if
it goes on long enough, and is improbable at the failure rate before it. `LoadMeter` measures its
length, and `failover.py` decides whether the system is to blame.

`in_absence` holds the rows of the history that are examined. The arrays of `Service` have one
element for each row. Its `shows_outage` marks the failures that no healthy system gives for long.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.kinds import PROOF_CHANCE, UNUSUAL_CHANCE
from splitbrain.analysis.recovery.model import NEVER, Outage, QuietPeriod, Service
from splitbrain.core.columns import Integers


def to_period(absence: Absence) -> QuietPeriod:
    """Return the time in which the rest had to serve."""
    return QuietPeriod(after_fault="", from_ns=absence.from_ns, until_ns=absence.until_ns)


def find_outages(
    service: Service, kind: str | None, absence: Absence, in_absence: Integers, *, least_ns: float
) -> Iterator[Outage]:
    """Yield the series of failures at the rest that are not by chance.

    least_ns: how long after its start a series must still have had a new failure.
    kind: None for all operations. A kind that had not worked before the absence is skipped.
    """
    is_kind = service.select(kind, node=None)
    worked_before = is_kind & service.is_ok & (service.ended_ns <= absence.from_ns)
    if not worked_before.any():
        return

    # An answer to any client ends a series, but only the rest's clients can add a failure.
    answers_ns = np.sort(service.ended_ns[in_absence[service.select_answers(kind)[in_absence]]])
    failed = is_kind & service.shows_outage & service.select_clients(absence.rest)
    for outage in service.split_into_outages(
        kind,
        None,
        in_absence[failed[in_absence]],
        answers_ns,
        [to_period(absence)],
        least_ns=least_ns,
    ):
        # A series that began only after an answer must meet a stricter limit.
        began_with_absence = outage.from_ns == absence.from_ns
        if outage.chance <= (UNUSUAL_CHANCE if began_with_absence else PROOF_CHANCE):
            yield outage


def find_ends_of_initial_failures_ns(
    service: Service, absence: Absence, in_absence: Integers
) -> Iterator[int]:
    """Yield for each kind the end of the failures that began with the absence.

    This uses the end of the last failure unless an answer came earlier. The next answer alone would
    overstate the failover time for a kind that clients rarely send.
    """
    for kind in service.kind_masks:
        outage = next(find_outages(service, kind, absence, in_absence, least_ns=0), None)
        if outage is not None and outage.from_ns == absence.from_ns:
            yield min(int(service.ended_ns[outage.rows].max()), outage.served_again_ns or NEVER)
