"""One embedded host with a daemon of the test's own, and a fault on it."""

import contextlib
from collections.abc import Iterator
from typing import Any

from splitbrain import catalog
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.errors import NotInjectedYetError, NotReadyYetError, StillInjectingError
from splitbrain.core.fault import At, ClusterView, Fault, Injection
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec, System
from splitbrain.engine.controller.faults.testbed import make_testbed
from splitbrain.util.polling import tries

FAILPOINT_PORT = 22381


@contextlib.contextmanager
def running(program: str, folder: str = "/var/lib/own", **options: Any) -> Iterator[Embedded]:
    argv = ("/usr/bin/python3", "-ISc", program, folder)
    spec = DaemonSpec(name="own", argv=argv, ready_line="ready", data_dirs=(folder,))
    cluster = Embedded(node_count=1, **options)
    with cluster.entered():
        try:
            cluster.up()
            cluster.start({"n1": [spec]})
            yield cluster
        finally:
            cluster.down()


@contextlib.contextmanager
def under(cluster: Embedded, kind: str, limit_s: float = 20.0, **params: Any) -> Iterator[Any]:
    """Yield the proof of a fault, or why it still waits after the limit; then heal it."""
    system = System()
    system.failpoint_port = FAILPOINT_PORT
    nemesis, testbed = catalog.nemesis(kind), make_testbed(system, cluster)
    view = ClusterView(nodes=("n1",), primaries=(), rng=Keyed.of(1), victims={})
    resolved = nemesis.resolve(Fault(id="it", kind=kind, start=At(0), params=params), view)
    for _ in tries(limit_s):
        try:
            found = nemesis.inject(testbed, resolved).proof
            break
        except (NotInjectedYetError, StillInjectingError) as later:
            found = str(later)
    yield found
    for _ in tries(20.0):
        with contextlib.suppress(NotReadyYetError):
            nemesis.heal(testbed, Injection(resolved=resolved, proof=found))
            break
    assert cluster.daemons.running("n1") == {"own": True}


def output(cluster: Embedded, line: str) -> str:
    return cluster.host("n1").run(("sh", "-c", line)).stdout.decode().strip()
