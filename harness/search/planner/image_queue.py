"""Decides which crash images of one recording a hunt tries next.

A *screening* tries many images in one run, and can only suspect. A *trial* is an ordinary run of
one image, and can be a finding. One defect spoils many images, and a trial may wait for a whole
recovery bound. So only the first suspect with each *signature* gets one, and a few more if that
passes, as it does when the screening has met a slow machine.

If the trial of a kill fails, and there is time, it does not count yet. The recorded test first gets
real kills at that point. If they pass, the hunt is unknown. Otherwise the trial is run again.
"""

from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from splitbrain.core.crash_states import Recovery
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.file_points import POWER_CUTS, CrashAtPoint, FileSurvey
from splitbrain.search.sweep.image_plans import (
    PATIENCE_S,
    REAL_KILL,
    plan_real_kill,
    plan_screening,
    plan_trial,
)

FIRST_BATCH = 6
"""How many images the first screening has, before their cost is known."""
SCREENING_S = 8.0
"""How long a later screening should take. Its suspects are known only when it ends."""
RECORDING_SHARE_S = 40.0
"""After screening for this long, the hunt turns to other nodes, options and workloads."""
MOST_TRIALS = 3
"""How many suspects with one signature get a trial in one hunt."""
REAL_KILLS = 2
"""How many must pass to refute a trial."""


@dataclass(slots=True)
class Suspicions:
    """What the trials of a hunt have made of each signature."""

    trials: Counter[str] = field(default_factory=Counter)
    confirmed: set[str] = field(default_factory=set)
    refuted: set[str] = field(default_factory=set)
    """What real kills have not repeated. No sort of crash gets a trial for it any more."""
    doubts: dict[str, str] = field(default_factory=dict)
    """By signature, a failed trial that does not count, and why."""
    patience_s: float = PATIENCE_S
    """That of screenings. It grows with each suspect that passes its trial."""


@dataclass(kw_only=True, eq=False)
class ImageQueue:
    """The images of one recording. Only one of its runs may be under way at a time."""

    survey: FileSurvey
    waiting: deque[CrashAtPoint]
    suspicions: Suspicions
    note_judged: Callable[[CrashAtPoint], None]
    """Is called with each image that has passed, or whose failure is a finding."""
    suspects: deque[tuple[str, CrashAtPoint]] = field(default_factory=deque)
    """The images that wait for a trial, each with its signature."""
    _held: TrialResult | None = None
    """The failed trial of the first suspect, while it does not count."""
    _kills_left: int = 0
    _batch: Sequence[CrashAtPoint] = ()
    _screened_count: int = 0
    _screened_s: float = 0.0

    @property
    def is_finished(self) -> bool:
        return not self.suspects and (not self.waiting or self._screened_s > RECORDING_SHARE_S)

    @property
    def is_urgent(self) -> bool:
        """Whether time that was already spent pays off only with the next run."""
        return bool(self.suspects) or not self._batch

    def plan_next_run(self) -> Plan:
        if self.suspects:
            return (plan_real_kill if self._kills_left else plan_trial)(
                self.survey, self.suspects[0][1]
            )
        size = FIRST_BATCH
        if self._screened_s:
            size = max(1, round(SCREENING_S * self._screened_count / self._screened_s))
        self._batch = [self.waiting.popleft() for _ in range(min(size, len(self.waiting)))]
        return plan_screening(self.survey, self._batch, self.suspicions.patience_s)

    def add_screening(self, recoveries: Sequence[Recovery], took_s: float) -> None:
        """Take the outcomes of a screening. One that has ended early has fewer than images."""
        self._screened_count += len(recoveries)
        self._screened_s += took_s
        for crash, recovery in zip(self._batch, recoveries, strict=False):
            if recovery.trouble is None:
                self.note_judged(crash)
            else:
                # A loss after a power cut may be known, and must not hide one after a kill.
                cause = "power cut" if crash.crash in POWER_CUTS else "kill"
                # The trial of a hang takes longest, and can wait.
                add = self.suspects.append if recovery.trouble.is_hang else self.suspects.appendleft
                add((f"{cause}: {recovery.trouble.signature}", crash))
        # Only a kill can be tried for real, which shows whether the images are to blame.
        by_kill = {_get_trouble(it) for it, crash in self.suspects if crash.crash is Crash.KILL}
        self.suspects = deque(
            sorted(
                self.suspects,
                key=lambda it: it[1].crash is not Crash.KILL and _get_trouble(it[0]) in by_kill,
            )
        )
        self._drop_decided_suspects()

    def add_trial(self, result: TrialResult, *, has_time: bool) -> bool:
        """Take the result of a trial or of a real kill, and return whether it counts."""
        _, crash = self.suspects[0]
        if self._held is not None and self._kills_left:
            self._add_real_kill(result, self._held, has_time=has_time)
            return False
        is_first = self._held is None
        if result.status is Status.INVALID and crash.crash is Crash.KILL and has_time and is_first:
            self._held, self._kills_left = result, REAL_KILLS
            self._doubt(result, "no time was left to repeat it")
            return False
        if self._held is not None and result.status is not Status.INVALID:
            self._doubt(self._held, "it did not come again")
        self._end_suspicion(result.status, is_repeated=result.undecided_outage is not None)
        return True

    def _add_real_kill(self, result: TrialResult, held: TrialResult, *, has_time: bool) -> None:
        has_passed = result.status is Status.VALID and REAL_KILL in {it.id for it in result.reaches}
        self._kills_left = self._kills_left - 1 if has_passed else 0
        if has_passed and not (self._kills_left and has_time):
            self._doubt(held, "a real kill there did not repeat it")
            self.suspicions.refuted.add(_get_trouble(self.suspects[0][0]))
            self._end_suspicion(Status.UNKNOWN)

    def _doubt(self, trial: TrialResult, why: str) -> None:
        failures = ", ".join(it.anomaly for it in trial.failures)
        text = f"a crash image ends with {failures}, but {why}; see {trial.path}"
        self.suspicions.doubts[self.suspects[0][0]] = text

    def _end_suspicion(self, status: Status, *, is_repeated: bool = False) -> None:
        """is_repeated: whether the hunt repeats the trial to get a verdict."""
        signature, crash = self.suspects.popleft()
        self._held, self._kills_left = None, 0
        self.suspicions.trials[signature] += MOST_TRIALS if is_repeated else 1
        if status is Status.INVALID:
            self.suspicions.confirmed.add(signature)
            self.suspicions.doubts.pop(signature, None)
        elif status is Status.VALID:
            self.suspicions.patience_s += PATIENCE_S
        if status is not Status.UNKNOWN:
            self.note_judged(crash)
        self._drop_decided_suspects()

    def _drop_decided_suspects(self) -> None:
        undecided: deque[tuple[str, CrashAtPoint]] = deque()
        for signature, crash in self.suspects:
            is_refuted = _get_trouble(signature) in self.suspicions.refuted
            if signature in self.suspicions.confirmed:
                self.note_judged(crash)
            elif self.suspicions.trials[signature] < MOST_TRIALS and not is_refuted:
                undecided.append((signature, crash))
        self.suspects = undecided


def _get_trouble(signature: str) -> str:
    """Return a signature without its sort of crash."""
    return signature.partition(": ")[2]
