"""Listening in virtual time: keeps a client core's standing request open, and records pushes.

A client core is a client without I/O, for the simulator. Its *standing request* is one that the
server answers again and again, like a watch in etcd. Each such answer is a *push*.
"""

from collections.abc import Callable

from splitbrain.core.client import ListeningCore, Observation, Pushed, Request, Response
from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.simulated import SimulatedCluster


class VirtualListener:
    """Listens for one client core.

    record: journals an observation.
    limit_ns: time limit for a request that is sent in reply to a push.
    failure: exception that escaped the core; listening ends, and the next operation reports it.
    """

    def __init__(
        self,
        core: ListeningCore,
        world: SimulatedCluster,
        *,
        sender: str,
        record: Callable[[Observation], None],
        limit_ns: int,
    ) -> None:
        self._core = core
        self._world = world
        self._sender = sender
        self._record = record
        self._limit_ns = limit_ns
        self._open_request: Request | None = None
        self._cancel: Callable[[], None] = _do_nothing
        self._generation = 0
        """Grows whenever a request is closed, so that late responses to it are ignored."""
        self.failure: BaseException | None = None

    def refresh_request(self) -> None:
        """Ask the core for its standing request, and replace the open request if it differs."""
        if self.failure is not None:
            return
        try:
            wanted = self._core.standing()
        except ERRORS_AND_EXITS as error:
            self._fail(error)
            return
        if wanted is self._open_request:
            return

        self.close()
        self._open_request = wanted
        if wanted is not None:
            generation = self._generation

            def receive(response: Response | Pushed) -> None:
                if generation == self._generation:
                    self._receive(response)

            self._cancel = self._world.listen(self._sender, wanted, receive)

    def close(self) -> None:
        self._generation += 1
        self._cancel()
        self._cancel = _do_nothing
        self._open_request = None

    def _receive(self, response: Response | Pushed) -> None:
        try:
            if isinstance(response, Pushed):
                self._handle_push(response)
                return

            # Any other response ends the standing request, so there is nothing left to cancel.
            self._cancel = _do_nothing
            self._open_request = None
            for observation in self._core.ended(response):
                self._record(observation)
        except ERRORS_AND_EXITS as error:
            self._fail(error)
        else:
            self.refresh_request()

    def _handle_push(self, pushed: Pushed) -> None:
        """Pass a push to the core, which reacts with observations to record or requests to send."""
        for reaction in self._core.pushed(pushed.body):
            if isinstance(reaction, Observation):
                self._record(reaction)
            else:
                deadline_ns = self._world.now_ns + self._limit_ns
                self._world.ask(self._sender, reaction, deadline_ns, _ignore)

    def _fail(self, error: BaseException) -> None:
        self.failure = error
        self.close()


def _do_nothing() -> None:
    """Do nothing: there is no request to close."""


def _ignore(response: Response) -> None:
    """Ignore a response."""
