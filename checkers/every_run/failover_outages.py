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

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.every_run.failover_traffic import mask_clients
from splitbrain.core.columns import Integers
from splitbrain.core.value import Value
from splitbrain.service.absences import Absence
from splitbrain.service.kinds import MIN_ATTEMPTS, PROOF_CHANCE, UNUSUAL_CHANCE
from splitbrain.service.model import NEVER, Outage, QuietPeriod, Service


class _FailureSeries(NamedTuple):
    """Failures during an absence, with no answer between them."""

    rows: Integers
    follows_answer: bool
    """False if nothing had been answered since the absence began."""
    next_answer_ns: int | None


class OutageFinder:
    """Finds outages in the absences of one run."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def build_outage(
        self,
        kind: str | None,
        absence: Absence,
        rows: Integers,
        *,
        from_ns: int,
        served_again_ns: int | None,
        chance: float,
        keys: tuple[Value, ...] | None = None,
    ) -> Outage:
        """Return the outage of some failures. from_ns: when its recovery bound begins."""
        # The time in which the system had to serve. Elsewhere that is a time without faults, hence
        # the name of the type.
        period = QuietPeriod(after_fault="", from_ns=absence.from_ns, until_ns=absence.until_ns)
        outage = self._service.build_outage(
            kind, None, rows, period, from_ns, chance=chance, served_again_ns=served_again_ns
        )
        return replace(outage, keys=keys)

    def find_outages(
        self, kind: str | None, absence: Absence, in_absence: Integers, *, least_ns: float
    ) -> Iterator[Outage]:
        """Yield the series of failures at the rest that are not by chance.

        least_ns: how long after its start a series must still have had a new failure.
        kind: None for all operations. A kind that had not worked before the absence is skipped.
        """
        service = self._service
        is_kind = service.select(kind, node=None)
        worked_before = is_kind & service.is_ok & (service.ended_ns <= absence.from_ns)
        if not worked_before.any():
            return

        # An outage of one kind ends with any reply that a healthy system may give, even a refusal.
        # An outage of all kinds ends only with a success.
        answered = is_kind & (
            service.is_ok | service.succeeded_late if kind is None else ~service.shows_outage
        )
        answered &= service.ended_without_client_bug
        failed = is_kind & service.shows_outage

        # An answer to any client ends a series, but only the rest's clients can add a failure.
        is_client_of_rest = mask_clients(service, absence.rest, in_absence)
        answer_rows = in_absence[answered[in_absence]]
        failed_rows = in_absence[failed[in_absence] & is_client_of_rest]

        for series in self._split_at_answers(failed_rows, answer_rows):
            rows = series.rows
            # A series counts only if the failure rate so far makes it improbable. `UNUSUAL_CHANCE`
            # is the highest probability allowed for a series that began with the absence. A series
            # that began later must meet the stricter limit `PROOF_CHANCE`.
            if series.follows_answer:
                from_ns = int(service.started_ns[rows[0]])
                max_chance = PROOF_CHANCE
            else:
                from_ns = absence.from_ns
                max_chance = UNUSUAL_CHANCE

            if service.started_ns[rows[-1]] < from_ns + least_ns:
                continue
            # How likely so many failures in a row are, going by the operations before them.
            chance = service.estimate_chance(len(rows), answered, failed, from_ns)
            if chance <= max_chance:
                yield self.build_outage(
                    kind,
                    absence,
                    rows,
                    from_ns=from_ns,
                    served_again_ns=series.next_answer_ns,
                    chance=chance,
                )

    def find_ends_of_initial_failures_ns(
        self, absence: Absence, in_absence: Integers
    ) -> Iterator[int]:
        """Yield for each kind the end of the failures that began with the absence.

        This uses the end of the last failure unless an answer came earlier. The next answer alone
        would overstate the failover time for a kind that clients rarely send.
        """
        for kind in self._service.kind_masks:
            outage = next(self.find_outages(kind, absence, in_absence, least_ns=0), None)
            if outage is not None and outage.from_ns == absence.from_ns:
                yield min(
                    int(self._service.ended_ns[outage.rows].max()), outage.served_again_ns or NEVER
                )

    def _split_at_answers(
        self, failed_rows: Integers, answer_rows: Integers
    ) -> Iterator[_FailureSeries]:
        """Yield each series of at least `MIN_ATTEMPTS` failures that no answer interrupts."""
        answers_ns = np.sort(self._service.ended_ns[answer_rows])
        # Failures with the same number of answers before them form one series.
        answers_before = np.searchsorted(answers_ns, self._service.started_ns[failed_rows], "right")
        answer_counts, series_starts = np.unique(answers_before, return_index=True)
        rows_by_series = np.split(failed_rows, series_starts[1:])
        for count, rows in zip(answer_counts.tolist(), rows_by_series, strict=False):
            if len(rows) >= MIN_ATTEMPTS:
                next_answer_ns = int(answers_ns[count]) if count < len(answers_ns) else None
                yield _FailureSeries(rows, follows_answer=count > 0, next_answer_ns=next_answer_ns)
