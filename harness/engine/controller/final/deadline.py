"""The time that the final phase gives a system to serve, and the pauses between its rounds.

The final phase repeats failing operations in *rounds*, until they work or the recovery bound has
passed. One late failure may be chance, so `MIN_ATTEMPTS` rounds must begin after the deadline.
"""

from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.engine.controller.final.settler import POLL_S

FIRST_PAUSE_S = 0.5
"""The pause before a round. It doubles, so that the history stays short."""


class Deadline:
    """One recovery bound, for operations that have just been tried for the first time."""

    def __init__(self, from_s: float, bound_s: float) -> None:
        self.at_s = from_s + bound_s
        self._longest_pause_s = max(FIRST_PAUSE_S, bound_s / 8)
        self._pause_s = FIRST_PAUSE_S
        self._late_rounds = 0

    @property
    def is_exhausted(self) -> bool:
        """Whether enough rounds began after the deadline to prove that it was missed."""
        return self._late_rounds >= MIN_ATTEMPTS

    def count_round(self, now_s: float) -> None:
        if now_s >= self.at_s:
            self._late_rounds += 1

    def take_pause_s(self, now_s: float, data_due_s: float) -> float:
        """Return the length of the next pause.

        Pauses shorten towards this deadline and towards the time at which missing data is due, so
        that a system that is just in time is seen to be.
        """
        usual_s = self._pause_s
        self._pause_s = min(2 * usual_s, self._longest_pause_s)

        deadlines_s = [at_s for at_s in (data_due_s, self.at_s) if at_s > now_s]
        left_s = min(deadlines_s, default=now_s) - now_s
        # Near a deadline, stop halving and wait until just after it. Once both deadlines have
        # passed, `left_s` is 0, and the rounds follow each other quickly.
        if left_s < 2 * POLL_S:
            return left_s + POLL_S
        return min(usual_s, left_s / 2)
