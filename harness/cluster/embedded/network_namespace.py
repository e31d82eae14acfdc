"""Private network namespaces: one for a whole program, and others that threads enter and leave.

A thread stays in the network in which it was started. If a library starts threads while it is
imported, they would stay in the machine's network, whose default route sends packets for nodes out
of the machine. So a program enters a private network before it imports any of its user's code, and
a cluster creates its hosts in that network.

So there are three kinds of network, each of which is referred to by an open file descriptor:

- The *machine's* network is the ordinary one. A thread visits it with `machine_network`.
- The *program's* network is made by `enter_program_network`, and recorded in `_program`.
- A *cluster's* network is a `PrivateNetwork`. It borrows the program's if that is free.
"""

import contextlib
import fcntl
import os
import socket
import struct
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.core.errors import SetupError
from splitbrain.util.linux import IS_LINUX

# Root of a user namespace can leave the machine's network, but cannot return to it.
STAYS = "_SPLITBRAIN_STAYS"
"""An environment variable with the id of a process that must stay in the machine's network."""
_THREAD_NETWORK = "/proc/thread-self/ns/net"
_SIOCSIFFLAGS = 0x8914
_IFF_UP = 1


@dataclass(slots=True)
class _ProgramNetwork:
    """The private network of this program; `inside` and `outside` are namespace descriptors."""

    inside: int
    outside: int
    """The machine's network, in which the program was started."""
    for_good: bool
    """Whether the program stays inside even if `leave_program_network` is called."""
    pid: int = field(default_factory=os.getpid)
    """The program's process id; a fork of it has no private network."""
    in_use: threading.Lock = field(default_factory=threading.Lock)
    """Held by the cluster that has borrowed this network for its hosts."""


_program: _ProgramNetwork | None = None


def enter_program_network(*, for_good: bool = True) -> None:
    """Move this program into a private network.

    Call this in the main thread, before any other thread is started.

    If the kernel refuses, the program stays where it is; bringing hosts up reports the reason.
    Idempotent.

    for_good: `leave_program_network` does nothing from now on.
    """
    global _program  # noqa: PLW0603 - a process has one network
    if not IS_LINUX or is_program_private() or os.environ.get(STAYS) == str(os.getpid()):
        return
    outside = _open_network(_THREAD_NETWORK)
    try:
        os.unshare(os.CLONE_NEWNET)
    except OSError:
        os.close(outside)
        return
    loopback_up()
    inside = _open_network(_THREAD_NETWORK)
    _program = _ProgramNetwork(inside, outside, for_good)


def leave_program_network() -> None:
    """Return to the machine's network, for a command that needs it; idempotent.

    Call it in the main thread, before any of the user's code is imported.
    """
    global _program  # noqa: PLW0603
    if _program is None or _program.for_good:
        return
    move_to(_program.outside)
    os.close(_program.outside)
    os.close(_program.inside)
    _program = None


def name_machine_network() -> str | None:
    """Return a path by which a child can open the machine's network, if we have left it."""
    if _program is None or not is_program_private():
        return None
    return f"/proc/{_program.pid}/fd/{_program.outside}"


def use_machine_network(path: str) -> None:
    """Take the network that a private parent has named for the machine's, in place of its own."""
    if _program is not None:
        with closing(_open_network(path)) as outside:
            os.dup2(outside, _program.outside, inheritable=False)


def fork_program() -> int:
    """Fork a child that continues as this program, in its network; return what `os.fork` does."""
    child = os.fork()
    if child == 0 and _program is not None:
        _program.pid = os.getpid()
    return child


def is_program_private() -> bool:
    """Return whether this program has entered a private network of its own."""
    return _program is not None and _program.pid == os.getpid()


@contextlib.contextmanager
def machine_network() -> Iterator[None]:
    """Move the calling thread to the machine's network while the context is open.

    Use it only for the machine's own programs, such as apt-get: none of the user's code may run in
    this thread meanwhile.

    Raises: SetupError if the program is root only within a user namespace, since it then lacks the
    privilege to return to the machine's network.
    """
    if not IS_LINUX:  # there is no other network
        yield
        return
    if is_program_private() and _program is not None:
        outside = os.dup(_program.outside)
    else:
        outside = _open_network(f"/proc/{os.getpid()}/ns/net")  # that of the main thread
    with closing(outside), contextlib.ExitStack() as stack:
        # Skip the move if the thread is there already. For an ordinary user, the kernel refuses
        # even a move into the current network.
        if not os.path.samestat(Path(_THREAD_NETWORK).stat(), os.fstat(outside)):
            stack.enter_context(moved_to(outside))
        yield


def require_namespaces() -> None:
    """Raise SetupError on a system without network namespaces, such as macOS."""
    if not IS_LINUX:
        message = "this kind of cluster needs Linux on the controller"
        raise SetupError(message, advice="use --cluster sim, vagrant or ssh:HOST,HOST")


def _open_network(network: str) -> int:
    require_namespaces()
    return os.open(network, os.O_RDONLY | os.O_CLOEXEC)


@contextlib.contextmanager
def closing(descriptor: int) -> Iterator[int]:
    """Close a descriptor at the end of the context."""
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def loopback_up() -> None:
    """Enable loopback in the calling thread's network. Raises: SetupError without root there."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        request = struct.pack("16sh22x", b"lo", _IFF_UP)
        message = "this user is not root of a network namespace"
        with errors_as(SetupError, message, advice="see `splitbrain doctor`"):
            fcntl.ioctl(any_socket, _SIOCSIFFLAGS, request)


class PrivateNetwork:
    """The network of one cluster: the program's, or else one created when the first thread enters.

    The network exists while at least one `entered` context is open. `visited` only steps into the
    existing network.

    Threads and processes started by a thread inside are inside as well. No packet leaves it, and
    the kernel removes it with the last process inside. If two clusters exist at the same time, the
    second one gets a network of its own.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._descriptor: int | None = None
        # The lock `in_use` of the program's network, while this object has borrowed that network.
        self._borrowed_lock: threading.Lock | None = None
        self._entry_count = 0

    @property
    def exists(self) -> bool:
        return self._descriptor is not None

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Move the calling thread inside, and back at the end; may be nested.

        Raises: SetupError when the kernel refuses, because the user is neither the machine's root
        nor root within a user namespace.
        """
        with closing(_open_network(_THREAD_NETWORK)) as outside:
            self._enter()
            try:
                yield
            finally:
                move_to(outside)
                self._leave()

    @contextlib.contextmanager
    def visited(self) -> Iterator[None]:
        """Move the calling thread inside while the context is open, if the network exists.

        Raises: SetupError when it does not.
        """
        with self._lock:
            if self._descriptor is None:
                message = "the cluster's network does not exist: use the cluster within `entered`"
                raise SetupError(message)
            inside = os.dup(self._descriptor)
        with closing(inside), moved_to(inside):
            yield

    def _enter(self) -> None:
        with self._lock:
            if self._descriptor is None:
                if not self._borrow_program_network():
                    with _explain_refusal("unshare"):
                        os.unshare(os.CLONE_NEWNET)
                self._descriptor = _open_network(_THREAD_NETWORK)
            else:
                move_to(self._descriptor)
            self._entry_count += 1

    def _leave(self) -> None:
        with self._lock:
            self._entry_count -= 1
            if self._entry_count == 0 and self._descriptor is not None:
                os.close(self._descriptor)
                self._descriptor = None
                if self._borrowed_lock is not None:
                    self._borrowed_lock.release()
                    self._borrowed_lock = None

    def _borrow_program_network(self) -> bool:
        """Enter the program's own network, if it has one and no cluster uses it."""
        if _program is None or not is_program_private():
            return False
        if not _program.in_use.acquire(blocking=False):
            return False
        self._borrowed_lock = _program.in_use
        move_to(_program.inside)
        return True


@contextlib.contextmanager
def moved_to(network: int) -> Iterator[None]:
    """Move the calling thread into a network while the context is open. Raises: SetupError."""
    with closing(_open_network(_THREAD_NETWORK)) as previous_network:
        move_to(network)
        try:
            yield
        finally:
            move_to(previous_network)


def move_to(descriptor: int) -> None:
    """Move the calling thread into a network. Raises: SetupError when the kernel refuses."""
    with _explain_refusal("setns"):
        os.setns(descriptor, os.CLONE_NEWNET)


def _explain_refusal(call: str) -> contextlib.AbstractContextManager[None]:
    advice = "run it as root, or see `splitbrain doctor`"
    return errors_as(SetupError, f"cannot enter a private network: {call}", advice=advice)
