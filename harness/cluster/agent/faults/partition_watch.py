"""Samples the packets that pass during a partition, so that a way around it shows.

A partition's firewall rules match only the addresses that the nodes had when it began. The system
may get around them through a new address or a NAT gateway. So `begin` adds an nftables table for
the partition's layer, whose sets collect samples of what this node sends and accepts, except for
addresses that the controller rules out. `end` returns the samples.

A packet got through if one side has sent it and the other has accepted it; the controller compares
them in `leaks.py`. No packet is changed or dropped here.
"""

from __future__ import annotations

import contextlib
import json
from typing import Any

from ..layers import TableLayers
from ..tool import RefusedError, nft, run_tool

INTENT = "partition_watch"
"""The name of the marker on disk which says that this node has such tables to remove."""
_MOST_SAMPLES = 1024
_SAMPLES = {"ways": "ip saddr . ip daddr", "segments": "tcp sequence . tcp ackseq"}
"""What is sampled: pairs of addresses, and TCP sequence numbers, which address translation
keeps."""
# For each chain: its hook, the match for loopback packets, and the field with the peer's address.
_CHAINS = {
    # After the rules of partitions, and after the source address has been rewritten.
    "accepted": ("prerouting priority -140", "iif lo", "ip saddr"),
    "sent": ("postrouting priority 300", "oif lo", "ip daddr"),
}
_LAYERS = TableLayers(INTENT, "watch")


def begin(request: dict[str, Any]) -> dict[str, Any]:
    """Begin to sample for a "layer". "accepted", "sent": the IPv4 addresses to leave out.

    "only_addresses" in the answer says that nftables cannot sample TCP segments, as in 0.9.8.
    """
    _LAYERS.add(request["layer"], True)  # only the name matters, so the value is a placeholder
    with contextlib.suppress(RefusedError):
        nft(*_rules(request, _SAMPLES))
        return {}

    # nftables has refused the rules. Try again without the TCP segments.
    try:
        nft(*_rules(request, {"ways": _SAMPLES["ways"]}))
    except RefusedError:
        heal(request["layer"])
        raise
    return {"only_addresses": True}


def _rules(request: dict[str, Any], samples: dict[str, str]) -> list[str]:
    """Return the nftables commands that create the table of a layer.

    Each chain first accepts the packets that are not to be sampled, which ends the chain for them.
    Any other packet is added to one set for each kind of sample, such as "sent_ways".
    """
    table = _LAYERS.name_table(request["layer"])

    # Start with an empty table. Adding it first keeps `delete` from failing if there is none.
    lines = [f"add table {table}", f"delete table {table}", f"add table {table}"]
    for chain, (hook, loopback_match, peer_address) in _CHAINS.items():
        rule = f"add rule {table} {chain}"
        lines.append(f"add chain {table} {chain} {{ type filter hook {hook}; }}")
        lines.append(f"{rule} {loopback_match} accept")
        if request[chain]:
            lines.append(f"{rule} {peer_address} {{ {', '.join(request[chain])} }} accept")
        for kind, key in samples.items():
            declaration = f"typeof {key}; flags dynamic; size {_MOST_SAMPLES};"
            lines.append(f"add set {table} {chain}_{kind} {{ {declaration} }}")
            lines.append(f"{rule} add @{chain}_{kind} {{ {key} }}")
    return lines


def end(request: dict[str, Any]) -> dict[str, Any]:
    """End the sampling for a "layer"; return the samples, as "sent_ways" and so on.

    "flushed" says that another program has removed the rules. After a reboot there is nothing.
    """
    layer = request["layer"]
    if layer not in _LAYERS.all():
        return {}
    samples: dict[str, Any] = {}
    try:
        listed = run_tool("nft", "-j", "list", "table", *_LAYERS.name_table(layer).split())
    except RefusedError as error:
        samples["flushed"] = "No such file" in str(error)
    else:
        # nftables lists each pair in a set as {"concat": [first, second]}.
        for item in (item["set"] for item in json.loads(listed)["nftables"] if "set" in item):
            samples[item["name"]] = [element["concat"] for element in item.get("elem", ())]
    heal(layer)
    return samples


COMMANDS = {"cut-watch": begin, "cut-watch-end": end}


def heal(layer: str | None) -> list[str]:
    """Remove the rules of a layer, or of all; that undoes no fault."""
    _LAYERS.heal(layer)
    return []
