"""Finds the network in which the machines of a Vagrantfile talk to each other.

Vagrant tells only where to log in: a forwarded port of 127.0.0.1 on VirtualBox, an address of a
management network on libvirt. So each machine lists its addresses, and the network is one in which
every machine has an address of its own. That rules out VirtualBox's NAT and Docker's bridge, where
all machines have the same address.
"""

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from splitbrain.core.errors import SetupError

LIST_ADDRESSES = """echo "$SSH_CONNECTION"
PATH=$PATH:/usr/sbin:/sbin ip -o -4 address show scope global up"""
"""A script for a machine, whose output `parse_addresses` reads."""

_ADVICE = (
    'give each machine a line such as `node.vm.network "private_network", ip: "192.168.57.11"`, '
    "without `virtualbox__intnet`, and run `vagrant reload`"
)


@dataclass(frozen=True, slots=True)
class Address:
    """An address of a machine."""

    interface: IPv4Interface
    is_for_login: bool
    """Whether Vagrant's SSH connections arrive there."""
    is_from_dhcp: bool


def parse_addresses(output: str, login_address: str) -> list[Address]:
    """Return a machine's addresses from the output of `LIST_ADDRESSES`.

    login_address: the address to which SSH has connected. If the connection arrived at a different
    address, it went through a forwarded port, as with VirtualBox's NAT. The address behind that
    port is left out.
    """
    connection, *lines = output.splitlines()
    addresses = []
    for words in map(str.split, lines):
        if "inet" not in words:
            continue
        interface = IPv4Interface(words[words.index("inet") + 1])
        is_for_login = str(interface.ip) in connection.split()
        if not is_for_login or str(interface.ip) == login_address:
            addresses.append(Address(interface, is_for_login, "dynamic" in words))
    return addresses


def choose_peer_addresses(machines: Mapping[str, Sequence[Address]]) -> dict[str, str]:
    """Return each machine's address for its peers and for clients.

    A network with fixed addresses is preferred, and the one for logging in comes last.
    Raises: SetupError if the machines share none, or the controller is in none of them.
    """
    # A shared network is necessarily one of the first machine's networks.
    candidates = sorted(
        next(iter(machines.values())),
        key=lambda address: (address.is_for_login, address.is_from_dhcp),
    )

    problem = f"there is no private network with an address for each of {', '.join(machines)}"
    for candidate in candidates:
        network = candidate.interface.network
        peers: dict[str, str] = {}
        for name, addresses in machines.items():
            for address in addresses:
                if address.interface.network == network:
                    peers[name] = str(address.interface.ip)
                    break

        if len(set(peers.values())) < len(machines):
            continue  # a machine has no address in this network, or shares one
        if controller_is_in(network, candidate.interface.ip):
            return peers
        problem = f"clients on this computer cannot reach the machines' network {network}"
    raise SetupError(problem, advice=_ADVICE)


def controller_is_in(network: IPv4Network, machine: IPv4Address) -> bool:
    """Return whether the controller has an address of its own in a machine's network.

    Connecting a UDP socket sends nothing, but reveals the source address that the kernel chooses.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((str(machine), 22))
        except OSError:
            return False
        source = IPv4Address(probe.getsockname()[0])
    return source in network and source != machine
