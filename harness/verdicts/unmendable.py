"""Finds the anomalies of a user's checker that repeating the final reads cannot mend.

The problem: data may appear all at once just before the recovery bound, so answers that stay the
same do not end the wait. Nor does it help to check the load alone, because a checker that looks for
losses misses everything in a history without final reads.

The method: two experiments show how the checker treats the final reads.

- It reaches its verdict without looking at their answers. Then other answers change nothing. For
  example, it has found two orders with the same number.
- It finds fewer anomalies without the reads that have since been repeated. Then it holds each
  wrong answer against the system, and a right one would not take that back.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import fields
from typing import Any

import numpy as np

from splitbrain.checkers.shared.final_view import drop_earlier_rounds, sees_retries
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Operation
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Checker
from splitbrain.service.record import FinalRecord

_ANSWER_FIELDS = frozenset({"result", "version"})


def find_unmendable_names(checker: Checker, evidence: Evidence) -> Collection[str]:
    """Return the names of the anomalies that further final reads would not remove."""
    try:
        return _experiment(checker, evidence)
    except Exception:  # noqa: BLE001 - a user's checker that fails here has shown nothing
        return ()


def _experiment(checker: Checker, evidence: Evidence) -> Collection[str]:
    all_rounds = evidence
    if not sees_retries(checker):
        all_rounds = drop_earlier_rounds(evidence, relies_on_final_reads=False)

    watch = _AnswerWatch(evidence.phase_start_ns("final") or 0)
    found = _count_anomalies(checker, all_rounds.with_history(watch.wrap(all_rounds.history)))
    # Messages that are pushed to subscribers may still arrive, whatever the reads say.
    if not watch.has_looked and _are_all_answered(evidence) and not evidence.observations:
        return found.keys()

    last_round_ns = FinalRecord.from_facts(evidence.facts).last_reads_ns
    if last_round_ns is None:
        return ()
    found_in_latest = _count_anomalies(checker, _drop_repeated_reads(all_rounds, last_round_ns))
    return [name for name in found if found[name] > found_in_latest[name]]


def _drop_repeated_reads(evidence: Evidence, last_round_ns: int) -> Evidence:
    """Leave out the final reads that the last round has repeated at the same node.

    Reads at other nodes stay, since a checker may judge the last answer of each node.
    """
    history = evidence.history
    meanings = Meanings.of(evidence.facts)
    is_final = history.start_ns >= (evidence.phase_start_ns("final") or 0)
    is_kept = np.ones(len(history), np.bool_)
    repeated = set()
    for row in np.flatnonzero(is_final & history.took_effect)[::-1].tolist():
        read = history[row]
        request = canonical([read.f, read.key, read.argument, read.node])
        if read.start_ns < last_round_ns:
            is_kept[row] = request not in repeated
        elif meanings[read.f].only_reads:
            repeated.add(request)
    return evidence.with_history(history.take(is_kept))


def _count_anomalies(checker: Checker, evidence: Evidence) -> Counter[str]:
    """Return how many anomalies of each name a checker finds in exactly this evidence."""
    return Counter(anomaly.name for anomaly in checker.check(evidence).anomalies)


def _are_all_answered(evidence: Evidence) -> bool:
    """Return whether each request of the final phase took effect at least once.

    Otherwise a checker can notice that data is missing from the outcomes alone.
    """
    history = evidence.history
    asked = set()
    answered = set()
    for read in history.take(history.start_ns >= (evidence.phase_start_ns("final") or 0)):
        request = canonical([read.f, read.key, read.argument])
        asked.add(request)
        if read.took_effect:
            answered.add(request)
    return asked == answered


class _AnswerWatch:
    """Notices whether any code looks at the answers of the final reads."""

    def __init__(self, final_ns: int) -> None:
        self.final_ns = final_ns
        self.has_looked = False

    def wrap(self, history: History) -> History:
        """Return an equal history. Using an answer of it, or of a part of it, sets `has_looked`."""
        watch = self

        class Watched:
            def __getattribute__(self, name: str) -> object:
                watch.has_looked |= name in _ANSWER_FIELDS
                return super().__getattribute__(name)

        class WatchedOperation(Watched, Operation):
            pass

        class WatchedHistory(Watched, History):
            # These two methods only pass the answers on, which is no look at them.

            def __getitem__(self, row: int) -> Operation:
                had_looked = watch.has_looked
                operation = super().__getitem__(row)
                watch.has_looked = had_looked
                if operation.start_ns < watch.final_ns:
                    return operation
                return WatchedOperation(**_get_fields(operation))

            def take(self, rows: Integers | Booleans) -> History:
                had_looked = watch.has_looked
                part = super().take(rows)
                watch.has_looked = had_looked
                return part

        return WatchedHistory(**_get_fields(history))


def _get_fields(record: History | Operation) -> dict[str, Any]:
    return {field.name: getattr(record, field.name) for field in fields(record)}
