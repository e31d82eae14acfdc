"""The addresses of a cluster of embedded hosts.

They are usually in 10.77.0.0/16, which is safe as long as all clients are in the private network.

The problem: a test may stay in the machine's network, and its drivers follow the addresses that
nodes advertise. Nothing in Python sees a driver in C or another process do that, and only root
could change the machine's routes. So the driver's login would leave by the default route.

The method: the nodes of such a test have *loopback subnets*, within 127.128.0.0/9. The machine
sends no packet for these anywhere. In the private network and on its hosts, loopback keeps only the
lower half of 127.0.0.0/8, and `route_localnet` lets the upper half cross the bridge.
"""

from dataclasses import dataclass

from splitbrain.cluster.agent.network.loopback import FIRST_ROUTED

ORDINARY_SUBNETS = range(256)
LOOPBACK_SUBNETS = range(FIRST_ROUTED * 256, 255 * 256)

ALLOW_LOOPBACK = "echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet"
"""A command that lets loopback addresses pass other devices. `boot.sh` does all this for hosts."""
WHOLE_LOOPBACK = "route replace local 127.0.0.0/8 dev lo table local src 127.0.0.1"
HALVE_LOOPBACK = (
    WHOLE_LOOPBACK,  # so that there is one to delete
    "route replace local 127.0.0.0/9 dev lo table local src 127.0.0.1",
    "route delete local 127.0.0.0/8 dev lo table local",
)
"""Lines for `ip`, which `WHOLE_LOOPBACK` undoes."""


@dataclass(frozen=True, slots=True)
class Subnet:
    """The addresses of one cluster.

    number: one of `ORDINARY_SUBNETS`, which is the third byte of the addresses; or one of
    `LOOPBACK_SUBNETS`, which is the second and the third.
    """

    number: int = 0

    @property
    def is_loopback(self) -> bool:
        return self.number not in ORDINARY_SUBNETS

    @property
    def prefix(self) -> str:
        """The first three numbers of its addresses."""
        second, third = divmod(self.number, 256)
        return f"127.{second}.{third}" if self.is_loopback else f"10.77.{third}"

    @property
    def mask_length(self) -> int:
        return 24 if self.is_loopback else 16

    @property
    def network(self) -> str:
        """The addresses that are routed to the bridge."""
        return f"{self.prefix if self.is_loopback else '10.77.0'}.0/{self.mask_length}"

    @property
    def clients(self) -> str:
        """The address that all clients share."""
        return f"{self.prefix}.1"

    @property
    def control(self) -> str:
        """The address from which the controller logs in to the hosts."""
        return f"{self.prefix}.2"

    def list_nodes(self, count: int) -> dict[str, str]:
        """Return the address of each node."""
        return {f"n{n}": f"{self.prefix}.{n + 10}" for n in range(1, count + 1)}
