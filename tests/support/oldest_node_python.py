"""A pytest plug-in that gives embedded hosts the oldest Python that nodes may have."""

import pytest

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.releases.cache import fetch_release, release_path
from splitbrain.releases.conda import CondaPackage

PYTHON, VERSION = CondaPackage("python"), "3.9.23"
_REPLACE = """set -e
rm -f /usr/bin/python3* /usr/local/bin/python3*
ln -s "$1/bin/python3" /usr/bin/python3
/usr/bin/python3 --version
"""


@pytest.fixture(scope="session", autouse=True)
def _oldest_python():
    home, up, boot = str(release_path(PYTHON, VERSION)), Embedded.up, Embedded._boot

    def up_with_python(cluster):
        cluster._mounts = [*cluster._mounts, home]
        up(cluster)

    def boot_with_python(cluster, nodes):
        boot(cluster, nodes)
        for node in nodes:
            done = cluster.host(node).run(("sh", "-c", _REPLACE, "replace", home))
            assert done.stdout.decode().split() == ["Python", VERSION]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Embedded, "up", up_with_python)
        patch.setattr(Embedded, "_boot", boot_with_python)
        yield


if __name__ == "__main__":
    fetch_release(PYTHON, VERSION, print)
