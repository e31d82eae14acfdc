"""Lets a sweep go on from the earlier ones of its test, if the store was kept.

The problem: with a time budget and a fixed order, a nightly job never gets to the end of a test.

The method: the trials whose result is open come first. They are those that are new, whose point has
changed, or that have not passed when they last ran. The others follow, the oldest result first.
Nothing is skipped, since the code may have changed, and no earlier pass counts for the verdict.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec import structs

from splitbrain.engine.store.sweep_file import PASSED, Finding, Outcome, Point, Sweep, Trial


class _Result(NamedTuple):
    """How a trial has ended when it last ran."""

    age: int
    """1 for the latest sweep."""
    trial: Trial
    point: Point | None
    finding: Finding | None


class EarlierSweeps:
    """sweeps: those of one test, the latest first."""

    def __init__(self, sweeps: Iterable[Sweep]) -> None:
        self._results: dict[str, _Result] = {}
        for age, sweep in enumerate(sweeps, 1):
            points = {point.name: point for point in sweep.points}
            findings = {name: finding for finding in sweep.findings for name in finding.trials}
            for trial in sweep.trials:
                if trial.outcome is not Outcome.NOT_TRIED:
                    result = _Result(age, trial, points.get(trial.point), findings.get(trial.name))
                    self._results.setdefault(trial.name, result)

    def order(self, trials: Sequence[Trial], points: Sequence[Point]) -> list[int]:
        """Return the indexes of the trials, in the order in which they should be tried."""
        by_name = {point.name: point for point in points}

        def rank(index: int) -> tuple[bool, int]:
            last = self._results.get(trials[index].name)
            if last is None or _has_changed(last.point, by_name[trials[index].point]):
                return False, 0
            is_accepted = last.finding is not None and last.finding.accepted is not None
            is_settled = last.trial.outcome in PASSED or is_accepted
            return is_settled, -last.age if is_settled else 0

        return sorted(range(len(trials)), key=rank)

    def mark(self, finding: Finding) -> Finding:
        """Return a finding that says whether it is new."""
        earlier = (self._results[name] for name in finding.trials if name in self._results)
        failure = finding.failure
        is_known = any(
            (it.symptom, it.statement) == (failure.symptom, failure.statement)
            for result in earlier
            if result.finding is not None
            for it in result.trial.failures
        )
        return structs.replace(finding, is_known=is_known if self._results else None)

    def list_gone(self, trials: Sequence[Trial]) -> list[str]:
        """Return the earlier findings whose trials have all passed now, each in one line."""
        passed = {trial.name for trial in trials if trial.outcome in PASSED}
        findings = {it.finding.name: it.finding for it in self._results.values() if it.finding}
        gone = (it for it in findings.values() if passed.issuperset(it.trials))
        return [f"{finding.name}: {finding.failure.text}" for finding in gone]


def _has_changed(earlier: Point | None, point: Point) -> bool:
    """The line is left out, since any edit above it moves it."""
    return earlier is None or earlier.text != point.text
