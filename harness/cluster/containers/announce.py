"""Announces the MAC addresses of this program's network namespace to its neighbours.

A restarted container gets a new MAC address. Unless they are told, the other containers keep
sending packets to the old one for up to 45 seconds. So this program sends a gratuitous ARP request
for IPv4, and an unsolicited neighbour advertisement for IPv6. It runs as a script in the
container's network, and may import only the standard library.
"""

import contextlib
import fcntl
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

_GET_ADDRESS = 0x8915  # SIOCGIFADDR
_ARP = 0x0806
_IPV4 = 0x0800
_ETHERNET = 1
_REQUEST = 1
_BROADCAST = b"\xff" * 6
_ALL_NODES = "ff02::1"
# The ICMPv6 header: type 136 is a neighbour advertisement, and the flag is "override".
_ADVERTISEMENT = struct.pack(">BBHI", 136, 0, 0, 0x20000000)  # replaces what neighbours know
# The header of the option "target link-layer address".
_LINK_ADDRESS = b"\x02\x01"
# Receivers ignore an advertisement with any other hop limit.
_LOCAL_HOPS = 255


def announce() -> None:
    """Announce the addresses of all interfaces by ARP and neighbour discovery."""
    for _, name in socket.if_nameindex():
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ARP)) as packets:
            packets.bind((name, _ARP))
            _, _, _, kind, hardware = packets.getsockname()
            if kind != _ETHERNET:
                continue
            with contextlib.suppress(OSError):  # it has no IPv4 address
                packets.send(arp(hardware, _ipv4(name)))
        for address in _ipv6(name):
            _advertise(name, hardware, address)


def arp(hardware: bytes, address: bytes) -> bytes:
    """Return a frame that says to everyone which hardware address an IPv4 address has."""
    header = struct.pack(">6s6sH", _BROADCAST, hardware, _ARP)
    kinds = struct.pack(">HHBBH", _ETHERNET, _IPV4, len(hardware), len(address), _REQUEST)
    # The sender's MAC and IP address, then the target's: no MAC address, and the same IP address.
    return header + kinds + hardware + address + bytes(6) + address


def _ipv4(name: str) -> bytes:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        # The answer is a struct ifreq: 16 bytes of name, 4 of family and port, and the address.
        return fcntl.ioctl(sock, _GET_ADDRESS, struct.pack("256s", name.encode()))[20:24]


def _ipv6(name: str) -> Iterator[bytes]:
    with contextlib.suppress(FileNotFoundError):  # a kernel without IPv6
        for line in Path("/proc/self/net/if_inet6").read_text(encoding="ascii").splitlines():
            address, *_, owner = line.split()
            if owner == name:
                yield bytes.fromhex(address)


def _advertise(name: str, hardware: bytes, address: bytes) -> None:
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sock:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, _LOCAL_HOPS)
        message = _ADVERTISEMENT + address + _LINK_ADDRESS + hardware
        with contextlib.suppress(OSError):  # the address is not usable yet
            sock.sendto(message, (_ALL_NODES, 0, 0, socket.if_nametoindex(name)))


if __name__ == "__main__":
    announce()
