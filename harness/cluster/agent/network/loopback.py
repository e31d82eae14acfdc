"""Tells a node's own loopback addresses from those that lead to other nodes.

Embedded hosts may have their addresses in the upper half of 127.0.0.0/8, which they then route like
any other network (`cluster/embedded/subnet.py`).
"""

from __future__ import annotations

FIRST_ROUTED = 128
"""The lowest second number of such an address."""


def stays_on_node(address: str) -> bool:
    """Return whether an IP address is one that only programs of the same node can reach."""
    if address.startswith("127."):
        return int(address.split(".")[1]) < FIRST_ROUTED
    return address == "::1"
