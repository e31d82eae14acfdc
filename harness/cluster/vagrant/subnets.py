"""Finds out whether this machine already uses the addresses that the virtual machines would get."""

import re
from collections.abc import Collection, Sequence
from ipaddress import IPv4Interface, IPv4Network
from typing import NamedTuple

from splitbrain.cluster.programs import try_tool
from splitbrain.cluster.vagrant.machines import BRIDGE

_INTERFACES = {"libvirt": BRIDGE, "virtualbox": r"vboxnet\d+|bridge1\d\d"}
"""Patterns for the interfaces that each provider creates here. On macOS, VirtualBox uses
bridge1NN."""
_CANDIDATES = tuple(f"192.168.{number}" for number in range(56, 64))
"""The only subnets that VirtualBox allows by default."""
_LIMIT_S = 20.0


class AddressUse(NamedTuple):
    """An address of an interface, or a route through it."""

    interface: str
    address: IPv4Interface


def list_uses_by_others(providers: Collection[str]) -> list[AddressUse]:
    """Return this machine's addresses and routes, except those that these providers reuse."""
    return [
        use
        for use in _list_with_ip() or _list_with_ifconfig()
        if not any(re.fullmatch(_INTERFACES[name], use.interface) for name in providers)
    ]


def find_overlap(subnet: str, uses: Sequence[AddressUse]) -> AddressUse | None:
    """Return the first use that overlaps a subnet, which is given by three numbers."""
    wanted = IPv4Network(f"{subnet}.0/24")
    return next((use for use in uses if use.address.network.overlaps(wanted)), None)


def find_free_subnet(uses: Sequence[AddressUse]) -> str | None:
    """Return a subnet that suits both providers, if one is free."""
    return next((subnet for subnet in _CANDIDATES if find_overlap(subnet, uses) is None), None)


def _list_with_ip() -> list[AddressUse]:
    addresses = _search_output(r"^\d+: (\S+)\s+inet ([\d./]+)", "ip", "-4", "-oneline", "address")
    routes = _search_output(r"^(\d[\d./]+) (?:.* )?dev (\S+)", "ip", "-4", "route")
    routed = [AddressUse(name, IPv4Interface(target)) for target, name in routes]
    return [
        *(AddressUse(name, IPv4Interface(address)) for name, address in addresses),
        # A wider route, such as a VPN's, is harmless: the machines' more specific route wins.
        *(use for use in routed if use.address.network.prefixlen >= 24),
    ]


def _list_with_ifconfig() -> list[AddressUse]:
    """Read the format of macOS, in which addresses are indented below their interface."""
    uses = []
    for name, lines in _search_output(r"^(\w+): .*((?:\n[ \t].*)*)", "ifconfig"):
        for address, mask in re.findall(r"inet ([\d.]+) .*netmask (0x\w+)", lines):
            prefix_length = int(mask, 16).bit_count()
            uses.append(AddressUse(name, IPv4Interface((address, prefix_length))))
    return uses


def _search_output(pattern: str, *argv: str) -> list[tuple[str, str]]:
    """Run a command, and return both groups of each match in its output."""
    completed = try_tool(argv, limit_s=_LIMIT_S)
    return [] if completed is None else re.findall(pattern, completed.stdout, re.MULTILINE)
