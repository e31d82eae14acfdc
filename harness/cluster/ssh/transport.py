"""An SSH transport that many threads share, and that avoids two race conditions in paramiko.

Answering CLOSE: paramiko's thread answers a server's CLOSE at once, though the thread that borrowed
the channel (with `lend`) may be about to send EOF or data on that channel. Any message after the
answer refers to a channel that no longer exists (RFC 4254, section 5.3), and OpenSSH then ends the
whole connection. About once in ten thousand short commands, the other commands on the connection
were lost. Here the borrowing thread sends the answer itself, when it returns the channel with
`leave`.

Closing the connection: `Transport.close` frees the socket's descriptor while paramiko's thread may
be about to read from it. That read would take bytes from whichever connection gets the descriptor
next. So `end` first waits for paramiko's thread to stop.
"""

import contextlib
import socket
from typing import Any, ClassVar

import paramiko
from paramiko.common import MSG_CHANNEL_CLOSE, cMSG_CHANNEL_CLOSE

_READER_STOP_LIMIT_S = 2.0
"""How long paramiko's thread may take to notice that the connection was shut down."""


_PARAMIKO_HANDLERS: dict[int, Any] = paramiko.Transport._channel_handler_table  # type: ignore[attr-defined]  # noqa: SLF001
_PARAMIKO_EXCHANGES: dict[str, Any] = paramiko.Transport._kex_info  # type: ignore[attr-defined]  # noqa: SLF001
_CURVE = "curve25519-sha256"


def _on_close(channel: paramiko.Channel, message: paramiko.Message) -> None:
    """Handle a server's CLOSE: mark the channel as closed now, and `leave` answers it later."""
    transport = channel.transport
    if not isinstance(transport, SharedTransport) or channel not in transport.lent:
        _PARAMIKO_HANDLERS[MSG_CHANNEL_CLOSE](channel, message)
        return
    with channel.lock:
        if channel.active and not channel.closed:
            transport.unanswered.add(channel)
            channel._set_closed()  # type: ignore[attr-defined]  # noqa: SLF001
        transport._unlink_channel(channel.chanid)  # type: ignore[attr-defined]  # noqa: SLF001


class SharedTransport(paramiko.Transport):
    """A connection whose channels are each lent to one borrower.

    lent: channels that are in use.
    unanswered: channels in use that the server has closed.
    """

    _channel_handler_table: ClassVar = {**_PARAMIKO_HANDLERS, MSG_CHANNEL_CLOSE: _on_close}

    def __init__(self, stream: socket.socket | paramiko.Channel) -> None:
        super().__init__(stream)
        # paramiko knows this key exchange only by its name from before RFC 8731.
        if curve := _PARAMIKO_EXCHANGES.get(f"{_CURVE}@libssh.org"):
            self._kex_info = {_CURVE: curve, **_PARAMIKO_EXCHANGES}
            options = self.get_security_options()
            options.kex = (*options.kex, _CURVE)
        self.lent: set[paramiko.Channel] = set()
        self.unanswered: set[paramiko.Channel] = set()

    def _parse_global_request(self, message: paramiko.Message) -> None:
        """Acknowledge the request at once, which OpenSSH sends after each login.

        It needs no answer, so the kernel would delay the acknowledgement by 40 ms. Until then,
        Nagle's algorithm holds back sshd's next packet, and with it the first command.
        """
        if isinstance(self.sock, socket.socket) and hasattr(socket, "TCP_QUICKACK"):
            with contextlib.suppress(OSError):
                self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        super()._parse_global_request(message)  # type: ignore[misc]

    def lend(self, timeout_s: float) -> paramiko.Channel:
        """Open a session; the caller must return its channel with `leave`.

        Raises: OSError, EOFError or SSHException.
        """
        channel = self.open_session(timeout=timeout_s)
        self.lent.add(channel)
        return channel

    def leave(self, channel: paramiko.Channel) -> None:
        """Close a channel, or answer the server's CLOSE, once no thread sends on it; idempotent."""
        with channel.lock:
            messages = list(channel._close_internal())  # type: ignore[attr-defined]  # noqa: SLF001
            if channel in self.unanswered:
                self.unanswered.discard(channel)
                messages.append(_make_close_message(channel))
        self.lent.discard(channel)
        with contextlib.suppress(OSError, EOFError, paramiko.SSHException):
            for message in messages:
                if message is not None:
                    self._send_user_message(message)  # type: ignore[attr-defined]

    def end(self) -> None:
        """Close the connection once paramiko's thread has stopped reading it."""
        with contextlib.suppress(OSError, EOFError, paramiko.SSHException):
            if isinstance(self.sock, socket.socket):
                self.sock.shutdown(socket.SHUT_RDWR)
                self.join(_READER_STOP_LIMIT_S)
        with contextlib.suppress(OSError, EOFError, paramiko.SSHException):
            self.close()


def _make_close_message(channel: paramiko.Channel) -> paramiko.Message:
    message = paramiko.Message()
    message.add_byte(cMSG_CHANNEL_CLOSE)
    message.add_int(channel.remote_chanid)
    return message
