"""Keeps this node's kernel from speaking for dead processes, by nftables: a table for each layer.

When a process dies, its kernel closes its connections, and refuses new ones. A machine that has
vanished does neither. So these packets must not leave the node: FINs, resets, and whatever no
living process has sent. Living processes, such as sshd and the agent, keep their network.

Dropping a FIN is not enough, since the kernel would send it again after healing. So it is rejected:
the node's own socket gets a reset, and is forgotten. The peer is left with a half-open connection.

A reboot removes the rules for a while. Meanwhile the peers can drop the node's packets instead.
"""

from __future__ import annotations

from typing import Any

from ..layers import TableLayers
from ..network import expiry

INTENT = "silence"
_NEIGHBOUR_DISCOVERY = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
_SILENCING_RULES = (
    "tcp flags & (fin | rst) == 0 meta skuid >= 0 accept",  # only an open socket has an owner
    "meta l4proto tcp reject with tcp reset",
    "meta skuid >= 0 accept",
    "drop",
)
_LAYERS = TableLayers(INTENT, "silence")


def silence(request: dict[str, Any]) -> dict[str, Any]:
    """Add a "layer" that silences this node towards some "addresses", or towards all if null."""
    addresses = request["addresses"]
    matches = [""] if addresses is None else _match("daddr", addresses)
    rules = [f"{match} {rule}" for match in matches for rule in _SILENCING_RULES]
    _add_table(request["layer"], "output", ["oif lo accept", "tcp sport 22 accept", *rules])
    return {}


def ignore(request: dict[str, Any]) -> dict[str, Any]:
    """Add a "layer" that drops the packets from "addresses". "to": only those to this address."""
    destination = f"ip daddr {request['to']}" if request.get("to") else ""
    rules = [f"{match} {destination} drop" for match in _match("saddr", request["addresses"])]
    _add_table(request["layer"], "input", ["iif lo accept", *rules])
    return {}


COMMANDS = {"silence": silence, "silence-peer": ignore}
heal = _LAYERS.heal


def _match(field: str, addresses: list[str]) -> list[str]:
    return [f"{'ip6' if ':' in address else 'ip'} {field} {address}" for address in addresses]


def _add_table(layer: str, hook: str, rules: list[str]) -> None:
    _LAYERS.add(layer, True)  # only the name matters, so the value is a placeholder
    table = _LAYERS.name_table(layer)
    expiry.set_chain(table, hook, f"{hook} priority 10", (_NEIGHBOUR_DISCOVERY, *rules))
