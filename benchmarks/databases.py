"""Memory and disk that the nodes of each database need, and how long they take to start.

    python benchmarks/databases.py [--nodes N] [--seconds S] [SYSTEM ...]

Each database is run once with its default workload. A nemesis without effect measures every host
before the daemons start, and again under load.
"""

import argparse
import tempfile
from collections.abc import Sequence
from pathlib import Path

from splitbrain import catalog
from splitbrain.cluster.embedded.user_namespace import ensure_root
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.journal import FaultState
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

DATABASES = (
    "etcd",
    "redis",
    "postgres",
    "patroni",
    "zookeeper",
    "rabbitmq",
    "nats",
    "galera",
    "mongodb",
    "kafka",
    "cassandra",
    "hazelcast",
    "mysql",
)

# Shared memory is divided among its processes, so that hosts can be added up.
MEASURE = """
cat /proc/[0-9]*/smaps_rollup 2>/dev/null | awk '/^Pss:/ { sum += $2 } END { print sum }'
du -skc /var/lib/splitbrain* 2>/dev/null | tail -n 1 | cut -f 1"""


class Footprint:
    """Measures the additional memory and disk in kB that hosts use with daemons."""

    kind = "footprint"

    def __init__(self) -> None:
        self._before: dict[str, tuple[int, int]] = {}

    def unavailable(self, testbed: Testbed) -> str | None:
        """Return a reason in virtual time, where hosts run no commands."""
        return "it needs hosts that run commands" if testbed.later else None

    def prepare(self, testbed: Testbed) -> None:
        """Measure before the daemons start."""
        self._before = {node: _measure(testbed, node) for node in testbed.nodes}

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Measure once, in the middle of the run. A verdict needs operations during a fault."""
        start = At(0.5 * shape.time_limit_s)
        return [Fault(id=self.kind, kind=self.kind, start=start, duration_s=2.0, target="all")]

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Value:
        """Return the additional memory and disk of each node."""
        found: dict[str, Value] = {}
        for node in resolved.nodes:
            now, before = _measure(testbed, node), self._before[node]
            found[node] = [now[0] - before[0], now[1] - before[1]]
        return found

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Do nothing: the fault has no effect."""


def _measure(testbed: Testbed, node: str) -> tuple[int, int]:
    memory, disk = testbed.host(node).run(("sh", "-c", MEASURE)).stdout.split()
    return int(memory), int(disk)


def main() -> None:
    """Print a row for each database."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("systems", nargs="*", metavar="SYSTEM", default=DATABASES)
    parser.add_argument("--nodes", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=20.0)
    options = parser.parse_args()
    _print(f"{options.nodes} nodes of", "ready after", "memory", "disk", "verdict")
    _print(*["---"] * 5)
    for name in options.systems:
        plan = Plan(
            system=name,
            workload=catalog.system(name, {}, seed=0).default_workload,
            nemeses=(f"{Path(__file__)}:Footprint",),
            node_count=options.nodes,
            time_limit_s=options.seconds,
        )
        with tempfile.TemporaryDirectory() as store:
            _print(*_row(execute(plan, store=Path(store), monitor=NullMonitor())))


def _row(result: RunResult) -> Sequence[str]:
    assert result.plan is not None
    name, evidence = f"`{result.plan.system}`", result.evidence
    measured = [
        event.proof for _, event in evidence.faults or () if event.state is FaultState.ACTIVE
    ]
    began, ready = evidence.phase_start_ns("install"), evidence.phase_start_ns("main")
    if not measured or began is None or ready is None:
        return name, "", "", "", result.failure or result.status.value
    memory, disk = (sum(column) / 1000 for column in zip(*measured[0].values(), strict=True))
    seconds = (ready - began) / 1e9
    return name, f"{seconds:.0f} s", f"{memory:.0f} MB", f"{disk:.0f} MB", result.status.value


def _print(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    ensure_root()
    main()
