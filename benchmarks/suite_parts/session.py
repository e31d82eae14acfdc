"""Runs one pytest session, and returns what it and each of its tests have cost."""

import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from splitbrain.engine.store.run_directory import load_run
from splitbrain.util.linux import children_of

SAMPLE_S = 0.5


@dataclass(frozen=True)
class Cost:
    """One test with its fixtures. Processor time and memory are those of pytest's process."""

    name: str
    wall_s: float
    processor_s: float
    memory_mb: float


@dataclass(frozen=True)
class Session:
    """A session in which all tests have passed."""

    wall_s: float
    peak_mb: float
    """The most memory that pytest and all its descendants had together; shared pages count once."""
    tests_by_process: list[list[Cost]]
    phases_s: dict[str, dict[str, float]]
    """How long each phase took, by the name of the test. In the simulator that is virtual time."""

    @property
    def tests(self) -> list[Cost]:
        """The tests in their order, if there was no xdist."""
        return self.tests_by_process[0]

    @property
    def later_s(self) -> float:
        """What one more test costs: the median of all but the first."""
        return statistics.median(test.wall_s for test in self.tests[1:])

    def split_later_test(self) -> dict[str, float]:
        """Return the median seconds of each phase of the later tests, and of what is outside."""
        samples = defaultdict(list)
        for test in self.tests[1:]:
            phases_s = self.phases_s[test.name]
            outside = {"outside the phases": test.wall_s - sum(phases_s.values())}
            for name, seconds in (phases_s | outside).items():
                samples[name].append(seconds)
        return {name: statistics.median(seconds) for name, seconds in samples.items()}


def run_session(environment: Path, tests: str, *options: str) -> Session:
    """Run the text of a test file with the pytest of a virtual environment. Exit if it fails."""
    variables = {**os.environ, "PATH": f"{environment / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    variables.pop("PYTHONDONTWRITEBYTECODE", None)
    command = (environment / "bin/python", "-m", "pytest", "-x", "--splitbrain-store=store")

    with tempfile.TemporaryDirectory() as name, tempfile.TemporaryFile("w+") as output:
        folder = Path(name)
        (folder / "test_measured.py").write_text(tests)
        shutil.copy(Path(__file__).with_name("probe.py"), folder / "conftest.py")

        began_s = time.monotonic()
        process = subprocess.Popen(
            (*command, *options), cwd=folder, env=variables, stdout=output, stderr=output
        )
        peak_mb = await_with_peak(process)
        wall_s = time.monotonic() - began_s
        if process.returncode != 0:
            output.seek(0)
            sys.exit(output.read())

        costs = [
            [Cost(**json.loads(line)) for line in file.read_text().splitlines()]
            for file in folder.glob("probe-*.jsonl")
        ]
        return Session(wall_s, peak_mb, costs, read_phases(folder / "store"))


def await_with_peak(process: subprocess.Popen[bytes]) -> float:
    """Wait for a process, and return the peak of `measure_tree_mb`."""
    peak_mb = 0.0
    while process.returncode is None:
        peak_mb = max(peak_mb, measure_tree_mb(process.pid))
        with suppress(subprocess.TimeoutExpired):
            process.wait(SAMPLE_S)
    return peak_mb


def measure_tree_mb(pid: int) -> float:
    """Return the proportional set size of a process and its descendants."""
    try:
        sizes = Path(f"/proc/{pid}/smaps_rollup").read_text()
        children = children_of(pid)
    except OSError:  # it has ended meanwhile
        return 0.0
    own_kb = sum(map(int, re.findall(r"\nPss:\s*(\d+)", sizes)))
    return own_kb / 1024 + sum(map(measure_tree_mb, children))


def read_phases(store: Path) -> dict[str, dict[str, float]]:
    """Return the seconds of each phase of the stored runs, by the name of their test."""
    phases_s = {}
    for path in {file.parent.resolve() for file in store.glob("*/*/plan.json")}:
        run = load_run(path)
        seconds = Counter()
        for phase, following in pairwise(phase for _, phase in run.evidence.phases):
            seconds[phase.name] += (following.time_ns - phase.time_ns) / 1e9
        phases_s[run.plan.test.rpartition("::")[2]] = dict(seconds)
    return phases_s
