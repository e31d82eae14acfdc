"""The network device through which packets reach the tap, and come back from it.

The problem: a TUN device would do, but many machines keep /dev/net/tun from ordinary users.

The method: the device is one end of a veth pair. The far end is in a network namespace of its own,
where a packet socket reads and writes it. Only that socket keeps the namespace alive. So when the
tap's process dies, the kernel removes the pair and its routes, as it would a TUN device.

The socket receives into a ring of shared memory. Its usual queue holds less than a burst of TCP,
and only the machine's root could make that longer.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import mmap
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

from ..tool import RefusedError, errors_as, require_success, run_tool

NAME = "splitbrain1"
_FAR_END = "far"
_MAC = bytes.fromhex("027362000001")
_RING_BYTES = 8 << 20
_BLOCK_BYTES = 1 << 17
"""The ring consists of blocks of whole pages, and each block of slots for one packet."""
_SLOT_HEADER = struct.Struct("=IIIHH")
"""How `tpacket2_hdr` begins: status, length, stored length, and where the frame and packet are."""
_SLOT_HEADER_ROOM = 128
_FREE = bytes(4)
"""The status of a slot that the kernel may fill."""

_CLONE_NEWNET = 0x40000000
_ETH_P_IP = 0x0800
_SOL_PACKET = 263
_PACKET_RX_RING = 5
_PACKET_VERSION = 10
_PACKET_QDISC_BYPASS = 20
_TPACKET_V2 = 1
_SIOCETHTOOL = 0x8946
_ETHTOOL_STXCSUM = 0x17
_libc = ctypes.CDLL(None, use_errno=True)


class Device:
    """Reads and writes whole IPv4 packets, and never waits. A forked process may take it over."""

    def __init__(self, mtu: int) -> None:
        """Create the device, which is then up. Raises: RefusedError, OSError."""
        self._slot_bytes = 1 << (mtu + _SLOT_HEADER_ROOM).bit_length()
        self._next_slot = 0
        self.mtu = mtu
        near_end = f"name {NAME} address {_MAC.hex(':')} mtu {mtu}"
        with _enter_new_namespace() as node_namespace:
            _add_pair(f"mtu {mtu} type veth peer {near_end} netns {node_namespace}")
            self._socket = _open_socket(self._slot_bytes)
        self._ring = mmap.mmap(self._socket.fileno(), _RING_BYTES)

        _disable_offloads()
        with contextlib.suppress(OSError):  # or it would give the node a further address
            Path(f"/proc/sys/net/ipv6/conf/{NAME}/disable_ipv6").write_text("1")
        run_tool("ip", "link", "set", NAME, "arp", "off", "up")

    def fileno(self) -> int:
        return self._socket.fileno()

    def read(self) -> bytes:
        """Return the next packet. Raises: BlockingIOError if none waits, OSError if it is gone."""
        slot = self._next_slot
        if self._ring[slot : slot + len(_FREE)] == _FREE:
            return self._socket.recv(1)  # all packets go to the ring, so this only raises
        _, _, length, _, offset = _SLOT_HEADER.unpack_from(self._ring, slot)
        packet = self._ring[slot + offset : slot + offset + length]
        self._ring[slot : slot + len(_FREE)] = _FREE
        self._next_slot = (slot + self._slot_bytes) % _RING_BYTES
        return packet

    def write(self, packet: bytes) -> None:
        self._socket.sendto(packet, (_FAR_END, _ETH_P_IP, 0, 0, _MAC))


def require_support() -> None:
    """Try what a device needs, without changing this node. Raises: RefusedError."""
    with _enter_new_namespace():
        _add_pair("type veth")
        _open_packet_socket().close()


def remove() -> None:
    """Remove the device now. The kernel would do that only some time after its process has died."""
    with contextlib.suppress(RefusedError, OSError):  # it is gone already
        socket.if_nametoindex(NAME)  # much faster than `ip`, and each node is healed in every run
        run_tool("ip", "link", "delete", NAME)


@contextlib.contextmanager
def _enter_new_namespace() -> Iterator[str]:
    """Run a block in an empty network namespace, and give it a path of the node's own."""
    with Path("/proc/self/ns/net").open("rb") as own:
        with errors_as(RefusedError, "no network namespace can be created"):
            require_success(_libc.unshare(_CLONE_NEWNET))
        try:
            yield f"/proc/{os.getpid()}/fd/{own.fileno()}"
        finally:
            require_success(_libc.setns(own.fileno(), _CLONE_NEWNET))


def _add_pair(settings: str) -> None:
    commands = f"link add {_FAR_END} {settings}\nlink set {_FAR_END} up\n"
    with errors_as(RefusedError, "no veth pair can be created", (RefusedError,)):
        run_tool("ip", "-batch", "-", stdin=commands)


def _open_packet_socket() -> socket.socket:
    with errors_as(RefusedError, "no packet socket (AF_PACKET) can be opened"):
        return socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)


def _open_socket(slot_bytes: int) -> socket.socket:
    far = _open_packet_socket()
    ring = (_BLOCK_BYTES, _RING_BYTES // _BLOCK_BYTES, slot_bytes, _RING_BYTES // slot_bytes)
    far.setsockopt(_SOL_PACKET, _PACKET_VERSION, _TPACKET_V2)
    far.setsockopt(_SOL_PACKET, _PACKET_RX_RING, struct.pack("=4I", *ring))
    # The far end's queue drops all packets for up to a second after the near end has come up.
    far.setsockopt(_SOL_PACKET, _PACKET_QDISC_BYPASS, 1)
    far.bind((_FAR_END, _ETH_P_IP))
    far.setblocking(False)
    return far


def _disable_offloads() -> None:
    """Have the kernel fill in checksums, and so also split segments, before the tap sees them."""
    setting = ctypes.create_string_buffer(struct.pack("=II", _ETHTOOL_STXCSUM, 0))
    request = struct.pack("16sP16x", NAME.encode(), ctypes.addressof(setting))
    with socket.socket(type=socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, _SIOCETHTOOL, request)
