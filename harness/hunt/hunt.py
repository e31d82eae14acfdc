"""The hunt: executes varying plans until time is over, and keeps each kind of failure once.

The anomalies that one checker finds in a run are one failure, named by the worst of them, unless an
earlier failure is among them. Those that a known finding explains count for that finding. On real
nodes failures are shrunk after the runs, in time set aside for it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median
from typing import Protocol

from splitbrain.claims.claim_page import document
from splitbrain.core.errors import HarnessError
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure, Status
from splitbrain.coverage.coverage import Coverage
from splitbrain.coverage.summary import Tested
from splitbrain.hunt.earlier_failures import KnownFailure, file_of, remember
from splitbrain.hunt.runner import Runner
from splitbrain.hunt.search import Search
from splitbrain.hunt.trial import StoredFailure, TrialResult, record, shrink_stored, try_plan
from splitbrain.report.durations import clock_text
from splitbrain.report.headline import count_text
from splitbrain.report.many_runs import shrunk_text
from splitbrain.report.situations import observed_text
from splitbrain.runs.failures import NOT_RUN, UnknownReason, by_reason
from splitbrain.store.run_copy import keep_summary
from splitbrain.store.summary_file import HuntedFailure, HuntSummary

SHRINK_S = 50.0
"""Time limit for shrinking a failure in the simulator, in processor time."""
SHRINK_REAL_S = 300.0
"""The same on real nodes, where no other runs are executed meanwhile; see `Hunt.shrink_next_s`."""
SHRINK_SHARE = 0.3
"""The largest share of a hunt's time that is set aside for shrinking on real nodes."""
LATE_SHARE = 1.04
"""After this share of a hunt's time, a run on real nodes is stopped; healing takes a while too."""
PATIENCE_SHARE = 0.1
"""The share of a hunt's time for which one run waits for a system that does not settle."""
FAILED_RUNS_LIMIT = 3
"""The hunt ends if the harness failed in all of its runs, and there were at least this many."""


@dataclass(slots=True)
class FoundFailure:
    """A kind of failure."""

    failure: Failure
    plan: Plan
    """The first that failed."""
    also: set[Failure] = field(default_factory=set)
    """Other failures in such runs."""
    seeds: list[int] = field(default_factory=list)
    """Of all runs that failed like this."""
    reasons: dict[int, str] = field(default_factory=dict)
    """What proves the failure, by seed."""
    path: Path | None = None
    """Of the first run, if it was stored."""
    kept: StoredFailure | None = None
    """The smallest run; None until shrinking is done."""
    known: bool = False
    """Whether the plan was known before."""
    finding: str | None = None
    """The known finding that explains the failure."""
    error: str | None = None
    """Why there is no smallest run."""
    claim: Path | None = None
    """The folder about it for the maintainers of the database."""

    def add(self, result: TrialResult) -> None:
        """Add a run that failed like this."""
        if result.plan.seed not in self.seeds:
            self.seeds.append(result.plan.seed)
        if self.failure in result.reasons:
            self.reasons[result.plan.seed] = result.reasons[self.failure]

    def summary(self) -> HuntedFailure:
        kept = self.kept
        path = kept.path if kept else self.path
        return HuntedFailure(
            checker=self.failure.checker,
            anomaly=self.failure.anomaly,
            also=[str(failure) for failure in sorted(self.also)],
            seeds=sorted(self.seeds),
            reasons=self.reasons,
            known=self.known,
            finding=self.finding,
            claim=None if self.claim is None else str(self.claim),
            workload=self.plan.workload,
            stored={self.plan.seed: str(path)} if path else {},
            shrunk=kept.counts if kept and kept.counts else None,
            why_not_shrunk=self.error or (kept.why_not if kept else None),
        )


class Chooser(Protocol):
    """Chooses the runs of a hunt, several of which may be under way."""

    def plan_of(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan of the next run. left_s: for how long runs may still go on."""

    def counts(self, result: TrialResult) -> bool:
        """Return whether a run that has ended says something about the system."""

    def learn(self, result: TrialResult, new: int) -> None:
        """Take note of a run that counts. new: how many behaviours it was the first to show."""

    def tested(self) -> Tested | None:
        """Return what has been tested so far, if it keeps an account."""


@dataclass(kw_only=True)
class Hunt(Search):
    """A search with plans that vary, whose failures are shrunk."""

    chooser: Chooser
    seed: int
    """That of the first run."""
    coverage: Coverage = field(default_factory=Coverage)
    limit_s: float | None = None
    fail_fast: bool = False
    shrinks: bool = True
    valid_mb: float = float("inf")
    """The room that is left for valid runs; of further ones only summaries are kept."""
    known: Sequence[KnownFailure] = ()
    failures: list[FoundFailure] = field(default_factory=list)
    version: str | None = None
    """As the system reports it."""
    operations: int = 0
    """In runs with a verdict."""
    faults: Counter[str] = field(default_factory=Counter)
    """The number of faults that took effect in these runs, by kind."""
    unsettled: dict[UnknownReason, list[int]] = field(default_factory=dict)
    """The seeds of runs without a failure in which the system settled late or not at all."""
    not_reproduced: list[KnownFailure] = field(default_factory=list)
    branched: int = 0
    """The number of runs that continued from a branch."""
    _wants_faults: bool = False
    _has_observed: bool = False
    _over: str | None = None
    _real_s: list[float] = field(default_factory=list)
    """How long runs on real nodes took."""

    @property
    def stored_as(self) -> Plan:
        return replace(self.chooser.plan_of(self.seed), workload="hunt", scenarios=())

    @property
    def trial(self) -> Callable[[Plan], TrialResult]:
        """The function that performs a run on new hosts."""
        return partial(try_plan, store=self.store, goals=self.coverage.goals)

    @property
    def ended(self) -> str | None:
        """Why the hunt ended, in a few words."""
        return self.error or ("interrupted" if self.interrupted else self._over)

    @property
    def exit_code(self) -> int:
        """The exit code: 1 if something failed, 0 if a run was valid and none failed, else 2."""
        errors = [found.failure.anomaly for found in self.failures if not found.failure.checker]
        if self.error or not all(error.startswith(NOT_RUN) for error in errors):
            return FAILED
        if errors:
            return BAD_USAGE
        if self.failures:
            return INVALID
        is_tested = self.counts[Status.VALID] and not self.no_faults
        return VALID if is_tested and not self.interrupted else UNKNOWN

    @property
    def no_faults(self) -> bool:
        """Whether faults were wanted, and none took hold in a run with a verdict."""
        return self._wants_faults and not self.faults.total() and not self.failures

    @property
    def unshrunk(self) -> Sequence[FoundFailure]:
        """The failures on real nodes that are to be shrunk once the runs are over."""
        return [new for new in self.failures if new.path and not (new.kept or new.error)]

    @property
    def shrink_next_s(self) -> float:
        """The time limit for the next failure on real nodes: its share of the time that is left."""
        if self.limit_s is None:
            return SHRINK_REAL_S
        left_s = self.limit_s - self.elapsed_s
        return min(SHRINK_REAL_S, left_s / max(1, len(self.unshrunk)))

    @property
    def _set_aside_s(self) -> float:
        """The time at the end in which no runs are started."""
        limit_s = self.limit_s or 0.0
        return min(SHRINK_REAL_S * len(self.unshrunk), SHRINK_SHARE * limit_s)

    @property
    def patience_s(self) -> float | None:
        """For how long a run waits for a system that does not settle."""
        return self.limit_s and PATIENCE_SHARE * self.limit_s

    @property
    def _usual_run_s(self) -> float:
        return median(self._real_s or [0.0])

    def left_s(self) -> float | None:
        """Return for how long runs may still go on; None without a limit."""
        return None if self.limit_s is None else self.limit_s - self._set_aside_s - self.elapsed_s

    def is_late(self) -> bool:
        """The first run is never stopped, so that even a very short hunt has a verdict."""
        if self.limit_s is None or not self._real_s:
            return False
        return self.elapsed_s > LATE_SHARE * self.limit_s

    def stops_runs(self) -> bool:
        return self.is_late() or (self.fail_fast and bool(self.failures))

    def plans(self) -> Iterator[Plan]:
        yield from (known.plan for known in self.known)
        for seed in count(self.seed):
            self._over = self._why_over()
            if self.ended is not None:
                return
            yield self.chooser.plan_of(seed, self.left_s())

    def _why_over(self) -> str | None:
        if (left_s := self.left_s()) is not None and left_s <= self._usual_run_s / 2:
            return "time is up"
        if self.limit_s is None and self.coverage.is_exhausted:
            return "no new behaviours are expected"
        if self.fail_fast and self.failures:
            return "something failed"
        failed = sum(len(found.seeds) for found in self.failures if not found.failure.checker)
        if self.runs == failed >= FAILED_RUNS_LIMIT:
            return "the harness fails in every run" if self.exit_code == FAILED else "no run starts"
        return None

    def count(self, result: TrialResult) -> None:
        super().count(result)
        self._wants_faults |= bool(result.plan.nemeses)
        self.branched += result.branched
        self.version = self.version or result.version
        if result.status is not Status.UNKNOWN:
            self.operations += result.operations
            self.faults.update(result.faults)
        self.chooser.learn(result, len(self.coverage.add(result.plan.seed, result.coverage)))
        self.interrupted |= result.interrupted and not self.stops_runs()
        self._real_s += [result.real_s] * (result.real_s > 0)
        if result.unsettled is not None and not result.failures:
            reason = UnknownReason("", result.unsettled)
            self.unsettled.setdefault(reason, []).append(result.plan.seed)

    def take(self, result: TrialResult) -> Sequence[FoundFailure]:
        """Count a run; return its failures that are of a new kind."""
        is_cut = result.interrupted and self.stops_runs() and not result.failures
        if is_cut or not self.chooser.counts(result):
            return ()
        error = result.run and result.run.failure
        if error and result.overloaded and self.operations:  # other runs show that it can work
            reason = UnknownReason("", f"on an overloaded machine: {error}")
            if result.status is Status.UNKNOWN:
                result = replace(result, failures=(), unknown_reason=reason)
        self.count(result)
        known = next((known for known in self.known if known.plan == result.plan), None)
        if known is not None and known.failure not in result.failures:
            self.not_reproduced.append(known)
        kinds: dict[tuple[str, str | None], list[Failure]] = {}
        for failure in result.failures:
            kinds.setdefault((failure.checker, result.findings.get(failure)), []).append(failure)
        taken = (self._group(result, one, is_known=known is not None) for one in kinds.values())
        return [new for new in taken if new is not None]

    def _group(
        self, result: TrialResult, failures: Sequence[Failure], *, is_known: bool
    ) -> FoundFailure | None:
        """Add a run to the earlier failure of a kind; if there is none, return the new one."""
        finding = result.findings.get(failures[0])
        for found in self.failures:
            if found.finding == finding and (finding is not None or found.failure in failures):
                found.add(result)
                found.also.update({*result.failures} - {found.failure})
                return None
        worst = failures[0]
        others = {*result.failures} - {worst}
        new = FoundFailure(worst, result.plan, others, path=result.path, known=is_known)
        new.finding = finding
        if finding is not None:
            new.error = f"the finding {finding} explains it"
        elif new.known and new.path is not None:
            new.error = "it was shrunk when it was found"
        elif new.path is not None and not worst.checker:
            new.error = "the harness itself failed"
        new.add(result)
        self.failures.append(new)
        return new

    def handle(self, result: TrialResult, runner: Runner) -> bool:
        kinds = self.take(result)
        if not self._has_observed and (tested := self.chooser.tested()) and tested.observed:
            self._has_observed = True
            self.say(f"observed: {observed_text(tested)}")
        for new in kinds:
            self._report(new, result, runner)
        if result.status is Status.VALID and result.path is not None:
            with suppress(OSError):  # the user may have deleted it
                self._limit_size(result.path)
        return bool(kinds)

    def _limit_size(self, valid: Path) -> None:
        had_room = self.valid_mb > 0
        self.valid_mb -= sum(file.lstat().st_size for file in valid.rglob("*")) / 1e6
        if self.valid_mb < 0:
            keep_summary(valid)
            if had_room:
                self.say("of further valid runs only plans and results are kept; see --keep-valid")

    def _report(self, new: FoundFailure, result: TrialResult, runner: Runner) -> None:
        known = f"; known: {new.finding}" if new.finding else ""
        self.say(f"{new.failure} ({new.plan.workload}, seed {new.plan.seed}){known}")
        _store_plan(self.store, new)
        if self.interrupted:
            new.error = "interrupted"
        elif not self.shrinks:
            new.error = new.error or "it was not asked for"
        if new.path is None and new.error is None:  # a simulated run, which disturbs no other
            again = partial(record, new.plan, new.failure, SHRINK_S)
            runner.call(again, lambda job: self._keep(new, job.result))

    def finish(self, pressed: Sequence[int]) -> None:
        """Shrink the failures of real nodes one after the other, and write a folder about each."""
        for new in sorted(self.unshrunk, key=lambda new: new.failure.rank):
            if not (self.interrupted or self.error):
                self._shrink_on_nodes(new)
                self.interrupted |= bool(pressed)
        for new in self.failures:
            if not (new.kept or new.error):
                new.error = "interrupted"

    def _shrink_on_nodes(self, new: FoundFailure) -> None:
        assert new.path is not None
        limit_s = self.shrink_next_s
        end_s = self.elapsed_s + limit_s
        # Shrinking ends with the candidate under way, and then stores one more run.
        shrink_s = min(limit_s / 3, limit_s - 2 * self._usual_run_s)
        if shrink_s > self._usual_run_s:
            self.say(f"{new.failure}: shrinking and repeating it takes about {limit_s:.0f} s")
            self._keep(new, partial(shrink_stored, new.plan, new.failure, shrink_s, new.path))
        else:
            new.error = "too little time was left: use `splitbrain shrink`"
        if self.interrupted:
            return
        runs = [*([] if new.kept is None else [new.kept.path]), new.path]
        folder = self.store / "claims" / file_of(self.store, new.failure, new.plan).stem
        try:
            left_s = end_s - self.elapsed_s - 2 * self._usual_run_s  # for the last, and the control
            new.claim = document(new.failure, runs, folder, left_s)
        except HarnessError as error:
            self.say(f"{new.failure}: not described: {error}")
        except KeyboardInterrupt:
            self.interrupted = True
        if new.claim is not None:
            self.say(f"{new.failure}: described in {new.claim / 'README.md'}")

    def _keep(self, new: FoundFailure, shrunk: Callable[[], StoredFailure]) -> None:
        """Store the shrunk run, if necessary, and report it."""
        with _recording_errors(new):
            kept = shrunk()
            for copy in kept.copies:
                kept = replace(kept, path=copy.write_to(self.store), copies=())
            new.kept = kept
            self.interrupted |= kept.interrupted and not self.is_late()
            self.say(f"{new.failure}: {shrunk_text(kept.counts) if kept.counts else kept.why_not}")
            if new.failure.checker:
                remember(self.store, new.failure, kept.plan)

    def progress(self) -> str:
        limit = "" if self.limit_s is None else f" of {clock_text(self.limit_s)}"
        shrinking = sum(not new.kept and not new.error for new in self.failures)
        goals = len(self.coverage.goal_names)
        parts = [
            clock_text(self.elapsed_s) + limit,
            count_text(self.runs, "run"),
            count_text(len(self.failures), "failure")
            + f" ({shrinking} being shrunk)" * bool(shrinking),
            count_text(self.faults.total(), "fault"),
            *[count_text(len(self.coverage), "behaviour")] * bool(self.runs and not self._real_s),
            *[f"{self.coverage.goals_reached} of {goals} goals"] * bool(goals),
        ]
        return "; ".join(parts)

    def summary(self) -> HuntSummary:
        return HuntSummary(
            elapsed_s=round(self.elapsed_s, 3),
            ended=self.ended,
            runs=self.runs,
            branched=self.branched,
            counts={status: self.counts[status] for status in Status},
            version=self.version,
            operations=self.operations,
            faults=dict(self.faults.most_common()),
            failures=[found.summary() for found in self.failures],
            known_and_gone=[str(known.file) for known in self.not_reproduced],
            unknown_reasons=by_reason(self.unknown_reasons),
            unsettled=by_reason(self.unsettled),
            coverage=self.coverage.summary(),
            no_faults=self.no_faults,
            tested=self.chooser.tested(),
        )


def _store_plan(store: Path, new: FoundFailure) -> None:
    """Store a failure's plan at once, so that it is kept if this program is killed.

    An existing file for the same failure has a smaller plan, and stays until this one is shrunk.
    """
    if new.failure.checker and not file_of(store, new.failure, new.plan).exists():
        with _recording_errors(new):
            remember(store, new.failure, new.plan)


@contextmanager
def _recording_errors(new: FoundFailure) -> Iterator[None]:
    """Record why a failure could not be kept, and continue the hunt."""
    try:
        yield
    except HarnessError as error:
        new.error = str(error)
