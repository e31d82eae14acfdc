"""Chooses the TCP connection whose packets the proxy keeps until the fault is healed. No I/O."""

from __future__ import annotations

import ipaddress
import socket
import struct
from typing import Any

from .packet_faults import read_header

HOLD = "hold"
"""Stands in the proxy's table instead of a packet fault, to ask for a held connection."""
MAX_PACKETS = 10_000
"""How many packets are held. Further ones are dropped, and TCP sends them again."""
_TCP_HEADER_BYTES = 20


class HeldConnection:
    """One direction of the first connection that sends data, from that data on.

    Its FIN or RST waits behind the data, so a request arrives even if its sender has given up.
    """

    def __init__(self) -> None:
        self.packets: list[tuple[bytes, socket.socket]] = []
        self.proof: dict[str, Any] | None = None
        self._connection_id: bytes | None = None

    def keeps(self, packet: bytes, outlet: socket.socket) -> bool:
        """Keep an IP packet if it belongs to the connection; return whether it does."""
        protocol, destination, header_bytes = read_header(packet)
        segment = packet[header_bytes:]
        if protocol != socket.IPPROTO_TCP or len(segment) < _TCP_HEADER_BYTES:
            return False

        # The TCP header begins with both ports, and has its own length in byte 12.
        connection_id = destination + segment[:4]
        payload_bytes = len(segment) - (segment[12] >> 4) * 4
        if self._connection_id is None and payload_bytes > 0:
            from_port, to_port = struct.unpack_from("!HH", segment)
            self._connection_id = connection_id
            address = str(ipaddress.ip_address(destination))
            self.proof = {
                "from_port": from_port,
                "to": address,
                "to_port": to_port,
                "bytes": payload_bytes,
            }
        if connection_id == self._connection_id and len(self.packets) < MAX_PACKETS:
            self.packets.append((packet, outlet))
        return connection_id == self._connection_id
