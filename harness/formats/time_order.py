"""Merges the logs of several clients into one history, ordered by the times of their events."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.core.arrays import invert_order
from splitbrain.core.columns import Booleans, Integers, concatenate_tables, order_by
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history import OPEN, History

CONCATENATED_LOGS_NOTE = (
    "the file joins the logs of several clients: their events are ordered by time"
)
"""The note about such a history in the report."""

# The ranks of events that have the same time; see `_Events.in_order`.
_FIRST = 0
_BETWEEN = 1
_LAST = 2


class CoarseTimesError(MalformedHistoryError):
    """The times of a history do not order its events."""


def looks_like_concatenated_logs(history: History) -> bool:
    """Return whether the file of a history seems to consist of the logs of several clients.

    In such a file (`cat client-*.jsonl`) time goes back where the next log begins, and no process
    is in two logs. In all other files the order of the lines counts.
    """
    if not _has_times(history) or _is_in_time_order(history):
        return False
    events = _Events.of(history)
    order = order_by((events.position,))
    time = events.time[order]
    process = events.process[order]

    # Number the supposed logs: a new one begins wherever time goes back.
    goes_back = np.diff(time) < 0
    log_numbers = np.concatenate([[0], np.cumsum(goes_back)])
    return bool(goes_back.any()) and not _differs_within_group(log_numbers, groups=process)


def _differs_within_group(values: Integers, groups: Integers) -> bool:
    """Return whether two items of the same group have different values."""
    order = np.argsort(groups, kind="stable")
    is_same_group = np.diff(groups[order]) == 0
    is_other_value = np.diff(values[order]) != 0
    return bool((is_same_group & is_other_value).any())


def merge_logs(histories: Sequence[History], *, renumber: bool = False) -> History | None:
    """Merge the logs of several clients into one history, by the times of their events.

    With `renumber`, the processes get new numbers, so that process 0 of one log differs from
    process 0 of another. Without it, return None if two logs share a process number or an event has
    no time, because the logs are then taken for separate histories.

    Raises: MalformedHistoryError as `in_time_order` does, and, with `renumber`, for missing times.
    """
    if not all(map(_has_times, histories)):
        if renumber:
            message = "several files are one history only where each event has its `time`"
            raise MalformedHistoryError(message)
        return None
    if renumber:
        histories = _renumber_processes(histories)
    numbers = np.concatenate([np.unique(history.process) for history in histories])
    if len(np.unique(numbers)) < len(numbers):
        return None
    try:
        return in_time_order(concatenate_tables(histories))
    except CoarseTimesError as error:
        raise CoarseTimesError(f"{error}, or check each file alone with --no-merge") from error


def in_time_order(history: History) -> History:
    """Return a history with its events ordered by time.

    If a completion and an invocation of two processes have the same time, the operations count as
    concurrent.
    Raises: CoarseTimesError if the times are too coarse for that.
    """
    events = _Events.of(history)
    order = events.in_order()
    new_indexes = invert_order(order) + 1
    complete_index = np.full(len(history), OPEN)
    complete_index[events.row[events.is_completion]] = new_indexes[events.is_completion]
    # The first events are the invocations, one for each row.
    invoke_index = new_indexes[: len(history)]
    reindexed = replace(history, invoke_index=invoke_index, complete_index=complete_index)
    ordered = reindexed.take(np.argsort(invoke_index))
    ordered.validate()
    return ordered


def _has_times(history: History) -> bool:
    """Return whether all events have a time.

    A missing start time is stored as 0. Only the first operation may really have started at 0.
    """
    completed = history.complete_index != OPEN
    has_starts = bool((history.start_ns[1:] != 0).all())
    return bool(len(history) and has_starts and history.end_ns.present[completed].all())


def _is_in_time_order(history: History) -> bool:
    """Return True if time never goes back from one event to the next.

    This quick test saves `looks_like_concatenated_logs` from sorting. An index that no event has
    gets the time 0, so the result may be False for an ordered history.
    `looks_like_concatenated_logs` then does the full test.
    """
    completed = history.complete_index != OPEN
    complete_index = history.complete_index[completed]
    time_by_index = np.zeros(
        max(int(history.invoke_index[-1]), int(complete_index.max(initial=0))) + 1, np.int64
    )
    time_by_index[history.invoke_index] = history.start_ns
    time_by_index[complete_index] = history.end_ns.items[completed]
    return bool((time_by_index[1:] >= time_by_index[:-1]).all())


def _renumber_processes(histories: Sequence[History]) -> Sequence[History]:
    renumbered = []
    first = 0
    for history in histories:
        _, number = np.unique(history.process, return_inverse=True)
        process = (first + number).astype(np.int64)
        renumbered.append(replace(history, process=process, session=process))
        first = int(process.max()) + 1
    return renumbered


@dataclass(frozen=True, slots=True, kw_only=True)
class _Events:
    """The invocations of a history, row by row, followed by its completions."""

    time: Integers
    process: Integers
    position: Integers
    """The order in which they were read."""
    row: Integers
    """The row of the event's operation in the history."""
    is_completion: Booleans

    @classmethod
    def of(cls, history: History) -> _Events:
        completed = np.flatnonzero(history.complete_index != OPEN)
        end = np.maximum(history.end_ns.items[completed], history.start_ns[completed])
        count = len(history) + len(completed)
        return cls(
            time=np.concatenate([history.start_ns, end]),
            process=np.concatenate([history.process, history.process[completed]]),
            position=np.concatenate([history.invoke_index, history.complete_index[completed]]),
            row=np.concatenate([np.arange(len(history)), completed]),
            is_completion=np.arange(count) >= len(history),
        )

    def in_order(self) -> Integers:
        """Return the order of the events by time.

        At equal times, invocations rank `_FIRST` and completions `_LAST`, so that their operations
        overlap. But if a process ends one operation and begins the next at the same time, these two
        events must keep their order. Both rank `_BETWEEN`.
        """
        by_process = np.lexsort((self.position, self.process))
        time = self.time[by_process]
        process = self.process[by_process]
        is_completion = self.is_completion[by_process]

        # Find consecutive events of one process with the same time. They must keep their order.
        is_tied = (np.diff(time) == 0) & (np.diff(process) == 0)
        ties_with_previous = np.concatenate([[False], is_tied])
        ties_with_next = np.concatenate([is_tied, [False]])
        rank = np.full(len(by_process), _BETWEEN)
        rank[~is_completion & ~ties_with_previous] = _FIRST
        rank[is_completion & ~ties_with_next] = _LAST

        # If two processes have such events at one time, any order would claim that an operation of
        # one preceded an operation of the other, which the times do not show.
        is_between = rank == _BETWEEN
        if _differs_within_group(process[is_between], groups=time[is_between]):
            raise CoarseTimesError(
                "the times are too coarse to order the events: several processes end one operation "
                "and begin the next at the same time; record nanoseconds"
            )

        # Sort by time, then by rank, then by position: `lexsort` takes its main key last.
        by_time: Integers = by_process[np.lexsort((self.position[by_process], rank, time))]
        return by_time
