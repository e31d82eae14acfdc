"""Finds out whether repeating the final reads could mend the verdict of a user's checker.

The problem: data may appear all at once just before the recovery bound, so answers that stay the
same do not end the wait. Nor do the operations that an anomaly cites tell: a checker may blame an
early read for lacking data, and take that back once a later read has it.

The method: the checker runs on a history that notices who looks at the answers of the final reads.
If it reaches its verdict without a look, then other answers change nothing. For example, it has
found two orders with the same number. In every other case, the reads must go on.
"""

from dataclasses import fields
from typing import Any

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Checker

_ANSWER_FIELDS = frozenset({"result", "version"})


def ignores_final_reads(checker: Checker, evidence: Evidence) -> bool:
    """Return whether it is certain that further final reads would not change a verdict."""
    # Messages that are pushed to subscribers may still arrive, whatever the reads say.
    if evidence.observations or not _are_all_answered(evidence):
        return False

    watch = _AnswerWatch(evidence.phase_start_ns("final") or 0)
    try:
        checker.check(evidence.with_history(watch.wrap(evidence.history)))
    except Exception:  # noqa: BLE001 - a user's checker that fails here has shown nothing
        return False
    return not watch.has_looked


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
