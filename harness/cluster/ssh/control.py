"""Control of one host over SSH: commands and files, each with a deadline.

Threads share a host's connection through separate channels. If all its channels are in use, as by
commands in the background, a further connection is opened. A connection that broke or timed out is
retired: calls that are using it may finish, and the next call opens a new one. A command that may
have run is never repeated.

`SshHost` is the interface. `_Connection` counts the users of a connection, and `_AgentSession` is
the long-lived channel on which `converse` talks to the node's agent. What happens on an open
channel is in `exchange.py`, whose `Call` holds the deadline of one call and creates its errors.

A command goes through these steps: `_acquire` returns a connection with room, after `_log_in` if
there is none. `_open` opens a channel on it, and `_perform` starts the command there and collects
its output. `_borrow_channel` releases both in the end, and retires the connection if it failed.
"""

import contextlib
import logging
import posixpath
import shlex
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext

import paramiko

from splitbrain.cluster.ssh.authentication import LoginRefusedError
from splitbrain.cluster.ssh.connection import (
    CONNECT_TIMEOUT_S,
    LOGIN_PATIENCE_S,
    Connect,
    Endpoint,
    SlowLoginError,
    WrongHostKeyError,
    connect_directly,
    describe_error,
    describe_overload,
    open_transport,
)
from splitbrain.cluster.ssh.exchange import (
    NO_EXIT_STATUS,
    Call,
    CommandExchange,
    LineExchange,
    start_command,
)
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.cluster.ssh.transport import SharedTransport
from splitbrain.core.errors import RUN_IS_STOPPING, RemoteError
from splitbrain.core.host import Completed

progress = logging.getLogger("splitbrain.progress")

PUT_TIMEOUT_S = 60.0
GET_TIMEOUT_S = 60.0
CHANNELS = 8  # sshd allows 10 sessions per connection by default
_OVERLOAD_FACTOR = 4
"""How many times longer a login may take while this machine is overloaded."""

# Arguments: file, offset, limit. `_GET_ERRORS` explains the exit statuses 74 and 75. The read has
# succeeded if `tail` exits with 0, or with 141 (SIGPIPE) because `head` had reached the limit. A
# pipeline reports only the status of its last command. So the status of `tail` is passed through
# descriptor 3 into the variable `read`, while the data goes through descriptor 4 to standard
# output. A read from the start needs no pipeline, which saves three processes.
_GET_SCRIPT = """[ -e "$1" ] || exit 74
{ [ -f "$1" ] && [ ! -L "$1" ]; } || exit 75
[ "$2" -gt 0 ] || exec head -c "$3" -- "$1"
exec 4>&1
read=$({ { tail -c "+$(($2 + 1))" -- "$1"; echo $? >&3; } | head -c "$3" >&4; } 3>&1)
[ "$read" -eq 0 ] || [ "$read" -eq 141 ]
"""
_GET_ERRORS = {74: "there is no such file", 75: "it is not a regular file"}

# Arguments: folder, file, mode, size. An interrupted stream must not leave a truncated file.
_PUT_SCRIPT = """set -e
mkdir -p -- "$1"
t="$2.$$.part"
trap 'rm -f -- "$t"' EXIT
umask 077
cat > "$t"
[ "$(wc -c < "$t")" -eq "$4" ]
chmod "$3" "$t"
mv -f -- "$t" "$2"
"""


class SshHost:
    """A `Host` that is reached through its sshd.

    obstacle: returns why the host cannot answer now, in a few words ("the host is down"), or None;
        it is polled while a call waits, so that calls to a dead host fail at once.
    sudo: how to run commands as root if the endpoint's user is not root.
    as_file: takes the input of a command, and returns a context manager. If it can put the input on
    the host more cheaply than SSH, it yields the path of that file, and otherwise None.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        *,
        connect: Connect = connect_directly,
        obstacle: Callable[[], str | None] = lambda: None,
        sudo: Sudo | None = None,
        as_file: Callable[[bytes], AbstractContextManager[str | None]] = lambda _: nullcontext(),
    ) -> None:
        self._as_file = as_file
        self._endpoint = endpoint
        self._sudo = sudo
        self._connect = connect
        self._obstacle = obstacle
        self._lock = threading.Lock()
        self._connections: list[_Connection] = []
        self._session_lock = threading.Lock()
        self._session: _AgentSession | None = None
        """The channel that `converse` uses. The method `session` opens separate channels."""
        self._is_interrupted = False

    def interrupt(self) -> None:
        """Make calls fail until `resume`: pending ones soon and new ones at once."""
        self._is_interrupted = True

    def resume(self) -> None:
        self._is_interrupted = False

    @property
    def node(self) -> str:
        return self._endpoint.node

    def run(
        self,
        argv: Sequence[str],
        *,
        stdin: bytes = b"",
        timeout_s: float = 30.0,
        check: bool = True,
    ) -> Completed:
        """Run a command and wait for it.

        After a timeout the command itself may continue; only the waiting ends.

        Raises: RemoteError when the node cannot be reached, after a timeout, and, unless `check` is
        off, for an exit status other than 0.
        """
        call = self._begin_call(argv, timeout_s)
        completed = self._perform(call, argv, stdin)
        if check:
            call.require_success(completed)
        return completed

    def _perform(self, call: Call, argv: Sequence[str], stdin: bytes = b"") -> Completed:
        with self._as_file(stdin) as path, self._borrow_channel(call) as channel:
            # If the input is already in a file on the host, redirect from there instead of sending
            # it.
            if path is not None:
                argv = ("sh", "-c", 'exec "$@" < "$0"', path, *argv)
                stdin = b""
            exchange = CommandExchange(channel, self._get_preamble() + stdin)
            start_command(channel, self._make_command_line(argv))
            try:
                status = exchange.perform(call)
            finally:
                exchange.stop_sending()
        return Completed(
            argv=call.argv,
            exit_status=status,
            stdout=bytes(exchange.stdout),
            stderr=bytes(exchange.stderr),
            duration_s=time.monotonic() - call.started_s,
        )

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        """Write a file atomically, and create its parent folders."""
        call = self._begin_call(("put", path), PUT_TIMEOUT_S)
        arguments = (posixpath.dirname(path) or ".", path, f"{mode:o}", str(len(data)))
        argv = ("sh", "-c", _PUT_SCRIPT, "put", *arguments)
        call.require_success(self._perform(call, argv, data))

    def get(self, path: str, *, limit_bytes: int = 64 * 1024 * 1024, offset: int = 0) -> bytes:
        """Read a regular file from `offset`, at most `limit_bytes` of it.

        Links, devices and pipes are refused.

        Raises: RemoteError when there is no such file, or it cannot be read.
        """
        call = self._begin_call(("get", path), GET_TIMEOUT_S)
        argv = ("sh", "-c", _GET_SCRIPT, "get", path, str(offset), str(limit_bytes))
        completed = self._perform(call, argv)
        if completed.exit_status in _GET_ERRORS:
            raise call.make_error(_GET_ERRORS[completed.exit_status])
        call.require_success(completed)
        return completed.stdout

    def _make_command_line(self, argv: Sequence[str]) -> str:
        return shlex.join(argv if self._sudo is None else self._sudo.command(argv))

    def _get_preamble(self) -> bytes:
        """Return the input for sudo that must precede the command's own."""
        return b"" if self._sudo is None else self._sudo.preamble

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        """Send one line to a program that stays running on the node, and return its answer.

        The program is started when it is first needed, and again when it or its connection is gone.
        A line that may have arrived is never sent twice.

        Raises: RemoteError when there is no answer in time.
        """
        call = self._begin_call(argv[:1], timeout_s)
        if not self._session_lock.acquire(timeout=timeout_s):
            raise call.make_timeout_error()
        try:
            session = self._ensure_session(call, argv)
            try:
                return session.exchange(line, call)
            except BaseException:
                self._end_session()
                self._retire(session.connection)
                raise
        finally:
            self._session_lock.release()

    @property
    def can_converse_now(self) -> bool:
        """Whether the program of `converse` is running, and is not busy with another line."""
        session = self._session
        return session is not None and session.is_usable() and not self._session_lock.locked()

    def _ensure_session(self, call: Call, argv: Sequence[str]) -> _AgentSession:
        """Return the session of `converse`, and start its program unless that is still running."""
        session = self._session
        if session is not None and session.is_usable():
            return session

        self._end_session()
        connection, channel = self._open(call)
        session = _AgentSession(connection, channel)
        self._session = session
        start_command(channel, f"exec {self._make_command_line(argv)}")
        session.send(self._get_preamble(), call)
        return session

    def _end_session(self) -> None:
        session = self._session
        self._session = None
        if session is not None:
            session.close()

    def feed(self, argv: Sequence[str], pieces: Iterable[bytes]) -> None:
        """Run a command and send it pieces of input as they come, until there are no more.

        Raises: RemoteError when the connection or the command ends earlier.
        """
        call = self._begin_call(argv, LOGIN_PATIENCE_S * self._endpoint.pace)
        with self._borrow_channel(call) as channel:
            start_command(channel, self._make_command_line(argv))
            channel.settimeout(CONNECT_TIMEOUT_S)
            channel.sendall(self._get_preamble())
            for piece in pieces:
                if channel.closed or channel.exit_status != NO_EXIT_STATUS:
                    raise call.make_error(reason="it ended before its input did")
                channel.sendall(piece)

    @contextlib.contextmanager
    def session(self, argv: Sequence[str]) -> Iterator[paramiko.Channel]:
        """Start a command without a time limit, and yield its channel. Raises: RemoteError."""
        with self._borrow_channel(self._begin_call(argv, CONNECT_TIMEOUT_S)) as channel:
            start_command(channel, self._make_command_line(argv))
            channel.settimeout(None)
            channel.sendall(self._get_preamble())
            yield channel

    def close(self) -> None:
        """Close the connections; the next call opens another."""
        self._end_session()
        with self._lock:
            connections, self._connections = self._connections, []
        for connection in connections:
            connection.close()

    def _begin_call(self, argv: Sequence[str], timeout_s: float) -> Call:
        call = Call(self.node, tuple(argv), timeout_s, self._find_obstacle)
        if self._is_interrupted:
            raise call.make_error(RUN_IS_STOPPING)
        return call

    def _find_obstacle(self) -> str | None:
        return RUN_IS_STOPPING if self._is_interrupted else self._obstacle()

    @contextlib.contextmanager
    def _borrow_channel(self, call: Call) -> Iterator[paramiko.Channel]:
        """Yield a channel; a call that ends without an answer retires its connection."""
        connection, channel = self._open(call)
        try:
            yield channel
        except RemoteError as error:
            # Without an exit status the command did not finish, and the connection may be dead.
            if error.exit_status is None:
                self._retire(connection)
            raise
        except (OSError, EOFError, paramiko.SSHException) as error:
            self._retire(connection)
            raise call.make_error(describe_error(error)) from error
        finally:
            connection.release(channel)

    def _open(self, call: Call) -> tuple[_Connection, paramiko.Channel]:
        """Open a channel. A stale connection is replaced once, since no command was sent yet."""
        attempts_left = 2
        while True:
            attempts_left -= 1
            connection = self._acquire(call)
            try:
                return connection, connection.open(call)
            except (OSError, EOFError, paramiko.SSHException) as error:
                self._retire(connection)
                connection.release()
                # Only a connection that has worked before may simply have gone stale.
                if connection.is_fresh or attempts_left == 0 or call.remaining_s() <= 0:
                    raise call.make_connection_error(error) from error

    def _acquire(self, call: Call) -> _Connection:
        """Return a connection with a free channel, if necessary a new one. Release it later."""
        if not self._lock.acquire(timeout=max(0.0, call.remaining_s())):
            raise call.make_timeout_error()  # another thread is still trying to connect
        try:
            for connection in [it for it in self._connections if not it.is_usable()]:
                self._connections.remove(connection)
                connection.retire()
            with_room = [it for it in self._connections if it.has_free_channel()]
            connection = with_room[0] if with_room else self._log_in(call)
            if not with_room:
                self._connections.append(connection)
            connection.acquire()
            return connection
        finally:
            self._lock.release()

    def _log_in(self, call: Call) -> _Connection:
        """Open a new connection within the call's deadline.

        The host must accept the TCP connection within `connect_limit_s`. After that it is known to
        be up, so a slow login is retried until `patience_s` is over. All other failures are final.
        """
        call.check_obstacle()
        pace = max(1.0, self._endpoint.pace)
        began_s = time.monotonic()
        connect_limit_s = max(0.1, min(CONNECT_TIMEOUT_S * pace, call.remaining_s()))
        patience_s = LOGIN_PATIENCE_S * pace
        if describe_overload():  # None unless this machine is overloaded
            patience_s *= _OVERLOAD_FACTOR
        patience_s = max(0.1, min(patience_s, call.remaining_s()))
        check = _make_login_check(call, began_s, patience_s)

        while (left_s := began_s + patience_s - time.monotonic()) > 0:
            try:
                return _Connection(
                    open_transport(
                        self._endpoint,
                        self._connect,
                        min(connect_limit_s, left_s),
                        patience_s=left_s,
                        check=check,
                    )
                )
            except (WrongHostKeyError, LoginRefusedError) as error:
                raise call.make_error(str(error)) from error
            except SlowLoginError:
                continue
            except TimeoutError as error:
                raise call.make_error(
                    reason=f"no connection within {connect_limit_s:g} s"
                ) from error
            except (OSError, EOFError, paramiko.SSHException) as error:
                raise call.make_error(reason=f"cannot connect: {describe_error(error)}") from error

        reason = f"SSH did not answer within {patience_s:.3g} s"
        if overload := describe_overload():
            reason += f", and {overload}"
        raise call.make_error(reason) from SlowLoginError()

    def _retire(self, connection: _Connection) -> None:
        with self._lock:
            if connection in self._connections:
                self._connections.remove(connection)
        connection.retire()


class _Connection:
    """A transport that counts its users; a retired one closes when its last user leaves."""

    def __init__(self, transport: SharedTransport) -> None:
        self._transport = transport
        self._lock = threading.Lock()
        self._users = 0
        self._retired = False
        self.is_fresh = True
        """Whether no channel has been opened on this connection yet."""

    def is_usable(self) -> bool:
        return not self._retired and self._transport.is_active()

    def has_free_channel(self) -> bool:
        return self._users < CHANNELS

    def acquire(self) -> None:
        with self._lock:
            self._users += 1

    def open(self, call: Call) -> paramiko.Channel:
        channel = self._transport.lend(max(0.01, call.remaining_s()))
        self.is_fresh = False
        return channel

    def release(self, channel: paramiko.Channel | None = None) -> None:
        """Undo one `acquire`, and close the channel if the caller had opened one."""
        if channel is not None:
            self._transport.leave(channel)
        with self._lock:
            self._users -= 1
            should_close = self._retired and self._users == 0
        if should_close:
            self.close()

    def retire(self) -> None:
        with self._lock:
            self._retired = True
            idle = self._users == 0
        if idle:
            self.close()

    def close(self) -> None:
        self._transport.end()


class _AgentSession(LineExchange):
    """The channel to the node's agent. It counts as a user of its connection until it is closed."""

    def __init__(self, connection: _Connection, channel: paramiko.Channel) -> None:
        super().__init__(channel)
        self.connection = connection
        self._closed = False

    def is_usable(self) -> bool:
        channel = self._channel
        return self.connection.is_usable() and not (channel.closed or channel.eof_received)

    def close(self) -> None:
        """End the program by closing its input; idempotent."""
        if not self._closed:
            self._closed = True
            self.connection.release(self._channel)


def _make_login_check(call: Call, began_s: float, patience_s: float) -> Callable[[], None]:
    """Return the function that is called repeatedly while a login waits for sshd.

    It ends the wait if the host cannot answer, and tells the user once if the wait is long.
    """
    has_told_user = False

    def check() -> None:
        nonlocal has_told_user
        call.check_obstacle()
        if time.monotonic() > began_s + CONNECT_TIMEOUT_S and not has_told_user:
            has_told_user = True
            why = describe_overload() or "the host is slow"
            progress.info("%s: waiting up to %.0f s for SSH: %s", call.node, patience_s, why)

    return check
