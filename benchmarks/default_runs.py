"""Runs each database with no option but its name and a seed, and prints the verdicts.

    python benchmarks/default_runs.py [--seeds 1,2,3,4,5] [--jobs 1] [--store DIR] [SYSTEM ...]

It fails if a run has no verdict: if it is unknown, is refused, or fails itself.
"""

import argparse
import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from splitbrain import catalog


def has_verdict(system: str, seed: str, store: str) -> bool:
    """Perform one run, and print its row."""
    program = str(Path(sys.executable).with_name("splitbrain"))
    command = [program, "run", "--system", system, "--seed", seed, "--store", store, "--json"]
    began_s = time.monotonic()
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - began_s
    result = json.loads(done.stdout) if done.stdout.strip() else {"failure": done.stderr.strip()}
    verdict = "failed" if "failure" in result else result["verdict"]
    remarks = [result.get("failure"), *(item["name"] for item in result.get("known_findings", ()))]
    if verdict == "unknown":
        remarks += [text for one in result["checkers"].values() for text in one.get("reasons", ())]
    remark = "; ".join(dict.fromkeys(filter(None, remarks)))[:200]
    print(f"{system:<10} {seed:>10}  {verdict:<8} {seconds:>7.0f}  {remark}", flush=True)
    return verdict in ("valid", "invalid")


def main() -> int:
    """Perform the runs that the command line names."""
    databases = sorted({finding.system for finding in catalog.findings()})
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("systems", nargs="*", default=databases)
    parser.add_argument("--seeds", default="1,2,3,4,5")
    parser.add_argument("--jobs", type=int, default=1, help="how many runs go on at a time")
    parser.add_argument("--store", default="store")
    given = parser.parse_args()
    runs = [(system, seed) for seed in given.seeds.split(",") for system in given.systems]
    print(f"{'database':<10} {'seed':>10}  {'verdict':<8} {'seconds':>7}", flush=True)
    with ThreadPoolExecutor(given.jobs) as pool:
        found = list(pool.map(lambda run: has_verdict(*run, given.store), runs))
    print(f"{sum(found)} of {len(found)} runs have a verdict")
    return 0 if all(found) else 1


if __name__ == "__main__":
    sys.exit(main())
