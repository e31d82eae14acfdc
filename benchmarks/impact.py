"""Counts false warnings about slowness and leaks, and measures what the impact table costs.

    python benchmarks/impact.py [--runs 4] [--first-seed 1] [--busy 0] [--store DIR]

Runs alternate between Raft and etcd, which should get no such warning. Each has a slow node, three
other faults and a calm end, so that every warning is possible. "throughput" and "latency" say how
many times worse that end was than the start; "-" if there was no loss, or too few requests.

"cost" compares the processor time of the table and of the warnings about slowness with that of the
run. It leaves out the counting of descriptors on the nodes, and the daemons that die with a host.
The command fails for a cost above 3 %, for more than one warning, or if a run lacks a fault.
"""

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain import Evidence, catalog, fault_lives, load_evidence
from splitbrain.analysis.recovery.comparison import Comparer
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.every_run import degradation
from splitbrain.core.fault_impact import measure_impact
from splitbrain.core.load_meter import NS, LoadMeter, Period
from splitbrain.core.system import recovery_bound_s
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.impact import list_impact_rows

SYSTEMS = ("raft", "etcd")
WARNINGS = ("lasting-degradation", "slow-node-outage", "resource-leak")
KINDS = ("partition", "kill", "pause")
FAULTS_END_S = 22
CALM_S = 6
REPORTS = 2
"""The page and the terminal each measure the impact."""
MAX_COST = 0.03


class Measurement(NamedTuple):
    """What one run showed."""

    warnings: int
    cost: float
    has_all_faults: bool


def make_schedule(seed: int) -> dict[str, Any]:
    """Return faults that end at about `FAULTS_END_S`."""
    rng = random.Random(seed)
    slow_node = {"kind": "packets", "params": {"delay_ms": rng.choice([20, 50, 100])}}
    faults: list[dict[str, Any]] = [{**slow_node, "start": {"at_s": 3}, "duration_s": 9}]
    for position, kind in enumerate(rng.sample(KINDS, len(KINDS))):
        faults.append({"kind": kind, "start": {"at_s": 13 + 3 * position}, "duration_s": 2})
    for fault in faults:
        fault["id"] = fault["kind"]
        fault["target"] = [rng.choice(["n1", "n2", "n3"])]
    return {"version": 1, "faults": faults}


def perform_run(system: str, seed: int, store: str) -> tuple[dict[str, Any], float]:
    """Return the JSON output of a run, and its processor time."""
    bound_s = recovery_bound_s(catalog.system(system, {}, seed=seed).facts)
    with tempfile.TemporaryDirectory() as folder:
        schedule = Path(folder, "faults.json")
        schedule.write_text(json.dumps(make_schedule(seed)))
        command = [str(Path(sys.executable).with_name("splitbrain")), "run", "--json"]
        command += [f"--system={system}", f"--seed={seed}", f"--store={store}", "--nodes=3"]
        command += [f"--schedule={schedule}", f"--time-limit={FAULTS_END_S + bound_s + CALM_S}"]
        before = os.times()
        process = subprocess.run(
            [*command, "--rate=200"], capture_output=True, text=True, check=False
        )
        after = os.times()

    result = json.loads(process.stdout or "{}")
    if "path" not in result:
        sys.exit(f"{system} did not run: {process.stderr.strip() or result}")
    user_s = after.children_user - before.children_user
    return result, user_s + after.children_system - before.children_system


def time_measurements(evidence: Evidence) -> float:
    """Repeat what a run measures, and return the processor time."""
    began_s = time.process_time()
    faults = [fault for fault in fault_lives(evidence.faults) if fault.took_hold]
    degradation.find_degradation(evidence, faults)
    for _ in range(REPORTS):
        list_impact_rows(measure_impact(evidence), UNICODE)
    return time.process_time() - began_s


def describe_noise(evidence: Evidence) -> str:
    """Return the cells that compare the calm end of a run with its start."""
    meter = LoadMeter(evidence)
    calm = Period(meter.load.end_ns - CALM_S * NS, meter.load.end_ns)
    comparer = Comparer(Circumstances(Service(evidence.history, evidence, CALM_S)))
    latency = comparer.find_slowdown(comparer.select(*calm))
    slowdowns = degradation.compare_throughput(meter, calm), latency
    cells = ["-" if slowdown is None else f"{slowdown.factor:.1f}" for slowdown in slowdowns]
    return " ".join(cell.rjust(10) for cell in cells)


def measure_run(seed: int, store: str) -> Measurement:
    """Perform one run, and print its row."""
    system = SYSTEMS[seed % len(SYSTEMS)]
    result, run_s = perform_run(system, seed, store)
    evidence = load_evidence(result["path"])
    cost = time_measurements(evidence) / run_s
    warnings = [record["text"] for record in result.get("rules", ()) if record["rule"] in WARNINGS]

    row = f"{system:<6} {seed:>4} {result['verdict']:<8} {describe_noise(evidence)} {cost:>6.2%}"
    print(row, *warnings, sep="\n  ", flush=True)
    return Measurement(len(warnings), cost, len(result.get("faults", ())) == len(KINDS) + 1)


@contextmanager
def keep_busy(processes: int) -> Iterator[None]:
    """Keep some cores busy, with processes that also end if this one is killed."""
    code = f"import os\nwhile os.getppid() == {os.getpid()}: pass"
    with ExitStack() as stack:
        for _ in range(processes):
            process = stack.enter_context(subprocess.Popen([sys.executable, "-c", code]))
            stack.callback(process.kill)
        yield


def main() -> int:
    """Perform the runs that the command line asks for."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--runs", type=int, default=4)
    parser.add_argument("--first-seed", type=int, default=1)
    parser.add_argument("--busy", type=int, default=0, help="how many busy loops run meanwhile")
    parser.add_argument("--store", default="store")
    options = parser.parse_args()

    print("system seed verdict  throughput    latency   cost", flush=True)
    with keep_busy(options.busy):
        seeds = range(options.first_seed, options.first_seed + options.runs)
        runs = [measure_run(seed, options.store) for seed in seeds]

    warnings = sum(run.warnings for run in runs)
    complete = sum(run.has_all_faults for run in runs)
    cost = max(run.cost for run in runs)
    print(
        f"{warnings} warnings; {complete} of {len(runs)} runs had all faults; cost up to {cost:.2%}"
    )
    return 0 if warnings <= 1 and complete == len(runs) and cost <= MAX_COST else 1


if __name__ == "__main__":
    sys.exit(main())
