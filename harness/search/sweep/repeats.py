"""Decides how often a trial is tried, and what its tries add up to.

A failure is repeated, to learn its rate. A wrong value counts even if it comes only once. A timeout
that some tries do not have is either a race in the system or a slow machine. It counts if it comes
twice while the machine has room, and is otherwise flaky, which is no pass. So is a failure that
only a used cluster has, since its cause may be left over from another trial.
"""

from collections import Counter, deque
from collections.abc import Sequence

from splitbrain.engine.store.sweep_file import Outcome, Try

TRIES_OF_FAILURE = 3
MOST_TRIES_OF_RARE_FAILURE = 6
MOST_MISSES = 3
"""How many tries of a trial may miss their point, or be unknown."""
_MISSES = (Outcome.UNKNOWN, Outcome.NOT_REACHED)


class TrialQueue:
    """The tries that are yet to begin, each as the index of its trial."""

    def __init__(self, order: Sequence[int]) -> None:
        self.waiting = deque(order)
        self._open_tries = Counter(self.waiting)
        self._put_off: list[int] = []
        self._has_news = False

    def end_try(self, index: int, tries: Sequence[Try]) -> bool:
        """Add the further tries that a trial needs. Return whether it is over."""
        self._has_news = True
        self._open_tries[index] -= 1
        if self._open_tries[index] == 0:
            self._open_tries[index] = count_further_tries(tries)
            self.waiting.extendleft([index] * self._open_tries[index])
        return self._open_tries[index] == 0

    def put_off(self, index: int) -> None:
        self._put_off.append(index)

    def resume(self, *, is_idle: bool) -> None:
        """Let the tries that were put off wait again, if no other does and one has ended."""
        if self._put_off and not self.waiting and (self._has_news or is_idle):
            self.waiting.extend(sorted(self._put_off))
            self._put_off, self._has_news = [], False

    def list_open(self) -> list[int]:
        return [*+self._open_tries]


def count_further_tries(tries: Sequence[Try]) -> int:
    """Return how many more tries should begin now, when none is running."""
    judged = [it for it in tries if it.outcome not in _MISSES]
    if len(tries) - len(judged) >= MOST_MISSES or any(it.is_final for it in tries):
        return 0
    if not judged:
        return 1
    if all(it.outcome is not Outcome.FAILED for it in judged):
        return 0
    is_rare = add_up(tries) is Outcome.FLAKY and len(judged) >= TRIES_OF_FAILURE
    return max(0, (MOST_TRIES_OF_RARE_FAILURE if is_rare else TRIES_OF_FAILURE) - len(judged))


def add_up(tries: Sequence[Try]) -> Outcome:
    """Return the outcome of a trial."""
    judged = [it for it in tries if it.outcome not in _MISSES]
    if failures := [it for it in judged if it.outcome is Outcome.FAILED]:
        on_new = [it for it in failures if not it.is_on_used_cluster]
        is_proved = on_new and (
            len(failures) == len(judged)
            or any(it.is_certain for it in on_new)
            or sum(not it.was_overloaded for it in on_new) > 1
        )
        return Outcome.FAILED if is_proved else Outcome.FLAKY
    if judged:
        return judged[-1].outcome
    outcomes = {it.outcome for it in tries}
    return next((outcome for outcome in _MISSES if outcome in outcomes), Outcome.NOT_TRIED)
