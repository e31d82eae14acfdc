"""Executes one run of the gate, and returns its outcome, which is small enough to keep."""

import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from splitbrain.core.exit_code import FAILED, INVALID
from splitbrain.core.facts import Facts
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Failure, Status, found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.plans import choose_plan_for_seed, make_base_plans
from splitbrain.search.hunt.runner import make_serial_runner
from splitbrain.search.hunt.search import search
from splitbrain.shrinking.stored_run import processor_s

LONGEST_S = 256.0
"""So long, since in a shorter run every pause may happen to hit the leader."""
TOO_SHORT = ("stats: ", "faults: ")
"""If only these checkers are unknown, the run had too few operations or faults."""
RUNS_APART = 1_000_000
"""More than the number of runs of any hunt."""
REASON_LIMIT = 3
REASON_LENGTH = 300


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The outcome of one run or hunt.

    busy_s, runs: processor time and number of runs of a hunt, up to the first failure.
    """

    status: str
    anomalies: tuple[Failure, ...] = ()
    """Sorted."""
    reasons: tuple[str, ...] = ()
    """Why it was unknown, or failed."""
    real_s: float = 0.0
    """Duration in real time."""
    time_limit_s: float | None = None
    """Of the final run, if it is longer than the plan's."""
    busy_s: float = 0.0
    runs: int = 1
    version: str | None = None
    """The program and version that the system reported."""
    refused: bool = False
    """Whether the run needed something that is not available there."""

    @property
    def is_valid(self) -> bool:
        return self.status == Status.VALID

    @property
    def is_too_short(self) -> bool:
        """Whether the run was too short to be judged, without any other problem."""
        is_unknown = self.status == Status.UNKNOWN and self.reasons
        return bool(is_unknown) and all(reason.startswith(TOO_SHORT) for reason in self.reasons)

    def has(self, checker: str, anomalies: Sequence[str]) -> bool:
        return any((checker, anomaly) in self.anomalies for anomaly in anomalies)

    def __str__(self) -> str:
        named = ", ".join(f"{name} by {checker}" for checker, name in self.anomalies)
        return ": ".join(filter(None, (self.status, named or "; ".join(self.reasons))))


def run_once(plan: Plan, seed: int, store: Path | None = None) -> Outcome:
    """Execute a plan with a seed. store: where the run is kept; None: it is deleted.

    Raises: KeyboardInterrupt if it was interrupted, HarnessError for an invalid plan.
    """
    began_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="splitbrain-gate-", ignore_cleanup_errors=True) as own:
        result = execute(replace(plan, seed=seed), store=store or Path(own), monitor=NullMonitor())
    if result.interrupted:
        raise KeyboardInterrupt
    return outcome_of(result, time.monotonic() - began_s)


def run_until_conclusive(plan: Plan, seed: int) -> Outcome:
    """Execute a plan; while the run is too short, repeat with twice the time, up to `LONGEST_S`.

    In a short run the only fault may prevent all answers, or find no target. A failure counts at
    any length.
    Raises: as `run_once`.
    """
    outcome = run_once(plan, seed)
    while outcome.is_too_short and plan.time_limit_s * 2 <= LONGEST_S:
        plan = replace(plan, time_limit_s=plan.time_limit_s * 2)
        longer = run_once(plan, seed)
        real_s = round(outcome.real_s + longer.real_s, 3)
        outcome = replace(longer, time_limit_s=plan.time_limit_s, real_s=real_s)
    return outcome


def hunt(plan: Plan, seed: int, limit_s: float) -> Outcome:
    """Run `splitbrain hunt --fail-fast` in the simulator, until something fails; do not shrink.

    plan: only its system and options are used. seed: each has different runs. limit_s: processor
    time after which no run begins.
    Raises: as `run_once`.
    """
    began_s = time.monotonic()
    options = PlanOptions(
        cluster=plan.cluster, system=plan.system, nemeses=plan.nemeses, options=plan.options
    )
    with tempfile.TemporaryDirectory(prefix="splitbrain-gate-") as store:
        found = Hunt(
            chooser=Branches(partial(choose_plan_for_seed, make_base_plans(options))),
            first_seed=seed_of_run(seed, 0),
            store=Path(store),
            clock=processor_s,
            limit_s=limit_s,
            fail_fast=True,
            shrinks=False,
        )
        search(found, make_serial_runner(found.trial))
    if found.interrupted:
        raise KeyboardInterrupt
    failures = {symptom.failure for finding in found.findings for symptom in finding.symptoms}
    statuses = {INVALID: Status.INVALID, FAILED: Status.UNKNOWN}
    return Outcome(
        status=statuses.get(found.exit_code, Status.VALID),
        anomalies=tuple(sorted(failures)),
        real_s=round(time.monotonic() - began_s, 3),
        busy_s=round(found.elapsed_s, 3),
        runs=found.runs,
    )


def seed_of_run(hunt_seed: int, number: int) -> int:
    """Return the seed of a hunt's run. number: of the run, from 0 on."""
    return hunt_seed * RUNS_APART + number


def outcome_of(result: RunResult, real_s: float) -> Outcome:
    """Return the outcome of a run; one in which the harness failed is never valid."""
    anomalies = {Failure(name, item.name) for name, item in found_anomalies(result.verdicts)}
    reasons = [] if result.failure is None else [result.failure]
    for checker, verdict in result.verdicts.items():
        if verdict.status is Status.UNKNOWN:
            reasons += [f"{checker}: {reason}" for reason in verdict.reasons]
    failed = result.failure is not None and result.status is Status.VALID
    version = Facts(result.evidence.facts).system_version
    return Outcome(
        status=Status.UNKNOWN if failed else result.status,
        anomalies=tuple(sorted(anomalies)),
        reasons=tuple(reason[:REASON_LENGTH] for reason in reasons[:REASON_LIMIT]),
        real_s=round(real_s, 3),
        version=version if isinstance(version, str) else None,
        # A daemon that was only slow may start the next time.
        refused=result.refused and "was not ready within" not in str(result.failure),
    )
