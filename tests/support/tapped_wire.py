"""Connections to one node, as the packets that its tap gets."""

import socket
import struct

import msgspec

from splitbrain.cluster.agent.network import tcp_segments
from splitbrain.cluster.agent.network.listener import Endpoint
from splitbrain.cluster.agent.network.message_tap import Tap
from splitbrain.cluster.agent.network.tcp_segments import ACK, SEQUENCE_SPACE, SYN
from splitbrain.core.tcp_messages import Message, Pattern, Recording

ADDRESSES = {"server": "192.0.2.1", "worker": "192.0.2.2", "clients": "192.0.2.3"}
ADDRESSES["stranger"] = "192.0.2.4"
PORT = 7000
MTU = 1500


class Wire:
    """The tap of the node "server". passed: the segments that it has sent on."""

    def __init__(self) -> None:
        self.now_ns = 0
        self.passed: list[tcp_segments.Segment] = []
        self.stop_count = 0
        names = {ADDRESSES[node]: node for node in ("server", "worker")} | {"": "clients"}
        self.tap = Tap(
            "server",
            names,
            lambda packet: self.passed.append(tcp_segments.parse(packet)),
            lambda: self.now_ns,
            lambda port: port == PORT,
            self._count_stop,
            MTU,
        )

    def arm(self, name: str, *, is_reply: bool, layer: str = "it", **changes: object) -> None:
        pattern = Pattern.parse(name)
        wanted = {
            **msgspec.structs.asdict(pattern),
            "clients": [pattern.client],
            "servers": [pattern.server],
            "is_reply": is_reply,
            "is_at_client": False,
            "kills": False,
            "strikes_itself": True,
            **changes,
        }
        self.tap.arm(layer, wanted)

    def read_recording(self) -> Recording:
        return Recording(msgspec.convert(self.tap.list_recorded("all"), tuple[Message, ...]))

    def _count_stop(self) -> None:
        self.stop_count += 1


class Link:
    """One connection. is_old: whether it was opened before the tap began. mark: its IP TOS."""

    def __init__(
        self,
        wire: Wire,
        client: str,
        port: int,
        sequence: int = 0,
        *,
        is_old: bool = False,
        mark: int = 0,
    ) -> None:
        self._wire = wire
        self._mark = mark
        self.ends = Endpoint(ADDRESSES[client], port), Endpoint(ADDRESSES["server"], PORT)
        self.sequences = [sequence, sequence // 2]
        if not is_old:
            self.send(b"", flags=SYN)
            self.send(b"", is_reply=True, flags=SYN | ACK)

    def send(self, payload: bytes, *, is_reply: bool = False, flags: int = ACK) -> bytes:
        """Give the tap one segment, and return its packet."""
        source, destination = self.ends[is_reply], self.ends[not is_reply]
        numbers = self.sequences[is_reply], self.sequences[not is_reply]
        tcp = struct.pack("!HHIIBB6x", source.port, destination.port, *numbers, 5 << 4, flags)
        addresses = socket.inet_aton(source.address) + socket.inet_aton(destination.address)
        packet = (
            struct.pack("!BB7xB2x", 0x45, self._mark, socket.IPPROTO_TCP)
            + addresses
            + tcp
            + payload
        )
        self.sequences[is_reply] = (numbers[0] + len(payload) + bool(flags & SYN)) % SEQUENCE_SPACE
        self._wire.now_ns += 1000
        self._wire.tap.handle(packet)
        return packet
