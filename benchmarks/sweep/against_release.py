"""Sweep tests with this splitbrain and with another release, in turn, and print the ratios."""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

from splitbrain.engine.store.sweep_file import Outcome, Sweep, list_sweeps

COLUMNS = ("test", "trials", "pytest", "ratio", "all trials", "ratio", "one trial", "memory")


@dataclass(frozen=True, slots=True)
class Measurement:
    """One session of pytest."""

    sweep: Sweep
    took_s: float
    peak_bytes: int

    @property
    def trials_s(self) -> float:
        """From the beginning of the first trial to the end of the last."""
        tried = [it for it in self.sweep.trials if it.tries]
        began_s = min(it.ended_after_s - it.tries[-1].duration_s for it in tried)
        return max(it.ended_after_s for it in tried) - began_s

    @property
    def trial_s(self) -> float:
        """The median of the tries that passed without a kill."""
        lost = (it for it in self.sweep.trials if it.fault.endswith("-lost"))
        tries = (it for trial in lost for it in trial.tries if it.outcome is not Outcome.FAILED)
        return statistics.median(it.duration_s for it in tries)


def read_memory(process: psutil.Process) -> int:
    """Return the bytes of a process and its descendants, with shared pages counted once."""
    try:
        return sum(it.memory_full_info().pss for it in (process, *process.children(recursive=True)))
    except psutil.Error:
        return 0


def measure(python: str, test: str, selector: str) -> Measurement:
    """Sweep a test, which is given as a path with pytest's id."""
    path, separator, name = test.partition("::")
    environment = {k: v for k, v in os.environ.items() if k != "PYTHONDONTWRITEBYTECODE"}
    with tempfile.TemporaryDirectory() as store:
        options = [f"--splitbrain-store={store}", f"--splitbrain-sweep{selector}"]
        command = [python, "-m", "pytest", f"{Path(path).resolve()}{separator}{name}", *options]
        began_s, peak_bytes = time.monotonic(), 0
        with psutil.Popen(
            command, cwd=store, env=environment, stdout=subprocess.DEVNULL
        ) as session:
            while True:
                try:
                    session.wait(2)
                    break
                except psutil.TimeoutExpired:
                    peak_bytes = max(peak_bytes, read_memory(session))
        took_s = time.monotonic() - began_s
        return Measurement(next(list_sweeps(Path(store))), took_s, peak_bytes)


def describe(test: str, ours: Measurement, peer: Measurement) -> list[str]:
    """Return the cells of a row."""
    return [
        test.rpartition("::")[2],
        " / ".join(f"{len(it.sweep.trials)} {it.sweep.verdict}" for it in (ours, peer)),
        f"{ours.took_s:.1f} / {peer.took_s:.1f} s",
        f"{peer.took_s / ours.took_s:.1f}",
        f"{ours.trials_s:.1f} / {peer.trials_s:.1f} s",
        f"{peer.trials_s / ours.trials_s:.1f}",
        f"{ours.trial_s:.2f} / {peer.trial_s:.2f} s",
        f"{ours.peak_bytes >> 20} / {peer.peak_bytes >> 20} MiB",
    ]


def main() -> None:
    """Print a row for each test."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peer", help="the Python that has the other release")
    parser.add_argument("tests", nargs="+", help="such as benchmarks/sweep/test_lock.py::test_lock")
    parser.add_argument("--only", help="the value of --splitbrain-sweep; by default it has none")
    arguments = parser.parse_args()
    selector = f"={arguments.only}" if arguments.only else ""
    print(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}")
    for test in arguments.tests:
        ours, peer = (measure(it, test, selector) for it in (sys.executable, arguments.peer))
        print(f"| {' | '.join(describe(test, ours, peer))} |", flush=True)


if __name__ == "__main__":
    main()
