"""Controls the machines' power and network through the provider's own program.

Vagrant cannot cut the power of several machines at the same moment. So we call virsh for libvirt,
and VBoxManage for VirtualBox.
"""

import contextlib
import os
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import run_program
from splitbrain.cluster.vagrant.kind import NODE_LIMIT
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.settings import LIBVIRT_URI, VIRTUALBOX
from splitbrain.core.errors import SetupError
from splitbrain.util.polling import tries

NETWORK = "splitbrain"
BRIDGE = "splitbrain0"
FIRST_ADDRESS = 11
"""The last byte of n1's address. The other nodes follow it."""
PREFIX = "splitbrain_"
"""The provider's name for one of our machines is this prefix and the node's name."""
_COMMAND_LIMIT_S = 120.0
_START_RETRY_LIMIT_S = 30.0
_START_RETRY_PAUSE_S = 0.25


def make_network_xml(subnet: str, *, leads_out: bool) -> str:
    """Return libvirt's XML for the machines' network, with a fixed address for each MAC address.

    leads_out: whether the machines can reach other networks, through NAT.
    """
    hosts = "\n".join(
        f"      <host mac='52:54:00:5b:00:{number:02x}' name='n{number}' "
        f"ip='{subnet}.{FIRST_ADDRESS - 1 + number}'><lease expiry='0'/></host>"
        for number in range(1, NODE_LIMIT + 1)
    )
    forward = "  <forward mode='nat'/>\n" if leads_out else ""
    return f"""<network xmlns:dnsmasq='http://libvirt.org/schemas/network/dnsmasq/1.0'>
  <name>{NETWORK}</name>
{forward}  <bridge name='{BRIDGE}' stp='off' delay='0'/>
  <ip address='{subnet}.1' netmask='255.255.255.0'>
    <dhcp>
      <range start='{subnet}.100' end='{subnet}.200'><lease expiry='0'/></range>
{hosts}
    </dhcp>
  </ip>
  <dnsmasq:options><dnsmasq:option value='no-ping'/></dnsmasq:options>
</network>
"""


class Machines(ABC):
    """Direct control of machines through their provider.

    All methods raise SetupError when the provider's program fails.
    """

    freeze_command: tuple[str, ...]
    power_off_command: tuple[str, ...]
    start_command: tuple[str, ...]
    """Arguments for the provider's program. NAME stands for the id of a machine."""

    def __init__(self, ids: Mapping[str, str] | None) -> None:
        """Take the provider's id of each node, or None for the harness's own machines."""
        self._ids = ids or {}

    def is_emulated(self, node: str) -> bool:
        """Return whether a machine's processor is emulated."""
        return False

    def machines(self) -> dict[str, bool]:
        """Return the harness's machines, by node, and whether each runs."""
        running = self.names(running=True)
        return {
            name.removeprefix(PREFIX): name in running
            for name in sorted(self.names(running=False))
            if name.startswith(PREFIX)
        }

    def cut_power(self, nodes: Sequence[str]) -> None:
        """Cut the power of machines at the same moment.

        Powering off is too slow to hit all machines at once. So they are all frozen first, which
        takes only milliseconds.
        """
        self._run_for_each(nodes, self.freeze_command)
        self._run_for_each(nodes, self.power_off_command)

    def start(self, nodes: Sequence[str]) -> None:
        self._run_for_each(nodes, self.start_command)

    def _get_id(self, node: str) -> str:
        return self._ids.get(node, f"{PREFIX}{node}")

    def _run_for_each(self, nodes: Sequence[str], command: Sequence[str]) -> None:
        def run_for(node: str) -> None:
            self._run(*(self._get_id(node) if word == "NAME" else word for word in command))

        on_nodes(nodes, run_for)

    @abstractmethod
    def names(self, *, running: bool) -> set[str]:
        """Return the names of the running machines if `running` is true, else of all machines."""

    @abstractmethod
    def _run(self, *arguments: str) -> str:
        """Run the provider's program, and return its output."""


class Libvirt(Machines):
    """Controls machines and their network by virsh."""

    freeze_command = ("suspend", "NAME")
    power_off_command = ("destroy", "NAME")
    start_command = ("start", "NAME")

    def __init__(
        self,
        libvirt_host: LibvirtHost,
        folder: Path,
        ids: Mapping[str, str] | None = None,
        uri: str = LIBVIRT_URI,
    ) -> None:
        super().__init__(ids)
        self._uri = uri
        self._libvirt_host = libvirt_host
        self._folder = folder

    def has_all(self) -> bool:
        """Return whether this libvirt answers, and knows the machines of all ids."""
        try:
            return set(self._ids.values()) <= set(self._run("list", "--all", "--uuid").split())
        except SetupError:
            return False

    def is_emulated(self, node: str) -> bool:
        return "<domain type='qemu'" in self._run("dumpxml", self._get_id(node))

    def ensure_network(self, subnet: str, *, leads_out: bool) -> None:
        """Define and start the network with these settings."""
        wanted = make_network_xml(subnet, leads_out=leads_out)
        file = self._folder / "network.xml"
        previous = file.read_text(encoding="utf-8") if file.is_file() else ""
        names = self._run("net-list", "--all", "--name").split()
        if NETWORK in names and previous != wanted:
            self.remove_network()
            names.remove(NETWORK)

        if NETWORK not in names:
            file.write_text(wanted, encoding="utf-8")
            self._run("net-define", str(file))
        if NETWORK not in self._run("net-list", "--name").split():
            self._run("net-start", NETWORK)

    def offers_kvm(self) -> bool:
        """Return whether libvirt's QEMU may use KVM, regardless of our own access to it."""
        return "<domain type='kvm'" in self._run("capabilities")

    def remove_network(self) -> None:
        if NETWORK in self._run("net-list", "--name").split():
            self._run("net-destroy", NETWORK)
        if NETWORK in self._run("net-list", "--all", "--name").split():
            self._run("net-undefine", NETWORK)

    def remove_volumes(self, box: str) -> None:
        """Remove a box's images from the default pool."""
        if "default" not in self._run("pool-list", "--name").split():
            return
        image = f"{box.replace('/', '-VAGRANTSLASH-')}_vagrant_box_image"
        for line in self._run("vol-list", "default").splitlines():
            columns = line.split()
            if columns and columns[0].startswith(image):
                self._run("vol-delete", "--pool", "default", columns[0])

    def names(self, *, running: bool) -> set[str]:
        options = () if running else ("--all",)
        return set(self._run("list", *options, "--name").split())

    def _run(self, *arguments: str) -> str:
        return run_program(
            self._libvirt_host.command(("virsh", "--connect", self._uri, *arguments)),
            limit_s=_COMMAND_LIMIT_S,
            log=self._folder / "virsh.log",
            environment={**os.environ, "LC_ALL": "C"},
            what=f"virsh {arguments[0]}",
        )


class VirtualBox(Machines):
    """Controls machines by VBoxManage."""

    freeze_command = ("controlvm", "NAME", "pause")
    power_off_command = ("controlvm", "NAME", "poweroff")
    start_command = ("startvm", "NAME", "--type", "headless")

    def __init__(self, folder: Path, ids: Mapping[str, str] | None = None) -> None:
        super().__init__(ids)
        self._log = folder / "vboxmanage.log"

    def names(self, *, running: bool) -> set[str]:
        lines = self._run("list", "runningvms" if running else "vms").splitlines()
        # Each line has the form: "name" {uuid}
        return {line.split('"')[1] for line in lines if line.count('"') >= 2}

    def _run(self, *arguments: str) -> str:
        what = f"{VIRTUALBOX} {arguments[0]}"
        run = partial(
            run_program, (VIRTUALBOX, *arguments), limit_s=_COMMAND_LIMIT_S, log=self._log
        )
        # A machine stays locked for some seconds after it is powered off, so starting it is
        # retried. If all retries fail, the call after the loop lets the error through.
        if arguments[0] == "startvm":
            for _ in tries(_START_RETRY_LIMIT_S, _START_RETRY_PAUSE_S):
                with contextlib.suppress(SetupError):
                    return run(what=what)
        return run(what=what)
