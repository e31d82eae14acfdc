"""Shrinks the findings of a hunt, and decides how much of its time that may take.

An experiment repeats a failing run with and without its faults, to show which ones it needs.

On real nodes an experiment takes about eight runs, in which nothing new is found. Fewer runs decide
nothing, so the time is not spread over all findings. The worst one gets enough for a whole
experiment, then the next one, and so on. If there is not enough for any, the hunt goes on to its
end instead, and its report gives the command for the experiment.

Time that is left once the search has ended, for example by `--fail-fast`, has no other use. It goes
to an experiment even if only half of that fits: a few runs with and without a fault say more than a
guess does, and the report tells if they were too few to decide.

For example, a hunt of 600 s has one worker and two findings, and an experiment's runs take 10 s:

    least_s        80 s  eight runs
    set_aside_s   180 s  `SHRINK_SHARE` of the hunt, so the search for failures ends at 420 s
    next_limit_s  160 s  twice `least_s`, since that is more than an equal share of 90 s

If the first experiment takes 90 s, the second gets the other 90 s. If it takes 150 s, the remaining
30 s are less than half of `least_s`, and the second finding is not shrunk.

A finding's `example` is the failure that is shrunk; it has a `path` only if its run is stored.
Afterwards the finding has either the result in `shrink_result`, or a reason in `why_not_shrunk`.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from statistics import median

from splitbrain.engine.findings.grouping import Finding
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.runs.hosts.attached_service import UnfitServiceError
from splitbrain.search.hunt.failing_trial import record_and_shrink, record_unshrunk, shrink_stored
from splitbrain.search.hunt.runner import Runner
from splitbrain.search.hunt.state import HuntState
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.hunt.write_up import recording_errors, remember_finding
from splitbrain.shrinking.excerpts import LEAD_S, TAIL_S
from splitbrain.shrinking.fault_search import DECIDING_RUNS

SHRINK_S = 50.0
"""Time limit for shrinking a failure in the simulator, in processor time."""
SHRINK_REAL_S = 300.0
"""Time limit for shrinking on real nodes, unless one experiment needs longer."""
SHRINK_SHARE = 0.3
"""The share of a hunt's time that is set aside for experiments on real nodes."""
MAX_SHRINK_SHARE = 0.6
"""No time is set aside if a single experiment needs more than this share of the hunt's time."""
USEFUL_SHARE = 0.5
"""After the search, an experiment is started if more than this share of it fits into the time."""
SEARCHING_RUNS = 2
"""The runs in which an experiment looks for the faults that matter. They come on top of the
`DECIDING_RUNS`, which compare runs with and without these faults."""
FAULT_S = 3.0
"""An estimate of how long the faults in one run of an experiment last."""
MARGIN = 1.25
"""A factor on the time that is set aside, since the last run of the hunt may end late."""


@dataclass
class Experiments:
    """Shrinks the findings of one hunt."""

    hunt: HuntState
    _run_durations_s: list[float] = field(default_factory=list)
    """How long each run on real nodes would have taken with the short load of an experiment."""

    def learn(self, result: TrialResult) -> None:
        """Take note of how long a run took."""
        if result.real_s > 0:
            # An experiment has load only during its faults, and briefly before and after them.
            load_s = min(result.load_s, LEAD_S + FAULT_S + TAIL_S)
            self._run_durations_s.append(result.real_s - result.load_s + load_s)

    @property
    def pending_findings(self) -> Sequence[Finding]:
        """The findings on real nodes that are to be shrunk once the runs are over."""
        return [
            finding
            for finding in self.hunt.findings
            if finding.example.path and not (finding.shrink_result or finding.why_not_shrunk)
        ]

    @property
    def least_s(self) -> float:
        """The least time in which one experiment can reach a result."""
        parallel_runs = max(1, self.hunt.pool.width) if self.hunt.pool else 1
        deciding_rounds = math.ceil(DECIDING_RUNS / parallel_runs)
        searching_rounds = math.ceil(SEARCHING_RUNS / parallel_runs)
        return (deciding_rounds + searching_rounds) * median(self._run_durations_s or [0.0])

    @property
    def set_aside_s(self) -> float:
        """The time at the end of the hunt in which no runs are started."""
        limit_s = self.hunt.limit_s
        count = len(self.pending_findings)
        if limit_s is None or not count:
            return 0.0
        if self.least_s > min(self._left_s, MAX_SHRINK_SHARE * limit_s):
            return 0.0  # not even one experiment fits

        wanted_s = min(count * SHRINK_REAL_S, SHRINK_SHARE * limit_s)
        return max(MARGIN * self.least_s, wanted_s)

    @property
    def next_limit_s(self) -> float:
        """The time limit of the next experiment. What it does not use is left for the others."""
        share_s = min(SHRINK_REAL_S, self._left_s / max(1, len(self.pending_findings)))
        return min(self._left_s, max(share_s, 2 * self.least_s))

    @property
    def _left_s(self) -> float:
        return math.inf if self.hunt.limit_s is None else self.hunt.limit_s - self.hunt.used_s

    def start_simulated(self, finding: Finding, runner: Runner) -> None:
        """Shrink a finding of the simulator beside the other runs, which it does not disturb."""
        repeat_and_shrink = partial(
            record_and_shrink, finding.example.plan, finding.example.symptom, SHRINK_S
        )
        runner.call(repeat_and_shrink, lambda job: self._store_shrunk(finding, job.result))

    def store_simulated(self, finding: Finding, runner: Runner) -> None:
        """Store the run of a finding of the simulator as it is, so that it can be shrunk later."""
        repeat = partial(record_unshrunk, finding.example.plan)
        runner.call(repeat, lambda job: self._store_shrunk(finding, job.result))

    def shrink_worst(self) -> None:
        """Shrink the first of `pending_findings`, or record that no time is left for that."""
        finding = self.pending_findings[0]
        limit_s = self.next_limit_s
        example = finding.example
        assert example.path is not None
        if self.hunt.unfit_service is not None:
            finding.why_not_shrunk = self.hunt.unfit_service.reason
            return
        if limit_s <= USEFUL_SHARE * self.least_s:
            finding.why_not_shrunk = (
                f"an experiment takes about {self.least_s:.0f} s, which the hunt did not have left"
            )
            return

        self.hunt.say(
            f"{finding.name}: finding out which faults it needs, for up to {limit_s:.0f} s"
        )
        shrink = partial(
            shrink_stored, example.plan, example.symptom, limit_s, example.path, self.hunt.pool
        )
        self._store_shrunk(finding, shrink)

    def _store_shrunk(self, finding: Finding, shrink: Callable[[], StoredFailure]) -> None:
        """Store the shrunk run of a finding, and join the findings that it shows to be the same."""
        hunt = self.hunt
        example = finding.example
        # The finding may have been merged into another one since its shrinking was started.
        finding = hunt.findings.follow_merges(finding)
        with recording_errors(finding):
            try:
                shrunk = shrink()
            except UnfitServiceError as error:
                hunt.unfit_service = error.service
                finding.why_not_shrunk = error.service.reason
                return

            # Simulated runs are returned as `copies` that are not in the store yet. Write them all.
            # The smallest run comes last, so `path` ends up as the directory of that run.
            for copy in shrunk.copies:
                shrunk = replace(shrunk, path=copy.write_to(hunt.store), copies=())
            if shrunk.interrupted and not hunt.is_late():  # by the user, not by the time limit
                hunt.interrupted = True

            # The smaller run may turn out to belong to another finding.
            owner = hunt.findings.add_shrunk(finding, example, shrunk)
            # Report which faults the failure needs, or else why it could not be shrunk.
            if outcome := shrunk.needs or shrunk.why_not:
                hunt.say(f"{owner.name}: {outcome}")
            remember_finding(owner, hunt.store)

            for path in shrunk.other_failures:
                self._add_other_failure(path, finding)

    def _add_other_failure(self, run_path: Path, shrunk_finding: Finding) -> None:
        """Add a run of an experiment that failed in another way, and announce its new findings."""
        for _, finding in self.hunt.add_stored_run(run_path):
            if finding.example.path == run_path:
                self.hunt.say(f"{finding.name}: found while shrinking {shrunk_finding.name}")
                remember_finding(finding, self.hunt.store)
