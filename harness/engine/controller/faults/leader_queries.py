"""Asks a system for its leaders without waiting for nodes that are paused or slow.

The problem: a paused node blocks a query until its timeout, and the caller cannot wait that long.
Yet all queries may be that slow, so late answers must count. And a late answer may name a leader
that has been replaced since.

The method: callers poll. Each poll sends a new query while earlier ones may still be pending, and
takes the answer to the newest one, also if it has arrived since the last poll. An answer is out of
date, and is dropped, if:

- a query that was sent later has been answered;
- a poll has returned leaders since it was sent, since the caller may have hit those;
- it has waited longer than `FRESH_S` for a poll.
"""

import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field

from splitbrain.engine.controller.background import in_background
from splitbrain.util.own_polls import call_as_own_poll

ANSWER_S = 0.5
"""How long one poll waits for an answer."""
FRESH_S = 1.0
MAX_PENDING_QUERIES = 4


@dataclass(slots=True)
class _Query:
    answer: Future[tuple[str, ...]]
    answered_s: float | None = None
    is_outdated: bool = False


@dataclass(slots=True)
class LeaderQueries:
    """Polls a system for its leaders."""

    query: Callable[[], tuple[str, ...]]
    """The system's own query for its leaders."""
    _sent: list[_Query] = field(default_factory=list)
    """The oldest first."""

    def __call__(self) -> tuple[str, ...]:
        """Return the current leaders, or none if no answer names one in time.

        Raises: whatever a query raises during this poll.
        """
        self._sent = [query for query in self._sent if not _is_spent(query)]
        if sum(not query.answer.done() for query in self._sent) < MAX_PENDING_QUERIES:
            self._send()

        deadline_s = time.monotonic() + ANSWER_S
        while awaited := [query for query in self._sent if not query.is_outdated]:
            timeout_s = max(0.0, deadline_s - time.monotonic())
            answered, _ = wait([query.answer for query in awaited], timeout_s, FIRST_COMPLETED)
            if not answered:
                break
            newest = max(at for at, query in enumerate(awaited) if query.answer in answered)
            leaders = awaited[newest].answer.result()
            for query in awaited if leaders else awaited[: newest + 1]:
                query.is_outdated = True
            if leaders:
                return leaders
        return ()

    def _send(self) -> None:
        query = _Query(in_background(lambda: call_as_own_poll(self.query), "leader query"))

        def note_time(_answer: object) -> None:
            query.answered_s = time.monotonic()

        query.answer.add_done_callback(note_time)
        self._sent.append(query)


def _is_spent(query: _Query) -> bool:
    """Return whether a query has ended, and has nothing to tell a poll that begins now."""
    if not query.answer.done():
        return False
    is_old = query.answered_s is not None and time.monotonic() > query.answered_s + FRESH_S
    return is_old or query.is_outdated or query.answer.exception() is not None
