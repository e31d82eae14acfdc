"""Sees which nodes send anything to the clients, without a process or a firewall rule.

A raw socket that is bound to the clients' address and connected to a node's gets a copy of each
packet from that node to a client. It sends nothing. Nobody reads it during the run, so the kernel
keeps the first few copies and drops the rest.
"""

import contextlib
import socket
from collections.abc import Callable, Iterator, Mapping


@contextlib.contextmanager
def watching_replies(
    clients: str, addresses: Mapping[str, str]
) -> Iterator[Callable[[], Mapping[str, bool]]]:
    """Yield a function that says for each node whether it has sent to the clients' address.

    Enter it in the clients' network. Raises: OSError without the right to open raw sockets.
    """
    with contextlib.ExitStack() as stack:

        def tap(address: str, protocol: int) -> socket.socket:
            raw = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_RAW, protocol))
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 0)  # the least that is allowed
            raw.bind((clients, 0))
            raw.connect((address, 0))
            with contextlib.suppress(OSError):  # discard what arrived before `connect`
                while True:
                    raw.recv(1, socket.MSG_DONTWAIT)
            return raw

        taps = {
            node: [tap(address, socket.IPPROTO_TCP), tap(address, socket.IPPROTO_UDP)]
            for node, address in addresses.items()
        }
        yield lambda: {node: any(map(_has_packet, sockets)) for node, sockets in taps.items()}


def _has_packet(tap: socket.socket) -> bool:
    try:
        tap.recv(1, socket.MSG_DONTWAIT | socket.MSG_PEEK)
    except OSError as error:  # an ICMP error from the node counts as a reply too
        return not isinstance(error, BlockingIOError)
    return True
