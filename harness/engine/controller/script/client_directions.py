"""Tells a test's clients when to reconnect, and when to stay at their node.

The load soon notices that a restart has broken its connections. A test sends one operation, and
would take the broken connection for a failure of the system. So its client reconnects first.

It keeps its session, since a test may be about what a session reads after a restart. A client that
is not `Directable` cannot do that, and is replaced by a new one. No other connection is dropped,
because it may hold a lock.
"""

from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.core.client import Directions
from splitbrain.core.generator import Invocation
from splitbrain.core.journal import FaultState
from splitbrain.engine.controller.clients.event_interpreter import (
    EventInterpreter,
    LastUse,
    Request,
    Worker,
)
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.engine.controller.script.fault_steps import RESTARTING


@dataclass
class ClientDirections:
    """Sends a test's operations. follows_directions: whether its clients are `Directable`."""

    pacer: Pacer
    workers: EventInterpreter
    follows_directions: Callable[[], bool]

    def send(self, worker: Worker, operation: Invocation, *, stays: bool) -> Request:
        """Begin an operation with an idle worker."""
        last_uses, events = self.workers.steering.last_uses, self.pacer.scheduler.events
        directions = Directions.STAY if stays else Directions.NONE
        if (last := last_uses.get(worker.number)) is not None:
            has_stayed = Directions.STAY in last.request.directions
            if has_stayed != stays or self._has_server_restarted(worker, last):
                directions |= Directions.RECONNECT
        if Directions.RECONNECT in directions and not self.follows_directions():
            self.workers.renew_client(worker)

        request = self.workers.send(worker, operation, directions)
        last_uses[worker.number] = LastUse(request, events, len(events))
        return request

    def _has_server_restarted(self, worker: Worker, last: LastUse) -> bool:
        """Return whether a client's node, or the one that last served it, has restarted since."""
        completion = last.request.completion
        servers = {worker.node, completion.served_by if completion else None}
        events = [*last.events[last.event_count :]]
        if last.events is not self.pacer.scheduler.events:  # `finish()` has begun a new phase
            events += self.pacer.scheduler.events
        return any(
            not servers.isdisjoint(event.effects.get(effect.value, ()))
            for event in events
            if event.effects and event.state != FaultState.INJECTING
            for effect in RESTARTING
        )
