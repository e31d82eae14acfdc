"""Gives up the agent of a node that does not answer, so that the run can end.

Each command has a time limit, but healing tries each fault several times, and more commands follow.
One stuck agent would make a run wait for the sum of all these limits.

During the load that does no harm: the load ends by its own clock, and a fault may be what keeps the
node silent. Afterwards one timeout is forgiven, since the next command starts a new agent. At the
second, or at the first in a run that was stopped, the run fails, and all further commands to that
node fail at once. The other nodes are healed as usual. This one is healed when the hosts are taken
down, or by its watchdog when the lease ends.
"""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from splitbrain.core.errors import HarnessError, RemoteError

SILENT_S = 30.0
"""A command that fails after this long counts as unanswered. Commands with a shorter time limit are
optional, and a busy node may miss that limit."""


@dataclass(slots=True, kw_only=True)
class StuckAgents:
    """Watches the commands of one run, from any thread."""

    is_loading: Callable[[], bool]
    is_stopped: Callable[[], bool]
    say: Callable[[str], None]
    fail: Callable[[HarnessError], None]
    clock: Callable[[], float] = time.monotonic
    _given_up: dict[str, str] = field(default_factory=dict)
    """The reason, by node."""
    _forgiven_s: float = math.inf
    """When the one forgiven timeout came; infinity until then. Only a command that begins after it
    counts as a second timeout."""
    _is_closed: bool = False

    @contextmanager
    def watching(self, node: str, command: str) -> Iterator[None]:
        """Watch the wait for an answer. Raises: RemoteError if the node was given up."""
        if node in self._given_up and not self._is_closed:
            raise RemoteError(node, (command,), reason=self._given_up[node])

        began_s = self.clock()
        try:
            yield
        except RemoteError:
            if self.clock() - began_s >= SILENT_S:
                self._handle_timeout(node, command, began_s)
            raise

    def _handle_timeout(self, node: str, command: str, began_s: float) -> None:
        if self._is_closed or node in self._given_up:
            return
        self.say(f"{node}: the agent has not answered `{command}` before the timeout")
        if self.is_stopped() or began_s >= self._forgiven_s:
            reason = f"the agent is stuck: it did not answer `{command}`"
            self._given_up[node] = reason
            self.fail(HarnessError(f"{node}: {reason}"))
        elif not self.is_loading():
            self._forgiven_s = min(self._forgiven_s, self.clock())

    def close(self) -> None:
        """Let all commands through again: taking the hosts down is the last attempt to heal."""
        self._is_closed = True
