"""The process that carries the connections of a relay (`pytest_plugin/steps/relay.py`).

A driver in C may keep Python's interpreter lock while it waits for an answer. So the bytes are not
copied in the test's process, and nothing here waits for it. The run may be in that process too,
which is why some sockets are borrowed in advance.

Standard input is a socket on which the test sends each listener, with its `Target` as JSON. The
process ends with that input. It notes what happens in the file `RELAYED`, which the run reads.

Every user of the machine can connect to loopback, and a node's root may be the machine's. So the
connections of other users are reset.
"""

import errno
import json
import os
import resource
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from queue import Empty, Queue
from typing import NamedTuple

from splitbrain.engine.controller.script.borrowing import borrow_socket
from splitbrain.engine.controller.script.pump import pump, reset_at_close
from splitbrain.util.linux import find_peer_uid

RELAYED = "relayed"
"""A file in the test's folder. Each line has an `Event` and a node."""
_SPARE_SOCKETS = 16
_RETRY_S = 0.05


class Event(StrEnum):
    """What has happened to a connection."""

    OPENED = "opened"
    CLOSED = "closed"
    OTHER_USER = "other-user"
    UNKNOWN_USER = "unknown-user"
    """Its program has sent something, and has closed it before the user could be looked up."""


class Target(NamedTuple):
    """Where the connections of a listener go."""

    node: str
    address: str
    port: int


class _Carrier:
    def __init__(self, folder: Path, stop: socket.socket) -> None:
        self._folder = folder
        self._stop = stop
        self._log = os.open(folder / RELAYED, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
        self._spares: Queue[socket.socket] = Queue(_SPARE_SOCKETS)

    def keep_spares(self) -> None:
        with suppress(OSError):  # the run is over
            while True:
                self._spares.put(borrow_socket(self._folder))

    def accept(self, listener: socket.socket, target: Target) -> None:
        with listener:
            while True:
                try:
                    driver, _ = listener.accept()
                except OSError as error:
                    if error.errno == errno.EINVAL:  # the test has shut it down
                        return
                    time.sleep(_RETRY_S)  # there may be too many open files just now
                    continue
                # The process waits for this thread, so that its connection ends with a reset.
                threading.Thread(target=self._carry, args=(driver, target), daemon=False).start()

    def _carry(self, driver: socket.socket, target: Target) -> None:
        with driver:
            if not (self._admits(driver, target.node) and self._copy(driver, target)):
                reset_at_close(driver)

    def _admits(self, driver: socket.socket, node: str) -> bool:
        uid = find_peer_uid(driver)
        if uid is None:
            with suppress(OSError):
                if driver.recv(1, socket.MSG_DONTWAIT):  # else it has only probed the port
                    self._note(Event.UNKNOWN_USER, node)
        elif uid != os.geteuid():
            self._note(Event.OTHER_USER, node)
        return uid == os.geteuid()

    def _copy(self, driver: socket.socket, target: Target) -> bool:
        """Connect a driver with its node until both have finished; return whether all went well."""
        self._note(Event.OPENED, target.node)
        try:
            with self._take_socket() as node:
                node.setblocking(False)
                with suppress(BlockingIOError):
                    node.connect((target.address, target.port))
                if not (is_whole := pump(driver, node, self._stop)):
                    reset_at_close(node)
                return is_whole
        except OSError:  # the run is over, or has no route to the node
            return False
        finally:
            self._note(Event.CLOSED, target.node)

    def _take_socket(self) -> socket.socket:
        try:
            return self._spares.get_nowait()
        except Empty:
            return borrow_socket(self._folder)

    def _note(self, event: Event, node: str) -> None:
        os.write(self._log, f"{event} {node}\n".encode())


def main(folder: str) -> None:
    """Serve the listeners that arrive on standard input. folder: that of the test and its run."""
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with suppress(ValueError):  # macOS refuses an unlimited number
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    test = socket.socket(fileno=sys.stdin.fileno())
    stop, stopper = socket.socketpair()
    carrier = _Carrier(Path(folder), stop)
    _start_daemon(carrier.keep_spares)
    with stopper:  # closing it makes `stop` readable, which resets all connections
        while True:
            message, descriptors, _, _ = socket.recv_fds(test, 1 << 12, 1)
            if not message:
                break
            listener = socket.socket(fileno=descriptors[0])
            _start_daemon(carrier.accept, listener, Target(*json.loads(message)))


def _start_daemon(act: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=act, args=arguments, daemon=True).start()
