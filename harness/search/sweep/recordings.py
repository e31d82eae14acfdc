"""Runs the test without a fault, to learn its points and what its trials can rely on."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.kind import PointKind, Recording


@dataclass(frozen=True, slots=True)
class Baseline:
    """What the runs without a fault have shown."""

    recordings: Sequence[Sequence[Recording]]
    """Those of each kind."""
    job: Job
    """The job of a trial, except for its probe."""
    not_swept: Sequence[str]
    has_other_id: bool
    why_not_kept: str
    """If no cluster can serve several trials, the reason."""


def record_baseline(
    kinds: Sequence[PointKind],
    template: Job,
    run_jobs: Callable[[Sequence[Job]], Sequence[Testimony]],
    run_on_used: Callable[[Job], Testimony | None],
) -> Baseline | Try:
    """Return the baseline, or else a run in which the test has not passed.

    run_jobs: performs jobs side by side, and returns their results in order.
    run_on_used: performs a job on a cluster that one of those has kept, if there is one.
    Raises: UsageError if the cluster cannot record.
    """
    # Where jobs take turns, only the cluster of the last one stays.
    owners = sorted(
        (kind for kind in kinds for _ in range(kind.recording_count)),
        key=lambda kind: kind.lets_tests_give_up,
    )
    jobs = [
        replace(template, probe=it.make_recorder(), keeps=template.keeps and it.lets_tests_give_up)
        for it in owners
    ]
    recorded = run_jobs(jobs)
    _require_recorders(recorded, lambda: run_jobs([replace(template, keeps=False)])[0])
    for testimony in recorded:
        if testimony.result.outcome is not Outcome.SURVIVED:
            return testimony.result

    results = [*zip(owners, recorded, strict=True)]
    not_swept = ["the test's clusters after its first"] if recorded[0].cluster_count > 1 else []
    runs_again, why_not_kept = False, ""
    if owners[-1].lets_tests_give_up:
        twice = run_on_used(jobs[-1])
        if twice is None or twice.result.outcome is Outcome.UNKNOWN:
            why_not_kept = (twice or recorded[-1]).why_not_kept
            (twice,) = run_jobs([replace(template, runs_again=True, keeps=False)])
        elif twice.result.outcome is Outcome.SURVIVED:
            results.append((owners[-1], twice))
        if not (runs_again := twice.result.outcome is Outcome.SURVIVED):
            place = f" at {twice.result.line}" if twice.result.line else ""
            why_not_kept = "the test cannot pass twice on one cluster"
            not_swept.append(
                "whether the system is usable after a fault, "
                f"since {why_not_kept}{place}: {twice.result.text}"
            )

    recordings = [[_read(it) for owner, it in results if owner is kind] for kind in kinds]
    has_attempt = recorded[0].has_attempt
    job = replace(template, has_fault=True, runs_again=runs_again, has_attempt=has_attempt)
    return Baseline(recordings, job, not_swept, recorded[-1].has_other_id, why_not_kept)


def _require_recorders(recorded: Sequence[Testimony], run_plainly: Callable[[], Testimony]) -> None:
    for testimony in recorded:
        if testimony.refusal is not None:
            raise UsageError(testimony.refusal)
    # If the harness fails with every recorder and not without one, another isolation will not help.
    are_unknown = all(it.result.outcome is Outcome.UNKNOWN for it in recorded)
    if are_unknown and run_plainly().result.outcome is not Outcome.UNKNOWN:
        raise UsageError(recorded[0].result.text.removeprefix("Failed: "))


def _read(testimony: Testimony) -> Recording:
    result = testimony.result
    return Recording(testimony.recording, Path(result.run or ""), result.is_on_used_cluster)
