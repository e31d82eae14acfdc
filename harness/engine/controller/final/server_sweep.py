"""Completes a round of final reads behind a load balancer, so that each server has answered.

We cannot choose the server. So the keys are read again with new connections, and in another order
each time, because a round robin could otherwise send each key to the same server for ever.

An *attempt* reads the keys again that some server has not answered yet. It is *fruitless* if no
fewer answers are missing afterwards. The sweep gives up only when `FRUITLESS_ATTEMPTS` in a row
were fruitless, and a whole recovery bound has passed without progress.
"""

import random
from collections.abc import Sequence

from splitbrain.analysis.recovery.balancing import PartlyReadKey, find_partly_read_keys
from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.progress import Progress
from splitbrain.core.value import Value

FRUITLESS_ATTEMPTS = 30
"""Chance alone hardly ever misses a server in so many attempts in a row."""
SAMPLED_KEYS = 25
"""After a fruitless attempt, so many keys are enough to see whether the server is back."""
FIRST_PAUSE_S = 0.002
"""The pause doubles after each fruitless attempt: the server may still fail its health checks."""


class ServerSweep:
    """The further attempts for one round of reads, which lasted from `from_ns` to `until_ns`.

    As long as `needs_attempt` returns True, the caller waits for `pause_s` and then reads the keys
    from `choose_keys`. Afterwards, `unread_servers` names the servers that still owe an answer.

    bound_s: the recovery bound.
    """

    def __init__(self, from_ns: int, until_ns: int, bound_s: float) -> None:
        self._from_ns = from_ns
        self._until_ns = until_ns
        self._longest_pause_s = bound_s / (FRUITLESS_ATTEMPTS / 2)
        self._progress = Progress(patience_s=bound_s)
        """Remembers the lowest number of missing answers, and when it was reached."""
        self._order = random.Random(0)
        self._partly_read: Sequence[PartlyReadKey] = ()
        self._fruitless_attempts = 0

    @property
    def unread_servers(self) -> tuple[str, ...]:
        servers = {server for key in self._partly_read for server in key.unread_servers}
        return tuple(sorted(servers))

    @property
    def pause_s(self) -> float:
        return min(FIRST_PAUSE_S * 2.0**self._fruitless_attempts, self._longest_pause_s)

    def needs_attempt(self, service: Service, now_s: float) -> bool:
        """Look at the reads so far; return whether a server is unread and may still answer.

        Call it once before each attempt, since it also counts the fruitless ones.

        service: the operations of the run so far.
        """
        self._partly_read = find_partly_read_keys(service, self._from_ns, self._until_ns)
        missing_answers = sum(len(key.unread_servers) for key in self._partly_read)
        if not missing_answers:
            return False

        are_fewer_missing = self._progress.note_missing(missing_answers, now_s)
        if are_fewer_missing:
            self._fruitless_attempts = 0
        else:
            self._fruitless_attempts += 1

        has_progressed_within_bound = self._progress.is_draining(now_s)
        return self._fruitless_attempts < FRUITLESS_ATTEMPTS or has_progressed_within_bound

    def choose_keys(self) -> Sequence[Value]:
        """Return the keys of the next attempt."""
        keys = [partly_read.key for partly_read in self._partly_read]
        self._order.shuffle(keys)
        return keys[:SAMPLED_KEYS] if self._fruitless_attempts else keys
