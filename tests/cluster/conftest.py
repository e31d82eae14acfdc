"""Clusters and small daemons for the tests of clusters."""

import os
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.user_namespace import is_inside
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.core.system import DaemonSpec

_CLOCK_DAEMON = """
import socket, sys, time
server = socket.create_server(("0.0.0.0", 7000))
print("ready", flush=True)
while True:
    peer, _ = server.accept()
    peer.sendall(f"{time.time_ns()} {time.monotonic_ns()}".encode())
    peer.close()
"""


@pytest.fixture(scope="module")
def five() -> Iterator[Embedded]:
    """Five hosts, up for a module; the tests run in their network."""
    yield from _up(5)


@pytest.fixture(scope="module")
def one() -> Iterator[Embedded]:
    """One host, up for a module; the tests run in its network."""
    yield from _up(1)


@pytest.fixture(autouse=True)
def _healed(request: pytest.FixtureRequest) -> Iterator[None]:
    """Heal faults that a failed test left on shared hosts."""
    shared = [name for name in ("one", "five") if name in request.fixturenames]
    clusters = [request.getfixturevalue(name) for name in shared]
    yield
    for cluster in clusters:
        network = cluster.network
        facets = (network._cuts, network._packets, network._groups, cluster.clocks, cluster.stress)
        for facet in (*facets, cluster.disks, cluster.dns):
            for layer in list(facet._layers):
                facet.heal(layer)
        for layer in list(cluster.daemons._layers):
            cluster.daemons.heal(layer)


@pytest.fixture(scope="session")
def clock_daemon() -> DaemonSpec:
    """A daemon that sends its wall clock and its monotonic clock to each client."""
    argv = ("/usr/bin/python3", "-ISc", _CLOCK_DAEMON)
    return DaemonSpec(name="clock", argv=argv, ready_port=7000, ready_line="ready")


@pytest.fixture(scope="session")
def wait_until() -> Callable[..., None]:
    """Wait for a condition, with a deadline."""

    def wait(condition: Callable[[], bool], what: str, limit_s: float = 20.0) -> None:
        deadline = time.monotonic() + limit_s
        while not condition():
            assert time.monotonic() < deadline, f"not within {limit_s:g} s: {what}"
            time.sleep(0.01)

    return wait


def _up(count: int) -> Iterator[Embedded]:
    cluster = Embedded(node_count=count)
    with cluster.entered():
        try:
            cluster.up()
            yield cluster
        finally:
            cluster.down()


_SECOND_SSHD = """Port 2222
HostKey /etc/foreign/hostkey
AuthorizedKeysFile /etc/foreign/authorized_keys
StrictModes no
PidFile none
UsePAM no
UseDNS no
PermitRootLogin prohibit-password
PasswordAuthentication no
KbdInteractiveAuthentication no
AllowTcpForwarding yes
"""
_USERS = """set -e
useradd -M -s /bin/sh free
useradd -M -s /bin/sh careful
useradd -M -s /bin/sh powerless
usermod -p '*' free
usermod -p '*' powerless
echo 'careful:open sesame' | chpasswd -c SHA256
echo 'free ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/free
echo 'careful ALL=(ALL) ALL' > /etc/sudoers.d/careful
chmod 440 /etc/sudoers.d/free /etc/sudoers.d/careful
/usr/sbin/sshd -f /etc/foreign/sshd_config
"""


class BareHosts(Embedded):
    """Embedded hosts on which nothing of the harness runs, as if they were the user's machines."""

    def _install_agent(self, node: str) -> None:
        """Install nothing on the host."""

    def _prepare(self, node: str) -> None:
        """Install nothing on the host."""

    def _prepare_folder(self, plan, host_key, client_key) -> None:
        """Mount no directory for the data of the harness."""
        super()._prepare_folder(plan, host_key, client_key)
        (plan.folder / "stores" / "data").rmdir()


class ForeignHosts:
    """Three hosts and a jump host, with their own key and known_hosts.

    Port 2222 lets in root, free (sudo without a password), careful (sudo with one) and powerless
    (no sudo).
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.cluster = BareHosts(node_count=4)
        self.key = folder / "id_ed25519"
        self.known_hosts = folder / "known_hosts"

    @property
    def nodes(self) -> tuple[str, ...]:
        return ("n1", "n2", "n3")

    def address(self, node: str) -> str:
        return self.cluster.topology.addresses[node]

    def up(self) -> None:
        self.cluster.dispense_with_leases()
        self.cluster.up()
        pair = KeyPair.generate()
        self.key.touch(mode=0o600)
        self.key.write_text(pair.private)
        lines = []
        for node in self.cluster.topology.nodes:
            own = KeyPair.generate()
            host = self.cluster.host(node)
            host.put(_SECOND_SSHD.encode(), "/etc/foreign/sshd_config")
            host.put(own.private.encode(), "/etc/foreign/hostkey", mode=0o600)
            host.put(f"{pair.public}\n".encode(), "/etc/foreign/authorized_keys")
            host.run(["sh", "-c", _USERS])
            lines.append(f"[{self.address(node)}]:2222 {own.public}\n")
        self.known_hosts.write_text("".join(lines))

    def file(self, name: str, *, user: str = "root", nodes=None, **fields: str) -> str:
        """Write an inventory and return its path.

        fields: TOML for all nodes; nodes: additional fields of some.
        """
        shared = {
            "user": f'"{user}"',
            "port": "2222",
            "key": '"id_ed25519"',
            "known_hosts": '"known_hosts"',
            **fields,
        }
        lines = ["[defaults]", *(f"{field} = {value}" for field, value in shared.items())]
        for node, own in (nodes or {key: {} for key in self.nodes}).items():
            lines += [f"[nodes.{node}]"]
            rows = {"address": f'"{self.address(node)}"', **own}
            lines += [f"{field} = {value}" for field, value in rows.items()]
        lines += ["[jumps.gate]", f'address = "{self.address("n4")}"', 'user = "powerless"']
        path = self.folder / f"{name}.toml"
        path.write_text("\n".join(lines) + "\n")
        return str(path)

    def remains(self) -> dict[str, str]:
        """Return the files on the hosts that the harness may have left."""
        script = (
            # An agent ends only once it has seen that its connection was closed.
            "for _ in $(seq 50); do pgrep -f '^[^ ]*python.*agent.program' >/dev/null || break;"
            " sleep 0.1; done;"
            " ls -d /run/splitbrain /var/*/splitbrain /usr/local/lib/splitbrain /opt/splitbrain"
            " /etc/splitbrain/raft.json 2>/dev/null; nft list ruleset;"
            " pgrep -fa 'splitbrain-node|agent.program' | grep -v pgrep"
        )
        found = {}
        for node in self.nodes:
            output = self.cluster.host(node).run(["sh", "-c", script], check=False).stdout.decode()
            if output.strip():
                found[node] = output
        return found


@pytest.fixture(scope="module")
def foreign(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ForeignHosts]:
    """Hosts that look like the user's own, up for a module; the tests run in their network."""
    if is_inside():
        pytest.skip("inventory hosts have users and sudo, which a user namespace lacks")
    if shutil.which("sudo") is None and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip("inventory hosts need sudo: apt-get install sudo")
    hosts = ForeignHosts(tmp_path_factory.mktemp("foreign"))
    with hosts.cluster.entered():
        try:
            hosts.up()
            yield hosts
        finally:
            hosts.cluster.down()
