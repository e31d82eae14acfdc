"""The calls with which a test records its messages, and injects a fault at one of them."""

import math
import time
from dataclasses import dataclass, field
from typing import Literal, Unpack, overload

import msgspec
from msgspec import structs

from splitbrain.core.facets import CLIENTS
from splitbrain.core.operating import AskHit, EndRecording, RecordMessages
from splitbrain.core.tcp_messages import HitSoFar, Message, Recording
from splitbrain.pytest_plugin.steps import fault_parameters as parameters
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.faults import ActiveFault, ArmedFault, FaultCalls
from splitbrain.pytest_plugin.steps.line_history import LineHistory

__tracebackhide__ = True

DOWN_S = 0.3
"""How long killed daemons stay down by default, about as under a service manager."""


@dataclass(slots=True, eq=False)
class MessageFault(ArmedFault):
    """A fault that waits for its message."""

    def peek(self) -> HitSoFar | None:
        """Return what it has hit so far, without waiting."""
        return self._ask(disarms=False)

    def disarm(self) -> HitSoFar | None:
        """End it, and return what it has hit. Killed daemons are ready again by then."""
        hit = self._ask(disarms=True)
        self.heal()
        return hit

    def _ask(self, *, disarms: bool) -> HitSoFar | None:
        self.proof = self._connection.take(AskHit(self.id, disarms)).value
        return msgspec.convert(self.proof, HitSoFar | None)


@dataclass(slots=True, eq=False)
class MessageRecorder:
    """Records the messages on all connections to nodes, until `stop`."""

    _connection: Connection = field(repr=False)
    _id: int
    _lines: LineHistory = field(default_factory=LineHistory, repr=False)
    _spared_ns: float = math.inf

    def spare_clients(self) -> None:
        """Leave out the later messages of the clients. Those between nodes are still recorded."""
        self._spared_ns = min(self._spared_ns, time.monotonic_ns())

    def stop(self) -> Recording:
        self._lines.stop()
        recording = msgspec.convert(self._connection.take(EndRecording(self._id)).value, Recording)
        messages = [
            self._add_line(message) if message.client == CLIENTS else message
            for message in recording.messages
            if message.client != CLIENTS or message.at_ns <= self._spared_ns
        ]
        return structs.replace(recording, messages=tuple(messages))

    def _add_line(self, message: Message) -> Message:
        line = self._lines.find(message.at_ns - message.error_ns, message.at_ns + message.error_ns)
        return structs.replace(message, line=line, call_path=self._lines.find_path(message.at_ns))


class MessageCalls(FaultCalls):
    """The steps for single messages."""

    @overload
    def message(
        self,
        at: str,
        *,
        down_s: float = ...,
        wait: Literal[True] = True,
        **params: Unpack[parameters.Message],
    ) -> ActiveFault: ...

    @overload
    def message(
        self,
        at: str,
        *,
        down_s: float = ...,
        wait: Literal[False],
        **params: Unpack[parameters.Message],
    ) -> MessageFault: ...

    def message(
        self,
        at: str,
        *,
        down_s: float = DOWN_S,
        wait: bool = True,
        **params: Unpack[parameters.Message],
    ) -> ActiveFault:
        """Lose one message, or kill one of its ends. It heals by itself after `down_s`.

        at: its name, such as "worker/broker/BRPOP/reply=body".
        """
        fault = self._inject("message", ["all"], {"at": at, **params}, wait=wait, duration_s=down_s)
        if wait:
            return fault
        return MessageFault(fault.id, fault.nodes, None, self._connection, fault._timeout_s)  # noqa: SLF001

    def record_messages(self) -> MessageRecorder:
        """Begin to record the messages between nodes, and those of the test."""
        step = RecordMessages(next(self._connection.ids))
        self._connection.take(step)
        recorder = MessageRecorder(self._connection, step.id)
        self._connection.on_close.append(recorder._lines.stop)  # noqa: SLF001
        return recorder
