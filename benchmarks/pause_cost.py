"""Measures how many operations a run loses to the short pauses of `thread-pause`.

    python benchmarks/pause_cost.py [OPTIONS OF `splitbrain run`]

Each longest pause that hunts use gets a pair of runs with the same seed: one without faults, and
one in which threads pause everywhere, on all nodes. The load is the one with which a hunt looks
for races on one key. The exit status is 1 if the pauses cost more than a fifth of the operations.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from splitbrain.engine.store.run_directory import load_run
from splitbrain.nemeses.thread_pause import MOST_MS

MOST_LOST = 1 / 5
LOAD_S = 12
LOAD = (
    *("--workload", "register", "--parameter", "concurrent_keys=1"),
    *("--rate", "1500", "--time-limit", str(LOAD_S)),
)


def operations_hz(options: Sequence[str], store: Path) -> float:
    """Make a run, and return how many operations a second were answered during its load."""
    command = (sys.executable, "-m", "splitbrain", "run", *LOAD, "--store", str(store), *options)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}{done.stderr}the run was not valid, so it is no measure")
    evidence = load_run(store / "latest").evidence
    ((began, ended),) = [
        (phase.time_ns, following.time_ns)
        for (_, phase), (_, following) in pairwise(evidence.phases)
        if phase.name == "main"
    ]
    answered = sum(
        began <= operation.start_ns < ended and operation.outcome != "info"
        for operation in evidence.history or ()
    )
    return answered / ((ended - began) / 1e9)


def schedule(most_ms: int) -> str:
    """Return a schedule in which threads pause during the whole load."""
    fault = {
        "id": "pauses",
        "kind": "thread-pause",
        "start": {"at_s": 0},
        "duration_s": LOAD_S,
        "target": "all",
        "params": {"most_ms": most_ms},
    }
    return json.dumps({"version": 1, "faults": [fault]})


def main(options: Sequence[str]) -> int:
    """Print a row for each pair of runs."""
    print("| longest pause | operations a second | with pauses | lost |\n|---|---|---|---|")
    losses = []
    with tempfile.TemporaryDirectory() as name:
        store, pauses = Path(name, "store"), Path(name, "pauses.json")
        for seed, most_ms in enumerate(sorted({*MOST_MS}), 1):
            pauses.write_text(schedule(most_ms))
            same = (*options, "--seed", str(seed))
            without = operations_hz((*same, "--nemesis", "none"), store)
            paused = operations_hz((*same, "--schedule", str(pauses)), store)
            losses.append(1 - paused / without)
            print(f"| {most_ms} ms | {without:.0f} | {paused:.0f} | {losses[-1]:.0%} |", flush=True)
    return int(max(losses) > MOST_LOST)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
