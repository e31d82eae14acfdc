"""`run --test-count` in the simulator: many seeds of one plan, with failures counted by kind.

Only the first few failing runs of each kind are stored: the others can be repeated by their seed.
A simulated run writes no files, so storing one means executing it a second time.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from splitbrain.analysis.coverage.summary import of_goals
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Failure, Status
from splitbrain.engine.findings.failures import UnknownReason, group_seeds_by_reason
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.summary_text import seeds_line
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.engine.store.summary_file import CampaignSummary, FailureGroup
from splitbrain.parallel.calls import Job
from splitbrain.runs.execute import execute
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.runner import Runner
from splitbrain.search.hunt.search import Search
from splitbrain.search.hunt.trial import TrialResult, summarize_trial

KEPT = 3
"""Number of runs that are stored for each kind of failure."""

# The empty checker name means that the harness itself gives this reason.
ANOTHER_RUN = UnknownReason(
    "", "repeating the run gave a different result: the system is not deterministic"
)


@dataclass(kw_only=True)
class Campaign(Search):
    """Runs a plan with consecutive seeds.

    Unlike in a hunt, a run with several kinds of failure is counted under each of them.

    The function `search` drives this class. It has a `Runner` perform each of `plans`, passes each
    result to `handle`, and finally calls `finish` and writes the `summary`. The base class keeps
    the totals that `count` updates, such as `counts`, `unknown_reasons` and `rule_counts`.
    """

    plan: Plan
    seeds: int
    """The number of seeds to run."""
    stop_on_violation: bool = False
    command: str | None = None
    """The command that repeats a run, once "--seed" and its seed are appended."""
    on_result: Callable[[RunResult, Path | None], None] = lambda _, __: None
    """A callback for each result, called once its run is stored or will not be. It also gets the
    path of the stored run, if any."""
    results: dict[int, TrialResult] = field(default_factory=dict)
    """The result of each seed that has run."""
    failures: dict[Failure, list[int]] = field(default_factory=dict)
    """For each kind of failure, the seeds that showed it."""
    paths: dict[int, Path] = field(default_factory=dict)
    """The directories of the stored runs, by seed."""
    _seeds_being_stored: set[int] = field(default_factory=set)
    """The seeds that are being repeated in order to be stored."""

    @property
    def plan_for_summary(self) -> Plan:
        return self.plan

    @property
    def trial(self) -> Callable[[Plan], TrialResult]:
        """The function that performs a run."""
        return partial(_simulate, stop_on_violation=self.stop_on_violation)

    def plans(self) -> Iterator[Plan]:
        for number in range(self.seeds):
            # `mistake` is an error in the user's own code, which further runs would only repeat.
            if self.mistake is not None or self._cannot_start:
                return
            yield replace(self.plan, seed=self.plan.seed + number)

    @property
    def _cannot_start(self) -> bool:
        """Whether every run so far ended with a usage error, as further seeds would too."""
        return bool(self.results) and all(self._get_run(seed).refused for seed in self.results)

    def handle(self, result: TrialResult, runner: Runner) -> bool:
        """Count a result, and return whether its run is being repeated in order to be stored."""
        self.count(result)
        seed = result.plan.seed
        self.results[seed] = result
        for failure in result.failures:
            self.failures.setdefault(failure, []).append(seed)

        # A failure without a checker is one of the harness, and is no reason to store the run.
        is_worth_storing = any(
            failure.checker and len(self.failures[failure]) <= KEPT for failure in result.failures
        )
        if is_worth_storing:
            self._seeds_being_stored.add(seed)
            record_run = partial(_record, result.plan, self.stop_on_violation)
            # The runner repeats the run, and then passes the finished job to `_store_run`.
            runner.call(record_run, partial(self._store_run, seed))
        else:
            self.on_result(self._get_run(seed), None)
        return seed in self._seeds_being_stored

    def _store_run(self, seed: int, job: Job[tuple[RunResult, RunCopy]]) -> None:
        """Store the repetition of a failing run, and check that it had the same trace."""
        repetition, copy = job.result()
        self.paths[seed] = copy.write_to(self.store)
        self._seeds_being_stored.remove(seed)
        self.on_result(self._get_run(seed), self.paths[seed])

        if repetition.failure is None and repetition.trace_hash != self._get_run(seed).trace_hash:
            self.unknown_reasons.setdefault(ANOTHER_RUN, []).append(seed)

    def finish(self, pressed: Sequence[int]) -> None:
        """Pass on the results whose runs were not stored, because the campaign ended first.

        pressed: has an entry for each Ctrl-C, which makes no difference here.
        """
        for seed in sorted(self._seeds_being_stored):
            self.on_result(self._get_run(seed), None)

    def _get_run(self, seed: int) -> RunResult:
        run = self.results[seed].run
        assert run is not None
        return run

    @property
    def run_results(self) -> Sequence[RunResult]:
        """The results without their evidence, in the order of completion."""
        return [self._get_run(seed) for seed in self.results]

    def progress(self) -> str:
        return seeds_line(self.counts, self.seeds, self.elapsed_s)

    def summary(self) -> CampaignSummary:
        results = sorted(self.results.items())
        return CampaignSummary(
            command=self.command,
            seeds=(self.plan.seed, self.plan.seed + self.seeds - 1),
            done=self.runs,
            elapsed_s=round(self.elapsed_s, 3),
            interrupted=self.interrupted,
            failure=self.error,
            counts={status: self.counts[status] for status in Status},
            failures=[
                self._summarize_failure(failure)
                for failure in sorted(self.failures, key=lambda failure: failure.rank)
            ],
            unknown=[seed for seed, result in results if result.status is Status.UNKNOWN],
            unknown_reasons=group_seeds_by_reason(self.unknown_reasons),
            rules=dict(sorted(self.rule_counts.items())),
            rule_examples=self.rule_examples,
            coverage=of_goals([(seed, self._get_run(seed).goals) for seed in self.results]),
        )

    def _summarize_failure(self, failure: Failure) -> FailureGroup:
        seeds = sorted(self.failures[failure])
        reasons = ((seed, self.results[seed].reasons.get(failure)) for seed in seeds)
        return FailureGroup(
            checker=failure.checker,
            anomaly=failure.anomaly,
            seeds=seeds,
            stored={seed: str(self.paths[seed]) for seed in seeds if seed in self.paths},
            reasons={seed: reason for seed, reason in reasons if reason is not None},
        )


def _simulate(plan: Plan, stop_on_violation: bool) -> TrialResult:
    def say(line: str) -> None:
        sys.stderr.write(f"splitbrain: seed {plan.seed}: {line}\n")
        sys.stderr.flush()

    return summarize_trial(plan, simulate(plan, stop_on_violation=stop_on_violation, say=say))


def _record(plan: Plan, stop_on_violation: bool) -> tuple[RunResult, RunCopy]:
    """Execute a run again, and return all its files: the store may be on another machine."""
    with TemporaryDirectory(prefix="splitbrain-run-") as folder:
        result = execute(
            plan, store=Path(folder), monitor=NullMonitor(), stop_on_violation=stop_on_violation
        )
        without_evidence = result.bare()
        return without_evidence, RunCopy.of(result.path)
