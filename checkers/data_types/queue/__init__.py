"""Queues: enqueued elements come out, once and in order, as far as the queue guarantees it.

- `total-queue`, as in Jepsen: nothing is lost, and nothing comes out that was not enqueued. Queues
  that redeliver guarantee no more.
- `unordered-queue`: also, each element comes out once.
- `fifo-queue`: the queue is linearizable, first in first out.

The statistic `holds` names the strongest of them that held, whichever was checked.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.queue.order import FifoCheck, Violation, check_order
from splitbrain.checkers.data_types.queue.record import (
    Balance,
    Events,
    Record,
    compare_counts,
    drained_elements,
)
from splitbrain.checkers.registers.linearizability.by_specification import judge_by_specification
from splitbrain.checkers.registers.models import FifoQueue
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import anomaly, decide_status, final_phase
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.checkers.shared.shapes import COLLECTION, SCALAR, SCALARS, WRITE, Shape
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OPEN, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly, Verdict, unknown
from splitbrain.util.plurals import count_text

_TOTAL = "total-queue"
_UNORDERED = "unordered-queue"
_FIFO = "fifo-queue"
MODELS = (_TOTAL, _UNORDERED, _FIFO)
"""Guarantees of queues, the weakest first."""

SHOWN = 5
"""Limit on the anomalies of each kind that are shown, and on the elements of each."""

NULLS = (
    "null was enqueued {} times: whether it was dequeued is unknown, since a dequeue from an empty "
    "queue also returns null"
)
DRAINED_SETS = "a drain returned a set: in which order it took its elements is unknown"
CONCURRENT_DRAINS = (
    "{} queues had duplicate values and a drain that overlapped with other operations: in which "
    "order it took its elements is unknown"
)


@dataclass(frozen=True)
class Queue(HistoryChecker):
    """Checker for queues, one per key.

    time_limit_s, memory_mb: limits of the search, which is needed only for the order of queues in
    which a value was enqueued several times.
    """

    model: str | None = None
    """What the queues guarantee. None takes the fact `queue` of the system, or else total-queue."""
    time_limit_s: float = 60
    memory_mb: int = 2048

    name = "queue"
    judges_retries = True
    relies_on_final_reads = True
    functions = frozenset({"enqueue", "dequeue", "drain"})
    # The expected forms of arguments and results. `of_scalars` applies if only scalars were
    # enqueued: a dequeue should then return one scalar, and a drain (which takes all elements of a
    # queue) a collection of scalars.
    shapes: ClassVar = {
        "enqueue": WRITE,
        "dequeue": Shape(of_scalars=SCALAR),
        "drain": Shape(result=COLLECTION, of_scalars=SCALARS),
    }
    choices: ClassVar = {"model": (None, *MODELS)}

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        # The record numbers each queue, and each *element*, which is one value in one queue. Its
        # `enqueued` and `dequeued` pair rows of the history with elements. `found_empty_rows` has
        # the dequeues that found nothing, and the successful drains.
        record = Record.of(history)
        if not len(record.dequeued.row) and not len(record.found_empty_rows):
            return unknown("nothing was dequeued")

        # Counting how often each element went in and came out decides the two weaker models.
        totals = compare_counts(record, _find_final_empties(record, evidence))
        phrases = Phrases(evidence.origin_ns or 0)
        describe = _Descriptions(record, phrases)
        order = check_order(record, totals)

        anomalies_by_model = {
            _TOTAL: [*describe.lost(totals), *describe.unexpected_elements(totals)],
            _UNORDERED: [*describe.duplicates(totals)],
            _FIFO: [describe.violation(item) for item in order.violations],
        }
        model = self.model or Facts(evidence.facts).queue_model
        model = str(model) if model in MODELS else _TOTAL

        # `check_order` cannot decide two cases. A drain that returned a set hides the order
        # altogether. Queues with a repeated value need a search, which runs only for fifo-queue.
        reasons: Sequence[str] = ()
        is_order_checked = not len(order.keys_with_repeats)
        if _has_drained_sets(history):
            anomalies_by_model[_FIFO] = []
            is_order_checked = False
            reasons = [DRAINED_SETS] if model == _FIFO else []
        elif len(order.keys_with_repeats) and model == _FIFO:
            searched = self._search(record, order, phrases)
            anomalies_by_model[_FIFO] += searched.anomalies
            reasons = searched.reasons
        if record.enqueued_null_count:
            reasons = [*reasons, NULLS.format(record.enqueued_null_count)]
        return _verdict(
            model, anomalies_by_model, totals, reasons, is_checked_without_search=is_order_checked
        )

    def _search(self, record: Record, order: FifoCheck, phrases: Phrases) -> Verdict:
        """Check the order of queues in which a value was enqueued several times."""
        # A queue cannot be searched if a drain overlapped with other operations.
        ambiguous = order.unsearchable_keys
        reasons = [CONCURRENT_DRAINS.format(len(ambiguous))] if len(ambiguous) else []
        keys = np.setdiff1d(order.keys_with_repeats, ambiguous)
        if not len(keys):
            return unknown(*reasons)
        # A real drain need not be one instant, so the search gets single dequeues instead.
        part = _WithoutDrains.of(record, keys)
        verdict = judge_by_specification(
            FifoQueue(),
            part.history(),
            phrases,
            time_s=self.time_limit_s,
            memory_mb=self.memory_mb,
        )
        anomalies = tuple(map(part.restore_operations, verdict.anomalies))
        return replace(verdict, anomalies=anomalies, reasons=(*verdict.reasons, *reasons))


def _has_drained_sets(history: History) -> bool:
    """Return whether a drain returned several elements as a set, which is stored as a dict."""
    results = map(history.result.value, np.flatnonzero(history.is_f("drain")).tolist())
    return any(isinstance(item, dict) and len(drained_elements(item)) > 1 for item in results)


def _find_final_empties(record: Record, evidence: Evidence) -> Integers:
    """Return the rows that certainly left a queue empty for good.

    During faults a queue may look empty while its messages wait for a crashed consumer. So in a run
    only results after the system had settled count, and in a recorded history only drains.
    """
    final = final_phase(evidence)
    if final is None:
        return record.found_empty_rows[record.history.is_f("drain")[record.found_empty_rows]]
    final_index, phase = final
    if phase.settled is False:
        return record.found_empty_rows[:0]
    is_final = record.history.invoke_index[record.found_empty_rows] > final_index
    return record.found_empty_rows[is_final]


def _verdict(
    model: str,
    violations_by_model: Mapping[str, Sequence[Anomaly]],
    totals: Balance,
    doubts: Sequence[str],
    *,
    is_checked_without_search: bool,
) -> Verdict:
    """Return the verdict for a model.

    violations_by_model: the anomalies that contradict each model but no weaker one.
    doubts: the reasons for an unknown verdict that the caller has found.
    is_checked_without_search: whether `check_order` covered the order of all queues.
    """
    required = MODELS[: MODELS.index(model) + 1]
    anomalies = tuple(item for name in required for item in violations_by_model[name])
    # For fifo-queue, a search has covered the queues that `check_order` could not decide.
    is_order_decided = (is_checked_without_search or model == _FIFO) and not doubts

    # Both lists are shown to the user, but only `reasons` make the verdict unknown.
    reasons = [*doubts]
    notes = list[str]()
    if totals.maybe_queued_count:
        # Only emptying a queue shows that no element is lost, so the weaker models stay undecided.
        # The order that fifo-queue demands can be checked without emptying the queue.
        text = (
            f"{totals.maybe_queued_count} acknowledged elements were never dequeued, but their "
            "queues are not known to have been emptied"
        )
        if model == _FIFO:
            notes.append(text)
        else:
            reasons.append(text)
    if totals.maybe_dequeued_count:
        notes.append(
            f"dequeues with an unknown outcome may have taken {totals.maybe_dequeued_count} "
            "missing elements. If the queue redelivers, add dequeue to `only_reads`"
        )
    return Verdict(
        status=decide_status(anomalies, is_in_doubt=bool(reasons)),
        anomalies=anomalies,
        reasons=() if anomalies else (*reasons, *notes),
        stats={
            "model": model,
            "holds": _find_strongest_model(violations_by_model, is_order_decided=is_order_decided),
            **totals.stats,
        },
    )


def _find_strongest_model(
    violations_by_model: Mapping[str, Sequence[Anomaly]], *, is_order_decided: bool
) -> str:
    if violations_by_model[_TOTAL]:
        return "none"
    if violations_by_model[_UNORDERED]:
        return _TOTAL
    if violations_by_model[_FIFO] or not is_order_decided:
        return _UNORDERED
    return _FIFO


@dataclass(frozen=True, slots=True)
class _Descriptions:
    """Describes violations, each with a few operations as proof."""

    record: Record
    phrases: Phrases

    def lost(self, totals: Balance) -> Iterator[Anomaly]:
        for item in totals.lost[:SHOWN]:
            added = self._operations(self.record.enqueued, item.elements[:SHOWN].tolist())
            emptied = self._last_empty(added[-1])
            text = (
                f"{self._names(item.elements)} went into {_queue(added[0])}, acknowledged, and "
                f"never came out, although {self.phrases.name(emptied)} left it empty"
            )
            if item.unknown_dequeue_count:
                text += f"; only {_unknown_dequeues(item.unknown_dequeue_count)} may have taken one"
            yield anomaly("lost-message", text, [*added, emptied])

    def unexpected_elements(self, totals: Balance) -> Iterator[Anomaly]:
        for element in totals.dequeued_despite_failure[:SHOWN].tolist():
            failed = self._operations(self.record.failed_enqueues, [element])[0]
            taken = self._operations(self.record.dequeued, [element])[0]
            text = f"{self._value(element)} came out of {_queue(taken)}, although "
            text += self.phrases.describe_failure(failed)
            yield anomaly("failed-write-observed", text, [failed, taken])
        for element in totals.dequeued_before_enqueue[:SHOWN].tolist():
            taken = self._operations(self.record.dequeued, [element])[0]
            added = self._operations(self.record.enqueued, [element])
            why = "before it was enqueued" if added else "but was never enqueued"
            text = f"{self._value(element)} came out of {_queue(taken)} {why}"
            yield anomaly("spurious-delivery", text, [taken, *added[:1]])

    def duplicates(self, totals: Balance) -> Iterator[Anomaly]:
        for element in totals.duplicated[:SHOWN].tolist():
            taken = self._operations(self.record.dequeued, [element])
            added = self._operations(self.record.enqueued, [element])
            by = [f"{self.phrases.name(item)}{self.phrases.at(item)}" for item in taken[:SHOWN]]
            text = (
                f"{self._value(element)} went into {_queue(taken[0])} "
                f"{count_text(len(added), 'time')} and came out {len(taken)} times: {listed(by)}"
            )
            yield anomaly("duplicate-delivery", text, [*added[:1], *taken[:SHOWN]])

    def violation(self, violation: Violation) -> Anomaly:
        wrong = self.record.history[violation.row]
        elements = [*violation.elements[:SHOWN]]
        added = self._operations(self.record.enqueued, elements)
        taken = self._operations(self.record.dequeued, elements)
        names = self._names(np.array(violation.elements))
        unknown_clause = ""
        if violation.unknown_dequeue_count:
            dequeues = _unknown_dequeues(violation.unknown_dequeue_count)
            unknown_clause = f", and only {dequeues} can have taken one"

        # Either another element overtook these, or the queue was found empty while it had them.
        if violation.overtaking_element is not None:
            text = (
                f"{self.phrases.name(wrong)} returned {self._value(violation.overtaking_element)}, "
                f"although {names} had been enqueued before it and not dequeued{unknown_clause}"
            )
            overtaking = self._operations(self.record.enqueued, [violation.overtaking_element])
            return anomaly("reordered-delivery", text, [*added, *overtaking, wrong, *taken])
        text = (
            f"{self.phrases.name(wrong)} found nothing{' more' if wrong.f == 'drain' else ''}, "
            f"although {names} {'were' if len(violation.elements) > 1 else 'was'} in the queue "
            f"all the time{unknown_clause}{'' if taken else '; it never came out'}"
        )
        return anomaly("false-empty" if taken else "lost-message", text, [*added, wrong, *taken])

    def _operations(self, events: Events, elements: Sequence[int]) -> list[Operation]:
        """Return the operations in `events`, such as the enqueues, that have these elements."""
        rows = events.row[np.isin(events.element, elements)]
        return [self.record.history[row] for row in np.unique(rows).tolist()]

    def _last_empty(self, added: Operation) -> Operation:
        """Return the last operation that found or left the queue of this enqueue empty."""
        history = self.record.history
        empty_rows = self.record.found_empty_rows
        queue_by_row = self.record.key
        row = int(np.searchsorted(history.invoke_index, added.invoke_index))
        is_same_queue = queue_by_row[empty_rows] == queue_by_row[row]
        return history[int(empty_rows[is_same_queue][-1])]

    def _value(self, element: int) -> str:
        return shown(self.record.look_up_value(element))

    def _names(self, elements: Integers) -> str:
        names = [self._value(element) for element in elements[:SHOWN].tolist()]
        more = len(elements) - len(names)
        return listed([*names, f"{more} more"] if more else names)


def _queue(operation: Operation) -> str:
    return "the queue" if operation.key is None else f"the queue {shown(operation.key)}"


def _unknown_dequeues(count: int) -> str:
    return f"{count_text(count, 'dequeue')} with an unknown outcome"


@dataclass(frozen=True, slots=True)
class _WithoutDrains:
    """Some queues of a record, with dequeues instead of drains.

    A drain during which nothing else began or ended becomes one dequeue after another, and a last
    one that finds nothing. A drain with an unknown outcome may have taken any number of elements at
    any later time: it becomes as many dequeues with an unknown outcome as there are elements that
    were never dequeued.

    For example, with a `stretch` of 8, a drain that began at index 5 and returned [a, b] becomes
    dequeues of a at the indexes 40 to 41, of b at 42 to 43, and of nothing at 44 to 45. Dividing by
    8 leads back to the drain.
    """

    record: Record
    rows: Integers
    remaining: Integers
    """By queue, how many elements were enqueued and never dequeued."""
    stretch: int
    """The factor by which times are multiplied, to make room for the dequeues of a drain."""

    @classmethod
    def of(cls, record: Record, keys: Integers) -> _WithoutDrains:
        added, taken = (
            np.bincount(record.key[events.row], minlength=record.key_limit)
            for events in (record.enqueued, record.dequeued)
        )
        remaining = np.maximum(added - taken, 0)
        largest_drain = int(np.bincount(record.dequeued.row, minlength=1).max())
        return cls(
            record=record,
            rows=np.flatnonzero(np.isin(record.key, keys)),
            remaining=remaining,
            # A drain becomes one dequeue for each element that it took, or for each remaining
            # element if its outcome is unknown. A dequeue needs up to two indexes, for its start
            # and its end. The 4 leaves room for the last dequeue, which finds nothing.
            stretch=2 * max(largest_drain, int(remaining[keys].max(initial=0))) + 4,
        )

    def history(self) -> History:
        return History.of(self._operations())

    def restore_operations(self, anomaly: Anomaly) -> Anomaly:
        """Return an anomaly of the rewritten history with the original operations instead."""
        original_begins = {item.invoke_index // self.stretch for item in anomaly.operations}
        rows = np.searchsorted(self.record.begin, sorted(original_begins))
        operations = tuple(self.record.history[row] for row in rows.tolist())

        # Drop the anomaly's `order`, which refers to the rewritten operations.
        return replace(anomaly, operations=operations, order=None)

    def _operations(self) -> Iterator[Operation]:
        record = self.record
        stretch = self.stretch
        new_processes = count(int(record.history.process.max()) + 1)
        for row in self.rows.tolist():
            operation = record.history[row]
            end = int(record.end[row])
            begin = int(record.begin[row]) * stretch
            operation = replace(
                operation, invoke_index=begin, complete_index=None if end == OPEN else end * stretch
            )
            if operation.f != "drain" or not operation.may_take_effect:
                yield operation
            elif operation.outcome is Outcome.INFO:
                for index in range(int(self.remaining[record.key[row]])):
                    invoke_index = begin + index
                    process = next(new_processes)
                    yield replace(
                        operation, f="dequeue", invoke_index=invoke_index, process=process
                    )
            else:
                for index, value in enumerate([*drained_elements(operation.result), None]):
                    invoke_index = begin + 2 * index
                    yield replace(
                        operation,
                        f="dequeue",
                        result=value,
                        invoke_index=invoke_index,
                        complete_index=invoke_index + 1,
                    )
