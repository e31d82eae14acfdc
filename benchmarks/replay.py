"""Whether emulated runs repeat exactly, and what they cost: replay.py [OPTIONS] SYSTEM ...

Runs each seed twice, in two programs side by side, and compares the hashes of the runs.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence

_OPTIONS = ("--nodes", "3", "--time-limit", "2", "--rate", "100", "--nemesis", "partition,kill")


def main() -> None:
    """Print a line for each system."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="number of seeds [100]")
    parser.add_argument("--first", type=int, default=1, help="the first seed [1]")
    parser.add_argument("systems", nargs="+", metavar="SYSTEM")
    given = parser.parse_args()
    differing = 0
    for system in given.systems:
        with tempfile.TemporaryDirectory(prefix="splitbrain-benchmark-") as store:
            _finished([_started(system, given.first, 1, store)])  # makes what is kept
            before = os.times()
            both = [_started(system, given.first, given.seeds, f"{store}/{name}") for name in "ab"]
            first, second = _finished(both)
            after = os.times()
        used_s = (
            after.children_user
            + after.children_system
            - before.children_user
            - before.children_system
        )
        equal = sum(one is not None and one == two for one, two in zip(first, second, strict=True))
        differing += given.seeds - equal
        print(
            f"{system}: {equal} of {given.seeds} seeds gave the same run twice, "
            f"{len(set(first))} different runs; {used_s / (2 * given.seeds):.1f} s of processor "
            "time a run",
            flush=True,
        )
    sys.exit(1 if differing else 0)


def _started(system: str, first: int, count: int, store: str) -> subprocess.Popen[str]:
    """Start a program that runs this many seeds from the first one on."""
    program = (sys.executable, "-m", "splitbrain", "run", "--cluster", "replay")
    seeds = ("--seed", str(first), "--test-count", str(count))
    more = ("--repetitions", "0", "--workers", "1", "--json", "--store", store)
    return subprocess.Popen(
        (*program, "--system", system, *_OPTIONS, *seeds, *more), stdout=subprocess.PIPE, text=True
    )


def _finished(programs: Sequence[subprocess.Popen[str]]) -> list[list[str | None]]:
    """Return the hash of each run of each program."""
    outputs = [program.communicate()[0] for program in programs]
    return [[json.loads(line)["trace_hash"] for line in output.splitlines()] for output in outputs]


if __name__ == "__main__":
    main()
