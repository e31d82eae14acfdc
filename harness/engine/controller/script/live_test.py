"""Receives the steps of a running test, and sends the answers back.

The test and its run talk through a Unix socket. Each step, such as a fault or a wait, arrives as a
`Call`, to which the run replies with an `Answer`.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from contextvars import ContextVar
from pathlib import Path

import msgspec

from splitbrain.core.operating import SpecChanges
from splitbrain.core.script import Answer, Call, ClusterDescription
from splitbrain.core.spec_changes import encode_spec
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.script.channel import Channel
from splitbrain.util.concealed import learn_inputs
from splitbrain.util.masking import get_secrets
from splitbrain.util.own_folder import OwnFolder

SOCKET = "socket"
SCRIPT = "script.json"
"""The two files in the folder that a test shares with its run. The script has no steps yet."""

_CURRENT: ContextVar[LiveTest | None] = ContextVar("live_test", default=None)


class LiveTest:
    """The `CallSource` at the run's end of the channel."""

    is_live = True

    def __init__(self, folder: Path) -> None:
        self.is_awaiting_call = False
        """Whether the run is waiting in `next_call` for the test's next step."""
        self.folder: Path | None = folder
        self._socket_path = folder / SOCKET
        self._channel: Channel | None = None
        self._lock = threading.Lock()

    def configure(self, specs: Specs) -> SpecChanges:
        self._connect().send({node: [*map(encode_spec, specs[node])] for node in specs})
        self.is_awaiting_call = True
        try:
            message = self._connect().receive(None)
        finally:
            self.is_awaiting_call = False
        assert message is not None
        return msgspec.json.decode(message, type=SpecChanges)

    def begin(self, cluster: ClusterDescription) -> None:
        self._connect().send(msgspec.structs.replace(cluster, secrets=tuple(get_secrets())))

    def next_call(self, timeout_s: float | None) -> Call | None:
        self.is_awaiting_call = timeout_s != 0
        try:
            message = self._connect().receive(timeout_s)
        finally:
            self.is_awaiting_call = False
        if message is None:
            return None
        call = msgspec.json.decode(message, type=Call)
        learn_inputs(msgspec.to_builtins(call.step))
        return call

    def answer(self, answer: Answer) -> None:
        self._connect().send(answer)

    def is_gone(self) -> bool:
        """Return whether the test was interrupted or killed. Any thread may ask."""
        try:
            return self._connect().is_abandoned()
        except EOFError:
            return True

    def close(self) -> None:
        if self._channel is not None:
            self._channel.close()

    def _connect(self) -> Channel:
        """Return the channel to the test. Raises: EOFError if the test cannot be reached.

        The connection is opened at its first use. Before that, this process may restart itself with
        `exec`, which would close the socket.
        """
        with self._lock:
            if self._channel is None:
                connection = socket.socket(socket.AF_UNIX)
                try:
                    connection.connect(str(self._socket_path))
                    # If the test is gone, another user may have made a folder of that name.
                    OwnFolder(self._socket_path.parent).close()
                except OSError as error:
                    connection.close()
                    raise EOFError from error
                self._channel = Channel(connection)
            return self._channel


@contextmanager
def follow_test(folder: Path) -> Iterator[LiveTest]:
    """Let the run that this thread prepares take its steps from the test that owns a folder."""
    with closing(LiveTest(folder)) as test, _CURRENT.set(test):
        yield test


def get_live_test() -> LiveTest | None:
    """Return the test of `follow_test`, if there is one."""
    return _CURRENT.get()
