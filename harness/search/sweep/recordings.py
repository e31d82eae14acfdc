"""Runs the test without a fault, to learn its points and what its trials can rely on."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.kind import PointKind, Probe, Recording


@dataclass(frozen=True, slots=True)
class Baseline:
    """What the runs without a fault have shown."""

    recordings: Sequence[Sequence[Recording]]
    """Those of each kind."""
    job: Job
    """The job of a trial, except for its probe."""
    not_swept: Sequence[str]
    has_other_id: bool


def record_baseline(
    kinds: Sequence[PointKind],
    template: Job,
    run_jobs: Callable[[Sequence[Job]], Sequence[Testimony]],
) -> Baseline | Try:
    """Return the baseline, or else a run in which the test has not passed.

    run_jobs: performs jobs side by side, and returns their results in order.
    Raises: UsageError if the cluster cannot record.
    """
    recorders = [
        replace(template, probe=kind.make_recorder())
        for kind in kinds
        for _ in range(kind.recording_count)
    ]
    may_give_up = any(kind.lets_tests_give_up for kind in kinds)
    *recorded, twice = run_jobs(
        [*recorders, replace(template, probe=Probe(), runs_again=may_give_up)]
    )
    for testimony in recorded:
        if testimony.refusal is not None:
            raise UsageError(testimony.refusal)
    # If the harness fails with every recorder and not without one, another isolation will not help.
    if twice.result.outcome is not Outcome.UNKNOWN and all(
        it.result.outcome is Outcome.UNKNOWN for it in recorded
    ):
        raise UsageError(recorded[0].result.text.removeprefix("Failed: "))
    for testimony in recorded:
        if testimony.result.outcome is not Outcome.SURVIVED:
            return testimony.result

    not_swept = []
    runs_again = may_give_up and twice.result.outcome is Outcome.SURVIVED
    if may_give_up and not runs_again:
        place = f" at {twice.result.line}" if twice.result.line else ""
        not_swept.append(
            "whether the system is usable after a fault, since the test cannot pass "
            f"twice on one cluster{place}: {twice.result.text}"
        )
    if recorded[0].cluster_count > 1:
        not_swept.append("the test's clusters after its first")

    values = (Recording(it.recording, Path(it.result.run or "")) for it in recorded)
    recordings = [[next(values) for _ in range(kind.recording_count)] for kind in kinds]
    has_attempt = recorded[0].has_attempt
    job = replace(template, has_fault=True, runs_again=runs_again, has_attempt=has_attempt)
    return Baseline(recordings, job, not_swept, twice.has_other_id)
