"""Compare hunts with one worker and with several on the correct store of `make blind`."""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil
from blind.measure import HERE, _build

COLUMNS = (
    *("workers", "most clusters", "faults a minute", "times the first", "runs with a verdict"),
    *("false alarms", "planner's ms a run", "clusters that one planner serves"),
)
TIMED = """
import time
from splitbrain.__main__ import enter_program_network, entry
enter_program_network(for_good=False)
from splitbrain.search.planner.planner import Planner

def timed(act):
    def call(*given):
        began_s = time.thread_time()
        result = act(*given)
        print(time.thread_time() - began_s, flush=True)
        return result
    return call

Planner.choose_plan, Planner.learn = timed(Planner.choose_plan), timed(Planner.learn)
entry()
"""
"""The command, which also prints the processor time of each call of the planner."""


def hunt(workers: str, duration: str, store: Path) -> tuple[dict, list[int], float]:
    """Return the summary, the number of clusters in each second, and the planner's time."""
    command = [
        *(sys.executable, "-c", TIMED, "hunt", "--system", HERE / "system.py"),
        *("--for", duration, "--seed", "1", "--no-shrink", "--json", "--store", store),
        *(() if workers == "auto" else ("--workers", workers)),
    ]
    clusters = []
    with tempfile.TemporaryFile() as output, subprocess.Popen(command, stdout=output) as running:
        process = psutil.Process(running.pid)
        while running.poll() is None:
            clusters.append(max(0, len(process.children()) - 1))  # without the resource tracker
            time.sleep(1)
        output.seek(0)
        *times, summary = map(json.loads, output)
    return summary, clusters, sum(times)


def main() -> int:
    """Print a row for each hunt; they run one after the other."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workers", nargs="*", default=["1", "auto"], help="[1 auto]")
    parser.add_argument("--for", dest="time", default="30m", help="of each hunt [30m]")
    parser.add_argument("--store", type=Path, default=Path("build/workers"))
    given = parser.parse_args()
    _build("store", "server")
    print(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}", flush=True)
    rates, alarms = [], []
    for workers in given.workers:
        summary, clusters, used_s = hunt(workers, given.time, given.store / workers)
        runs = max(1, summary["runs"])
        judged = summary["counts"]["valid"] + summary["counts"]["invalid"]
        rates.append(60 * sum(summary["faults"].values()) / summary["elapsed_s"])
        alarms.append(len(summary["failures"]))
        row = (
            *(workers, max(clusters), f"{rates[-1]:.1f}", f"{rates[-1] / (rates[0] or 1):.1f}"),
            *(f"{judged} of {runs} ({judged / runs:.0%})", alarms[-1]),
            *(f"{1000 * used_s / runs:.0f}", f"{sum(clusters) / used_s:.0f}"),
        )
        print(f"| {' | '.join(map(str, row))} |", flush=True)
    return int(any(alarms))


if __name__ == "__main__":
    sys.exit(main())
