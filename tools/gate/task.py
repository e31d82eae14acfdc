"""A task of the gate: a plan, its seeds, the required outcome, and the outcomes so far."""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

import msgspec

from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.commands import command_line
from splitbrain.engine.store.run_directory import plan_to_value
from splitbrain.gate.outcome import Outcome, hunt, run_once, run_until_conclusive, seed_of_run

ENOUGH = 5
"""After this many failures a task is considered broken, and its other seeds are skipped."""


class Kind(StrEnum):
    """The kinds of task."""

    EMBEDDED = "embedded"
    DIRECTED = "directed"
    CORRECT = "correct"
    DRAWN = "drawn"


@dataclass(slots=True, kw_only=True)
class Task:
    """Runs of one plan with the seeds from 0 on."""

    kind: Kind
    name: str
    """Of the bug, or of the pair of workload and nemeses."""
    plan: Plan
    seeds: int
    wanted: tuple[str, str] | None = None
    """The checker and the anomaly that must be reported; None if every run must be valid."""
    limit_s: float | None = None
    """For hunts, the limit of processor time; None for other tasks."""
    recorded: dict[int, Outcome] = field(default_factory=dict)
    """The outcomes by seed, also those of a gate with other limits."""

    @property
    def key(self) -> str:
        """Identify the outcomes, which are valid only for this exact plan without its seed."""
        value = plan_to_value(replace(self.plan, seed=0))
        digest = hashlib.blake2b(msgspec.json.encode(value, order="sorted"), digest_size=8)
        return f"{self.kind}/{self.name}/{digest.hexdigest()}"

    @property
    def is_gated(self) -> bool:
        """Whether the gate depends on it: the results of hunts for bugs are only reported."""
        return self.kind is not Kind.DRAWN

    def run(self, seed: int) -> Outcome:
        """Execute one run. Raises: as `run_once`."""
        if self.limit_s is not None:
            return hunt(self.plan, seed, self.limit_s)
        return (run_until_conclusive if self.kind is Kind.CORRECT else run_once)(self.plan, seed)

    @property
    def outcomes(self) -> Mapping[int, Outcome]:
        """The outcomes by seed, in order, without hunts that stopped before this task's limit."""
        known = {seed: self.recorded[seed] for seed in range(self.seeds) if seed in self.recorded}
        limit_s = self.limit_s
        if limit_s is None:
            return known
        return {seed: it for seed, it in known.items() if not it.is_valid or it.busy_s >= limit_s}

    def succeeded(self, outcome: Outcome) -> bool:
        if self.wanted is None:
            return outcome.is_valid
        if self.limit_s is not None:  # any failure there is caused by the bug
            return outcome.status == Status.INVALID and outcome.busy_s <= self.limit_s
        return outcome.has(self.wanted[0], self.wanted[1:])

    @property
    def is_over(self) -> bool:
        if self.kind is Kind.EMBEDDED:  # one run with the required outcome is enough
            return any(map(self.succeeded, self.outcomes.values()))
        return len(self.failures) >= ENOUGH

    @property
    def remaining(self) -> Sequence[int]:
        done = self.outcomes
        return () if self.is_over else [seed for seed in range(self.seeds) if seed not in done]

    @property
    def failures(self) -> Sequence[str]:
        """The failed runs, each with the command that repeats it."""
        outcomes = self.outcomes
        if self.kind is Kind.EMBEDDED and (self.is_over or len(outcomes) < self.seeds):
            return ()
        found = (self.failure(seed, outcome) for seed, outcome in outcomes.items())
        return [line for line in found if line is not None]

    def failure(self, seed: int, outcome: Outcome) -> str | None:
        """Return why a run failed, and the command that repeats it; None if it did not fail."""
        if not self.is_gated or self.succeeded(outcome):
            return None
        if self.wanted is None:
            problem = f"is not clean with the seed {seed}: {outcome}"
        else:
            missed = "is named otherwise" if outcome.anomalies else "is missed"
            checker, anomaly = self.wanted
            problem = f"{missed} with the seed {seed}: not {anomaly} by {checker}, but {outcome}"
        return f"{self.kind} {self.name} {problem}\n    {self.command(seed, outcome)}"

    def command(self, seed: int, outcome: Outcome) -> str:
        plan = self.plan
        values = [f"{name}={json.dumps(it)}" for name, it in plan.options.items()]
        options = [word for value in values for word in ("--option", value)]
        if self.limit_s is not None:
            last = ("--seed", seed_of_run(seed, outcome.runs - 1))
            return command_line("hunt", "--system", plan.system, *options, "--fail-fast", *last)
        where = ("--cluster", plan.cluster, "--seed", seed)
        if self.kind is not Kind.CORRECT:
            return command_line("run", "--bug", self.name, *where)
        return command_line(
            *("run", "--system", plan.system, "--workload", plan.workload),
            *("--nemesis", ",".join(plan.nemeses) or "none", "--nodes", plan.node_count),
            *("--time-limit", f"{outcome.time_limit_s or plan.time_limit_s:g}"),
            *("--concurrency", plan.concurrency),
            *(() if plan.interval_s is None else ("--interval", f"{plan.interval_s:g}")),
            *(() if plan.rate_hz is None else ("--rate", f"{plan.rate_hz:g}")),
            *options,
            *where,
        )
