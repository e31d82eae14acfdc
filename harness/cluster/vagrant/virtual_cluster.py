"""What all clusters of virtual machines share: reboots, power cuts, and clocks of their own.

The fault `clock` stops time synchronisation while it lasts. The fault `power` freezes all targets
and then switches them off, so they lose what they had not synced. A restart is proved by the
kernel's boot id, which is new after each boot.
"""

import logging
from collections.abc import Mapping, Sequence

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.clocks import RealClocks
from splitbrain.cluster.lasting_cluster import LastingCluster
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh_cluster import Running
from splitbrain.cluster.vagrant.machines import Machines
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

_BOOT_LIMIT_S = 180.0
"""Stock boxes may wait two minutes for a network or for cloud-init."""
_ANSWER_LIMIT_S = 10.0
_SYNC_LIMIT_S = 60.0
_PRELOAD_LIMIT_S = 60.0

# Loads the kernel modules and the program `nft` in advance, so that the first fault is not delayed.
# Debian loads modules only on demand, and a busy guest takes seconds to do that and to read `nft`
# from its disk.
_PRELOAD_SCRIPT = """PATH=$PATH:/usr/sbin:/sbin
modprobe -aq fuse nfnetlink_queue sch_netem tun veth nf_tables nft_reject_inet
nft list tables"""
# Reboots in the background after a moment, so that the SSH command can return first.
_REBOOT_SCRIPT = """sync; setsid sh -c 'sleep 0.3; systemctl --force reboot || reboot -f' \
>/dev/null 2>&1 </dev/null &"""
# Prints the boot id, but fails until the machine has its private address, $1. Daemons bind to that
# address, and sshd may answer before it is configured.
_BOOT_ID_SCRIPT = """ip -o -4 address | grep -qF " $1/" || \
{ echo "it lacks the address $1" >&2; exit 1; }
cat /proc/sys/kernel/random/boot_id"""


class VirtualCluster[R: Running](LastingCluster[R]):
    """A cluster whose hosts are virtual machines, which outlive runs.

    It overrides the hooks with which its base classes restart and prepare hosts. A subclass must
    set `_off` and implement `_power`. `R` is the type of its state between `up` and `down`.
    """

    name = "vagrant"
    _has_taps = True

    _off: set[str]
    """The machines that are without power right now."""

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes, and wait until each is ready.

        What has been provisioned and installed is synced first: only the system's own data may be
        lost in a power cut.
        """
        on_nodes(specs, self._sync)
        return super().start(specs)

    def _power(self) -> Machines:
        """Return the provider's control of the machines."""
        raise NotImplementedError

    def _sync(self, node: str) -> None:
        ask(self.host(node), "sync", {}, timeout_s=_SYNC_LIMIT_S)  # the host applies the pace

    def _reboot(self, node: str) -> Mapping[str, Value]:
        """Reboot a machine, and return its old and new boot id as the proof."""
        host = self.host(node)
        before = self._read_boot_id(host)
        host.run(("sh", "-c", _REBOOT_SCRIPT))
        return self._await_reboot(node, before)

    def _cut_and_start(self, nodes: Sequence[str]) -> Mapping[str, Mapping[str, Value]]:
        """Cut the power, start the machines again, and return the proof of each reboot."""
        power = self._power()
        old_boot_ids = on_nodes(nodes, lambda node: self._read_boot_id(self.host(node)))
        self._off.update(nodes)
        try:
            power.cut_power(nodes)
            power.start(nodes)
        finally:
            self._off.difference_update(nodes)
        return on_nodes(nodes, lambda node: self._await_reboot(node, old_boot_ids[node]))

    def _obstacle(self, node: str) -> str | None:
        """Return why a machine cannot answer now, so that SSH calls to it fail at once; or None."""
        return "the machine is off" if node in self._off else None

    def _prepare(self, node: str) -> None:
        """Prepare a machine that has booted, or that is used for the first time."""
        # A host without a real clock of its own is a container. It shares the kernel of the
        # machine that runs it, into which we must not load modules.
        if isinstance(self.clocks, RealClocks):
            limit_s = _PRELOAD_LIMIT_S * self.topology.pace
            self.host(node).run(("sh", "-c", _PRELOAD_SCRIPT), check=False, timeout_s=limit_s)
        super()._prepare(node)

    def _begin_run(self, node: str) -> None:
        super()._begin_run(node)
        if isinstance(self.clocks, RealClocks):
            # Correct the machine's clock, and log the remaining error.
            offset_ns, uncertainty_ns = self.clocks.set_right(node)
            offset_us = offset_ns // 1000
            uncertainty_us = uncertainty_ns // 1000
            logger.info("%s: clock at %+d ± %d us", node, offset_us, uncertainty_us)

    def _await_reboot(self, node: str, before: str) -> Mapping[str, Value]:
        """Wait until a machine's boot id differs from `before`, and return both ids."""

        def read_new_boot_id(host: SshHost) -> str | None:
            after = self._read_boot_id(host)
            return None if after == before else after

        return {
            "boot_before": before,
            "boot_after": self._await_boot(node, _BOOT_LIMIT_S, read_new_boot_id),
        }

    def _read_boot_id(self, host: SshHost) -> str:
        argv = ("sh", "-c", _BOOT_ID_SCRIPT, "boot-id", self.topology.addresses[host.node])
        completed = host.run(argv, timeout_s=_ANSWER_LIMIT_S * self.topology.pace)
        return completed.stdout.decode().strip()
