"""File operations as a kind of point. Each trial starts the system on one crash image.

The test runs once, and is recorded. Each image is then screened on a cluster that is kept. That
takes a fraction of a second, but only suspects. The first suspect of each cause gets an ordinary
run on a new cluster, which decides, and which is stored with its image. A rerun of the test with
the real fault then says whether the failure is more than a model's. These runs take turns, since
there may be only one set of machines.
"""

import shutil
from collections.abc import Sequence
from pathlib import Path

from msgspec import structs

from splitbrain.core.crash_states import Recovery, RestoreImage, Trouble
from splitbrain.core.errors import UsageError
from splitbrain.core.facts import Facts
from splitbrain.engine.report.commands import command_to_repeat, short_path
from splitbrain.engine.store.run_directory import load_run
from splitbrain.engine.store.sweep_file import Outcome, Point, Trial, Try
from splitbrain.search.sweep.causes import Cause, Causes
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.file_points import KIND, CrashAtPoint, FileSurvey, survey_files
from splitbrain.search.sweep.file_reruns import (
    ERRORS,
    NODE_CRASH,
    make_confirmation,
    make_rerun,
    weigh_finding,
)
from splitbrain.search.sweep.image_plans import PATIENCE_S, make_restore_step
from splitbrain.search.sweep.image_probes import ImageTrial, Notes, Recorder, judge_start
from splitbrain.search.sweep.kind import Bench, Probe, Recording, Survey
from splitbrain.search.sweep.screeners import Screeners

STORED_IMAGE = "image"
"""The fault of a trial that repeats a stored run. Its point is the directory of that run."""
_REAL_KILLS = 3
"""How many may try to repeat a finding, which can depend on a race."""
_ONLY_START = "only the start was checked after a crash; pass after_crash to splitbrain.start()"


class Files:
    """The `PointKind`. only_own: whether to spare the roles that run an included system."""

    name = KIND
    slow_faults: Sequence[str] = (*ERRORS, NODE_CRASH)
    faults: Sequence[str] = (*map(str, Crash), STORED_IMAGE, *slow_faults)
    recording_count = 1
    lets_tests_give_up = False

    def __init__(self, *, only_own: bool = False) -> None:
        self._only_own = only_own
        self._survey: FileSurvey
        self._screeners = Screeners()
        self._causes = Causes()
        self._patience_s = PATIENCE_S
        self._notes: Notes
        self._needs_reads = False
        """Whether it is up to the workload's final reads to judge the data."""
        self._put_off: set[str] = set()
        self._waiting: dict[str, tuple[Cause, Try]] = {}
        """The suspects whose cause was yet to get its verdict."""

    def make_recorder(self) -> Probe:
        return Recorder()

    def survey(self, recordings: Sequence[Recording]) -> Survey:
        (recording,) = recordings
        notes: Notes = recording.value or Notes((), None, has_check=False)
        survey = survey_files(recording.run, notes.lines, notes.span_ns, only_own=self._only_own)
        self._survey, self._notes = survey, notes
        trials = [Trial(fault=str(it.crash), point=it.point.name) for it in survey.crashes]
        faults = self.slow_faults if len(survey.recording.records) > 1 else ERRORS
        calls = [point.name for point in survey.points if survey.moments[point.name].point]
        trials += [Trial(fault=fault, point=name) for fault in faults for name in calls]
        not_swept, gaps = [*survey.not_swept], {**survey.gaps}
        has_data = any(survey.has_data_at(it.last_moment.at_ns) for it in survey.crashes)
        self._needs_reads = has_data and Facts(survey.evidence.facts).has_workload
        if notes.has_check or not trials:
            self._needs_reads = False
        elif not self._needs_reads:
            gaps["data"] = _ONLY_START
        elif survey.recording.write is None:
            not_swept.append("writes after a crash, since the workload can repeat none")
        return Survey(survey.points, trials, not_swept, gaps)

    def describe_point(self, fault: str, name: str) -> Point:
        return Point(kind=self.name, name=name, text=name, source="nodes")

    def perform(self, trial: Trial, bench: Bench) -> Try | None:
        if trial.fault == STORED_IMAGE:
            return self._try_image(_read_stored_image(Path(trial.point)), bench)
        if trial.fault in self.slow_faults:
            return self._rerun(trial, bench)
        return self._try_crash(trial, bench)

    def _rerun(self, trial: Trial, bench: Bench) -> Try:
        moment = self._survey.moments.get(trial.point)
        if moment is None or moment.point is None:
            return Try(outcome=Outcome.NOT_REACHED)
        self._screeners.release()
        return bench.run_test(make_rerun(self._survey, self._notes.began_ns, moment, trial.fault))

    def _try_crash(self, trial: Trial, bench: Bench) -> Try | None:
        crash = self._survey.all_crashes.get(trial.name)
        if crash is None:
            return Try(outcome=Outcome.NOT_REACHED)
        if (waiting := self._waiting.pop(trial.name, None)) is not None:
            return self._share_verdict(crash, *waiting, bench)

        if trial.name not in self._put_off and self._causes.should_put_off(crash):
            self._put_off.add(trial.name)
            return None
        cause = self._causes.find_surrounding(crash)
        if cause is not None and len(cause.members) > 1:
            return self._share_verdict(crash, cause, Try(outcome=Outcome.SKIPPED), bench)
        return self._screen(crash, bench)

    def close(self) -> None:
        self._screeners.release()

    def _screen(self, crash: CrashAtPoint, bench: Bench) -> Try | None:
        recovery = self._screeners.screen(self._survey, crash, self._patience_s, bench)
        if not isinstance(recovery, Recovery):
            return structs.replace(recovery, outcome=Outcome.UNKNOWN)
        if (trouble := recovery.trouble) is None:
            self._causes.note_pass(crash)
            return judge_start(recovery, needs_reads=self._has_data(crash))

        cause = self._causes.assign(crash, trouble)
        if cause.members[0] is not crash:
            suspicion = Try(outcome=Outcome.FAILED, text=trouble.text)
            return self._share_verdict(crash, cause, suspicion, bench)
        verdict = Try(outcome=Outcome.UNKNOWN)
        try:
            restore = make_restore_step(self._survey, crash)
            verdict = self._try_image(restore, bench, needs_reads=self._has_data(crash))
            verdict = structs.replace(verdict, cause=crash.name)
            if verdict.outcome is Outcome.FAILED:
                verdict = weigh_finding(verdict, crash, self._confirm(crash, trouble, bench))
        finally:
            if not verdict.is_final:
                self._causes.drop(cause)
                self._causes.note_pass(crash)
                self._patience_s += PATIENCE_S if trouble.is_hang else 0
            cause.verdict.set_result(verdict)
        return verdict

    def _has_data(self, crash: CrashAtPoint) -> bool:
        return self._needs_reads and self._survey.has_data_at(crash.last_moment.at_ns)

    def _confirm(self, crash: CrashAtPoint, trouble: Trouble, bench: Bench) -> list[Try]:
        """Return the results of the real fault."""
        rerun = make_confirmation(self._survey, self._notes.began_ns, crash, trouble)
        results: list[Try] = []
        while rerun and len(results) < (_REAL_KILLS if crash.crash is Crash.KILL else 1):
            other = bench.open_another()
            results.append(other.run_test(rerun))
            shutil.rmtree(other.folder, ignore_errors=True)
            if results[-1].outcome is not Outcome.SURVIVED:
                break
        return results

    def _share_verdict(
        self, crash: CrashAtPoint, cause: Cause, result: Try, bench: Bench
    ) -> Try | None:
        """Return a result that holds only if the cause is real. If it is not, begin again."""
        if not cause.verdict.done():
            self._waiting[crash.name] = cause, result
            return None
        verdict = cause.verdict.result()
        if not verdict.is_final:
            return self._screen(crash, bench)
        if result.outcome is Outcome.SKIPPED:
            return result
        return Try(
            outcome=verdict.outcome,
            symptom=verdict.symptom,
            text=result.text if verdict.outcome is Outcome.FAILED else verdict.text,
            cause=verdict.cause,
            is_certain=True,
            is_final=True,
        )

    def _try_image(self, restore: RestoreImage, bench: Bench, *, needs_reads: bool = False) -> Try:
        self._screeners.release()
        result = bench.run_test(ImageTrial(restore, needs_reads=needs_reads))
        if result.outcome is not Outcome.FAILED:
            return result
        run = short_path(Path(result.run or ""))
        replay = command_to_repeat(run)
        if self._notes.has_check:
            replay = bench.make_command(f"{STORED_IMAGE}@{run}")
        return structs.replace(result, remark=restore.crash, replay=replay)


def _read_stored_image(run: Path) -> RestoreImage:
    """Raises: UsageError if the run has none."""
    plan = load_run(run).plan
    for call in plan.script.calls if plan and plan.script else ():
        if isinstance(call.step, RestoreImage):
            return call.step
    raise UsageError(f"the run {run} has no crash image", advice="name the run of a finding")
