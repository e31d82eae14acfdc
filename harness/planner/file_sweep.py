"""Spends a share of a hunt's time on the sweep of the default test, beside the planner's runs.

The problem: the file operations at which a crash matters often come once, as in a first start, and
a fault that waits for one costs seconds. A sweep records them all in one run, and then starts the
system on the files that a crash at each would leave, in a fraction of a second each.

The method: whenever the sweep is behind its share of the time, it gets the next free cluster. It
records the default test (`default_test.py`), and works through the images (`image_queue.py`).
Recordings take turns: one node and the usual nodes, drawn options and the usual ones, and the
workloads. The store keeps the turn and the names of the judged images, so a later hunt goes on.

A recording and a trial are ordinary runs of the hunt, and their failures are its findings. The
planner learns nothing from them, since their times and faults are not those of its own runs.
"""

from __future__ import annotations

import math
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial

from msgspec import structs

from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Status
from splitbrain.coverage.summary import Tested
from splitbrain.hunt.trial import TrialResult
from splitbrain.planner.default_test import plan_default_test
from splitbrain.planner.fault_kinds import ALL, CRASH, ONLY_NODE, POWER_CUT
from splitbrain.planner.image_queue import ImageQueue, Suspicions
from splitbrain.planner.planner import Planner
from splitbrain.planner.situations import Situation, State
from splitbrain.report.headline import count_text
from splitbrain.sweep.file_points import POWER_CUTS, CrashAtPoint, FileSurvey, survey_files
from splitbrain.sweep.image_plans import find_restore_step

LEAST_LEFT_S = 15.0
"""With less time left, a new recording would end too late for any image."""
EARLY_REPLIES_FIRST = 6
_LEFT_ADVICE = "hunt for longer; with the same --store it goes on from here"


class FileSweep:
    """A `Chooser` that puts the runs of the sweep between those of a planner, one at a time."""

    def __init__(self, planner: Planner, clock: Callable[[], float] = time.monotonic) -> None:
        self._planner = planner
        self._knowledge = planner.knowledge
        self._clock = clock
        self._effects = _list_wanted_effects(planner)
        self._suspicions = Suspicions()
        self._queue: ImageQueue | None = None
        self._untested: dict[str, str] = {}
        self._has_verdict = False

        self._running: Plan | None = None
        self._began_s = 0.0
        self._sweep_s = 0.0
        self._began_s_by_seed: dict[int, float] = {}
        """When each unfinished run of the planner began."""
        self._planner_s = 0.0
        """How long its finished runs took."""

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the next plan. One on an image has the seed of its recording instead."""
        if not self._is_due(math.inf if left_s is None else left_s):
            self._began_s_by_seed[seed] = self._clock()
            return self._planner.choose_plan(seed, left_s)
        self._began_s = self._clock()
        if self._queue is None:
            self._running = plan_default_test(self._planner, seed)
        else:
            self._running = self._queue.plan_next_run()
        return self._running

    def _is_due(self, left_s: float) -> bool:
        # An earlier verdict shows that the system works, and where it keeps its data.
        has_files = self._has_verdict and self._knowledge.experience.observed.has_files
        if not (self._effects and has_files) or self._running is not None:
            return False
        if self._queue is None and left_s < LEAST_LEFT_S:
            return False
        now_s = self._clock()
        planner_s = self._planner_s + sum(now_s - it for it in self._began_s_by_seed.values())
        share = self._planner.hunt.weights.sweep_share
        is_urgent = self._queue is not None and self._queue.is_urgent
        return is_urgent or self._sweep_s < share * (self._sweep_s + planner_s)

    def admit_result(self, result: TrialResult) -> bool:
        """Note that a run has ended, and return whether it counts. A screening never does."""
        if not _is_of_sweep(result.plan):
            began_s = self._began_s_by_seed.pop(result.plan.seed, None)
            self._planner_s += 0.0 if began_s is None else self._clock() - began_s
            self._has_verdict |= result.status is not Status.UNKNOWN
            return self._planner.admit_result(result)
        if result.plan != self._running:  # the hunt has repeated an earlier run
            return True

        took_s = self._clock() - self._began_s
        self._sweep_s += took_s
        self._running = None
        counts = self._take_result(result, took_s)
        if self._queue is not None and self._queue.is_finished:
            self._queue = None
        self._knowledge.save()
        return counts

    def _take_result(self, result: TrialResult, took_s: float) -> bool:
        if self._queue is None:
            is_reduced = self._planner.hunt.is_reduced_to_one_node(result.plan)
            self._knowledge.experience.recordings += 1
            if is_reduced and not self._planner.single_node.record_run(result):
                return False
            # Images would only repeat a failure of the recording itself.
            if result.path and result.has_served and not (result.failures or result.interrupted):
                self._begin_queue(survey_files(result.path), result)
            return True
        if self._queue.suspects:
            self._queue.add_trial(result.status, is_repeated=result.undecided_outage is not None)
            return True
        self._queue.add_screening(result.recoveries, took_s)
        return False

    def _begin_queue(self, survey: FileSurvey, result: TrialResult) -> None:
        plan, experience = result.plan, self._knowledge.experience
        if survey.not_swept:
            self._untested["what the sweep leaves out"] = "; ".join(survey.not_swept)
        if not survey.points:  # another recording would have none either
            self._effects = frozenset()
            return
        if periods := _guess_snapshot_periods(survey, result.played.writes):
            experience.snapshot_periods = periods

        set_up = canonical([plan.workload, plan.node_count, {**plan.options}])
        crashes = [it for it in survey.crashes if _get_effect(it) in self._effects]
        judged = set(experience.swept.get(set_up, ()))
        if all(crash.name in judged for crash in crashes):  # begin the next round
            judged = set()
        experience.swept[set_up] = sorted(judged)
        # Neighbouring images mostly fail together, so a random order meets each defect sooner.
        waiting = Keyed.of(plan.seed, "images").shuffled(
            [it for it in crashes if it.name not in judged]
        )
        self._queue = ImageQueue(
            survey=survey,
            waiting=_put_likeliest_first(waiting),
            suspicions=self._suspicions,
            note_judged=partial(
                self._note_judged, set_up, ALL if plan.node_count > 1 else ONLY_NODE
            ),
        )

    def _note_judged(self, set_up: str, who: str, crash: CrashAtPoint) -> None:
        experience = self._knowledge.experience
        experience.swept[set_up].append(crash.name)
        experience.cover(
            [Situation(_get_effect(crash), who, State.AT_FILE, other=crash.point.text)]
        )

    def learn(self, result: TrialResult, new: int) -> None:
        if not _is_of_sweep(result.plan):
            self._planner.learn(result, new)

    def summarize_tested(self) -> Tested:
        """Return the planner's account, with what the sweep has left out."""
        tested = self._planner.summarize_tested()
        untested = {**tested.untested, **self._untested}
        if self._queue is not None:
            left = len(self._queue.waiting) + len(self._queue.suspects)
            untested[count_text(left, "crash image")] = _LEFT_ADVICE
        elif self._effects and not self._knowledge.experience.swept:
            untested["crash images"] = _LEFT_ADVICE
        return structs.replace(tested, untested=untested)


def _list_wanted_effects(planner: Planner) -> frozenset[str]:
    """Return the effects of the hunt's faults at file operations, if all nodes may have them."""
    usual = planner.hunt.usual
    if usual.cluster.is_attached or usual.plan.upgrade_to is not None:
        return frozenset()
    kinds = planner.knowledge.list_usual_kinds()
    return frozenset(
        kind.effect
        for kind in kinds
        if kind.is_trap and kind.is_built_in and kind.name not in kind.context.aims
    )


def _is_of_sweep(plan: Plan) -> bool:
    return plan.records_files or find_restore_step(plan) is not None


def _put_likeliest_first(crashes: Sequence[CrashAtPoint]) -> deque[CrashAtPoint]:
    """Begin with a few crashes after an early reply. A system that never syncs has only such."""
    first = [crash for crash in crashes if crash.follows_early_reply][:EARLY_REPLIES_FIRST]
    names = {crash.name for crash in first}
    return deque([*first, *(crash for crash in crashes if crash.name not in names)])


def _get_effect(crash: CrashAtPoint) -> str:
    return POWER_CUT if crash.crash in POWER_CUTS else CRASH


def _guess_snapshot_periods(survey: FileSurvey, writes: int) -> list[int]:
    """Return the writes of clients between two calls, for each rename or deletion under load."""
    load_ns = survey.evidence.phase_start_ns("main") or 0
    calls: Counter[tuple[str, str]] = Counter()
    for point in survey.points:
        moment = survey.moments[point.name]
        if moment.point and moment.point.call in ("rename", "delete") and moment.at_ns > load_ns:
            calls[point.source, point.text] += point.count
    return sorted({writes // count for count in calls.values() if count <= writes})
