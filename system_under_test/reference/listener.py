"""Receives what a node pushes to a client over TCP, such as the messages of a subscription.

A *client core* is the logic of a client, without any I/O.

A client core that listens has a *standing request*: one that stays open while the node pushes data
for it. A thread keeps that request open, passes each push to the core, and passes the observations
that the core makes of it to the sink, which records them in the history.
"""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from splitbrain.core.client import (
    Answer,
    ListeningCore,
    NoReply,
    Observation,
    Request,
    Response,
    Sink,
    Unreachable,
)
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.connection import Connection, describe_error

CONNECT_S = 1.0
SEND_S = 1.0

Connect = Callable[[str, float], Connection]
"""Connects to a node by a deadline. Raises: OSError."""


class Listener:
    """Listens for one client core, in a thread that starts with the first standing request.

    lock: held whenever the core is called.
    failure: the exception that the core raised; the listener has then stopped, and the client's
        next operation raises it.
    """

    def __init__(
        self, core: ListeningCore, lock: threading.Lock, connect: Connect, sink: Sink
    ) -> None:
        self._core = core
        self._connect = connect
        self._sink = sink
        self._changed = threading.Condition(lock)
        # The standing request that the thread is serving, or is waiting to send.
        self._current: Request | None = None
        self._connection: Connection | None = None
        self._thread: threading.Thread | None = None
        self._closed = False
        self.failure: BaseException | None = None

    def update(self) -> None:
        """Make the thread switch to the core's standing request, if that has changed.

        Closing the old connection is enough: the thread then asks the core for the new request.
        """
        with self._changed:
            if self._closed or self._core.standing() is self._current:
                return
            self._disconnect()
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="listener", daemon=True)
                self._thread.start()

    def close(self) -> None:
        with self._changed:
            self._closed = True
            self._disconnect()

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.shut_down()  # which wakes the thread that reads from it
        self._changed.notify_all()

    def _is_wanted(self, request: Request) -> bool:
        """Return whether to keep a request open. The caller must hold the lock."""
        return not self._closed and self._core.standing() is request

    def _run(self) -> None:
        try:
            while (request := self._wait_for_request()) is not None:
                response = self._listen(request)
                observations: Sequence[Observation] = ()
                with self._changed:
                    if self._is_wanted(request):
                        observations = self._core.ended(response)
                    self._current = None
                for observation in observations:
                    self._sink(observation.f, observation.key, observation.value)
        except Exception as error:  # noqa: BLE001 - the next operation raises it
            self.failure = error

    def _wait_for_request(self) -> Request | None:
        """Wait for a standing request; return None once the listener is closed."""
        with self._changed:
            while not self._closed:
                request = self._core.standing()
                if request is None:
                    self._changed.wait()
                    continue

                # Wait for the delay of the request, during which the core may replace it.
                self._current = request
                begin_s = time.monotonic() + request.after_s
                while self._is_wanted(request):
                    left_s = begin_s - time.monotonic()
                    if left_s <= 0:
                        return request
                    self._changed.wait(left_s)
            return None

    def _listen(self, request: Request) -> Response:
        """Run a standing request until it ends."""
        node = request.node
        try:
            connection = self._connect(node, time.monotonic() + CONNECT_S)
        except OSError as error:
            return Unreachable(f"cannot connect to {node}: {describe_error(error)}")
        try:
            with self._changed:
                if not self._is_wanted(request):
                    return NoReply("hung up")
                self._connection = connection

            on_push = partial(self._handle_push, connection, request)
            return Answer(connection.listen(request.request, time.monotonic() + SEND_S, on_push))
        except (OSError, ValueError) as error:
            return NoReply(f"{node}: {describe_error(error)}")
        finally:
            with self._changed:
                self._connection = None
            connection.close()

    def _handle_push(
        self, connection: Connection, request: Request, body: Mapping[str, Value]
    ) -> None:
        """Pass a push to the core, record its observations, and send its acknowledgements."""
        with self._changed:
            if not self._is_wanted(request):
                return
            reactions = self._core.pushed(body)
        for reaction in reactions:
            if isinstance(reaction, Observation):
                self._sink(reaction.f, reaction.key, reaction.value)
            else:
                connection.send(reaction.request, time.monotonic() + SEND_S)
