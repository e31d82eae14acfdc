"""The calls with which a test records its messages, and injects a fault at one of them."""

import math
import time
from dataclasses import dataclass, field
from typing import Literal, Unpack, overload

import msgspec
from msgspec import structs

from splitbrain.core.facets import CLIENTS
from splitbrain.core.operating import (
    AskHit,
    AwaitCommand,
    BeginCommand,
    EndRecording,
    GetFile,
    RecordMessages,
    RunCommand,
)
from splitbrain.core.script import AwaitLog, ScriptStep, WatchLog
from splitbrain.core.tcp_messages import HitSoFar, Message, Recording
from splitbrain.pytest_plugin.steps import fault_parameters as parameters
from splitbrain.pytest_plugin.steps.connection import Connection, find_calling_line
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
    _looks: list[Message] = field(default_factory=list, repr=False)
    _texts: dict[int, str] = field(default_factory=dict, repr=False)
    """By the id of a watch or a command that a later step waits for."""

    def note_step(self, step: ScriptStep) -> None:
        """Take note of a step that may have read what was on a node before the test."""
        text = None
        match step:
            case WatchLog(skips_old_lines=False):
                self._texts[step.id] = step.text
            case BeginCommand():
                text = self._texts[step.id] = " ".join(step.argv)
            case AwaitLog(begun) | AwaitCommand(begun):
                text = self._texts.get(begun)
            case RunCommand():
                text = " ".join(step.argv)
            case GetFile():
                text = step.path
        if text is not None:
            look = Message(
                client=CLIENTS,
                server="",
                client_port=len(self._looks),
                server_port=0,
                is_reply=False,
                text=f"look at {text}",
                at_ns=time.monotonic_ns(),
                line=find_calling_line(),
            )
            self._looks.append(look)

    def spare_clients(self) -> None:
        """Leave out the later messages of the clients. Those between nodes are still recorded."""
        self._spared_ns = min(self._spared_ns, time.monotonic_ns())

    def stop(self) -> Recording:
        self._lines.stop()
        self._connection.on_step = None
        recording = msgspec.convert(self._connection.take(EndRecording(self._id)).value, Recording)
        messages, spared = [], [*self._looks]
        for message in recording.messages:
            if message.client != CLIENTS:
                messages.append(message)
            else:
                is_spared = message.at_ns > self._spared_ns
                (spared if is_spared else messages).append(self._add_line(message))
        return structs.replace(recording, messages=tuple(messages), spared=tuple(spared))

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
        self._connection.on_step = recorder.note_step
        return recorder
