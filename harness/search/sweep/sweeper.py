"""The whole sweep of one test: records it, performs the trials, and stores the result."""

import itertools
import math
import time
from collections.abc import Callable, Sequence
from concurrent.futures import wait
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any, Protocol

import msgspec
from msgspec import structs

from splitbrain.cluster.message_secrets import is_named_by_secret
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.findings.accepted import AcceptedFinding, matches_trial
from splitbrain.engine.report.page.sweep_page import render_sweep_page
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.engine.store.sweep_file import (
    SWEEP_FILE,
    Outcome,
    Point,
    Sweep,
    Trial,
    Try,
)
from splitbrain.search.sweep.clusters import Clusters
from splitbrain.search.sweep.earlier_sweeps import EarlierSweeps
from splitbrain.search.sweep.job import LEAST_PATIENCE_S, Job
from splitbrain.search.sweep.kind import PointKind, Probe, Survey
from splitbrain.search.sweep.lanes import Lanes
from splitbrain.search.sweep.omissions import CHECKED, list_omissions
from splitbrain.search.sweep.processes import Isolation, Processes, Session
from splitbrain.search.sweep.recordings import Baseline, record_baseline
from splitbrain.search.sweep.repeats import TrialQueue, add_up
from splitbrain.search.sweep.reuse import Reuse, choose_reusing, describe_cost
from splitbrain.search.sweep.selection import Selection
from splitbrain.search.sweep.tries import RECORDINGS, Tries
from splitbrain.search.sweep.windows import list_findings
from splitbrain.util.masking import mask_struct
from splitbrain.util.private_folder import hand_over

_PATIENCE_IN_PLAIN_RUNS = 5
_HOPELESS_TRIALS = 3
_POLL_S = 0.1
_TOO_LATE = "the time was over before the first trial; raise --splitbrain-sweep-for"
_UNFINISHED = "the sweep has not ended"
_KEPT_RUN = "kept cluster"
_SECRET_NAME = "names a point by a password, and no point has such a name any more"
_ACCEPT_AGAIN = "delete it from its file, accept the finding again, and change the password"
_SELECT_AGAIN = "remove that word or take the name from a whole sweep, and change the password"


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepRequest:
    """What to sweep, and how."""

    test: str
    folder: Path
    """The sweep's empty directory."""
    selection: Selection
    isolations: Sequence[Isolation]
    """Those that the test's cluster allows, the quickest first."""
    make_session: Callable[[Isolation], Session]
    make_command: Callable[[bool, str], str]
    """Returns the shell command that repeats the trial of a name. It is first told whether the
    test's id changes from session to session."""
    plain_s: float
    accepted: Sequence[AcceptedFinding] = ()
    earlier: Sequence[Sweep] = ()
    """The stored sweeps of this test, the latest first."""
    not_swept: Sequence[str] = ()
    budget_s: float = math.inf
    job_count: int | None = None
    reuse: Reuse = Reuse.AUTO


class Listener(Protocol):
    """Follows a sweep, in the thread that has called it."""

    def is_interrupted(self) -> bool: ...

    def show(self, sweep: Sweep, left_s: float = 0.0) -> None:
        """Take what is known so far, and how long the rest will take if that is known."""


class Sweeper:
    """Performs one sweep."""

    def __init__(self, request: SweepRequest, listener: Listener) -> None:
        self._request = request
        self._listener = listener
        self._began_s = time.monotonic()
        self._kinds = request.selection.create_kinds()
        self._points: list[Point] = []
        self._trials: list[Trial] = []
        self._trial_kinds: list[PointKind] = []
        self._gaps: dict[str, str] = {}
        self._not_swept = [*request.not_swept]
        self._earlier = EarlierSweeps(request.earlier)
        self._make_command = partial(request.make_command, False)
        self._may_reuse: set[int] = set()
        """The trials that may have a used cluster."""
        self._reusing: set[int] = set()
        """Those of them that have not begun."""
        self._warnings: list[str] = []

    def sweep(self) -> Sweep:
        """Return the result, which is also stored. After an interruption it is unknown."""
        problem = self._record_and_try()
        if self._listener.is_interrupted():
            problem = "the sweep was interrupted"
        sweep = self._describe(problem or self._find_problem())
        is_empty = problem is None and not (self._trials or self._gaps)
        sweep = self._store(structs.replace(sweep, is_empty=is_empty), has_page=True)

        folder = self._request.folder
        with suppress(OSError):  # it may have the run of a failure
            (folder / RECORDINGS).rmdir()
        # Until now, the processes of tries have required folders of their own user.
        for path in (*folder.glob("*/"), *folder.glob("*/*/")):
            hand_over(path)
        return sweep

    def _store(self, sweep: Sweep, *, has_page: bool) -> Sweep:
        """Write the result so that a kill cannot tear it, and return it without secrets."""
        sweep = mask_struct(sweep)
        folder = RunDirectory(self._request.folder)
        folder.write(SWEEP_FILE, msgspec.json.encode(sweep))
        if has_page:  # it takes longer than a quick trial
            folder.write("report.html", render_sweep_page(sweep).encode(errors="replace"))
        return sweep

    def _record_and_try(self) -> str | None:
        """Return why no trial was possible, if that is so."""
        request = self._request
        patience_s = LEAST_PATIENCE_S + _PATIENCE_IN_PLAIN_RUNS * request.plain_s
        template = Job(Probe(), patience_s, keeps=request.reuse is not Reuse.NEW)
        failure = None

        for isolation in request.isolations:
            processes = Processes(request.make_session(isolation), isolation)
            until_s, is_interrupted = (
                self._began_s + request.budget_s,
                self._listener.is_interrupted,
            )
            tries = Tries(processes, request.folder, until_s, request.job_count, is_interrupted)
            with closing(tries), ExitStack() as cleanup:
                tries.discard_recordings()
                record = partial(
                    tries.record, show=lambda: self._listener.show(self._describe(None))
                )
                baseline = record_baseline(self._kinds, template, record, tries.record_on_used)
                if isinstance(baseline, Try) and not tries.is_stopped():
                    failure = baseline
                    continue
                cleanup.callback(tries.discard_recordings)
                if isinstance(baseline, Try) or tries.is_stopped():
                    return _TOO_LATE
                if failure is not None and tries.clusters.takes_turns:
                    self._warnings.append(
                        "the trials take turns, since the test fails beside itself or in a "
                        f"private network: {failure.text}"
                    )
                for kind in self._kinds:
                    cleanup.callback(kind.close)
                self._plan_trials(baseline)
                if (problem := self._check_names()) is None:
                    self._try_all(tries, baseline.job)
                    self._judge_kept_runs(tries.clusters)
                return problem
        assert failure is not None
        return (
            f"the test does not always pass without a fault: {failure.text}; see {failure.output}"
        )

    def _plan_trials(self, baseline: Baseline) -> None:
        """Find the points and the trials."""
        for kind, recordings in zip(self._kinds, baseline.recordings, strict=True):
            surveying = in_background(partial(kind.survey, recordings), "find points")
            while not wait([surveying], _POLL_S).done:
                if self._listener.is_interrupted():
                    return
            survey = self._request.selection.narrow(kind, surveying.result())
            if kind.lets_tests_give_up:
                self._plan_reuse(survey, baseline)
            self._points += survey.points
            self._trials += survey.trials
            self._not_swept += survey.not_swept
            self._gaps |= survey.gaps
            self._trial_kinds += [kind] * len(survey.trials)
        self._not_swept += baseline.not_swept
        self._make_command = partial(self._request.make_command, baseline.has_other_id)

    def _plan_reuse(self, survey: Survey, baseline: Baseline) -> None:
        """Choose the trials of a survey that may have a used cluster, before they are added."""
        trials, readers, reuse = survey.trials, survey.leftover_readers, self._request.reuse
        is_reusing = choose_reusing(trials, readers, reuse)
        self._may_reuse.update(itertools.compress(itertools.count(len(self._trials)), is_reusing))
        self._reusing = {*self._may_reuse}
        if reuse is not Reuse.NEW:
            why, each_s = baseline.why_not_kept, self._request.plain_s
            self._warnings += describe_cost(trials, is_reusing, readers, why, each_s)

    def _try_all(self, tries: Tries, job: Job) -> None:
        queue = TrialQueue(self._earlier.order(self._trials, self._points))
        sweep = self._describe(_UNFINISHED)
        with tries.opening_lanes() as lanes:
            while lanes.running_count or (queue.waiting and tries.may_begin()):
                self._begin_tries(tries, lanes, queue, job)
                lane_count = max(1, lanes.running_count)
                for (index, result, folder), is_overloaded in lanes.collect():
                    if result is None:
                        queue.put_off(index)
                        folder.rmdir()
                        continue
                    if not self._add(index, structs.replace(result, was_overloaded=is_overloaded)):
                        tries.clusters.discard(folder)
                    if queue.end_try(index, self._trials[index].tries):
                        self._conclude(index)
                        earlier, sweep = sweep, self._describe(_UNFINISHED)
                        self._store(sweep, has_page=len(sweep.findings) > len(earlier.findings))
                queue.resume(is_idle=not lanes.running_count)
                if self._is_hopeless():
                    queue.waiting.clear()
                self._listener.show(sweep, self._sum_work_s(tries, queue) / lane_count)
        for index in queue.list_open():
            self._conclude(index)

    def _sum_work_s(self, tries: Tries, queue: TrialQueue) -> float:
        """Return what the open trials would take one after the other."""
        is_reusing = (index in self._may_reuse for index in queue.list_open())
        return sum(tries.on_used_s if it else tries.on_new_s for it in is_reusing)

    def _begin_tries(self, tries: Tries, lanes: Lanes[Any], queue: TrialQueue, job: Job) -> None:
        """Begin those for which there is room. Only a trial's first may have a used cluster."""
        while queue.waiting and tries.may_begin() and lanes.has_room():
            reuses = queue.waiting[0] in self._reusing
            used = tries.clusters.take_idle() if reuses else None
            may_start = tries.is_start_worthwhile(lanes.running_count, len(self._reusing))
            if reuses and used is None and not may_start:
                break
            self._reusing.discard(index := queue.waiting.popleft())
            perform = partial(self._trial_kinds[index].perform, self._trials[index])
            run = tries.prepare(perform, replace(job, keeps=reuses), used, self._make_command)
            lanes.start(partial(lambda index, run: (index, *run()), index, run))
        if not (self._reusing or tries.clusters.takes_turns):
            tries.clusters.release_idle()

    def _judge_kept_runs(self, clusters: Clusters) -> None:
        """End the kept clusters. What shows only then may be the harm of any of their trials."""
        for result in clusters.conclude()[:1]:
            self._gaps[_KEPT_RUN] = (
                f"its trials have passed, but its whole run has not: {result.text}; find the trial "
                f"with --splitbrain-sweep-clusters=new, or see {self._make_relative(result.run)}"
            )

    def _check_names(self) -> str | None:
        """Warn of accepted trials with a secret in their name. Return a problem for chosen ones."""
        request = self._request
        for entry in request.accepted:
            is_of_test = matches_trial(entry.system, request.test)
            if is_of_test and any(map(is_named_by_secret, entry.signatures)):
                self._warnings.append(
                    f"an accepted finding of this test {_SECRET_NAME}: {_ACCEPT_AGAIN}"
                )
        if any(map(is_named_by_secret, request.selection.patterns)):
            self._points, self._trials = [], []
            return f"the mark or --splitbrain-sweep {_SECRET_NAME}: {_SELECT_AGAIN}"
        return None

    def _is_hopeless(self) -> bool:
        """Return whether the first trials were all unknown, as when faults cannot work here."""
        unknown = [it for it in self._trials if it.outcome is Outcome.UNKNOWN]
        # A final try has had its fault, and the next trial may well find something.
        is_often = sum(not it.tries[-1].is_final for it in unknown) >= _HOPELESS_TRIALS
        return is_often and all(trial.outcome not in CHECKED for trial in self._trials)

    def _add(self, index: int, result: Try) -> bool:
        """Add a try to its trial. Return whether it keeps its files, as the first to fail so."""
        trial = self._trials[index]
        describe = attrgetter("outcome", "symptom", "statement", "is_on_used_cluster")
        is_first = describe(result) not in map(describe, trial.tries)
        if is_first and result.outcome in (Outcome.FAILED, Outcome.UNKNOWN):
            run, output, files = map(self._make_relative, (result.run, result.output, result.files))
        else:
            run = output = files = None
        if result.outcome is not Outcome.NOT_TRIED:
            tries = [*trial.tries, structs.replace(result, run=run, output=output, files=files)]
            self._trials[index] = structs.replace(trial, tries=tries)
        return run is not None or output is not None

    def _make_relative(self, path: str | None) -> str | None:
        with suppress(ValueError):  # a test may have a store of its own
            return path and str(Path(path).relative_to(self._request.folder))
        return path

    def _conclude(self, index: int) -> None:
        trial = self._trials[index]
        self._trials[index] = structs.replace(
            trial, outcome=add_up(trial.tries), ended_after_s=time.monotonic() - self._began_s
        )

    def _find_problem(self) -> str | None:
        """Return why the sweep must not pass, even if it has no finding."""
        if not self._points:
            why = ": nobody talks to a node, or changes its data files"
            if self._not_swept or self._gaps:
                why = "; see what was not swept"
            return f"the test has no point to sweep{why}"
        if not self._trials:
            return "no trial matches the selection; the page lists the test's points"
        if all(trial.outcome is Outcome.NOT_TRIED for trial in self._trials):
            return _TOO_LATE
        if all(trial.outcome not in CHECKED for trial in self._trials):
            return "no trial was checked"
        return None

    def _describe(self, problem: str | None) -> Sweep:
        request = self._request
        points, trials = [*self._points], [*self._trials]
        findings = list_findings(request.test, points, trials, request.accepted, self._make_command)
        return Sweep(
            test=request.test,
            points=points,
            trials=trials,
            findings=[*map(self._earlier.mark, findings)],
            omissions=list_omissions(request.test, trials, self._gaps, request.accepted),
            gone=self._earlier.list_gone(trials),
            not_swept=[*self._not_swept],
            warnings=[*self._warnings],
            problem=problem,
            duration_s=time.monotonic() - self._began_s,
            plain_s=request.plain_s,
        )
