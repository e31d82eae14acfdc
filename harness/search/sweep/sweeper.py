"""The whole sweep of one test: records it, performs the trials, and stores the result."""

import itertools
import math
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import wait
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import msgspec
from msgspec import structs

from splitbrain.cluster.message_secrets import is_named_by_secret
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.findings.accepted import AcceptedFinding, matches_trial
from splitbrain.engine.report.page.sweep_page import render_sweep_page
from splitbrain.engine.store.sweep_file import (
    SWEEP_FILE,
    Outcome,
    Point,
    Sweep,
    Trial,
    Try,
)
from splitbrain.search.sweep.earlier_sweeps import EarlierSweeps
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.kind import PointKind, Probe
from splitbrain.search.sweep.lanes import Lanes
from splitbrain.search.sweep.omissions import CHECKED, list_omissions
from splitbrain.search.sweep.processes import Isolation, Processes, Session
from splitbrain.search.sweep.recordings import Baseline, record_baseline
from splitbrain.search.sweep.repeats import TrialQueue, add_up
from splitbrain.search.sweep.selection import Selection
from splitbrain.search.sweep.windows import list_findings
from splitbrain.util.masking import mask_struct
from splitbrain.util.private_folder import hand_over

_LEAST_PATIENCE_S = 120.0
_PATIENCE_IN_PLAIN_RUNS = 5
_LEAST_GRACE_S = 10.0
_GRACE_IN_RECORDINGS = 3
"""After the budget, a try may still reach the age of this many recordings plus _LEAST_GRACE_S."""
_HOPELESS_TRIALS = 3
_POLL_S = 0.1
_TOO_LATE = "the time was over before the first trial; raise --splitbrain-sweep-for"
_UNFINISHED = "the sweep has not ended"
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


class Listener(Protocol):
    """Follows a sweep, in the thread that has called it."""

    def is_interrupted(self) -> bool: ...

    def show(self, sweep: Sweep) -> None:
        """Take what is known so far."""


@dataclass(frozen=True, slots=True)
class _Bench:
    folder: Path
    is_stopped: Callable[[], bool]
    processes: Processes
    job: Job
    make_folder: Callable[[], Path]
    make_command: Callable[[str], str]

    def open_another(self) -> _Bench:
        return replace(self, folder=self.make_folder())

    def run_test(self, probe: Probe) -> Try:
        job = replace(self.job, probe=probe)
        return self.processes.run(job, self.folder, self.is_stopped).result


class Sweeper:
    """Performs one sweep."""

    def __init__(self, request: SweepRequest, listener: Listener) -> None:
        self._request = request
        self._listener = listener
        self._began_s = time.monotonic()
        self._kinds = request.selection.create_kinds()
        self._numbers = itertools.count(1)
        self._has_failed = threading.Event()
        self._points: list[Point] = []
        self._trials: list[Trial] = []
        self._gaps: dict[str, str] = {}
        self._not_swept = [*request.not_swept]
        self._earlier = EarlierSweeps(request.earlier)
        self._make_command = partial(request.make_command, False)
        self._recording_s = 0.0
        """How long the longest run without a fault has taken."""
        self._grace_until_s = -math.inf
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
        # Until now, the processes of tries have required folders of their own user.
        for path in (*folder.glob("*/"), *folder.glob("*/*/")):
            hand_over(path)
        return sweep

    def _store(self, sweep: Sweep, *, has_page: bool) -> Sweep:
        """Write the result so that a kill cannot tear it, and return it without secrets."""
        sweep = mask_struct(sweep)
        files = {SWEEP_FILE: msgspec.json.encode(sweep)}
        if has_page:  # it takes longer than a quick trial
            files["report.html"] = render_sweep_page(sweep).encode(errors="replace")
        for name, data in files.items():
            unfinished = self._request.folder / f".{name}"
            unfinished.write_bytes(data)
            unfinished.replace(self._request.folder / name)
        return sweep

    def _record_and_try(self) -> str | None:
        """Return why no trial was possible, if that is so."""
        request = self._request
        patience_s = _LEAST_PATIENCE_S + _PATIENCE_IN_PLAIN_RUNS * request.plain_s
        template = Job(Probe(), patience_s)
        recordings = request.folder / "recordings"
        failure = None

        for isolation in request.isolations:
            shutil.rmtree(recordings, ignore_errors=True)
            with closing(Processes(request.make_session(isolation), isolation)) as processes:
                run_jobs = partial(self._run_jobs, processes, recordings)
                baseline = record_baseline(self._kinds, template, run_jobs)
                if self._is_stopped():
                    shutil.rmtree(recordings, ignore_errors=True)
                    return _TOO_LATE
                if isinstance(baseline, Baseline):
                    if failure is not None and isolation is Isolation.TURNS:
                        self._warnings.append(
                            "the trials take turns, since the test fails beside itself or in a "
                            f"private network: {failure.text}"
                        )
                    with ExitStack() as kinds:
                        for kind in self._kinds:
                            kinds.callback(kind.close)
                        trial_kinds = self._plan_trials(baseline)
                        if (problem := self._check_names()) is None:
                            self._try_all(processes, baseline, trial_kinds)
                    shutil.rmtree(recordings, ignore_errors=True)
                    return problem
                failure = baseline
        assert failure is not None
        return (
            f"the test does not always pass without a fault: {failure.text}; see {failure.output}"
        )

    def _is_stopped(self) -> bool:
        """Return whether the tries that are running must end."""
        is_overdue = self._is_late() and time.monotonic() > self._grace_until_s
        return is_overdue or self._is_abandoned()

    def _may_begin(self, queue: TrialQueue) -> bool:
        return bool(queue.waiting) and not (self._is_late() or self._is_abandoned())

    def _is_late(self) -> bool:
        return time.monotonic() - self._began_s > self._request.budget_s

    def _is_abandoned(self) -> bool:
        return self._listener.is_interrupted() or self._has_failed.is_set()

    @contextmanager
    def _opening_lanes(self, processes: Processes) -> Iterator[Lanes[Any]]:
        """Yield lanes, whose tries have ended when the context does."""
        takes_turns = processes.isolation is Isolation.TURNS
        lanes = Lanes[Any](1 if takes_turns else self._request.job_count)
        try:
            yield lanes
        except BaseException:
            self._has_failed.set()
            raise
        finally:
            lanes.drain()

    def _make_folder(self, parent: Path) -> Path:
        folder = parent / str(next(self._numbers))
        parent.mkdir(mode=0o700, exist_ok=True)
        folder.mkdir(mode=0o700)
        return folder

    def _run_jobs(self, processes: Processes, parent: Path, jobs: Sequence[Job]) -> list[Testimony]:
        def run(index: int) -> tuple[int, Testimony]:
            began_s = time.monotonic()
            testimony = processes.run(jobs[index], self._make_folder(parent), self._is_stopped)
            self._recording_s = max(self._recording_s, time.monotonic() - began_s)
            return index, testimony

        waiting = deque(range(len(jobs)))
        results: dict[int, Testimony] = {}
        with self._opening_lanes(processes) as lanes:
            while len(results) < len(jobs):
                while waiting and lanes.has_room():
                    lanes.start(partial(run, waiting.popleft()))
                results.update(result for result, _ in lanes.collect())
                self._listener.show(self._describe(None))
        return [results[index] for index in range(len(jobs))]

    def _plan_trials(self, baseline: Baseline) -> list[PointKind]:
        """Find the points and the trials, and return the kind of each trial."""
        kinds: list[PointKind] = []
        for kind, recordings in zip(self._kinds, baseline.recordings, strict=True):
            surveying = in_background(partial(kind.survey, recordings), "find points")
            while not wait([surveying], _POLL_S).done:
                if self._listener.is_interrupted():
                    return kinds
            survey = self._request.selection.narrow(kind, surveying.result())
            self._points += survey.points
            self._trials += survey.trials
            self._not_swept += survey.not_swept
            self._gaps |= survey.gaps
            kinds += [kind] * len(survey.trials)
        self._not_swept += baseline.not_swept
        self._make_command = partial(self._request.make_command, baseline.has_other_id)
        return kinds

    def _try_all(self, processes: Processes, baseline: Baseline, kinds: list[PointKind]) -> None:
        make_folder = partial(self._make_folder, self._request.folder / "tries")
        grace_s = _LEAST_GRACE_S + _GRACE_IN_RECORDINGS * self._recording_s

        def perform(index: int) -> tuple[int, Try | None, Path]:
            began_s = time.monotonic()
            folder = make_folder()
            bench = _Bench(
                folder, self._is_stopped, processes, baseline.job, make_folder, self._make_command
            )
            result = kinds[index].perform(self._trials[index], bench)
            took_s = time.monotonic() - began_s
            if self._is_stopped():
                result = self._describe_stopped(result)
            return index, result and structs.replace(result, duration_s=took_s), folder

        queue = TrialQueue(self._earlier.order(self._trials, self._points))
        with self._opening_lanes(processes) as lanes:
            sweep = self._describe(_UNFINISHED)
            while lanes.running_count or self._may_begin(queue):
                while self._may_begin(queue) and lanes.has_room():
                    self._grace_until_s = time.monotonic() + grace_s
                    lanes.start(partial(perform, queue.waiting.popleft()))
                for (index, result, folder), is_overloaded in lanes.collect():
                    if result is None:
                        queue.put_off(index)
                        folder.rmdir()
                        continue
                    self._add(index, structs.replace(result, was_overloaded=is_overloaded), folder)
                    if queue.end_try(index, self._trials[index].tries):
                        self._conclude(index)
                        earlier, sweep = sweep, self._describe(_UNFINISHED)
                        self._store(sweep, has_page=len(sweep.findings) > len(earlier.findings))
                queue.resume(is_idle=not lanes.running_count)
                if self._is_hopeless():
                    queue.waiting.clear()
                self._listener.show(sweep)
        for index in queue.list_open():
            self._conclude(index)

    def _describe_stopped(self, result: Try | None) -> Try:
        """Return the result of a try that the sweep has ended, in place of its own."""
        if self._is_abandoned():
            return Try(outcome=Outcome.NOT_TRIED)
        text = "it was hanging when the time was over; raise --splitbrain-sweep-for"
        return Try(outcome=Outcome.UNKNOWN, text=text, output=result.output if result else None)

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

    def _add(self, index: int, result: Try, folder: Path) -> None:
        """Add a try to its trial. Of those that fail alike, only the first keeps its files."""
        trial = self._trials[index]
        earlier = {(it.outcome, it.symptom, it.statement) for it in trial.tries}
        is_first = (result.outcome, result.symptom, result.statement) not in earlier
        if is_first and result.outcome in (Outcome.FAILED, Outcome.UNKNOWN):
            run, output, files = map(self._make_relative, (result.run, result.output, result.files))
        else:
            run = output = files = None
        if run is None and output is None:
            shutil.rmtree(folder, ignore_errors=True)
        if result.outcome is not Outcome.NOT_TRIED:
            tries = [*trial.tries, structs.replace(result, run=run, output=output, files=files)]
            self._trials[index] = structs.replace(trial, tries=tries)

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
