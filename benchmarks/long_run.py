"""Measures the memory and processor time for judging a long run, and for `show` and `check` of it.

splitbrain run --system raft --nemesis all --rate 250 --time-limit 240
python benchmarks/long_run.py store/latest --operations 5400000 [--steps judge show check]

The long run is made of the short one (see tiled_run.py), in a temporary directory. The step `judge`
does what `splitbrain run` does once it has the files of the nodes, and must come first. Each step
runs in its own process. "allocated" is the peak of its anonymous memory, sampled every 20 ms;
"resident" also counts mapped files, whose pages the kernel drops when memory is short.

--one-trace judges the trace of one node only. The verdict is then unknown and much time is saved,
but the memory is the same: what is kept of the log of Raft is shared by all nodes.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tiled_run import tile

from splitbrain.engine.controller.experiment import RunOutcome
from splitbrain.engine.store.expected_files import disk_bytes
from splitbrain.engine.store.run_directory import RunDirectory, load_run
from splitbrain.runs.execute import judge_outcome, store_result
from splitbrain.runs.preparation.prepare import prepare

STEPS = ("judge", "show", "check")
SAMPLE_S = 0.02
LINES_SHOWN = 30
"""Of the report, if the step fails."""


class _RunOnHosts(RunDirectory):
    """A run whose journal is not read for a hash, which only the simulator computes."""

    def journal_bytes(self) -> bytes:
        return b""


def judge(path: Path) -> int:
    """Store, judge and report a run as `execute` does; return 0 if it is valid."""
    run, stored = _RunOnHosts(path), load_run(path)
    run.write_evidence(stored.evidence)
    outcome = RunOutcome(evidence=stored.evidence, schedule=stored.schedule)
    result = store_result(run, judge_outcome(prepare(stored.plan), run, outcome))
    for name, verdict in result.verdicts.items():
        if not verdict.valid:
            print(name, verdict.status, *verdict.reasons[:1])
    return int(result.status != "valid" or not (path / "coverage.json").exists())


def measure(step: str, path: Path) -> None:
    """Run a step and print its figures."""
    program = [__file__, "--judge"] if step == "judge" else ["-m", "splitbrain", step]
    output = path.with_name(f"{step}.txt")
    with output.open("wb") as file:
        child = subprocess.Popen([sys.executable, *program, path], stdout=file)
    status_file, allocated_kb = Path(f"/proc/{child.pid}/status"), 0
    while not (ended := os.wait4(child.pid, os.WNOHANG))[0]:
        if found := re.search(r"RssAnon:\s*(\d+)", status_file.read_text()):
            allocated_kb = max(allocated_kb, int(found[1]))
        time.sleep(SAMPLE_S)
    _, status, usage = ended
    child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode:
        print(*output.read_text().splitlines()[:LINES_SHOWN], sep="\n")
    print(
        f"{step}: exit status {child.returncode}, "
        f"{usage.ru_utime + usage.ru_stime:.0f} s, {allocated_kb * 1024 / 1e6:.0f} MB allocated, "
        f"{usage.ru_maxrss * 1024 / 1e6:.0f} MB resident",
        flush=True,
    )


def main() -> None:
    """Make the long run, and measure each step."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("run", type=Path, help="a valid run of raft or store")
    parser.add_argument("--operations", type=int, default=5_400_000, help="at least so many")
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=STEPS)
    parser.add_argument("--one-trace", action="store_true")
    parser.add_argument("--judge", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--tile", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    source = options.run.resolve()
    if options.judge:
        sys.exit(judge(source))
    if options.tile:
        tile(source, Path(options.tile[0]), int(options.tile[1]))
        return
    length = len(load_run(source).evidence.history)
    tiles = -(-options.operations // length)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "run")
        # In another process, since the peak of a child begins with the memory of its parent.
        subprocess.run([sys.executable, __file__, source, "--tile", path, str(tiles)], check=True)
        print(f"{tiles * length:,} operations, {disk_bytes(path) / 1e9:.2f} GB", flush=True)
        for trace in sorted(path.glob("traces/*"))[1:] if options.one_trace else ():
            trace.unlink()
        for step in options.steps:
            measure(step, path)


if __name__ == "__main__":
    main()
