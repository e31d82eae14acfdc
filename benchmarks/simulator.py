"""How many virtual seconds the simulator performs in a second, and how that grows.

    python benchmarks/simulator.py [--json] [--rounds N] [--seconds S] [--quick]

The scenario: five nodes of the reference Raft with a heartbeat of 100 ms, 20 client operations a
second, partitions and kills, 60 virtual seconds. `ratio` is the number of virtual seconds for each
second of processor time, without the verdict. `runs_a_minute` counts complete runs with verdicts on
two cores, in wall-clock time.
"""

import argparse
import json
import tempfile
import time
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.lifecycle import Lifecycle
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import MemoryRun
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.parallel.calls import open_executor
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.campaign import Campaign
from splitbrain.search.hunt.runner import ExecutorRunner
from splitbrain.search.hunt.search import search

PLAN = Plan(
    system="raft",
    workload="register",
    nemeses=("partition", "kill"),
    cluster="sim",
    node_count=5,
    time_limit_s=60.0,
    rate_hz=20.0,
    options={"heartbeat_ms": 100},
)
GOAL = 100.0
NODES = (3, 5, 7, 9)
RATES_HZ = (5.0, 20.0, 80.0, 320.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """Processor time of one run."""

    virtual_s: float
    run_s: float
    judge_s: float
    """For the verdict."""

    @property
    def ratio(self) -> float:
        """Virtual seconds for each second of the run."""
        return self.virtual_s / self.run_s


def measure(plan: Plan) -> Cost:
    """Perform a run and measure its processor time."""
    began_s = time.process_time()
    ready = prepare(plan)
    run = MemoryRun(f"sim-{plan.seed}")
    outcome = Lifecycle(ready.experiment, run, NullMonitor(), Control()).perform()
    ran_s = time.process_time()
    verdicts = judge_all(ready.checkers, outcome.evidence)
    judged_s = time.process_time()
    assert outcome.failure is None, outcome.failure
    assert all(v.status is not Status.INVALID for v in verdicts.values()), verdicts
    phases = [phase.time_ns for _, phase in outcome.evidence.phases or ()]
    return Cost(
        virtual_s=(phases[-1] - phases[0]) / 1e9,
        run_s=ran_s - began_s,
        judge_s=judged_s - ran_s,
    )


def median_of(plan: Plan, rounds: int) -> Cost:
    """Return the run with the median ratio; each has a seed of its own."""
    costs = [measure(replace(plan, seed=seed)) for seed in range(1, rounds + 1)]
    return sorted(costs, key=lambda cost: cost.ratio)[len(costs) // 2]


def runs_a_minute(plan: Plan, count: int) -> float:
    """Return complete runs a minute on two cores, not counting the start of the processes."""
    with tempfile.TemporaryDirectory() as store:
        marks: list[float] = []
        campaign = Campaign(
            plan=plan,
            seeds=count,
            store=Path(store),
            on_result=lambda *_: marks.append(time.monotonic()),
        )
        search(campaign, ExecutorRunner(open_executor(workers=2), campaign.trial))
    return 60 * (len(marks) - 1) / (marks[-1] - marks[0])


def main() -> None:
    """Measure, and print a table or one JSON object."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--quick", action="store_true", help="only the scenario")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=60.0, help="virtual, of each run")
    options = parser.parse_args()
    plan = replace(PLAN, time_limit_s=options.seconds)
    measure(replace(plan, time_limit_s=5.0))  # warms up imports
    scenario = median_of(plan, options.rounds)
    found: dict[str, object] = {
        "scenario": asdict(scenario) | {"ratio": round(scenario.ratio, 1)},
        "goal": GOAL,
        "reached": scenario.ratio >= GOAL,
    }
    if not options.quick:
        found["by_nodes"] = {
            count: round(median_of(replace(plan, node_count=count), 3).ratio, 1) for count in NODES
        }
        found["by_rate_hz"] = {
            hz: round(median_of(replace(plan, rate_hz=hz), 3).ratio, 1) for hz in RATES_HZ
        }
        found["runs_a_minute"] = round(runs_a_minute(plan, 24), 1)
    if options.json:
        print(json.dumps(found))
        return
    for name, value in found.items():
        print(f"{name:14} {json.dumps(value)}")


if __name__ == "__main__":
    main()
