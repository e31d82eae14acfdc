"""What hunts in emulated machines find with and without branches: branches.py SYSTEM WORKLOAD ...

All hunts have the same processor time and begin with the same seed. Systems are set up before.
"""

import argparse
import os
import tempfile
from collections import Counter
from itertools import count
from pathlib import Path

from splitbrain.analysis.coverage.coverage import Coverage
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.plans import SET_UP_RUNS, choose_plan_for_seed, make_base_plans
from splitbrain.search.hunt.trial import TrialResult, try_plan


def main() -> None:
    """Print a line for each run, and one for each hunt."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=15, help="processor time of a hunt [15]")
    parser.add_argument(
        "--branches",
        type=int,
        nargs="+",
        default=[0, 4],
        metavar="NUMBER",
        help="runs that continue from each state, for each hunt [0 4]",
    )
    parser.add_argument("--time-limit", type=float, default=3, help="seconds of load [3]")
    parser.add_argument("--seed", type=int, default=0, help="seed of the first run [0]")
    parser.add_argument("system")
    parser.add_argument("workloads", nargs="+", metavar="WORKLOAD")
    given = parser.parse_args()
    options = PlanOptions(
        cluster="replay",
        system=given.system,
        node_count=3,
        time_limit_s=given.time_limit,
        rate_hz=100,
        seed=0,
    )
    plans = make_base_plans(options, given.workloads)
    fixed = "time_limit_s", "rate_hz"
    known: dict[str, tuple[TrialResult, float]] = {}
    with tempfile.TemporaryDirectory(prefix="splitbrain-benchmark-") as folder:

        def tried(plan: Plan) -> tuple[TrialResult, float]:
            """Return the result of a plan and its processor time; equal plans give equal runs."""
            before_s = _busy_s()
            if repr(plan) not in known:
                result = try_plan(plan, Path(folder), ())
                known[repr(plan)] = result, _busy_s() - before_s
            return known[repr(plan)]

        for number in range(len(plans)):
            tried(choose_plan_for_seed(plans, number * SET_UP_RUNS, fixed))
        for most in given.branches:
            coverage, used_s = Coverage(), 0.0
            drawn = Branches(lambda seed: choose_plan_for_seed(plans, seed, fixed), most)
            counts, failures = Counter[str](), Counter[str]()
            for seed in count(given.seed):
                if used_s > given.minutes * 60:
                    break
                result, own_s = tried(drawn.choose_plan(seed))
                used_s += own_s
                new = len(coverage.add(seed, result.coverage))
                drawn.learn(result, new)
                counts.update([result.status.value, *["branched"] * result.branched])
                failures.update(map(str, result.failures))
                words = result.plan.workload, result.status.value, *map(str, result.failures)
                branched = " branched" * result.branched
                print(f"  {seed} {own_s:.0f} s{branched}, {new} new:", *words, flush=True)
            print(
                f"{given.system}, {most} runs from each state: {coverage.runs} runs "
                f"{dict(counts)}, {len(coverage)} behaviours, failures {dict(failures)}",
                flush=True,
            )


def _busy_s() -> float:
    """Return the processor time of this program and of the machines that have ended."""
    return sum(os.times()[:4])


if __name__ == "__main__":
    main()
