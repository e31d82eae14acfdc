"""Simulated runs. Their definitions hold only plain values, which every commit can read."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from importlib import import_module
from typing import Any

from compare_verdicts.judgement import Judgement, summarize
from splitbrain import catalog
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.engine.store.result_file import result_to_value
from splitbrain.runs.simulate import simulate


def judge_run(definition: Any) -> Judgement:  # noqa: ANN401
    """Execute a definition, which has either `run()` for its result or `plan()`."""
    result = definition.run() if hasattr(definition, "run") else simulate(definition.plan())
    stored_result = result_to_value(result)
    assert isinstance(stored_result, dict)
    return summarize(stored_result)


@dataclass(frozen=True)
class BugRun:
    """The schedule that shows a planted bug, with the bug or without it."""

    bug: str
    is_planted: bool
    seed: int = 0

    def plan(self) -> Plan:
        bug = catalog.bug(self.bug)
        plan = catalog.plan_of_bug(bug, seed=self.seed, cluster="sim")
        if self.is_planted:
            return plan
        options = {name: value for name, value in plan.options.items() if name not in bug.defect}
        return replace(plan, options=options, bug=None)


@dataclass(frozen=True)
class ReferenceRun:
    """A correct reference system under random faults."""

    system: str
    workload: str
    nemeses: tuple[str, ...]
    seed: int = 0

    def plan(self) -> Plan:
        return Plan(
            system=self.system,
            workload=self.workload,
            nemeses=self.nemeses,
            seed=self.seed,
            cluster="sim",
            node_count=5,
            time_limit_s=8.0,
            interval_s=2.5,
            rate_hz=30.0,
        )


@dataclass(frozen=True)
class StoreRun:
    """A store and a workload from a module of tests/analysis/recovery, under one fault of n1."""

    module: str
    store: str
    workload: str
    options: Mapping[str, Any] = field(default_factory=dict)
    fault: str = "kill"
    seed: int = 0

    def plan(self) -> Plan:
        file = import_module(f"analysis.recovery.{self.module}").__file__
        fault = Fault(id="fault", kind=self.fault, start=At(1.5), duration_s=1, target=["n1"])
        is_built_in = self.workload.islower()
        return Plan(
            system=f"{file}:{self.store}",
            options=self.options,
            workload=self.workload if is_built_in else f"{file}:{self.workload}",
            parameters={} if is_built_in else {"new_keys": False},
            schedule=Schedule((fault,)),
            seed=self.seed,
            cluster="sim",
            node_count=3,
            concurrency=6,
            time_limit_s=3.5,
            rate_hz=60.0,
            operation_timeout_s=0.25,
        )
