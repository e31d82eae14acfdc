"""Runs a command of `splitbrain shell` through the process that has the hosts.

The user's process calls `attach`, and the process with the hosts calls `serve`. The *line* between
them is a socket, or a serial line of an emulated machine.

`attach` sends a `Request`, then its standard input in pieces, and an empty message at the end of
that. Each message of `serve` begins with a byte for its kind: standard output, standard error, the
exit status, or the reason why the command could not be started.
"""

import contextlib
import os
import signal
import subprocess
import sys
import termios
import threading
import tty
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from multiprocessing.connection import Connection
from typing import Protocol

import msgspec

from splitbrain.core.errors import HarnessError, UsageError

_OUTPUT = b"1"
_ERRORS = b"2"
_STATUS = b"s"
_REFUSED = b"r"
_PIECE = 1 << 15
_SHELL = "command -v bash >/dev/null && exec bash || exec sh"
# A program that runs its arguments on a new pseudo-terminal. When its own input ends, it exits at
# once, which closes the terminal and so sends the command a hangup.
_ON_TERMINAL = """import os, pty, sys
status = pty.spawn(sys.argv[1:], stdin_read=lambda typed: os.read(typed, 1024) or os._exit(1))
sys.exit(os.WEXITSTATUS(status) if os.WIFEXITED(status) else 128 + os.WTERMSIG(status))
"""
_SIZED = 'stty rows "$1" cols "$2"; export TERM="$3"; shift 3; exec "$@"'
"""Sets the terminal's size and type, and then runs the command."""


class Request(msgspec.Struct, frozen=True):
    """A command for a node, or for the clients' network."""

    node: str
    words: Sequence[str] = ()
    """A program with its arguments, a single script for `sh -c`, or nothing to open a shell."""
    terminal: tuple[int, int, str] | None = None
    """The rows, columns and type of the terminal that it gets, if any."""
    folder: str = "/"
    environment: Mapping[str, str] = {}
    """The environment variables. Like `folder`, they are for a command on this machine."""

    @property
    def argv(self) -> Sequence[str]:
        if len(self.words) > 1:
            return self.words
        script = self.words[0] if self.words else _SHELL
        return ("sh", "-c", script)

    def on_terminal(self, argv: Sequence[str], python: str = sys.executable) -> Sequence[str]:
        """Return `argv`, wrapped to run on a new pseudo-terminal if `terminal` is set."""
        if self.terminal is None:
            return argv
        sized = ("sh", "-c", _SIZED, "sh", *map(str, self.terminal), *argv)
        return (python, "-Ic", _ON_TERMINAL, *sized)


class Session(Protocol):
    """A running command, with the methods of a channel of paramiko."""

    def sendall(self, data: bytes, /) -> None: ...

    def shutdown_write(self) -> None: ...

    def recv(self, size: int, /) -> bytes: ...

    def recv_stderr(self, size: int, /) -> bytes: ...

    def recv_exit_status(self) -> int: ...

    def close(self) -> None: ...


class ShellAccess:
    """The optional members of a host through which `splitbrain shell` enters it."""

    session: Callable[[Sequence[str]], AbstractContextManager[Session]] | None = None
    """A method that starts a command on the host, without a time limit."""
    entry_command: Callable[..., Sequence[str]] | None = None
    """A method `(argv, *, is_terminal)` that returns a local command which runs `argv` there."""


class LocalSession:
    """A command on this machine, in the network of the calling thread."""

    def __init__(
        self, argv: Sequence[str], folder: str = "/", environment: Mapping[str, str] | None = None
    ) -> None:
        self._process = process = subprocess.Popen(
            argv,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=folder,
            env=environment,
            start_new_session=True,
        )
        assert process.stdin and process.stdout and process.stderr  # noqa: PT018
        self._input = process.stdin
        self._output = process.stdout
        self._errors = process.stderr

    def sendall(self, data: bytes) -> None:
        self._input.write(data)

    def shutdown_write(self) -> None:
        self._input.close()

    def recv(self, size: int) -> bytes:
        return self._output.read(size)

    def recv_stderr(self, size: int) -> bytes:
        return self._errors.read(size)

    def recv_exit_status(self) -> int:
        status = self._process.wait()
        return status if status >= 0 else 128 - status  # as a shell reports a signal

    def close(self) -> None:
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)


def serve(line: Connection, start: Callable[[], AbstractContextManager[Session]]) -> None:
    """Start a command, and connect it to the line until the other end leaves."""
    lock = threading.Lock()

    def send(kind: bytes, data: bytes) -> None:
        with lock, contextlib.suppress(OSError):
            line.send_bytes(kind + data)

    def forward(kind: bytes, read: Callable[[int], bytes]) -> None:
        while data := read(_PIECE):
            send(kind, data)

    def send_output_and_status(session: Session) -> None:
        errors = _start_thread(lambda: forward(_ERRORS, session.recv_stderr))
        forward(_OUTPUT, session.recv)
        errors.join()
        send(_STATUS, b"%d" % (session.recv_exit_status() % 256))

    try:
        with start() as session, contextlib.closing(session):
            _start_thread(lambda: send_output_and_status(session))
            for data in _messages(line):
                with contextlib.suppress(OSError):  # the command does not read all its input
                    if data:
                        session.sendall(data)
                    else:
                        session.shutdown_write()
    except (HarnessError, OSError) as error:
        send(_REFUSED, str(error).encode())


def attach(line: Connection, request: Request) -> int:
    """Have a command run with the streams of this process; return its exit status.

    Raises: UsageError if it cannot be started, HarnessError if the hosts end meanwhile.
    """

    def forward_input() -> None:
        with contextlib.suppress(OSError):
            while data := os.read(0, _PIECE):
                line.send_bytes(data)
        with contextlib.suppress(OSError):
            line.send_bytes(b"")

    line.send_bytes(msgspec.msgpack.encode(request))
    with contextlib.nullcontext() if request.terminal is None else _raw_terminal():
        _start_thread(forward_input)
        for message in _messages(line):
            kind = message[:1]
            data = message[1:]
            if kind == _STATUS:
                return int(data)
            if kind == _REFUSED:
                raise UsageError(data.decode())
            stream = (sys.stdout if kind == _OUTPUT else sys.stderr).buffer
            stream.write(data)
            stream.flush()
    raise HarnessError("the hosts have ended")


def _messages(line: Connection) -> Iterator[bytes]:
    with contextlib.suppress(EOFError, OSError):
        while True:
            yield line.recv_bytes()


def _start_thread(act: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=act, name="shell", daemon=True)
    thread.start()
    return thread


@contextlib.contextmanager
def _raw_terminal() -> Iterator[None]:
    before = termios.tcgetattr(0)
    tty.setraw(0, termios.TCSADRAIN)  # what was typed ahead stays
    try:
        yield
    finally:
        termios.tcsetattr(0, termios.TCSADRAIN, before)
