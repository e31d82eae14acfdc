"""Routes the TCP packets of this node's addresses through the tap's device, in both directions.

Rules send them to a routing table whose only route leads into the device. That route ends with the
device, and so with the tap's process: packets then take their usual path again. SSH is left out.

The tap passes an incoming packet on by writing it to the device, and an outgoing one by a raw
socket. Neither matches the rules again, so firewall rules and packet faults apply as usual.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Collection, Mapping
from pathlib import Path

from .. import paths
from ..tool import run_tool
from .tap_device import NAME as DEVICE

_TABLE = "78"
_CHANGES = paths.VOLATILE / "tap-settings.json"
"""The original value of each setting that was changed."""
_SETTINGS = Path("/proc/sys/net/ipv4")
_PORTS = ("1-21", "23-65534")
_USUAL_MTU = 1500


def find_outer_devices(addresses: Collection[str]) -> tuple[dict[str, str], int]:
    """Return the device of each address, and the least MTU. A container that is down has none."""
    listed = re.findall(r"(\S+) +inet ([\d.]+)", run_tool("ip", "-4", "-o", "address", "show"))
    outer = {address: device for device, address in listed if address in addresses}
    links = re.findall(r"^\d+: ([^:@]+).* mtu (\d+)", run_tool("ip", "-o", "link"), re.MULTILINE)
    mtus = [int(mtu) for device, mtu in links if device in outer.values()]
    return outer, min(mtus, default=_USUAL_MTU)


def divert(outer: Mapping[str, str]) -> None:
    """Send the packets to the tap's device, which must be up. Raises: RefusedError, OSError."""
    # An incoming packet reaches the device by being forwarded, which the kernel refuses once it has
    # found the packet's socket. And it comes back from a device that does not lead to its sender.
    wanted = {**{f"conf/{it}/forwarding": "1" for it in outer.values()}, "ip_early_demux": "0"}
    originals = {name: (_SETTINGS / name).read_text() for name in wanted}
    paths.write_whole(_CHANGES, json.dumps(originals))
    for name, value in {**wanted, f"conf/{DEVICE}/rp_filter": "2"}.items():
        (_SETTINGS / name).write_text(value)

    ends = [(address, ports) for address in outer for ports in _PORTS]
    incoming = [f"pref 0 iif {outer[it]} to {it} ipproto tcp dport {ports}" for it, ports in ends]
    outgoing = [f"pref 2 iif lo from {it} ipproto tcp sport {ports}" for it, ports in ends]
    commands = [
        # A loose reverse-path filter accepts nothing from a device without an address.
        *(f"address add {address}/32 dev {DEVICE} scope host" for address in outer),
        f"route add default dev {DEVICE} table {_TABLE}",
        # The rule that delivers packets to this node comes first, and has to make room.
        "rule add pref 1 lookup local",
        "rule del pref 0 lookup local",
        *(f"rule add {rule} lookup {_TABLE}" for rule in (*incoming, *outgoing)),
    ]
    run_tool("ip", "-4", "-batch", "-", stdin="\n".join(commands) + "\n")


def restore() -> None:
    """Undo as much of `divert` as it has done."""
    originals = paths.read_json(_CHANGES)
    if originals is None:
        return
    rules = run_tool("ip", "-4", "rule", "show")
    commands = [f"rule del lookup {_TABLE}"] * rules.count(f"lookup {_TABLE}")
    if not re.search(r"^0:\s+from all lookup local", rules, re.MULTILINE):
        commands.append("rule add pref 0 lookup local protocol kernel")
    if re.search(r"^1:\s+from all lookup local", rules, re.MULTILINE):
        commands.append("rule del pref 1 lookup local")
    run_tool("ip", "-4", "-batch", "-", stdin="".join(f"{command}\n" for command in commands))
    for name, value in originals.items():
        with contextlib.suppress(OSError):  # it could not be changed either
            (_SETTINGS / name).write_text(value)
    _CHANGES.unlink()
