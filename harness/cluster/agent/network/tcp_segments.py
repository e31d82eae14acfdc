"""Reads TCP segments from IPv4 packets, and builds those that end a connection. No I/O."""

from __future__ import annotations

import socket
import struct
from typing import NamedTuple

from .listener import Endpoint

FIN = 0x01
SYN = 0x02
RST = 0x04
PSH = 0x08
ACK = 0x10
SEQUENCE_SPACE = 1 << 32
_TCP_HEADER = struct.Struct("!HHIIBBHHH")
_IP_HEADER = struct.Struct("!BBHHHBBH4s4s")
_FRAGMENT_BITS = 0x3FFF
_WINDOW = 1024


class Segment(NamedTuple):
    """A TCP segment, and the packet that carries it."""

    source: Endpoint
    destination: Endpoint
    sequence: int
    acknowledged: int
    flags: int
    payload: bytes
    packet: bytes

    @property
    def end(self) -> int:
        """The sequence number that follows it."""
        length = len(self.payload) + bool(self.flags & (SYN | FIN))
        return (self.sequence + length) % SEQUENCE_SPACE


def parse(packet: bytes) -> Segment | None:
    """Return the segment in a packet; None if it has none, or only a fragment."""
    try:
        first, _, _, _, fragment, _, protocol, _, *addresses = _IP_HEADER.unpack_from(packet)
        start = (first & 0x0F) * 4
        *ports, sequence, acknowledged, offset, flags, _, _, _ = _TCP_HEADER.unpack_from(
            packet, start
        )
    except struct.error:
        return None
    if first >> 4 != 4 or protocol != socket.IPPROTO_TCP or fragment & _FRAGMENT_BITS:
        return None
    source, destination = map(Endpoint, map(socket.inet_ntoa, addresses), ports)
    payload = packet[start + (offset >> 4) * 4 :]
    return Segment(source, destination, sequence, acknowledged, flags, payload, packet)


def measure_distance(start: int, end: int) -> int:
    """Return by how much one sequence number is ahead of another. They wrap around."""
    half = SEQUENCE_SPACE // 2
    return (end - start + half) % SEQUENCE_SPACE - half


def build_reset(source: Endpoint, destination: Endpoint, sequence: int) -> bytes:
    """Return a packet that resets the destination, if that expects exactly this sequence number."""
    return _build(source, destination, sequence, 0, RST)


def build_close(source: Endpoint, destination: Endpoint, sequence: int, acknowledged: int) -> bytes:
    """Return a packet that ends the source's stream in good order."""
    return _build(source, destination, sequence, acknowledged, FIN | ACK)


def _build(
    source: Endpoint, destination: Endpoint, sequence: int, acknowledged: int, flags: int
) -> bytes:
    addresses = socket.inet_aton(source.address), socket.inet_aton(destination.address)
    ports = source.port, destination.port
    tcp = _TCP_HEADER.pack(*ports, sequence, acknowledged, 5 << 4, flags, _WINDOW, 0, 0)
    pseudo_header = b"".join(addresses) + struct.pack("!HH", socket.IPPROTO_TCP, len(tcp))
    length = _IP_HEADER.size + len(tcp)
    ip = _IP_HEADER.pack(0x45, 0, length, 0, 0, 64, socket.IPPROTO_TCP, 0, *addresses)
    return ip[:10] + _checksum(ip) + ip[12:] + tcp[:16] + _checksum(pseudo_header + tcp) + tcp[18:]


def _checksum(data: bytes) -> bytes:
    # The sum of 16-bit words in ones' complement is the remainder of the whole number.
    return (-int.from_bytes(data, "big") % 0xFFFF).to_bytes(2, "big")
