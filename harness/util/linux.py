"""The features of Linux that the controller uses, each with a fallback for macOS.

Other modules must not use /proc or Linux's system calls, unless they run on nodes or belong to a
cluster that needs namespaces. tests/cluster/test_macos.py checks that.
"""

import ctypes
import os
import re
import resource
import select
import shutil
import socket
import stat
import struct
import subprocess
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

IS_LINUX = sys.platform == "linux"
TCP_KEEP_IDLE: int = getattr(socket, "TCP_KEEPIDLE", 0x10)
"""The socket option for the time before the first keepalive; macOS calls it TCP_KEEPALIVE."""

_ZEROS_BYTES = 1 << 20
"""How many zero bytes `reserve_space` writes at once on systems without `posix_fallocate`."""
# The processors that this process could use before `keep_to_one_processor`.
_allowed: set[int] = set()


class TcpSocket(NamedTuple):
    """A line of /proc/net/tcp."""

    host: str
    port: int
    peer_host: str
    peer_port: int
    state: str

    @property
    def is_exposed(self) -> bool:
        """Whether it listens, and not only on loopback."""
        return self.state == "0A" and not ip_address(self.host).is_loopback

    @property
    def is_wildcard(self) -> bool:
        """Whether it listens on all addresses, and so on all of 127.0.0.0/8."""
        return self.state == "0A" and ip_address(self.host).is_unspecified


def dying_with_parent() -> tuple[str, ...]:
    """Return a prefix for a command, so that it is killed when the thread that started it ends.

    The prefix is empty if `setpriv` is not installed.
    """
    return ("setpriv", "--pdeathsig", "KILL", "--") if shutil.which("setpriv") else ()


def identify_outputs_and_namespaces() -> dict[str, Path]:
    """Return the kernel's names for this thread's stdout, stderr and namespaces.

    Raises: OSError on other systems.
    """
    links = ("fd/1", "fd/2", "ns/net", "ns/mnt", "ns/user")
    return {link: Path("/proc/thread-self", link).readlink() for link in links}


def identify_network() -> int:
    """Return a number for the calling thread's network; 0 on a system that has only one."""
    try:
        return os.stat("/proc/thread-self/ns/net").st_ino  # noqa: PTH116 - also in an audit hook
    except OSError:
        return 0


def is_in_user_namespace() -> bool:
    """Return whether this process is in a user namespace other than the machine's first."""
    id_map = Path("/proc/self/uid_map")
    all_ids = ["0", "0", "4294967295"]
    return id_map.exists() and id_map.read_text(encoding="ascii").split() != all_ids


def describe_inherited_state() -> list[str]:
    """Return what a child inherits from this thread: users, limits, namespaces and the like.

    It is empty on other systems.
    """
    if not IS_LINUX:
        return []
    thread = Path("/proc/thread-self")
    names = ("Umask", "Uid", "Gid", "Groups", "SigIgn", "Cap", "Cpus_allowed")
    status = (thread / "status").read_text(errors="replace").splitlines()
    return [
        *(line for line in status if line.startswith(names)),
        (thread / "limits").read_text(),
        *(str(link.readlink()) for link in map(thread.joinpath, ("ns/net", "ns/mnt", "ns/user"))),
    ]


def children_of(pid: int | str) -> list[int]:
    """Return the children of a process, or of "self"; none where the system does not list them."""
    children: list[int] = []
    if IS_LINUX:
        for file in Path(f"/proc/{pid}/task").glob("*/children"):
            with suppress(OSError):  # that thread has just ended
                children += map(int, file.read_text().split())
    else:
        argv = ("pgrep", "-P", str(os.getpid() if pid == "self" else pid))
        with suppress(OSError):
            listed = subprocess.run(argv, capture_output=True, check=False)
            children += map(int, listed.stdout.split())
    return children


def thread_count() -> int:
    """Return the number of this process's threads, also those of C libraries; 0 if unknown."""
    return len(list(Path("/proc/self/task").glob("*")))


def data_bytes() -> int | None:
    """Return the bytes that count towards RLIMIT_DATA; None if the kernel does not report them."""
    try:
        # Field 5 is the size of data and stack.
        pages = Path("/proc/self/statm").read_text(encoding="ascii").split()[5]
    except OSError:
        return None
    return int(pages) * resource.getpagesize()


def trim_heap() -> None:
    """Make glibc return freed memory to the kernel; other C libraries have no such call."""
    with suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)


def free_shared_memory() -> int:
    """Return the free bytes of the file system in memory; 0 if there is none."""
    try:
        return shutil.disk_usage("/dev/shm").free
    except OSError:
        return 0


def reserve_space(file: int, offset: int, length: int) -> None:
    """Extend a file by `length` bytes from its end `offset`, so that writing there cannot fail.

    Raises: OSError when the disk is full.
    """
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(file, offset, length)
        return
    zeros = bytes(min(length, _ZEROS_BYTES))
    end = offset + length
    while offset < end:
        offset += os.pwrite(file, zeros[: end - offset], offset)


def limit_unacknowledged(connection: socket.socket, limit_s: float) -> None:
    """End a TCP connection whose data is unacknowledged for so long, where the kernel can."""
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(limit_s * 1000))


def find_peer_uid(connection: socket.socket) -> int | None:
    """Return the user who owns the other end of a TCP connection within the thread's network.

    Loopback lets every user connect, so a listener that acts for one user must ask this.

    It is None if the user is unknown: on other systems, for a peer on another machine, and for one
    that has closed its socket already, which the kernel may list as root's.
    """
    try:
        return find_uid_at(connection.getpeername()[:2], connection.getsockname()[:2])
    except OSError:  # it has been reset
        return None


def find_uid_at(peer: tuple[str, int], own: tuple[str, int]) -> int | None:
    """Like `find_peer_uid`, for a connection that is given by the host and port of both ends."""
    ends = [_format_endpoint(*peer), _format_endpoint(*own)]
    # A peer with an IPv6 socket is in the second table, also if it has connected by IPv4.
    for table, column in (("tcp", 0), ("tcp6", 1)):
        wanted = f" {ends[0][column]} {ends[1][column]} "
        with suppress(OSError), Path("/proc/thread-self/net", table).open(encoding="ascii") as rows:
            for row in rows:
                if wanted in row:
                    uid, _, inode = map(int, row.split()[7:10])
                    if uid or inode:
                        return uid
    return None


def _format_endpoint(host: str, port: int) -> tuple[str, str]:
    """Return an endpoint as /proc/net/tcp and tcp6 print it, in words of the machine's order."""
    packed = socket.inet_pton(socket.AF_INET6, host if ":" in host else f"::ffff:{host}")
    digits = "".join(f"{word:08X}" for word in struct.unpack("=4I", packed))
    is_ipv4 = packed.startswith(bytes(10) + b"\xff\xff")
    return f"{digits[24:] if is_ipv4 else digits}:{port:04X}", f"{digits}:{port:04X}"


def parse_tcp_table(table: str) -> list[TcpSocket]:
    """Return the sockets in lines of /proc/net/tcp or tcp6."""
    sockets = []
    for line in table.splitlines():
        with suppress(ValueError, struct.error):
            _, own, peer, state, *_ = line.split()
            sockets.append(TcpSocket(*_parse_endpoint(own), *_parse_endpoint(peer), state))
    return sockets


def list_tcp_sockets() -> list[TcpSocket]:
    """Return the TCP sockets of the thread's network; none on other systems."""
    sockets = []
    for table in ("tcp", "tcp6"):
        with suppress(OSError):
            sockets += parse_tcp_table(Path("/proc/thread-self/net", table).read_text("ascii"))
    return sockets


def _parse_endpoint(text: str) -> tuple[str, int]:
    digits, port = text.split(":")
    words = [int(digits[at : at + 8], 16) for at in range(0, len(digits), 8)]
    address = ip_address(struct.pack(f"={len(words)}I", *words))
    return str(getattr(address, "ipv4_mapped", None) or address), int(port, 16)


def find_socket_uses(descriptor: int) -> dict[int, dict[int, int]]:
    """Return all descriptors that this process has for a socket, such as those from `dup`.

    Each comes with the epolls that watch it, and the events that each of them awaits.
    """
    wanted = os.fstat(descriptor)
    uses: dict[int, dict[int, int]] = {descriptor: {}}
    epolls = {}
    for name in os.listdir("/proc/self/fd"):  # noqa: PTH208 - there may be thousands
        with suppress(OSError):  # it has just been closed
            status = os.fstat(int(name))
            if stat.S_ISSOCK(status.st_mode):  # ten times as fast as reading the link
                if os.path.samestat(status, wanted):
                    uses[int(name)] = {}
            elif os.readlink(f"/proc/self/fd/{name}") == "anon_inode:[eventpoll]":  # noqa: PTH115
                epolls[int(name)] = Path("/proc/self/fdinfo", name).read_text("ascii")

    for copy, watches in uses.items():
        for epoll, about in epolls.items():
            if found := re.search(rf"^tfd: +{copy} events: +(\w+)", about, re.MULTILINE):
                watches[epoll] = int(found[1], 16)
    return uses


def add_epoll_watches(descriptor: int, watches: dict[int, int]) -> None:
    """Let epolls watch a descriptor. watches: as `find_socket_uses` returns them."""
    for epoll_descriptor, events in watches.items():
        # One epoll may have several descriptors, and so be listed more than once.
        with select.epoll.fromfd(os.dup(epoll_descriptor)) as epoll, suppress(FileExistsError):
            epoll.register(descriptor, events)


def usable_processors() -> set[int]:
    """Return the numbers of the processors that this process may use."""
    return os.sched_getaffinity(0) if IS_LINUX else set(range(os.cpu_count() or 1))


def keep_to_one_processor(index: int) -> None:
    """Bind the calling thread, and threads and processes that it starts, to one processor.

    Only one Python thread runs at a time. If threads alternate between processors, each switch
    wakes another processor, which takes longer than most operations of a client. On one processor,
    a thread that becomes ready must not preempt the running one: it would only wait for the GIL.
    The scheduling policy SCHED_BATCH prevents that.

    index: selects the processor. `give_all_processors` undoes the binding for a child process.
    """
    if IS_LINUX:
        _allowed.update(os.sched_getaffinity(0))
        kept = sorted(_allowed, reverse=True)[index % len(_allowed)]
        os.sched_setaffinity(0, {kept})
        _set_policy(0, os.SCHED_BATCH)


def give_all_processors(pid: int) -> None:
    """Let a new process use all processors that this one could use at first."""
    if IS_LINUX and _allowed:
        with suppress(ProcessLookupError):  # it has ended
            os.sched_setaffinity(pid, _allowed)
            _set_policy(pid, os.SCHED_OTHER)


def _set_policy(pid: int, policy: int) -> None:
    """Set the scheduling policy; some C libraries do not support it."""
    with suppress(OSError):
        os.sched_setscheduler(pid, policy, os.sched_param(0))
