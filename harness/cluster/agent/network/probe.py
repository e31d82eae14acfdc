"""How this node and others reach each other: probes, single datagrams, and addresses.

A *probe* is a datagram to a port on which nothing is expected to listen. It has two uses. It gives
a new network fault a packet to hit, even on an idle link. And the reply "port unreachable" shows
that an address can be reached, without any server at the other end.

Peers may have several addresses, and a partition has to cut all that work. `addresses` lists those
of this node, and `reach_further` tests those of others.
"""

from __future__ import annotations

import contextlib
import errno
import re
import select
import socket
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .. import paths
from .loopback import stays_on_node

DISCARD_PORT = 9
_REACH_LIMIT_S = 0.3
_REFUSAL_LIMIT_S = 2.0
# The scope and the flags of IPv6 addresses, as /proc/net/if_inet6 lists them.
_LOOPBACK = 0x10
_UNUSABLE = 0x40 | 0x08  # tentative, or a duplicate of another node's


def probe(request: dict[str, Any]) -> dict[str, Any]:
    """Send a datagram to each of "addresses"."""
    probe_all(request["addresses"])
    return {}


def probe_all(targets: Iterable[str]) -> None:
    """Send a datagram to each, ignoring errors such as a refused port or a missing route."""
    for address in targets:
        with contextlib.suppress(OSError), _socket_to(address) as sender:
            sender.send(b"splitbrain")


def is_refused(address: str) -> bool:
    """Return whether a TCP connection to an IPv4 address is refused, rather than left waiting."""
    with socket.socket() as attempt:
        attempt.settimeout(_REFUSAL_LIMIT_S)
        return attempt.connect_ex((address, DISCARD_PORT)) == errno.ECONNREFUSED


def reach(request: dict[str, Any]) -> dict[str, Any]:
    """Return which of "addresses" answer that the port is closed: {"reached": [...]}.

    Behind a firewall that drops packets silently, an address counts as not reached.
    """
    waiting: dict[int, tuple[str, socket.socket]] = {}
    reached: list[str] = []
    deadline = time.monotonic() + _REACH_LIMIT_S
    with contextlib.ExitStack() as stack:
        answers = select.poll()
        for address in request["addresses"]:
            with contextlib.suppress(OSError):
                sender = stack.enter_context(_socket_to(address))
                sender.send(b"splitbrain")
                waiting[sender.fileno()] = address, sender
                answers.register(sender, select.POLLIN)
        while waiting and (left_s := deadline - time.monotonic()) > 0:
            for descriptor, _ in answers.poll(left_s * 1000):
                answers.unregister(descriptor)
                address, sender = waiting.pop(descriptor)
                # The reply "port unreachable" arrives as an error on the socket.
                if sender.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    reached.append(address)
    return {"reached": reached}


def reach_further(request: dict[str, Any]) -> dict[str, Any]:
    """Like `reach`, for the addresses that peers have besides their main ones.

    IPv4 addresses are not probed: a datagram to a private address could leave by the default
    gateway and arrive at an unrelated machine. Instead, such an address counts as reached if a
    route other than the default one leads to it.
    """
    ipv4 = [item for item in request["addresses"] if ":" not in item]
    ipv6 = [item for item in request["addresses"] if ":" in item]
    return {"reached": [*filter(_has_own_route, ipv4), *reach({"addresses": ipv6})["reached"]]}


def _has_own_route(address: str) -> bool:
    """Return whether a route other than the default one leads to an IPv4 address."""
    number = int.from_bytes(socket.inet_aton(address), sys.byteorder)
    rows = map(str.split, paths.read_text("/proc/net/route").splitlines()[1:])

    # Columns: 0 is the device ("*" for none), 1 the network, 7 the mask (0 for the default).
    routes = ((int(row[1], 16), int(row[7], 16)) for row in rows if row[0] != "*")
    return any(mask and number & mask == network for network, mask in routes)


def addresses(_request: dict[str, Any]) -> dict[str, Any]:
    """Return {"addresses": [...]} of this node, with link-local but without loopback ones."""
    usable = [*ipv4_addresses()]
    for line in paths.read_text(Path("/proc/net/if_inet6")).splitlines():
        number, _, _, scope, flags, _ = line.split()
        if int(scope, 16) != _LOOPBACK and not int(flags, 16) & _UNUSABLE:
            usable.append(socket.inet_ntop(socket.AF_INET6, bytes.fromhex(number)))
    return {"addresses": sorted(usable)}


def ipv4_addresses(network: Path = Path("/proc/net")) -> set[str]:
    """Return the IPv4 addresses of a network namespace, given as /proc/PID/net, except loopback."""
    # fib_trie lists an own address as a line "|-- ADDRESS", with "/32 host LOCAL" below it.
    local = r"\|-- ([\d.]+)\n(?: +/.*\n)*? +/32 host LOCAL"
    local_addresses = re.findall(local, paths.read_text(network / "fib_trie"))
    return {address for address in local_addresses if not stays_on_node(address)}


def _socket_to(address: str) -> socket.socket:
    """Open a datagram socket to an address. Raises: OSError where there is no route to it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sender = socket.socket(family, socket.SOCK_DGRAM)
    try:
        sender.connect((address, DISCARD_PORT))
    except OSError:
        sender.close()
        raise
    return sender
