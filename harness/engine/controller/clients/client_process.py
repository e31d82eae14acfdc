"""A client process: an operating-system process that hosts part of a run's clients.

It receives the Invoke records of operations that are already in the journal, performs each client's
operations in a thread of its own, and returns records that are ready for the journal. It writes no
files and exits with its parent.
"""

import os
import signal
import struct
import sys
import threading
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from socket import socket
from typing import Any, NoReturn

import msgspec

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import HarnessError
from splitbrain.core.host import Topology
from splitbrain.core.journal import FRAME, Complete, Invoke, Note, Observe, encode
from splitbrain.core.operation import Vocabulary
from splitbrain.core.roles import Role
from splitbrain.core.value_sizes.sizes import ValueSettings
from splitbrain.core.value_sizes.translation import Translation
from splitbrain.engine.controller.clients.client_thread import ClientThreads
from splitbrain.user_code.client_exceptions import ClientException, ClientExceptions
from splitbrain.util.linux import children_of, keep_to_one_processor

RECEIVE_BYTES = 64 * 1024

TASK = struct.Struct("<QQdBI")
"""The header that the parent sends before each Invoke record. It holds the index in the journal,
the process number in the history (not a pid), a timeout that overrides the usual one (0 for none),
a test's `Directions`, and the length of the record in bytes."""


class Assignment(msgspec.Struct, frozen=True, kw_only=True):
    """The clients that a client process creates, and their limits."""

    system: str
    options: Mapping[str, Any]
    home: str | None = None
    seed: int
    vocabulary: Vocabulary
    addresses: Mapping[str, str]
    pace: float
    loses_unsynced: bool
    concurrency: int
    """Number of workers in the run; process numbers that are equal modulo it belong to one worker.
    """
    timeout_s: float
    """The usual timeout that a client is given for an operation."""
    limit_s: float
    """The time after which the harness gives an operation up, even if the client has not
    returned."""
    roles: Mapping[str, Role] = {}
    values: ValueSettings | None = None
    index: int = 0
    """Index of this client process, from 0."""

    @property
    def topology(self) -> Topology:
        """Return the addresses of the nodes; client processes cannot control hosts."""
        return Topology(
            addresses=self.addresses,
            pace=self.pace,
            loses_unsynced=self.loses_unsynced,
            roles=self.roles,
        )


class Ready(msgspec.Struct, tag="ready", frozen=True):
    """Tells the parent that this process is ready for operations.

    With `error`, it instead reports that the process has failed and accepts no more operations.
    """

    error: str | None = None


class Opened(msgspec.Struct, tag="opened", frozen=True):
    """Whether a client could be opened for an operation, named by the index of its Invoke."""

    invoke: int
    is_open: bool


ProcessMessage = Complete | Observe | Note | Opened | Ready | ClientException
"""Messages from a client process; those that are journal records are written unchanged."""

_decode_message = msgspec.json.Decoder(ProcessMessage).decode
_decode_invoke = msgspec.json.Decoder(Invoke).decode


def split_messages(data: bytes) -> tuple[list[tuple[ProcessMessage, bytes]], bytes]:
    """Return the complete messages, each with its bytes, and the bytes of an incomplete one."""
    messages = []
    offset = 0
    end = len(data)
    header_size = FRAME.size
    while (payload_start := offset + header_size) <= end:
        # The header consists of a mark, the length of the payload, and a checksum.
        frame_end = payload_start + FRAME.unpack_from(data, offset)[1]
        if frame_end > end:
            break
        messages.append((_decode_message(data[payload_start:frame_end]), data[offset:frame_end]))
        offset = frame_end
    return messages, data[offset:]


def split_tasks(data: bytes) -> tuple[list[tuple[int, int, float, int, bytes]], bytes]:
    """Return header and Invoke record of each operation, and any incomplete bytes."""
    tasks = []
    offset = 0
    while offset + TASK.size <= len(data):
        index, process, timeout_override_s, directions, length = TASK.unpack_from(data, offset)
        frame_start = offset + TASK.size
        if frame_start + length > len(data):
            break
        offset = frame_start + length
        tasks.append((index, process, timeout_override_s, directions, data[frame_start:offset]))
    return tasks, data[offset:]


def serve_clients(connection: socket, factory: ClientFactory, assignment: Assignment) -> None:
    """Perform operations until the parent sends no more, then close all clients."""
    keep_to_one_processor(assignment.index)
    outbox = Outbox(connection)
    outbox.put(encode(Ready()))
    translation = None if assignment.values is None else Translation(assignment.values)
    clients = ClientThreads(
        factory, assignment.concurrency, assignment.timeout_s, outbox, translation
    )
    limit_ns = int(assignment.limit_s * 1e9)

    with suppress(ConnectionError):
        for index, process, timeout_override_s, directions, frame in _receive_tasks(connection):
            invoke = _decode_invoke(frame[FRAME.size :])
            assert invoke.node is not None
            deadline_ns = invoke.time_ns + limit_ns
            task = (
                index,
                invoke.f,
                invoke.key,
                invoke.argument,
                invoke.sizes,
                deadline_ns,
                timeout_override_s,
                directions,
            )

            clients.enqueue(process, invoke.node, task)
            try:
                clients.start_new_threads()
            except HarnessError as error:
                outbox.put(encode(Ready(error=str(error))))
                break

    clients.close()


def _receive_tasks(connection: socket) -> Iterator[tuple[int, int, float, int, bytes]]:
    data = b""
    while chunk := connection.recv(RECEIVE_BYTES):
        tasks, data = split_tasks(data + chunk)
        yield from tasks


class Outbox:
    """Sends the messages of several threads in order; one thread at a time sends for all."""

    def __init__(self, connection: socket) -> None:
        self._connection = connection
        self._waiting: deque[bytes] = deque()
        self._sending = threading.Lock()
        self.exceptions = ClientExceptions()
        # This process writes no files, so exceptions that are to be kept go to the parent.
        self.exceptions.keep = lambda exception: self.put(encode(exception))

    def put(self, frame: bytes) -> None:
        """Send a frame, or queue it for the thread that is sending; ignore a closed connection."""
        self._waiting.append(frame)
        # Check again after releasing the lock: another thread may have queued a frame meanwhile.
        while self._waiting and self._sending.acquire(blocking=False):
            try:
                frames = [self._waiting.popleft() for _ in range(len(self._waiting))]
                self._connection.sendall(b"".join(frames))
            except OSError:
                return
            finally:
                self._sending.release()

    def on_open(self, index: int, is_open: bool) -> None:
        self.put(encode(Opened(index, is_open)))

    def on_completion(self, record: Complete, frame: bytes) -> None:
        self.put(frame)

    def on_push(self, record: Observe | Note, frame: bytes) -> None:
        self.put(frame)


def ignore_signals() -> None:
    """Ignore Ctrl-C, SIGTERM and SIGHUP, which the parent handles; children get them as usual."""
    signals = (signal.SIGINT, signal.SIGHUP, signal.SIGTERM)
    for number in signals:
        # Unlike SIG_IGN, an empty handler is not inherited by programs that clients start.
        signal.signal(number, lambda _number, _frame: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)


def end_process() -> NoReturn:
    """Exit at once, even if clients are busy, and kill the programs that they started."""
    for child in children_of("self"):
        with suppress(OSError):
            if os.getpgid(child) == child:  # its descendants share the group and would survive
                os.killpg(child, signal.SIGKILL)
            else:
                os.kill(child, signal.SIGKILL)

    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()
    os._exit(0)
