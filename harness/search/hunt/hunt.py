"""The hunt: executes varying plans until time is over, and turns their failures into findings.

It has four phases. With `--known` it first looks whether the findings of earlier hunts are still
there (`rechecks.py`). Then it performs the runs that a `Chooser` plans, and groups what fails
(`findings/`). In time set aside for it, experiments show which faults each finding needs
(`experiments.py`). Last, each finding gets its evidence and its folder (`write_up.py`).

`search.py` drives a `Hunt`: it calls `begin`, takes runs from `plans`, passes each result to
`handle`, and ends with `finish`. `handle` calls `record_run` to group the run's failures, and
`record_run` calls `count` to update the statistics.

The end of its time has three stages. With a limit of 600 s, and runs that usually take 20 s:

    590 s  `_find_end_reason` starts no further run; earlier if time is set aside for experiments.
    600 s  `is_time_up` becomes true. The runs that are under way go on.
    624 s  `is_late` becomes true, and those runs are stopped.

Any of these attributes ends a hunt before its time:

    error          The harness cannot go on, for example because it has lost its workers.
    mistake        The user's own code or set-up is wrong, and would fail in every run.
    interrupted    The user has pressed Ctrl-C.
    unfit_service  The system was already running (`--attach`), and has not recovered from a run.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import count
from pathlib import Path
from statistics import median
from typing import Protocol

from splitbrain.analysis.coverage.code_summary import lcov_lines, summary_of
from splitbrain.analysis.coverage.coverage import Coverage
from splitbrain.analysis.coverage.summary import Tested
from splitbrain.analysis.coverage.unusual_lines import log_forms
from splitbrain.core.bug import KnownFinding
from splitbrain.core.clues import LogForms
from splitbrain.core.code_coverage import CodeCoverage
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.earlier import EarlierFinding
from splitbrain.engine.findings.failures import (
    UnknownReason,
    group_seeds_by_reason,
)
from splitbrain.engine.findings.grouping import Finding, Findings, Occurrence
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.situations import observed_text
from splitbrain.engine.store.run_copy import keep_summary
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.engine.store.summary_file import (
    FAILED_FAST,
    NO_FAULTS,
    NO_SHRINK,
    HuntSummary,
    Rechecked,
    lcov_of,
)
from splitbrain.formats.checking.check import show_path
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs import deadline
from splitbrain.runs.hosts.attached_service import UnfitService
from splitbrain.search.hunt.doubts import (
    OpenOutages,
    describe_lack_of_verdicts,
    has_uncounted_outage,
    identify_run,
)
from splitbrain.search.hunt.experiments import Experiments
from splitbrain.search.hunt.rechecks import recheck_earlier
from splitbrain.search.hunt.run_errors import FAILED_RUNS_LIMIT, RunErrors
from splitbrain.search.hunt.run_warnings import RunWarnings
from splitbrain.search.hunt.runner import PoolRunner, Runner
from splitbrain.search.hunt.search import Search
from splitbrain.search.hunt.trial import TrialResult, try_plan
from splitbrain.search.hunt.write_up import (
    delete_plans_of_merged_findings,
    remember_finding,
    write_up,
)
from splitbrain.util.plurals import count_text
from splitbrain.util.setup_work import SETUP_WORK

LATE_SHARE = 1.04
"""Runs on real nodes are stopped once the hunt has used this multiple of its time limit. They then
still need some time to heal their faults."""
PATIENCE_SHARE = 0.1
"""The share of a hunt's time for which one run waits for a system that does not settle."""


class Chooser(Protocol):
    """Chooses the runs of a hunt, several of which may be under way."""

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan of the next run. left_s: for how long runs may still go on."""

    def admit_result(self, result: TrialResult) -> bool:
        """Return whether a run that has ended says something about the system."""

    def learn(self, result: TrialResult, new: int) -> None:
        """Learn from a run that counts. new: how many behaviours it was the first to show."""

    def list_doubts(self) -> Sequence[str]:
        """Return a line for each failure that it has not admitted, and that is undecided."""

    def summarize_tested(self) -> Tested | None:
        """Return what has been tested so far; None if this chooser does not track that."""


@dataclass(kw_only=True)
class Hunt(Search):
    """A search with plans that vary, whose failures are shrunk.

    The base class has the `store`, the number of `runs` and their `counts` by verdict, the time
    `elapsed_s`, and `say`, which shows a line to the user at once.
    """

    # Settings.
    chooser: Chooser
    first_seed: int
    coverage: Coverage = field(default_factory=Coverage)
    """Counts the *behaviours* that runs have shown, each an event together with the faults that
    were active, and the *goals*, which are conditions that some run should reach."""
    limit_s: float | None = None
    """The time limit. Without one, the hunt goes on until no new behaviours are expected."""
    fail_fast: bool = False
    shrinks: bool = True
    stores_unshrunk: bool = False
    """Whether a simulated finding that is not shrunk is run once more, in order to be stored."""
    valid_mb: float = float("inf")
    """The disk space that is left for valid runs. Beyond it, only their summaries are kept."""
    known: Sequence[EarlierFinding] = ()
    """The findings of earlier hunts that `--known` retests."""
    accepted: Sequence[KnownFinding] = ()
    """The findings that the user has accepted, which do not fail the hunt."""
    named_kinds: frozenset[str] = frozenset()
    """The kinds of fault that the user has asked for by name, and not as part of a package."""
    wants_faults: bool = False
    """Whether the result is unknown unless some fault takes hold. It becomes true as soon as the
    plan of a counted run has a nemesis."""

    # The results so far.
    findings: Findings = field(default_factory=Findings)
    system: str = ""
    """The name of the system, as in the reports of its runs."""
    passed: Counter[str] = field(default_factory=Counter)
    """For each checker, how many of the runs with a verdict it found valid."""
    version: str | None = None
    """The version that the system reports."""
    operations: int = 0
    """The number of operations in runs with a verdict."""
    faults: Counter[str] = field(default_factory=Counter)
    """The number of faults that took effect in these runs, by kind."""
    unsettled: dict[UnknownReason, list[int]] = field(default_factory=dict)
    """The seeds of runs without a failure in which the system settled late or not at all."""
    rechecked: list[Rechecked] = field(default_factory=list)
    """The result of retesting each finding in `known`."""
    branched: int = 0
    """The number of runs that saved or continued from a *branch*, a snapshot of an emulated
    machine."""
    cut_short: int = 0
    """The number of runs that the end of the hunt stopped before they had a verdict. They are not
    included in `runs`."""
    stopped_serving: int = 0
    """The number of runs with a long outage that no checker reported as an anomaly."""
    overloaded: int = 0
    """The number of runs in which the machine was overloaded."""
    unfit_service: UnfitService | None = None
    """Set once an attached service has not recovered; no run is made after that."""

    # Working state.
    _open_outages: OpenOutages = field(default_factory=OpenOutages)
    """The outages that their runs could not judge, for example on an overloaded machine."""
    _started_s: float = field(default_factory=time.monotonic)
    _warnings: RunWarnings = field(default_factory=RunWarnings)
    _run_errors: RunErrors = field(default_factory=RunErrors)
    pool: Pool | None = None
    """The workers of its runs on real nodes, which its experiments use too."""
    code: CodeCoverage = field(default_factory=CodeCoverage)
    """Which of the system's own code has run."""
    _passing_logs: LogForms = field(default_factory=LogForms)
    """The log lines of valid runs, against which those of a finding stand out."""
    _has_said_observations: bool = False
    """Whether the user has been told what the chooser observed about the system."""
    _end_reason: str | None = None
    """Why no further run is started."""
    _run_lengths_s: list[float] = field(default_factory=list)
    """How long runs on real nodes took."""

    @cached_property
    def experiments(self) -> Experiments:
        """The extra runs that shrink findings, to show which faults each one needs."""
        return Experiments(self)

    @property
    def plan_for_summary(self) -> Plan:
        """A plan that is never run. It determines where in the store the summary is written."""
        return replace(self.chooser.choose_plan(self.first_seed), workload="hunt", scenarios=())

    @property
    def trial(self) -> Callable[[Plan], TrialResult]:
        """The function that performs a run on new hosts."""
        return partial(
            try_plan,
            store=self.store,
            goals=self.coverage.goals,
            accepted=self.accepted,
            ends_at_violation=self.ends_at_violation,
        )

    @property
    def ends_at_violation(self) -> bool:
        """Whether any violation ends the hunt, so that a run need not go on after proving one."""
        return self.fail_fast and not self.accepted

    @property
    def ended(self) -> str | None:
        """Why the hunt ended, in a few words."""
        if self.error:
            return self.error
        if self.unfit_service is not None:
            return self.unfit_service.reason
        if self.interrupted:
            return "interrupted"
        return self.mistake or self._end_reason

    @property
    def failures(self) -> Sequence[Finding]:
        """The findings that the user has not accepted, the worst first."""
        return [finding for finding in self.findings if not finding.is_accepted]

    @property
    def exit_code(self) -> int:
        """The exit code, by the first of these cases that applies.

        - `FAILED`: the harness itself failed. Lost workers only cast doubt on the result.
        - `BAD_USAGE`: a run did not start, or there is a `mistake` and no finding.
        - `INVALID`: there is a finding that the user has not accepted.
        - `UNKNOWN`: the hunt proves too little.
        - `VALID`: otherwise.
        """
        harness_errors = [
            finding.example.incident for finding in self.findings if finding.is_harness_error
        ]
        if self.error and not self.has_lost_workers:
            return FAILED
        if harness_errors:
            are_all_failed_starts = all(error.is_refused for error in harness_errors)
            return BAD_USAGE if are_all_failed_starts else FAILED
        if self.mistake and not self.failures:
            return BAD_USAGE
        if self.failures:
            return INVALID
        return UNKNOWN if self.hunt_rules else VALID

    @property
    def hunt_rules(self) -> Sequence[Rule]:
        """The named reasons why the hunt cannot be called valid even if it found nothing."""
        rules = [*dict.fromkeys(rule for rule, _ in self._find_doubts())]
        if any(recheck.status is Status.UNKNOWN for recheck in self.rechecked):
            rules.append(Rule.UNDECIDED_FINDING)
        return [*rules, Rule.ENDED_EARLY] if self.interrupted else rules

    @property
    def doubts(self) -> Sequence[str]:
        """Why the hunt may have missed a failure, each in one line."""
        return [line for _, line in self._find_doubts()]

    def _find_doubts(self) -> Iterator[tuple[Rule, str]]:
        if self.mistake is not None:
            return  # `ended` reports the mistake, which explains everything else

        reported = {symptom.anomaly for finding in self.failures for symptom in finding.symptoms}
        yield from ((Rule.OPEN_OUTAGE, line) for line in self._open_outages.describe(reported))
        yield from ((Rule.UNDECIDED_IMAGE, line) for line in self.chooser.list_doubts())
        if self.has_lost_workers:
            yield Rule.LOST_WORKERS, f"the hunt lost its workers: {self.error}"
        if not self.failures and (lack := describe_lack_of_verdicts(self.counts)):
            yield Rule.FEW_VERDICTS, lack
        if self.no_faults:
            yield Rule.NO_FAULTS, NO_FAULTS
        if self.unfit_service is not None:
            yield Rule.UNFIT_SERVICE, f"the hunt has stopped, since {self.unfit_service}"

    @property
    def no_faults(self) -> bool:
        """Whether faults were wanted, and none took hold in a run with a verdict."""
        return self.wants_faults and not self.faults.total() and not self.failures

    @property
    def patience_s(self) -> float | None:
        """For how long a run waits for a system that does not settle."""
        return None if self.limit_s is None else PATIENCE_SHARE * self.limit_s

    @property
    def _usual_run_s(self) -> float:
        return median(self._run_lengths_s or [0.0])

    @property
    def setup_s(self) -> float:
        """The time spent on installing packages and reading symbols, which later hunts save."""
        return SETUP_WORK.measure_s(self._started_s, time.monotonic())

    @property
    def used_s(self) -> float:
        """How much of the time limit is used up."""
        return max(0.0, self.elapsed_s - self.setup_s)

    def left_s(self) -> float | None:
        """Return for how long runs may still go on; None without a limit."""
        if self.limit_s is None:
            return None
        return self.limit_s - self.experiments.set_aside_s - self.used_s

    def is_time_up(self) -> bool:
        return self.limit_s is not None and self.used_s > self.limit_s

    def is_late(self) -> bool:
        """Return whether runs must stop. The first never does, so that any hunt has a verdict."""
        if self.limit_s is None or not self._run_lengths_s:
            return False
        return self.used_s > LATE_SHARE * self.limit_s

    def is_decided(self) -> bool:
        return self.fail_fast and bool(self.failures)

    def begin(self, runner: Runner) -> None:
        """Retest the findings of earlier hunts, if `--known` asks for that."""
        self.pool = runner.pool if isinstance(runner, PoolRunner) else None
        for number, earlier in enumerate(self.known):
            if self.interrupted or self.unfit_service or self.should_stop_runs():
                return
            self.rechecked.append(recheck_earlier(self, earlier, waiting=len(self.known) - number))

    def add_stored_run(
        self, path: Path, plan: Plan | None = None
    ) -> Sequence[tuple[Incident, Finding]]:
        """Count a failing run of an experiment, and return the finding of each of its incidents.

        An *incident* is the anomalies of one run that seem to have one cause.
        """
        self.counts[Status.INVALID] += 1
        run = show_path(path)  # loads the stored result
        added = []
        plan = plan or run.plan
        assert plan is not None
        forms = log_forms(run.evidence)
        for incident in split_into_incidents(run, self.accepted):
            finding = self.findings.add(Occurrence(incident, plan, path, forms))
            if _awaits_shrinking(finding):
                finding.why_not_shrunk = self._find_reason_not_to_shrink(finding)
            added.append((incident, finding))
        return added

    def plans(self) -> Iterator[Plan]:
        for seed in count(self.first_seed):
            self._end_reason = self._find_end_reason()
            if self.ended is not None:
                return
            yield self.chooser.choose_plan(seed, self.left_s())

    def _find_end_reason(self) -> str | None:
        """Return why no further run should start; None if one should."""
        left_s = self.left_s()
        if left_s is not None and left_s <= self._usual_run_s / 2:
            return "time is up"
        if self.limit_s is None and self.coverage.is_exhausted:
            return "no new behaviours are expected"
        if self.is_decided():
            return FAILED_FAST

        failed_runs = sum(
            len(finding.seeds) for finding in self.findings if finding.is_harness_error
        )
        if failed_runs == self.runs and failed_runs >= FAILED_RUNS_LIMIT:
            return "the harness fails in every run" if self.exit_code == FAILED else "no run starts"
        return None

    def count(self, result: TrialResult) -> None:
        """Add a run to the figures of the hunt, and let the chooser learn from it."""
        super().count(result)
        self.wants_faults |= bool(result.plan.nemeses)
        self.branched += result.branched
        self.overloaded += result.overloaded
        self.version = self.version or result.version
        if result.status is not Status.UNKNOWN:
            self._count_tested_work(result)

        new_behaviours = self.coverage.add(result.plan.seed, result.coverage)
        self.chooser.learn(result, len(new_behaviours))
        if result.interrupted and not self.should_stop_runs():  # by the user, not by the hunt
            self.interrupted = True
        self.experiments.learn(result)

        if result.status is Status.VALID and result.log_forms.runs:
            self._passing_logs = LogForms.union((self._passing_logs, result.log_forms))
        if result.code is not None:
            self.code = self.code.merged(result.code)
        if result.real_s > 0:
            self._run_lengths_s.append(result.real_s)
        if result.unsettled is not None and not result.failures:
            reason = UnknownReason("", result.unsettled)
            self.unsettled.setdefault(reason, []).append(result.plan.seed)

    def _count_tested_work(self, result: TrialResult) -> None:
        """Add the operations, the faults and the satisfied checkers of a run that has a verdict."""
        self.operations += result.operations
        self.faults.update(result.faults)
        if result.run is None:
            return
        for checker, verdict in result.run.verdicts.items():
            # `judges` is false for checkers that only compute statistics.
            if verdict.judges and verdict.valid:
                self.passed[checker] += 1

    def record_run(self, result: TrialResult) -> Sequence[Finding]:
        """Record a run that has ended, and return the findings that it is the first to show.

        Two kinds of run are left out of the statistics. If the chooser rejects a run, for example
        because the system cannot work on a single node, only its warnings are recorded. If the hunt
        itself stopped a run that had no failure, its warnings and its outages are recorded.
        """
        self.unfit_service = self.unfit_service or result.unfit_service
        if result.run is not None:
            path = None if result.path is None else str(result.path)
            self._warnings.record_run(result.run, result.plan.seed, path)
            self._warnings.record_faults(result.reaches, result.plan.seed, path)

        is_cut_short = result.interrupted and self.should_stop_runs() and not result.failures
        if not is_cut_short and not self.chooser.admit_result(result):
            return ()

        self._open_outages.record_run(result)
        if has_uncounted_outage(result):
            self.stopped_serving += 1
        if is_cut_short:
            self.cut_short += 1
            return ()

        result = self._run_errors.reclassify(result, self.counts, has_worked=self.operations > 0)
        self.count(result)
        return self._group_incidents(result)

    def _group_incidents(self, result: TrialResult) -> Sequence[Finding]:
        """Add each incident of a run to a finding, and return the findings that are new."""
        findings = [
            self.findings.add(Occurrence(incident, result.plan, result.path, result.log_forms))
            for incident in result.incidents
        ]

        # Adding one incident may have merged the finding of another into an older one.
        current = dict.fromkeys(map(self.findings.follow_merges, findings))
        # A finding is new if its first occurrence is from this run.
        return [finding for finding in current if finding.occurrences[0].plan is result.plan]

    def handle(self, result: TrialResult, runner: Runner) -> bool:
        """Count a run and announce its new findings; return whether there were any."""
        new_findings = self.record_run(result)
        if self.is_decided():  # the other runs can end while the finding is being stored
            runner.stop_runs()
        self._repeat_if_due(result, runner)
        self._say_observations_once()

        for finding in new_findings:
            self._report(finding, runner)
        if result.status is Status.VALID and result.path is not None:
            with suppress(OSError):  # the user may have deleted it
                self._limit_size(result.path)
        return bool(new_findings)

    def _say_observations_once(self) -> None:
        """Print what the chooser has observed about the system, as soon as there is something."""
        if self._has_said_observations:
            return
        tested = self.chooser.summarize_tested()
        if tested and tested.observed:
            self._has_said_observations = True
            self.say(f"observed: {observed_text(tested)}")

    def _repeat_if_due(self, result: TrialResult, runner: Runner) -> None:
        """Repeat a run that left an outage open, with no other run beside it."""
        is_due = self._open_outages.take_due_repetition(identify_run(result.plan))
        if not is_due or self.unfit_service is not None:
            return

        runs_are_being_stopped = deadline.time_is_up()
        if self.interrupted or self.is_time_up() or runs_are_being_stopped:
            return

        self.say(f"seed {result.plan.seed} may have had an outage: repeating it alone")
        runner.start(result.plan, is_alone=True)

    def _limit_size(self, run_path: Path) -> None:
        """Reduce a valid run to its summary if the space for valid runs is used up."""
        # Keep the whole run if a warning about damage refers the user to its logs.
        if self._warnings.is_cited_for_damage(str(run_path)):
            return

        had_room = self.valid_mb > 0
        self.valid_mb -= sum(file.lstat().st_size for file in run_path.rglob("*")) / 1e6
        if self.valid_mb < 0:
            keep_summary(run_path)
            if had_room:
                self.say("of further valid runs only plans and results are kept; see --keep-valid")

    def _report(self, finding: Finding, runner: Runner) -> None:
        """Announce a new finding and store its plan. In the simulator, start to shrink it."""
        example = finding.example  # the failure that is chosen for shrinking
        line = f"{example.symptom} ({example.plan.workload}, seed {example.plan.seed})"
        if finding.known_as:
            line += f"; {'accepted' if finding.is_accepted else 'known'}: {finding.known_as}"
        self.say(line)

        finding.why_not_shrunk = self._find_reason_not_to_shrink(finding)
        remember_finding(finding, self.store)  # at once, in case this program is killed

        is_simulated = example.path is None  # simulated runs are not stored
        if not is_simulated:
            return  # `finish` shrinks it
        if finding.why_not_shrunk is None:
            self.experiments.start_simulated(finding, runner)
        elif finding.why_not_shrunk == NO_SHRINK and self.stores_unshrunk:
            self.experiments.store_simulated(finding, runner)

    def _find_reason_not_to_shrink(self, finding: Finding) -> str | None:
        if self.interrupted:
            return "interrupted"
        if finding.known_as is not None:
            return f"the finding {finding.known_as} explains it"
        if (image := finding.example.plan.crash_image) is not None:
            return f"it has one fault, which is only modelled: {image.crash}"
        if finding.is_harness_error and finding.example.path is not None:  # not simulated
            return "the harness itself failed"
        return None if self.shrinks else NO_SHRINK

    def finish(self, pressed: Sequence[int]) -> None:
        """Shrink the findings of real nodes, the worst first, and write each finding up.

        pressed: a list that grows by one entry with each Ctrl-C.
        """
        while self.experiments.pending_findings and not (self.interrupted or self.error):
            self.experiments.shrink_worst()
            self.interrupted |= bool(pressed)

        for finding in self.findings:
            if _awaits_shrinking(finding):
                finding.why_not_shrunk = "interrupted"
            if len(pressed) <= 1:  # a second Ctrl-C ends the hunt at once
                write_up(self, finding, self._passing_logs)
        delete_plans_of_merged_findings(self.findings)

    def write_extra_files(self, summary: Path) -> None:
        """Write the code coverage in LCOV format beside the summary, if it was measured."""
        if text := "".join(f"{line}\n" for line in lcov_lines(self.code)):
            RunDirectory(summary.parent).write(lcov_of(summary).name, text.encode())

    def progress(self) -> str:
        limit = "" if self.limit_s is None else f" of {clock_text(self.limit_s)}"
        reported = self.findings.group_variants()
        shrinking = sum(any(map(_awaits_shrinking, variants)) for variants in reported)
        goals = len(self.coverage.goal_names)
        findings = count_text(len(reported), "finding")
        parts = [
            clock_text(self.used_s) + limit,
            count_text(self.runs, "run"),
            f"{findings} ({shrinking} to shrink)" if shrinking else findings,
            count_text(self.faults.total(), "fault"),
        ]
        # Only runs on real nodes record their length, so these runs were simulated or emulated.
        if self.runs and not self._run_lengths_s:
            parts.append(count_text(len(self.coverage), "behaviour"))
        if goals:
            parts.append(f"{self.coverage.goals_reached} of {goals} goals")

        if work := SETUP_WORK.current:
            parts.append(f"the clock is stopped while {work}")
        elif self.is_time_up():
            parts.append(f"time is up, waiting for {self._describe_overrun()}")
        return "; ".join(parts)

    def _describe_overrun(self) -> str:
        """Return what keeps the hunt from ending although its time is up."""
        if not self.runs:
            return "the first run, so that the hunt has a verdict"
        if self.is_late():
            return "the last runs to heal their faults and see whether the system recovers"
        return "the last runs to end"

    def summary(self) -> HuntSummary:
        return HuntSummary(
            elapsed_s=round(self.elapsed_s, 3),
            ended=self.ended,
            runs=self.runs,
            branched=self.branched,
            cut_short=self.cut_short,
            stopped_serving=self.stopped_serving,
            overloaded=self.overloaded,
            setup_s=round(self.setup_s, 3),
            counts={status: self.counts[status] for status in Status},
            version=self.version,
            operations=self.operations,
            faults=dict(self.faults.most_common()),
            failures=self.findings.summaries([finding.name for finding in self.accepted]),
            system=self.system,
            passed=dict(self.passed.most_common()),
            known_and_gone=[
                recheck.file for recheck in self.rechecked if recheck.status is Status.VALID
            ],
            rechecked=self.rechecked,
            exit_code=self.exit_code,
            unknown_reasons=group_seeds_by_reason(self.unknown_reasons),
            unsettled=group_seeds_by_reason(self.unsettled),
            coverage=self.coverage.summary(),
            warnings=self._warnings.groups(self.named_kinds),
            no_faults=self.no_faults,
            doubts=self.doubts,
            rules=dict(sorted(self.rule_counts.items())),
            rule_examples=self.rule_examples,
            hunt_rules=[str(rule) for rule in self.hunt_rules],
            tested=self.chooser.summarize_tested(),
            code=summary_of(self.code),
        )


def _awaits_shrinking(finding: Finding) -> bool:
    return not (finding.shrink_result or finding.why_not_shrunk)
