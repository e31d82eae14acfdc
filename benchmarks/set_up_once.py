"""Measures how long each test of one pytest run spends on setting its hosts up.

    python benchmarks/set_up_once.py CLUSTER [NODES]

Start the machines first: their boot would count for the first test. The set-up is the phases `up`
and `install`, without the time that the system's own daemons take to get ready. The exit status is
1 if a later test needs more than a third of the first one's.
"""

import subprocess
import sys
import tempfile
from itertools import pairwise
from pathlib import Path

from splitbrain.core.evidence import READY_TIMES_FACT
from splitbrain.engine.store.run_directory import load_run

SHARE = 1 / 3
SUITE = """
import pytest

CASES = [("raft", "register"), ("raft", "list-append"), ("store", "quorum-register")]


@pytest.mark.parametrize(("system", "workload"), CASES)
def test_briefly(splitbrain, system, workload):
    run = splitbrain.run(
        system=system, workload=workload, nemeses=[], nodes={nodes}, time_limit=3, rate=10
    )
    assert not run.anomalies, run.explanation
"""


def seconds_of(run: Path) -> dict[str, float]:
    """Return how long the phases of a run took, and its daemons to get ready."""
    evidence = load_run(run).evidence
    phases = [phase for _, phase in evidence.phases]
    seconds = {
        phase.name: (following.time_ns - phase.time_ns) / 1e9
        for phase, following in pairwise(phases)
    }
    seconds["daemons"] = max(evidence.facts[READY_TIMES_FACT].values())
    seconds["set-up"] = seconds["up"] + seconds["install"] - seconds["daemons"]
    return seconds


def main(cluster: str, nodes: str = "3") -> int:
    """Run three tests, and print a row for each."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "test_set_up.py").write_text(SUITE.format(nodes=int(nodes)))
        options = (f"--splitbrain-cluster={cluster}", f"--splitbrain-store={folder / 'store'}")
        command = (sys.executable, "-m", "pytest", "-q", *options, folder / "test_set_up.py")
        subprocess.run(command, check=True)
        runs = {file.parent.resolve() for file in folder.glob("store/*/*/plan.json")}
        ordered = sorted(runs, key=lambda run: (run / "plan.json").stat().st_mtime)
        rows = [(run.parent.name, seconds_of(run)) for run in ordered]
    columns = ("up", "install", "daemons", "set-up")
    print(f"| test | {' | '.join(columns)} | share of the first set-up |")
    shares = [seconds["set-up"] / rows[0][1]["set-up"] for _, seconds in rows]
    for (test, seconds), share in zip(rows, shares, strict=True):
        cells = " | ".join(f"{seconds[column]:.1f} s" for column in columns)
        print(f"| {test} | {cells} | {share:.2f} |")
    return int(max(shares[1:]) > SHARE)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
