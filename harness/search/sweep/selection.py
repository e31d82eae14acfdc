"""Reads the value of `--splitbrain-sweep`, which selects kinds, faults or single trials."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.engine.findings.accepted import matches_trial
from splitbrain.engine.store.sweep_file import Trial
from splitbrain.search.sweep.kind import PointKind, Survey
from splitbrain.search.sweep.kinds import KINDS
from splitbrain.util.plurals import count_text

ALL = "all"


@dataclass(frozen=True, slots=True)
class Selection:
    """Patterns for the names of trials, each as FAULT@POINT."""

    patterns: Sequence[str]
    only: str | None = None
    """The name of a kind, if the test's cluster allows no other."""

    @classmethod
    def parse(cls, texts: Iterable[str], only: str | None = None) -> Selection:
        """Each text has selectors, separated by commas. Raises: UsageError."""
        kinds = _create_all(only)
        faults = [fault for kind in kinds for fault in kind.faults]
        groups = {it.name: [f for f in it.faults if f not in it.slow_faults] for it in kinds}
        groups[ALL] = groups["*"] = [fault for usual in groups.values() for fault in usual]

        patterns = []
        for selector in ",".join(texts).split(","):
            name, _, point = selector.strip().partition("@")
            if name not in (*groups, *faults):
                hint = did_you_mean(name, [*faults, *(kind.name for kind in kinds)])
                raise UsageError(f"a sweep has no fault {name!r}; {hint}")
            if name in groups and point and "*" not in point:  # only some of them fit this point
                patterns.append(f"*@{point}")
            else:
                patterns += [f"{fault}@{point or '*'}" for fault in groups.get(name, [name])]

        selection = cls(patterns, only)
        for kind in kinds:
            selection.narrow(kind, Survey([], []))  # refuses a malformed name
        return selection

    @property
    def named_trials(self) -> list[str]:
        """Those that the user has named in full. Each must reach its point."""
        return [pattern for pattern in self.patterns if "*" not in pattern]

    def create_kinds(self) -> list[PointKind]:
        faults = {pattern.partition("@")[0] for pattern in self.patterns}
        kinds = _create_all(self.only)
        return [kind for kind in kinds if not faults.isdisjoint(("*", *kind.faults))]

    def narrow(self, kind: PointKind, survey: Survey) -> Survey:
        """Return a survey with only the selected trials. Named ones are added if it lacks them."""
        points = [*survey.points]
        trials = [
            trial
            for trial in survey.trials
            if any(matches_trial(pattern, trial.name) for pattern in self.patterns)
        ]
        not_swept = [*survey.not_swept]
        chosen = {trial.name for trial in trials}
        left_out = [trial.fault for trial in survey.trials if trial.name not in chosen]
        # That slow faults must be named is always true, and so only in the manual.
        unnamed = {*kind.slow_faults} - {pattern.partition("@")[0] for pattern in self.patterns}
        if others := sum(fault not in unnamed for fault in left_out):
            not_swept.append(f"{count_text(others, 'trial')} outside of the selection")
        for name in self.named_trials:
            fault, _, point_name = name.partition("@")
            if fault in kind.faults and all(trial.name != name for trial in trials):
                point = kind.describe_point(fault, point_name)
                if all(known.name != point.name for known in points):
                    points.append(point)
                trials.append(Trial(fault=fault, point=point.name))
        return Survey(points, trials, not_swept, survey.gaps)


def _create_all(only: str | None) -> list[PointKind]:
    kinds = (make() for make in KINDS)
    return [kind for kind in kinds if only in (None, kind.name)]
