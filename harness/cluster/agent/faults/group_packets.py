"""Packet faults for multicast and broadcast, by nftables on the receiver: a table for each layer.

The packet proxy (`packets.py`) works on the sender, by the route to each peer. A packet to a group
takes none of these routes, and the sender cannot treat it differently for each receiver. So each
receiver drops its share of the group packets that come from the fault's senders.

A firewall cannot delay, duplicate or rate-limit. If the fault asks for that, the group packets that
pass are counted, so that the run can warn that they were spared.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from .. import paths
from ..layers import TableLayers
from ..network import expiry
from ..tool import RefusedError, run_tool
from . import packets

INTENT = "group_packets"
_HOOK = "prerouting priority -150"
_GROUP_PACKET = "meta pkttype { broadcast, multicast } meta l4proto != { 1, 2, 58 }"
"""Leaves out ICMP, IGMP and ICMPv6, by which the kernel finds its neighbours and joins groups."""
_NEED_PROXY = ("delay_ms", "jitter_ms", "duplicate", "rate_kbit")
_DRAWS = 1_000_000
_SPARED = "multicast and broadcast packets passed, since only loss and corruption affect them"
# The value of a layer is the reason why it has no rules, or None.
_LAYERS = TableLayers(INTENT, "groups")


def shape(request: dict[str, Any]) -> dict[str, Any]:
    """Add a "layer". "senders": for each address of a sender, the fields of `PacketFault`."""
    layer = request["layer"]
    table = _LAYERS.name_table(layer)
    _LAYERS.add(layer, None)
    try:
        expiry.set_chain(table, "arriving", _HOOK, _list_rules(request["senders"]))
    except RefusedError as error:  # the rest of the fault works without nftables
        _LAYERS.add(layer, f"multicast and broadcast packets cannot be affected: {error}")
    return {}


def _list_rules(senders: dict[str, dict[str, Any]]) -> Iterator[str]:
    yield "iif lo accept"
    for address, fault in senders.items():
        match = f"{'ip6' if ':' in address else 'ip'} saddr {address} {_GROUP_PACKET}"
        # A corrupted packet would fail its checksum, so it is lost as well.
        lost_draws = round(_DRAWS * (1 - (1 - fault["loss"]) * (1 - fault["corrupt"])))
        if lost_draws == _DRAWS:
            yield f"{match} counter drop"
        elif lost_draws:
            yield f"{match} numgen random mod {_DRAWS} < {lost_draws} counter drop"
        if any(fault[name] for name in _NEED_PROXY):
            yield f"{match} counter accept"


COMMANDS = {"shape-groups": shape}


def count_met(layer: str) -> dict[str, Any]:
    """Return how many group packets a layer has dropped, and whether it has spared any."""
    if problem := _LAYERS.all()[layer]:
        return {"outside": [problem]}
    listed = run_tool("nft", "list", "table", *_LAYERS.name_table(layer).split())
    counts = {"drop": 0, "accept": 0}
    for count, action in re.findall(r"packets (\d+) bytes \d+ (drop|accept)", listed):
        counts[action] += int(count)
    return {"met": counts["drop"], "outside": [_SPARED] if counts["accept"] else []}


def heal(layer: str | None) -> list[str]:
    """Remove a layer, or all for None. It counts as a packet fault, which a node names once."""
    was_active = _LAYERS.heal(layer)
    return [packets.INTENT] if was_active and packets.INTENT not in paths.intents() else []
