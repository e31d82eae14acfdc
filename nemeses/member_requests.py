"""Sends the requests of a membership fault to the system, and repeats them until they work.

A *wish* is "add", "remove", or "transfer" (make a node the leader). A system may refuse a request,
or accept it and then lose it with its leader. So each *step* of `MemberChanges` asks for the
members anew, and requests one change that is still missing. `repeat_transfer` is for a transfer
whose end nobody waits for.

On real nodes, a thread sleeps between the steps. The simulator has no threads, and its time is
*virtual*. Only there is `testbed.later(delay_s, function)` set, which schedules the next step.
"""

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from splitbrain.core.facets import Testbed
from splitbrain.nemeses.shared.node_fault import require_facet

logger = logging.getLogger(__name__)

STEP_S = 0.1
"""The pause between two requests."""
UNAVAILABLE_REASON = "this system cannot change its members"
PATIENCE_S = 15.0
"""In virtual time, how long the remaining changes are retried."""
ATTEMPT_S = 2.5
"""How long `request_all` sends requests before other membership faults may send theirs."""


def repeat_transfer(testbed: Testbed, node: str) -> Iterator[float]:
    """Request a transfer of leadership until it is accepted; yield the pauses for `Repetition`."""
    members = require_facet(testbed.members, UNAVAILABLE_REASON)
    while True:
        try:
            if members.change("transfer", node) is None:
                return
        except Exception as error:  # noqa: BLE001 - the system's own code, called during a fault
            logger.debug("the transfer of leadership to %s failed: %s", node, error)
        yield STEP_S


class _StepOutcome(Enum):
    """The result of one step: nothing is left to do, or a request was accepted or refused."""

    DONE = auto()
    ACCEPTED = auto()
    REFUSED = auto()


@dataclass(slots=True)
class MemberChanges:
    """Sends the requests that fulfil a wish, for one node after the other."""

    testbed: Testbed
    wish: str
    list_nodes: Callable[[], tuple[str, ...]]
    """Returns the nodes concerned now, as faults may start or end before all changes are done."""
    reason: str = "no node answers"
    """Why the work is not done."""
    steps: int = 0
    has_requested: bool = False

    def request_next(self) -> bool:
        """Send at most one request, and return whether the fault counts as injected.

        On real nodes, all changes must be done for that. In virtual time one accepted request is
        enough, and timers send the remaining ones.
        """
        outcome = self._step()
        if self.testbed.later is not None and outcome is _StepOutcome.ACCEPTED:
            self.testbed.later(STEP_S, self._step_in_virtual_time)
            return True
        return outcome is _StepOutcome.DONE

    def request_all(self) -> bool:
        """Send requests for up to `ATTEMPT_S`, and return whether all changes are done.

        In virtual time, timers send the requests, and the result is True at once.
        """
        if self.testbed.later is not None:
            self._step_in_virtual_time()
            return True
        until_s = time.monotonic() + ATTEMPT_S
        while self._step() is not _StepOutcome.DONE:
            if time.monotonic() >= until_s:
                return False
            time.sleep(STEP_S)
        return True

    def _step_in_virtual_time(self) -> None:
        assert self.testbed.later is not None
        if self._step() is not _StepOutcome.DONE and self.steps * STEP_S <= PATIENCE_S:
            self.testbed.later(STEP_S, self._step_in_virtual_time)

    def _step(self) -> _StepOutcome:
        """Request the next change. An empty list of members means that no node has answered."""
        self.steps += 1
        members = require_facet(self.testbed.members, UNAVAILABLE_REASON)
        current_members = members.current()
        nodes = self.list_nodes()
        if not nodes:
            return _StepOutcome.DONE

        unchanged = self._list_unchanged_nodes(current_members, nodes)
        if not unchanged:
            return _StepOutcome.DONE if current_members else _StepOutcome.REFUSED

        self.has_requested = True
        refusal = members.change(self.wish, unchanged[0])
        self.reason = refusal or f"{self.wish} {unchanged[0]} is not through"
        return _StepOutcome.ACCEPTED if refusal is None else _StepOutcome.REFUSED

    def _list_unchanged_nodes(self, current: Sequence[str], nodes: Sequence[str]) -> list[str]:
        """Return the nodes that still need a change, as far as that is known."""
        if self.wish == "transfer":
            new_leader = nodes[0]
            return [] if self._is_known_leader(new_leader) else [new_leader]
        if not current:
            return list(nodes)
        if self.wish == "add":
            return [node for node in nodes if node not in current]
        return [node for node in nodes if node in current]

    def _is_known_leader(self, node: str) -> bool:
        # A transfer can be confirmed only if the system itself names its leader, through
        # `primaries`. If `hub` is set, the leader is merely guessed from network traffic.
        if self.testbed.hub or not self.testbed.primaries:
            return False
        leaders = self.testbed.primaries()  # the most recent one comes first
        return leaders[:1] == (node,)
