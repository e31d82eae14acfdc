"""Asks a system now and then who leads, and records each change in the journal.

No accusation rests on the answers, so asking must cost the run next to nothing: it never waits for
an answer, has one query open at a time, and asks more rarely if the system's query is slow.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from math import inf

from splitbrain.core.journal import Note
from splitbrain.core.leader_notes import leader_note
from splitbrain.engine.controller.background import in_background

LEAST_PAUSE_NS = 400_000_000
PAUSE_FACTOR = 20
"""The pause between queries as a multiple of the quickest one. Slower ones waited for a timeout."""


@dataclass(slots=True)
class LeaderWatch:
    """Follows the leaders of one run."""

    query: Callable[[], Sequence[str]]
    append: Callable[[Note], None]
    now_ns: Callable[[], int]
    _open: Future[tuple[frozenset[str], int]] | None = None
    """The query in progress. Its result is the leaders and the time of the answer."""
    _asked_ns: int = 0
    _confirmed_ns: int | None = None
    """When the last query began that was answered."""
    _next_query_ns: float = -inf
    _quickest_ns: float = inf
    _leaders: frozenset[str] = frozenset()

    def poll(self) -> None:
        """Record an answer that has come, and ask again if that is due."""
        if self._open is not None and self._open.done():
            self._record_answer(self._open)
            self._open = None
        if self._open is None and self.now_ns() >= self._next_query_ns:
            self._asked_ns = self.now_ns()
            self._open = in_background(self._ask, "leader watch")

    def _ask(self) -> tuple[frozenset[str], int]:
        return frozenset(map(str, self.query())), self.now_ns()

    def _record_answer(self, query: Future[tuple[frozenset[str], int]]) -> None:
        if query.exception() is not None:  # the system's own code, asked during a fault
            self._next_query_ns = self.now_ns() + LEAST_PAUSE_NS
            return

        leaders, answered_ns = query.result()
        self._quickest_ns = min(self._quickest_ns, answered_ns - self._asked_ns)
        self._next_query_ns = self._asked_ns + max(LEAST_PAUSE_NS, PAUSE_FACTOR * self._quickest_ns)

        if leaders != self._leaders:
            self._leaders = leaders
            self.append(leader_note(leaders, answered_ns, self._confirmed_ns))
        self._confirmed_ns = self._asked_ns
