"""Building the box of virtual machines."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from splitbrain.cluster.embedded.network_namespace import PrivateNetwork, machine_network
from splitbrain.cluster.vagrant.box import ensure_box

pytestmark = pytest.mark.embedded

_NETWORK = Path("/proc/thread-self/ns/net")


def test_box_is_built_in_the_machine_network(tmp_path):
    """The first run is already in the machines' network, which does not reach mirrors."""
    script = tmp_path / "box" / "build.sh"
    script.parent.mkdir()
    script.write_text('readlink /proc/self/ns/net > "$1"\n')

    def build():
        with PrivateNetwork().entered():
            box = ensure_box(tmp_path / "cache", tmp_path, tmp_path / "log", print)
        return box.read_text().strip()

    with ThreadPoolExecutor(1) as pool:
        built_in = pool.submit(build).result()
    with machine_network():
        assert built_in == str(_NETWORK.readlink())
