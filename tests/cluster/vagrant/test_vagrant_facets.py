"""What embedded hosts can suffer, machines can as well: packets, disks, pauses."""

import re
from pathlib import Path

import pytest
from paused_counter import require_pauses_at_its_race

from splitbrain.cluster.vagrant.cluster import Vagrant
from splitbrain.core.facets import DiskFault, PacketFault
from splitbrain.core.system import DaemonSpec

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(1800)]


def round_trip_ms(cluster: Vagrant, node: str, peer: str) -> float:
    address = cluster.topology.addresses[peer]
    done = cluster.host(node).run(("ping", "-c", "5", "-i", "0.3", address))
    found = re.search(rb"= ([0-9.]+)/", done.stdout)
    assert found is not None
    return float(found[1])


@pytest.mark.slow("CI has the same fault, by the same agent, on embedded hosts")
def test_delay_to_one_peer_ends_when_healed(three: Vagrant) -> None:
    assert three.network is not None
    assert three.network.cannot_shape() is None
    three.network.shape("late", {"n1": {"n2": PacketFault(delay_ms=300)}})
    assert round_trip_ms(three, "n1", "n2") >= 290
    assert round_trip_ms(three, "n1", "n3") < 290
    three.network.heal("late")
    assert round_trip_ms(three, "n1", "n2") < 290


@pytest.mark.slow("CI has the same fault, by the same agent, on embedded hosts")
def test_a_full_disk_is_one_daemons_trouble(three: Vagrant) -> None:
    assert three.disks is not None
    assert three.disks.cannot_fail() is None
    three.disks.arm()
    holder = DaemonSpec(name="holder", argv=("/bin/sleep", "10000"), data_dirs=("/var/lib/holder",))
    three.start({"n2": [holder]})
    write = ("sh", "-c", "head -c 100000 /dev/zero > /var/lib/holder/file")
    three.disks.fail("full", {"n2": DiskFault(full=True)})
    done = three.host("n2").run(write, check=False)
    assert done.exit_status != 0
    assert b"No space left" in done.stderr
    three.disks.heal("full")
    assert three.host("n2").run(write, check=False).exit_status == 0


@pytest.mark.slow("CI has the same fault, by the same agent, on embedded hosts")
def test_threads_are_paused_at_a_line(three: Vagrant, tmp_path: Path) -> None:
    require_pauses_at_its_race(three, tmp_path)


@pytest.mark.slow("CI pauses a daemon in its run on these machines")
def test_daemons_are_paused_and_go_on(three: Vagrant) -> None:
    sleeper = DaemonSpec(name="sleeper", argv=("/bin/sleep", "10000"))
    three.start({"n1": [sleeper], "n3": [sleeper]})
    three.daemons.pause("still", ["n1"])
    assert three.daemons.running("n1") == {"sleeper": False}
    assert three.daemons.running("n3") == {"sleeper": True}
    three.daemons.heal("still")
    assert three.daemons.running("n1") == {"sleeper": True}
