"""Turns replies of this node's daemons into TCP resets, by nftables: a table for each layer.

A reply is a segment that ends a write on a connection that a daemon has accepted. With its flags
changed it has just the sequence number that the other side expects of a reset.
"""

from __future__ import annotations

import re
from typing import Any

from .. import daemon_records
from ..layers import TableLayers
from ..network import listener
from ..tool import RefusedError, nft, run_tool

INTENT = "reset"
_HOOK = "type filter hook output priority -150"
_TO_RESET = "@th,104,8 set 0x14"
"""Sets the flags to RST and ACK, before the checksum is computed. `tcp flags set` also writes the
length of the header, and newer kernels then leave the packet as it is."""
_LAYERS = TableLayers(INTENT, "reset")


def reason(_request: dict[str, Any]) -> dict[str, Any]:
    """Return why replies cannot be changed here, or null: {"reason": ...}."""
    script = f"table {_LAYERS.name_table('')} {{ chain o {{ {_HOOK}; {_TO_RESET}; }}; }}\n"
    try:
        run_tool("nft", "--check", "-f", "-", stdin=script)
    except (RefusedError, OSError):
        return {"reason": "nftables is missing, or needs real root to change packets"}
    return {"reason": None}


def reset(request: dict[str, Any]) -> dict[str, Any]:
    """Add a layer unless it is there; return its ports, and how many replies it has reset.

    request: "layer"; "every": one of how many replies; "spared": IPv4 addresses.
    """
    layer = request["layer"]
    table = _LAYERS.name_table(layer)
    names = daemon_records.known()
    ports = listener.ports([pid for name in names for pid in daemon_records.pids(name)])
    if ports and _LAYERS.all().get(layer) != ports:
        _LAYERS.add(layer, ports)
        spared = [f"ip daddr {address} accept" for address in request["spared"]]
        replies = f"tcp sport {{ {', '.join(map(str, ports))} }} tcp flags & psh == psh"
        change = f"numgen inc mod {request['every']} == 0 {_TO_RESET} counter"
        rules = "; ".join((_HOOK, "oif lo accept", *spared, f"{replies} {change}"))
        anew = (f"add table {table}", f"delete table {table}")
        nft(*anew, f"table {table} {{ chain o {{ {rules}; }}; }}")
    listed = run_tool("nft", "list", "table", *table.split()) if ports else ""
    return {"ports": ports, "resets": sum(map(int, re.findall(r"packets (\d+)", listed)))}


COMMANDS = {"reset-reason": reason, "reset": reset}
heal = _LAYERS.heal
