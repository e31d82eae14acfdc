"""Decides whether a finding is still there, by running the plan that showed it.

One failing run proves that it is. Passing runs only make it unlikely, and how many that takes
depends on how often the plan used to fail. That rate is itself known from a few runs only, so each
pass lowers the estimate (Laplace's rule of succession): after f failures in r runs, the next one
fails with the probability (f + 1) / (r + 2).

For example, a plan failed in 4 of 4 runs. If the bug is still there, the next three runs all pass
with the probability 1/6 * 2/7 * 3/8 = 0.018. That is below `MISS_CHANCE`, so three are enough.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import count
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.findings import Symptom, Tally, Trigger
from splitbrain.core.run import Plan
from splitbrain.engine.report.commands import command_line
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs.hosts.attached_service import UnfitService
from splitbrain.shrinking.attempt_outcome import Attempt, tally_of
from splitbrain.shrinking.attempts import Attempts, attempting
from splitbrain.shrinking.excerpts import TAIL_S
from splitbrain.util.plurals import count_text
from splitbrain.util.watched import Watched

MISS_CHANCE = 0.02
"""The accepted probability that a finding is called gone while it is still there."""
LEAST_RUNS = 3
"""The fewest runs that must pass on real nodes, even if the plan always failed: its failure rate
may have been measured on another machine."""
UNMEASURED = Tally(failed=1, runs=2)
"""What is assumed of a plan that has failed once, and was never repeated."""
SPARE_RUNS = 3
"""A run is not counted if it has no verdict, or if one of its faults did not take hold.

A recheck gives up once `uncounted runs > SPARE_RUNS * (counted runs + 1)`."""


class Presence(StrEnum):
    """Whether a finding still occurs."""

    STILL_THERE = "still there"
    GONE = "gone"
    UNDECIDED = "undecided"


@dataclass(frozen=True, slots=True, kw_only=True)
class Recheck(Watched):
    """The result of looking for a finding again. It is true only if it has `passed`."""

    presence: Presence
    tally: Tally
    """The tally of the runs that had a verdict, and whose faults took hold."""
    required: int
    """How many such runs must pass."""
    why: str | None = None
    """Why it is undecided."""
    shown: Symptom | None = None
    """The symptom with which the finding occurred again, if it did."""
    path: Path | None = None
    """The directory of the run in which it occurred again."""
    other_failures: tuple[Path, ...] = ()
    """The runs that did not show it, but failed in another way."""
    runs: tuple[Path, ...] = ()
    """The directories of all its runs."""
    interrupted: bool = False
    unfit_service: UnfitService | None = None
    """Set if the runs have stopped, since an attached service did not recover."""

    @property
    def passed(self) -> bool:
        """Whether the finding is gone, and nothing else failed."""
        return self.presence is Presence.GONE and not (self.other_failures or self.unfit_service)

    def __bool__(self) -> bool:
        return self.passed

    @property
    def explanation(self) -> str:
        """The result as text, with the runs to look at."""
        lines = [str(self)]
        if self.path is not None:
            lines.append(f"see: {command_line('show', self.path)}")
        lines += [
            f"failed in another way: {command_line('show', path)}" for path in self.other_failures
        ]
        if self.unfit_service is not None:
            lines += [self.unfit_service.reason, *self.unfit_service.lines()]
        return "\n".join(lines)

    def __str__(self) -> str:
        if self.presence is Presence.STILL_THERE:
            return f"still there: {self.shown}"
        if self.presence is Presence.GONE:
            return f"gone: not seen in {count_text(self.tally.runs, 'run')}"
        return (
            f"undecided after {self.tally.runs} of {count_text(self.required, 'run')}: {self.why}"
        )


def required_runs(plan: Plan, measured: Tally | None) -> int:
    """Return how many runs of a plan must pass. measured: how often it failed before the repair."""
    if catalog.cluster_kind(plan.cluster).reproducible:
        # This cluster repeats a run exactly, so one run is enough. But a plan with recorded
        # operations gets further runs under a generated load; `_repetitions` explains why.
        return 1 if plan.operations is None else LEAST_RUNS
    if measured is None:
        measured = UNMEASURED
    elif not measured.failed:  # count the failure of the run in which it was first found
        measured = Tally(1, max(measured.runs + 1, UNMEASURED.runs))

    # Add runs until a bug that is still there would be unlikely to let all of them pass.
    runs = 0
    chance_all_pass = 1.0
    while chance_all_pass > MISS_CHANCE:
        chance_all_pass *= 1 - (measured.failed + 1) / (measured.runs + runs + 2)
        runs += 1
    return max(LEAST_RUNS, runs)


def recheck(
    plan: Plan,
    symptom: Symptom,
    measured: Tally | None,
    *,
    store: Path,
    time_limit_s: float | None = None,
    pool: Pool | None = None,
    workers: int | None = 1,
    triggers: Sequence[Trigger] = (),
    say: Callable[[str], None] = lambda _: None,
) -> Recheck:
    """Run a plan until it shows a finding, or has passed often enough. Its runs are stored.

    measured: how often the plan failed while it was being shrunk; None if it was not shrunk.
    pool, workers: the pool that performs the runs, or else how many workers to use.
    say: gets a line for each run.
    """
    limit_s = math.inf if time_limit_s is None else time_limit_s
    with attempting(
        plan,
        symptom,
        store=store,
        time_limit_s=limit_s,
        pool=pool,
        workers=workers,
        triggers=triggers,
    ) as attempts:
        return repeat(plan, required_runs(plan, measured), attempts, say)


def repeat(plan: Plan, required: int, attempts: Attempts, say: Callable[[str], None]) -> Recheck:
    """Run a plan until it shows the finding, `required` runs have passed, or we must give up.

    attempts: performs runs, several at a time. It `is_over` once time is up, the user interrupts,
        or an attached service has not recovered. Each run results in an `Attempt`, whose `shown`
        is the symptom if the finding occurred, and whose `others` are unrelated failures.
    """
    plans = _repetitions(plan)
    ended: list[Attempt] = []
    while not (attempts.is_over() or _is_futile(ended) or any(item.shown for item in ended)):
        # The tally leaves out runs without a verdict or with a missed fault, so these are repeated.
        runs_needed = required - tally_of(ended).runs
        if runs_needed <= 0:
            break
        while attempts.has_room and len(attempts.under_way) < runs_needed:
            attempts.start(next(plans))
        for _, attempt in attempts.wait():
            if not attempt.interrupted:
                ended.append(attempt)
                say(f"run {len(ended)}: {attempt.text(attempts.symptom)}")
    return _summarize_runs(ended, required, attempts)


def _summarize_runs(ended: Sequence[Attempt], required: int, attempts: Attempts) -> Recheck:
    """Decide from the finished runs whether the finding is still there."""
    tally = tally_of(ended)
    # If no run has shown the finding, an empty `Attempt` stands in, without a symptom or a path.
    failing = next((attempt for attempt in ended if attempt.shown), Attempt())
    if failing.shown is not None:
        presence = Presence.STILL_THERE
        why = None
    elif tally.runs >= required:
        presence = Presence.GONE
        why = None
    else:
        presence = Presence.UNDECIDED
        why = _why_undecided(ended, attempts)
    return Recheck(
        presence=presence,
        tally=tally,
        required=required,
        why=why,
        shown=failing.shown,
        path=failing.path,
        other_failures=tuple(
            run.path for run in ended if run.path and run.others and not run.shown
        ),
        runs=tuple(run.path for run in ended if run.path),
        interrupted=attempts.interrupted,
        unfit_service=attempts.unfit_service,
    )


def _repetitions(plan: Plan) -> Iterator[Plan]:
    """Yield the plan for each run of a recheck, which is normally always the same plan.

    The exception is a plan with recorded operations on a reproducible cluster. Any change of the
    system's code may shift a race so that those few operations miss it, and a repaired system may
    refuse them. So after the first run, the same faults are tried under the workload's normal load,
    with a different seed each time.
    """
    is_exact = plan.operations is not None and catalog.cluster_kind(plan.cluster).reproducible
    with_full_load = replace(
        plan,
        operations=None,
        concurrency=max(plan.concurrency, 2 * plan.node_count),
        time_limit_s=plan.time_limit_s + TAIL_S,
    )
    yield plan
    for seed in count(plan.seed):
        yield replace(with_full_load, seed=seed) if is_exact else plan


def _is_futile(ended: Sequence[Attempt]) -> bool:
    """Return whether so many runs were not counted that the recheck should give up."""
    counted_runs = tally_of(ended).runs
    return len(ended) - counted_runs > SPARE_RUNS * (counted_runs + 1)


def _why_undecided(ended: Sequence[Attempt], attempts: Attempts) -> str:
    parts = []
    if attempts.unfit_service is not None:
        parts.append(attempts.unfit_service.reason)
    elif attempts.is_over():
        parts.append("interrupted" if attempts.interrupted else "time is up")
    reasons = Counter(attempt.why_not_counted for attempt in ended if attempt.why_not_counted)
    for reason, _ in reasons.most_common(1):
        parts.append(f"{count_text(reasons.total(), 'run')} did not count: {reason}")
    return "; ".join(parts)
