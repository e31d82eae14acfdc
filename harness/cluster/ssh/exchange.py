"""Moves the input and output of a remote program over an open SSH channel, within a deadline.

A blocking read in paramiko waits for only one thing, such as standard output. We have to wait for
both outputs and the exit status at once, and to stop early if the host is known to be down. So all
of them set one event, a `_WakeUp`. A reader resets that event, takes whatever has arrived, and then
waits with `Call.wait`, which raises an error once there is no point in waiting.

`CommandExchange` does this for a command that runs to its end, and `LineExchange` for a program
that stays running and answers each line with a line.
"""

import contextlib
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import paramiko
from paramiko.common import cMSG_CHANNEL_REQUEST

from splitbrain.cluster.ssh.connection import describe_error
from splitbrain.core.errors import RemoteError
from splitbrain.core.host import Completed

LINGER_S = 1.0
"""How long to wait for more output after a command has exited."""
SEND_PAUSE_S = 0.2
"""How long a blocked sender waits before it checks whether it should stop."""
_SENDER_STOP_LIMIT_S = 2.0
OBSTACLE_POLL_S = 0.2
NO_EXIT_STATUS = -1  # paramiko's value until the command has exited
_READ_BYTES = 1 << 20
_SEND_INLINE_BYTES = 4096
"""Input up to this size is sent by the calling thread. Larger input gets a thread of its own."""
_PIECE_BYTES = 1 << 18


@dataclass(frozen=True, slots=True)
class Call:
    """One request to a host, such as a command, with its deadline. It creates its own errors."""

    node: str
    argv: tuple[str, ...]
    timeout_s: float
    obstacle: Callable[[], str | None]
    """Returns why the host cannot answer now, such as "the host is down", or None."""
    started_s: float = field(default_factory=time.monotonic)

    def remaining_s(self) -> float:
        return self.started_s + self.timeout_s - time.monotonic()

    def make_error(self, reason: str) -> RemoteError:
        return RemoteError(self.node, self.argv, reason=reason)

    def make_timeout_error(self) -> RemoteError:
        return self.make_error(f"timed out after {self.timeout_s:g} s")

    def make_connection_error(self, error: BaseException) -> RemoteError:
        return (
            self.make_timeout_error()
            if self.remaining_s() <= 0
            else self.make_error(describe_error(error))
        )

    def wait(self, event: threading.Event) -> None:
        """Wait briefly for an event. Raises: RemoteError after the deadline, or for an obstacle."""
        if self.remaining_s() <= 0:
            raise self.make_timeout_error()
        if not event.wait(min(OBSTACLE_POLL_S, self.remaining_s())):
            self.check_obstacle()

    def check_obstacle(self) -> None:
        reason = self.obstacle()
        if reason is not None:
            raise self.make_error(reason)

    def require_success(self, completed: Completed) -> None:
        if completed.exit_status != 0:
            text = completed.stderr.decode(errors="replace")
            raise RemoteError(self.node, self.argv, exit_status=completed.exit_status, stderr=text)


class _WakeUp(threading.Event):
    """An event that several sources set and only its owner clears."""

    def clear(self) -> None:
        """Do nothing: paramiko calls this when one buffer is empty, but another may have data."""

    def reset(self) -> None:
        super().clear()


class _ForwardingEvent(threading.Event):
    """An event that also sets a shared one."""

    def __init__(self, wake_up: _WakeUp) -> None:
        super().__init__()
        self._wake_up = wake_up

    def set(self) -> None:
        super().set()
        self._wake_up.set()


class CommandExchange:
    """Sends a command its input, and receives both its outputs as they come."""

    def __init__(self, channel: paramiko.Channel, stdin: bytes) -> None:
        self._channel = channel
        self._stdin = stdin
        self._sender: threading.Thread | None = None
        self._should_stop = False
        self._wake_up = _WakeUp()
        self.stdout = bytearray()
        self.stderr = bytearray()
        # One event wakes us for the exit status, standard output and standard error.
        channel.status_event = _ForwardingEvent(self._wake_up)
        channel.in_buffer.set_event(self._wake_up)
        channel.in_stderr_buffer.set_event(self._wake_up)

    def perform(self, call: Call) -> int:
        """Send the input, collect output until the command ends, and return its exit status."""
        self._send_stdin(call)
        quiet_since_s: float | None = None  # the time of the exit, or of the last output after it
        while True:
            self._wake_up.reset()
            has_new_output = self._drain()
            channel = self._channel
            now = time.monotonic()
            if channel.exit_status != NO_EXIT_STATUS and (has_new_output or quiet_since_s is None):
                quiet_since_s = now

            if channel.closed or (channel.exit_status != NO_EXIT_STATUS and channel.eof_received):
                self._drain()
                return self._require_exit_status(call)
            # A child that outlives the command may keep its output open forever.
            if quiet_since_s is not None and now - quiet_since_s > LINGER_S:
                return channel.exit_status
            call.wait(self._wake_up)

    def _require_exit_status(self, call: Call) -> int:
        if self._channel.exit_status != NO_EXIT_STATUS:
            return self._channel.exit_status
        alive = self._channel.get_transport().is_active()
        reason = "it was killed by a signal" if alive else "the connection was lost"
        raise call.make_error(call.obstacle() or reason)

    def _drain(self) -> bool:
        """Read the output that has arrived, and return whether there was any."""
        before = len(self.stdout) + len(self.stderr)
        while self._channel.recv_ready():
            self.stdout += self._channel.recv(_READ_BYTES)
        while self._channel.recv_stderr_ready():
            self.stderr += self._channel.recv_stderr(_READ_BYTES)
        return len(self.stdout) + len(self.stderr) > before

    def _send_stdin(self, call: Call) -> None:
        if len(self._stdin) <= _SEND_INLINE_BYTES:
            self._send(call)
        else:
            # The command may write a lot before it has read all its input. This thread must stay
            # free to receive that output, or both sides would block.
            name = f"stdin of {call.node}"
            self._sender = threading.Thread(target=self._send, args=(call,), name=name, daemon=True)
            self._sender.start()

    def _send(self, call: Call) -> None:
        # A command may end without reading its input; its exit status shows whether it succeeded.
        with contextlib.suppress(OSError, EOFError, paramiko.SSHException):
            position = 0
            while position < len(self._stdin):
                if self._should_stop or call.remaining_s() <= 0:
                    return
                self._channel.settimeout(SEND_PAUSE_S)
                with contextlib.suppress(TimeoutError):
                    position += self._channel.send(self._stdin[position : position + _PIECE_BYTES])
            self._channel.shutdown_write()

    def stop_sending(self) -> None:
        """Stop sending, so that the channel may be closed."""
        self._should_stop = True
        if self._sender is not None:
            self._sender.join(_SENDER_STOP_LIMIT_S)


class LineExchange:
    """Talks to a program that answers each line with a line."""

    def __init__(self, channel: paramiko.Channel) -> None:
        self._channel = channel
        self._wake_up = _WakeUp()
        self._received = bytearray()
        channel.in_buffer.set_event(self._wake_up)

    def exchange(self, line: bytes, call: Call) -> bytes:
        """Return the answer to a line. Raises: RemoteError when there is none in time."""
        self.send(line + b"\n", call)
        while b"\n" not in self._received:
            self._wake_up.reset()
            while self._channel.recv_ready():
                self._received += self._channel.recv(_READ_BYTES)
            if b"\n" in self._received:
                break
            if self._channel.closed or self._channel.eof_received:
                raise call.make_error(call.obstacle() or "the connection was lost")
            call.wait(self._wake_up)

        answer, _, rest = bytes(self._received).partition(b"\n")
        self._received = bytearray(rest)
        return answer

    def send(self, data: bytes, call: Call) -> None:
        try:
            # `sendall` copies all the rest after each packet, so it gets only a piece at a time.
            for position in range(0, len(data), _PIECE_BYTES):
                self._channel.settimeout(max(0.01, call.remaining_s()))
                self._channel.sendall(data[position : position + _PIECE_BYTES])
        except (OSError, EOFError, paramiko.SSHException) as error:
            raise call.make_connection_error(error) from error


def start_command(channel: paramiko.Channel, command: str) -> None:
    """Start a command without waiting for a reply.

    `Channel.exec_command` waits for the reply without a timeout, and forever if sshd is paused.
    """
    message = paramiko.Message()
    message.add_byte(cMSG_CHANNEL_REQUEST)
    message.add_int(channel.remote_chanid)
    message.add_string("exec")
    message.add_boolean(b=False)  # the field "want reply"
    message.add_string(command)
    send = channel.get_transport()._send_user_message  # type: ignore[attr-defined]  # noqa: SLF001
    send(message)
