"""Test that runs which share hosts, or even daemons, see nothing of each other."""

import pytest

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.errors import SetupError
from splitbrain.core.facets import StressLoad
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded

_SLEEPER = DaemonSpec(name="sleeper", argv=("/bin/sh", "-c", "echo up; exec sleep 1000"))
_PLACES = ("/root", "/tmp", "/run", "/dev/shm", "/etc", "/var/lib", "/var/log", "/usr/local")


@pytest.mark.slow("other cases in CI take all its branches")
def test_hosts_with_empty_disks_have_nothing_of_the_run_before():
    cluster = Embedded(node_count=2)
    with cluster.entered():
        try:
            cluster.up()
            find = ("sh", "-c", f"find {' '.join(_PLACES)} -xdev | grep -v __pycache__ | sort")
            before = cluster.host("n1").run(find).stdout
            cluster.start({node: [_SLEEPER] for node in cluster.topology.nodes})
            assert cluster.network is not None
            cluster.network.cut("left", {"n1": {"n2"}})
            assert b"10.77.0.12" in cluster.host("n1").run(("nft", "list", "ruleset")).stdout
            write = "for place; do echo left >$place/left; done; rm /etc/hostname; sleep 999 &"
            cluster.host("n1").run(("sh", "-c", write, "write", *_PLACES))
            cluster.renew()
            assert cluster.host("n1").run(find).stdout == before
            processes = cluster.host("n1").run(("ps", "-e", "-o", "args")).stdout
            assert b"sleep" not in processes.replace(b"sleep 0.05", b"")
            assert b"10.77.0.12" not in cluster.host("n1").run(("nft", "list", "ruleset")).stdout
        finally:
            cluster.down()


def test_daemons_serve_another_run_only_if_nothing_odd_is_left():
    cluster = Embedded(node_count=1)
    specs = {"n1": [_SLEEPER]}
    with cluster.entered():
        try:
            cluster.up()
            cluster.start(specs)
            cluster.continue_daemons(specs)
            log = cluster.log_paths("n1", _SLEEPER)[0]
            assert cluster.host("n1").get(log) == b""
            cluster.stress.stress("left", {"n1": StressLoad(cpu_workers=1)})
            with pytest.raises(SetupError, match="not healed: stress"):
                cluster.continue_daemons(specs)
            cluster.stress.heal("left")
            cluster.continue_daemons(specs)
            keeper = "kill -9 $(sed 's/.*\"pid\": *\\([0-9]*\\).*/\\1/' /run/splitbrain/keeper-*)"
            cluster.host("n1").run(("sh", "-c", keeper))
            with pytest.raises(SetupError, match="keeper-sleeper"):
                cluster.continue_daemons(specs)
            cluster.daemons.kill("left", ["n1"])
            with pytest.raises(SetupError, match="not all daemons run"):
                cluster.continue_daemons(specs)
        finally:
            cluster.down()
