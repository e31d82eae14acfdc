"""The overhead of executing runs on a Dask cluster instead of local processes.

    python benchmarks/executors.py [--rounds N] [--batch N] [--workers N] [--many RUNS]

Local processes and as many Dask workers on loopback take turns with the same short runs. The
difference is the overhead of a call, in processor time of all processes including the scheduler. It
is compared with a typical run of a hunt. Results are medians over the rounds; wall-clock times are
only meaningful on an idle machine. With `--many` the cluster then executes that many short runs,
and the memory of all processes is printed at intervals.
"""

import argparse
import json
import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import psutil
from distributed.deploy.subprocess import SubprocessCluster

from splitbrain.analysis.coverage.goals import Goal
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.parallel.calls import Executor, open_executor, run_calls
from splitbrain.search.hunt.trial import try_plan

RUN = Plan(
    system="raft",
    workload="register",
    nemeses=("partition", "kill"),
    cluster="sim",
    node_count=5,
    time_limit_s=15.0,
    rate_hz=60.0,
)
"""A typical run of a hunt."""
SHORT = replace(RUN, nemeses=(), node_count=1, concurrency=1, time_limit_s=0.1, rate_hz=10.0)
SAMPLES = 10
"""How often memory is measured."""


@dataclass(frozen=True, slots=True)
class Cost:
    """Wall-clock time of one run, and processor time of all processes involved."""

    wall_s: float
    processor_s: float


def runs(plan: Plan, count: int) -> Iterator[tuple[Plan, Path, Sequence[Goal]]]:
    """Yield the arguments of `try_plan` for each seed."""
    return ((replace(plan, seed=seed), Path("unused"), ()) for seed in range(count))


def cost_of(workers: Executor, plan: Plan, count: int) -> Cost:
    """Execute runs and return the average cost."""
    began_s, computed_s = time.monotonic(), processor_s()
    for ended in run_calls(workers, try_plan, runs(plan, count)):
        assert all(job.result().status is not Status.INVALID for job in ended)
    return Cost((time.monotonic() - began_s) / count, (processor_s() - computed_s) / count)


def processes() -> list[psutil.Process]:
    """Return this process and its descendants."""
    here = psutil.Process()
    return [here, *here.children(recursive=True)]


def processor_s() -> float:
    """Return their total processor time so far."""
    total_s = 0.0
    for process in processes():
        with suppress(psutil.NoSuchProcess):  # its parent has its time now
            total_s += sum(process.cpu_times()[:4])
    return total_s


def memory_mb() -> dict[int, int]:
    """Return the memory of each process by pid."""
    found = {}
    for process in processes():
        with suppress(psutil.NoSuchProcess):
            found[process.pid] = process.memory_info().rss >> 20
    return found


def compare(local: Executor, dask: Executor, rounds: int, batch: int) -> dict[str, float]:
    """Execute short runs on both in turns, and return the overhead of a call to Dask."""
    for workers in (local, dask):
        cost_of(workers, SHORT, 2 * workers.width)  # starts their processes
    pairs = [(cost_of(local, SHORT, batch), cost_of(dask, SHORT, batch)) for _ in range(rounds)]
    run = cost_of(local, RUN, rounds)
    more_s = statistics.median(there.processor_s - here.processor_s for here, there in pairs)
    return {
        "more_processor_ms": more_s * 1e3,
        "of_a_run": more_s / run.processor_s,
        "more_wall_ms": statistics.median(there.wall_s - here.wall_s for here, there in pairs)
        * 1e3,
        "run_processor_s": run.processor_s,
    }


def memory_growth(dask: Executor, count: int) -> Iterator[tuple[int, dict[int, int]]]:
    """Execute short runs; yield how many are done, and the memory of each process by then."""
    done, samples = 0, 0
    for ended in run_calls(dask, try_plan, runs(SHORT, count)):
        assert all(job.result().status is not Status.INVALID for job in ended)
        done += len(ended)
        if done >= count * (samples + 1) // SAMPLES:
            samples += 1
            yield done, memory_mb()


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--batch", type=int, default=200)
    parser.add_argument("--workers", type=int, default=1)
    parser.add_argument("--many", type=int, default=0)
    options = parser.parse_args()
    settings = {"n_workers": options.workers, "threads_per_worker": 1, "dashboard_address": None}
    with SubprocessCluster(**settings) as cluster:
        cluster.wait_for_workers(options.workers, timeout=300)
        with (
            open_executor(workers=options.workers) as local,
            open_executor(dask=cluster.scheduler_address) as dask,
        ):
            if options.rounds:
                print(json.dumps(compare(local, dask, options.rounds, options.batch)), flush=True)
            for done, memory in memory_growth(dask, options.many) if options.many else ():
                print(json.dumps({"runs": done, "memory_mb": memory}), flush=True)


if __name__ == "__main__":
    main()
