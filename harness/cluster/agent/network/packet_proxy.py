"""The proxy for packets that are delayed, lost, duplicated, corrupted or rate-limited.

It reads each packet from a TUN device, decides what happens to it, and sends it by a raw socket
through the device that it would have taken. When it dies, the TUN device disappears with it.

The agent (`faults/packets.py`) controls this process through two files. It writes the faults to
`TABLE`, with a new version number, and waits until the proxy repeats that number in `COUNTS`.
"""

from __future__ import annotations

import heapq
import json
import os
import random
import select
import signal
import socket
import time
from typing import Any

from .. import paths
from . import packet_faults, probe
from .held_connection import HOLD, HeldConnection

TABLE = paths.VOLATILE / "packets.json"
COUNTS = paths.VOLATILE / "packet-counts.json"
_REPORT_INTERVAL_S = 0.25
_BATCH = 256
_PACKET_BYTES = 65_536


def read_table() -> dict[str, Any]:
    """Return the table of faults for the packets to each peer.

    "layers": for each layer, the fault that it applies to each peer.
    "ways": for each peer, the device and the source address of its original route.
    "loosened": for each device whose reverse-path filter was relaxed, the setting to restore.
    "number": the version of the table, which is incremented with each change.
    """
    return paths.read_json(TABLE) or {"number": 0, "layers": {}, "ways": {}, "loosened": {}}


class Program:
    """Reads packets from the device, and sends them when they are due.

    SIGHUP makes it reload the table. SIGTERM makes it send what it holds, and exit.
    """

    def __init__(self, device: int) -> None:
        self._device = device
        self._rng = random.Random()
        self._path_by_peer: dict[bytes, packet_faults.PeerPath] = {}
        self._socket_by_peer: dict[bytes, socket.socket] = {}
        """The raw socket for each peer. Peers are identified by their packed addresses."""
        self._delayed: list[tuple[float, int, bytes, socket.socket]] = []
        """A heap of delayed packets: when to send, a sequence number, the packet, its socket."""
        self._held_by_layer: dict[str, HeldConnection] = {}
        self._held_by_peer: dict[bytes, list[HeldConnection]] = {}
        """A held connection is one whose packets are kept back until its layer is healed."""
        self._layers_by_peer: dict[bytes, list[str]] = {}
        """The names of the layers in each peer's `PeerPath`, in the order of its faults."""
        self._met_by_layer: dict[str, int] = {}
        """How many of the system's packets each layer has affected."""
        self._sequence = 0
        self._table_number = 0
        self._unsent = 0
        self._reported_s = 0.0
        self._reload = True
        self._ending = False

    def run(self) -> None:
        # Each signal writes to this pipe, and so ends the `select` below.
        signal_reader, signal_writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.signal(signal.SIGHUP, self._on_signal)
        signal.signal(signal.SIGTERM, self._on_signal)
        signal.set_wakeup_fd(signal_writer)
        while True:
            if self._reload:
                self._load_faults()
            self._send_due()
            if self._ending:
                break
            readable, _, _ = select.select(
                [self._device, signal_reader], [], [], self._get_timeout_s()
            )
            if signal_reader in readable:
                os.read(signal_reader, 64)
            if self._device in readable:
                self._read_packets()
            self._report()
        self._release(set(self._held_by_layer))
        self._report(now=True)

    def _on_signal(self, number: int, _frame: object) -> None:
        if number == signal.SIGHUP:
            self._reload = True
        else:
            self._ending = True

    def _load_faults(self) -> None:
        """Load the faults anew. Counts are kept, and healed layers send the packets they held."""
        self._reload = False
        table = read_table()
        old_paths = self._path_by_peer
        self._path_by_peer = {}
        self._socket_by_peer = {}
        socket_by_device: dict[tuple[str, int], socket.socket] = {}
        self._release(self._held_by_layer.keys() - table["layers"].keys())
        self._met_by_layer = {name: self._met_by_layer.get(name, 0) for name in table["layers"]}
        for peer in table["ways"]:
            family = socket.AF_INET6 if ":" in peer else socket.AF_INET
            packed_peer = socket.inet_pton(family, peer)
            faults = {name: layer[peer] for name, layer in table["layers"].items() if peer in layer}
            # A layer either has a fault for single packets, or the marker `HOLD`. That keeps back
            # the first TCP connection that sends data. The peer's `PeerPath` applies all the other
            # faults.
            holding_layers = [name for name in faults if faults[name] == HOLD]
            self._held_by_peer[packed_peer] = [
                self._held_by_layer.setdefault(name, HeldConnection()) for name in holding_layers
            ]
            path = packet_faults.PeerPath([f for f in faults.values() if f != HOLD], self._rng)
            self._layers_by_peer[packed_peer] = [name for name in faults if faults[name] != HOLD]
            if packed_peer in old_paths:
                path.counts = old_paths[packed_peer].counts
            device_and_family = table["ways"][peer]["device"], family
            if device_and_family not in socket_by_device:
                socket_by_device[device_and_family] = _raw_socket(*device_and_family)
            self._path_by_peer[packed_peer] = path
            self._socket_by_peer[packed_peer] = socket_by_device[device_and_family]
        self._table_number = table["number"]
        self._report(now=True)

    def _read_packets(self) -> None:
        """Read a batch of packets from the device, and hold, drop or schedule each."""
        for _ in range(_BATCH):
            try:
                packet = os.read(self._device, _PACKET_BYTES)
            except BlockingIOError:
                return
            _, packed_peer, _ = packet_faults.read_header(packet)
            path = self._path_by_peer.get(packed_peer)
            if path is None:
                continue  # a peer that was just removed
            outlet = self._socket_by_peer[packed_peer]
            # If the packet belongs to a held connection, `keeps` stores it for `_release`.
            if any(held.keeps(packet, outlet) for held in self._held_by_peer[packed_peer]):
                continue
            now_s = time.monotonic()
            if not path.counts["seen"]:
                self._reported_s = 0.0  # write the counts at once for the first packet
            # Each fate is one copy to send, so a lost packet has none and a duplicated one has
            # more.
            for fate in path.fates(len(packet), now_s):
                data = packet_faults.flip_bit(packet, self._rng) if fate.corrupted else packet
                self._sequence += 1
                heapq.heappush(self._delayed, (now_s + fate.after_s, self._sequence, data, outlet))
            if path.acted and _is_of_system(packet):
                for index in path.acted:
                    self._count_met(self._layers_by_peer[packed_peer][index])

    def _count_met(self, layer: str) -> None:
        if not self._met_by_layer[layer]:
            self._reported_s = 0.0  # a stale 0 would say that the system never met the fault
        self._met_by_layer[layer] += 1

    def _send_due(self) -> None:
        now_s = time.monotonic()
        while self._delayed and (self._ending or self._delayed[0][0] <= now_s):
            _, _, data, outlet = heapq.heappop(self._delayed)
            self._send(data, outlet)

    def _release(self, layers: set[str]) -> None:
        for layer in layers:
            for data, outlet in self._held_by_layer.pop(layer).packets:
                self._send(data, outlet)

    def _send(self, data: bytes, outlet: socket.socket) -> None:
        _, packed_peer, _ = packet_faults.read_header(data)
        try:
            outlet.sendto(data, (_format_address(packed_peer), 0))
        except OSError:
            self._unsent += 1

    def _get_timeout_s(self) -> float:
        soonest = _REPORT_INTERVAL_S
        if self._delayed:
            soonest = min(soonest, self._delayed[0][0] - time.monotonic())
        return max(0.0, soonest)

    def _report(self, *, now: bool = False) -> None:
        """Write the counts of packets to a file, a few times a second."""
        if not now and time.monotonic() < self._reported_s + _REPORT_INTERVAL_S:
            return
        self._reported_s = time.monotonic()
        counts = {
            _format_address(packed_peer): path.counts
            for packed_peer, path in self._path_by_peer.items()
        }
        held = {layer: connection.proof for layer, connection in self._held_by_layer.items()}
        report = {
            "number": self._table_number,
            "lanes": counts,  # by peer
            "met": self._met_by_layer,
            "unsent": self._unsent,  # packets that a raw socket refused
            "held": held,  # by layer, which connection it holds; None if it has none yet
        }
        paths.write_whole(COUNTS, json.dumps(report))


def _is_of_system(packet: bytes) -> bool:
    """Return whether a packet is neither a probe, nor ICMP such as the answer to one."""
    protocol, _, header_bytes = packet_faults.read_header(packet)
    port = int.from_bytes(packet[header_bytes + 2 : header_bytes + 4], "big")
    is_icmp = protocol in (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6)
    return not is_icmp and port != probe.DISCARD_PORT


def _format_address(address: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)


def _raw_socket(device: str, family: int) -> socket.socket:
    """Open a socket that sends whole IP packets through one device, ignoring the routes."""
    raw_socket = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW)
    raw_socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
    raw_socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 22)
    raw_socket.setblocking(False)
    return raw_socket
