"""Start one embedded node of a supported database, for tests of its client."""

import contextlib
import os
import time
from collections.abc import Iterator

import pytest

from splitbrain import System, catalog
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.packages import missing_here
from splitbrain.core.host import Topology
from splitbrain.core.run import Plan
from splitbrain.releases.cache import has_release
from splitbrain.runs.preparation.local_files import mount_files, use_home, with_fetched_release


@contextlib.contextmanager
def one_node(name: str) -> Iterator[tuple[System, Topology]]:
    """Start a database on one node; skip the test if its packages are missing, except in CI."""
    system = catalog.system(name, {}, seed=1)
    require_packages(system)
    cluster = Embedded(node_count=1)
    plan = with_fetched_release(Plan(system=name, workload=""), system)
    use_home(system, plan.home)
    mount_files(plan, system, cluster)
    with cluster.entered(), contextlib.ExitStack() as stack:
        stack.callback(cluster.down)
        cluster.up()
        topology = cluster.topology
        stack.callback(system.after_end, topology)
        system.install(cluster.host("n1"), topology)
        cluster.start({"n1": system.daemons("n1", topology)})
        if hasattr(system, "after_start"):
            system.after_start(topology)
        deadline = time.monotonic() + 30
        while (reason := system.unsettled(topology)) is not None:
            assert time.monotonic() < deadline, reason
            time.sleep(0.05)
        yield system, topology


def require_packages(system: System) -> None:
    """Skip the test if packages of the system are missing on this machine; in CI it fails.

    The same holds for its default release, except that CI fetches it.
    """
    missing = missing_here(getattr(system, "packages", ()))
    release = getattr(system, "default_release", None)
    if release and not has_release(system.releases, release) and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip(f"splitbrain run --system {system.name}")
    if missing and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip(f"splitbrain doctor --fix --system {system.name}")
    assert not missing
