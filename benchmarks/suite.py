"""Measures what a test costs in a pytest suite, as ratios from one run, with peak memory.

    python benchmarks/suite.py [--base OLD/.venv] [--tests N] [ROW ...]

The rows are etcd, raft, simulator, partitions, many, and on request vagrant, whose machines must be
up. Each runs whole pytest sessions; `--base` repeats them with another installation. Use idle
cores: most figures are wall-clock time. "One more test" is the median of all tests but the first.
For tests on hosts, a second table shows where that time goes.
"""

import argparse
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from suite_parts.session import Session, run_session

SMALL_TESTS = """
import pytest

@pytest.mark.parametrize("number", range({count}))
def test_small(splitbrain, number):
    with splitbrain.start(system="{system}", nodes=3, load=False) as cluster:
        client = cluster.client(cluster.leader())
        assert client.write("k", 1)
        assert client.read("k").result == 1
"""
PARTITIONS = """
import contextlib, pytest

@pytest.mark.parametrize("count", [1, 20, 400])  # the first one pays for the imports
def test_partitions(splitbrain, count):
    with splitbrain.start(system="raft", nodes=3, rate=20) as cluster:
        for _ in range(count):
            with {block}:
                fault = cluster.partition(cluster.others(cluster.leader())[0])
                cluster.sleep(0.5)
                fault.heal()
                cluster.sleep(0.5)
"""
BLOCKS = {
    "": "contextlib.nullcontext()",
    " in `require` blocks": "cluster.require(max_outage_s=5)",
}
MANY = 100
SIMULATED = "--splitbrain-cluster=sim"


class Figure(NamedTuple):
    """A measured value, and the one from the same run with which it is compared."""

    name: str
    value: float
    reference_name: str
    reference: float
    peak_mb: float
    unit: str = "s"


@dataclass
class Installation:
    """Measures the rows for one virtual environment. count: the tests in a session on hosts."""

    environment: Path
    count: int
    phases_s: dict[str, dict[str, float]] = field(default_factory=dict)
    """Where the time of one more test has gone, for each session on hosts."""

    def run_small_tests(self, system: str, count: int, *options: str) -> Session:
        """Run tests that each start a system, write a key and read it."""
        tests = SMALL_TESTS.format(system=system, count=count)
        return run_session(self.environment, tests, *options)

    def run_on_hosts(self, system: str, cluster: str | None) -> Session:
        """Run small tests, and note their phases. cluster: None for plain pytest."""
        options = [f"--splitbrain-cluster={cluster}"] if cluster else []
        session = self.run_small_tests(system, self.count, *options)
        self.phases_s[f"{system}, {cluster or 'plain pytest'}"] = session.split_later_test()
        return session

    def measure_etcd(self) -> Iterator[Figure]:
        """Compare a test of etcd on embedded hosts with starting its servers by hand."""
        script = Path(__file__).with_name("suite_parts") / "etcd_by_hand.py"
        by_hand_s = float(subprocess.check_output((sys.executable, script)))
        for cluster, how in ((None, "plain pytest"), ("embedded", "`--cluster embedded`")):
            session = self.run_on_hosts("etcd", cluster)
            name = f"one more test of etcd, {how}"
            yield Figure(name, session.later_s, "by hand", by_hand_s, session.peak_mb)

    def measure_raft(self) -> Iterator[Figure]:
        """Compare runs in child processes with runs in pytest's own."""
        plain = self.run_on_hosts("raft", None)
        inside = self.run_on_hosts("raft", "embedded")
        name = "one more test of Raft, plain pytest"
        yield Figure(name, plain.later_s, "`--cluster embedded`", inside.later_s, plain.peak_mb)

    def measure_vagrant(self) -> Iterator[Figure]:
        """Compare the time outside of a test's steps with the time of the steps."""
        session = self.run_on_hosts("raft", "vagrant")
        steps_s = session.split_later_test()["main"]
        name = "one more test on Vagrant, outside its steps"
        yield Figure(name, session.later_s - steps_s, "its steps", steps_s, session.peak_mb)

    def measure_simulator(self) -> Iterator[Figure]:
        """Compare the first simulated test with later ones, and with a session without it."""
        session = self.run_small_tests("raft", 10, SIMULATED)
        name = "the first test in the simulator"
        yield Figure(name, session.tests[0].wall_s, "one more", session.later_s, session.peak_mb)

        single = self.run_small_tests("raft", 1, SIMULATED)
        empty = run_session(self.environment, "def test_nothing(): pass")
        name = "a whole session with that test"
        yield Figure(name, single.wall_s, "with an empty test", empty.wall_s, single.peak_mb)

    def measure_partitions(self) -> Iterator[Figure]:
        """Compare 400 partitions with 20. If the cost is linear, the ratio is at most 20."""
        for how, block in BLOCKS.items():
            session = run_session(self.environment, PARTITIONS.format(block=block), SIMULATED)
            _, few, many = session.tests
            name = f"400 partitions{how}, processor time"
            yield Figure(name, many.processor_s, "20 of them", few.processor_s, session.peak_mb)

    def measure_many(self) -> Iterator[Figure]:
        """Compare many simulated tests with and without xdist, and their memory early and late."""
        alone = self.run_small_tests("raft", MANY, SIMULATED)
        spread = self.run_small_tests("raft", MANY, SIMULATED, "-n2")
        name = f"{MANY} simulated tests"
        expected_s = MANY * alone.later_s
        yield Figure(name, alone.wall_s, f"{MANY} times one more", expected_s, alone.peak_mb)
        yield Figure(f"{name}, `-n2`", spread.wall_s, "without xdist", alone.wall_s, spread.peak_mb)

        for who, session in (("pytest", alone), ("a worker", spread)):
            tests = max(session.tests_by_process, key=len)
            name = f"memory of {who} after its last test"
            last_mb, tenth_mb = tests[-1].memory_mb, tests[9].memory_mb
            yield Figure(name, last_mb, "after its 10th", tenth_mb, session.peak_mb, "MB")


ROWS: dict[str, Callable[[Installation], Iterator[Figure]]] = {
    "etcd": Installation.measure_etcd,
    "raft": Installation.measure_raft,
    "simulator": Installation.measure_simulator,
    "partitions": Installation.measure_partitions,
    "many": Installation.measure_many,
    "vagrant": Installation.measure_vagrant,
}


def print_row(*cells: str) -> None:
    """Print a row of a Markdown table."""
    print(f"| {' | '.join(cells)} |", flush=True)


def print_heading(*cells: str) -> None:
    """Begin a Markdown table."""
    print_row(*cells)
    print("|---" * len(cells) + "|")


def print_figure(label: str, figure: Figure) -> None:
    """Print a figure of one installation, with its ratio."""
    digits = 2 if figure.unit == "s" else 0
    print_row(
        figure.name,
        label,
        f"{figure.value:.{digits}f} {figure.unit}",
        f"{figure.reference_name}: {figure.reference:.{digits}f} {figure.unit}",
        f"{figure.value / figure.reference:.2f}",
        f"{figure.peak_mb:.0f} MB",
    )


def print_phases(installations: dict[str, Installation]) -> None:
    """Print where the time of one more test on hosts goes, if any was measured."""
    rows = [
        (session, label, phases_s)
        for label, installation in installations.items()
        for session, phases_s in installation.phases_s.items()
    ]
    names = dict.fromkeys(name for _, _, phases_s in rows for name in phases_s)
    if rows:
        print()
        print_heading("seconds of one more test", "version", *names)
    for session, label, phases_s in sorted(rows, key=lambda row: row[0]):
        print_row(session, label, *(f"{phases_s.get(name, 0):.2f}" for name in names))


def main() -> None:
    """Measure the chosen rows, and print both tables."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--base", type=Path, help="a virtual environment to compare with")
    parser.add_argument("--tests", type=int, default=6, help="tests in each session on hosts")
    arguments = parser.parse_args()
    if not ROWS.keys() >= {*arguments.rows} or arguments.tests < 2:
        parser.error(f"the rows are {', '.join(ROWS)}, and --tests is at least 2")

    environments = {"base": arguments.base, "this": Path(sys.prefix)}
    installations = {
        label: Installation(environment.absolute(), arguments.tests)
        for label, environment in environments.items()
        if environment is not None
    }
    for installation in installations.values():  # compiles the modules, and fills caches
        installation.run_small_tests("raft", 1, SIMULATED)

    print_heading("case", "version", "measured", "compared with", "ratio", "peak memory")
    for row in arguments.rows or [row for row in ROWS if row != "vagrant"]:
        for label, installation in installations.items():
            for figure in ROWS[row](installation):
                print_figure(label, figure)
    print_phases(installations)


if __name__ == "__main__":
    main()
