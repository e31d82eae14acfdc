"""Spends a share of a hunt's time on the sweep of the default test, beside the planner's runs.

The problem: the file operations at which a crash matters often come once, as in a first start, and
a fault that waits for one costs seconds. A sweep records them all in one run, and then starts the
system on the files that a crash at each would leave, in a fraction of a second each.

The method: whenever the sweep is behind its share of the time, it gets the next free cluster. It
records the default test (`default_test.py`), and works through the images (`image_queue.py`).
Recordings take turns: one node and the usual nodes, drawn options and the usual ones, and the
workloads. Two are worked on side by side, so that the usual nodes need not wait for the single one.
The store keeps the turn and the names of the judged images, so a later hunt goes on.

A recording and a trial are ordinary runs of the hunt, and their failures are its findings. The
planner learns nothing from them, since their times and faults are not those of its own runs.
"""

import math
import time
from collections import Counter, deque
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from functools import partial

from msgspec import structs

from splitbrain.analysis.coverage.summary import Tested
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Status
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.default_test import plan_default_test
from splitbrain.search.planner.fault_kinds import ALL, CRASH, ONLY_NODE, POWER_CUT
from splitbrain.search.planner.image_queue import ImageQueue, Suspicions
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.situations import Situation, State
from splitbrain.search.sweep.file_points import POWER_CUTS, CrashAtPoint, FileSurvey, survey_files
from splitbrain.util.plurals import count_text

LEAST_LEFT_S = 15.0
"""With less time left, a new recording would end too late for any image."""
REAL_KILL_S = 45.0
"""The time that a real kill needs, beside that for its trial."""
MOST_RECORDINGS = 2
"""How many recordings are made or worked through at a time."""
EARLY_REPLIES_FIRST = 4
_LEFT_ADVICE = "hunt for longer; with the same --store it goes on from here"


@dataclass(frozen=True, slots=True, eq=False)
class _SweepRun:
    """An unfinished run of the sweep."""

    plan: Plan
    began_s: float
    queue: ImageQueue | None
    """Where its images are from; None for a recording."""


class FileSweep:
    """A `Chooser` that puts the runs of the sweep between those of a planner."""

    def __init__(self, planner: Planner, clock: Callable[[], float] = time.monotonic) -> None:
        self._planner = planner
        self._knowledge = planner.knowledge
        self._clock = clock
        self._effects = _list_wanted_effects(planner)
        self._suspicions = Suspicions()
        self._queues: list[ImageQueue] = []
        """The unfinished ones of which no run is under way."""
        self._untested: dict[str, str] = {}
        self._has_verdict = False

        self._running: list[_SweepRun] = []
        self._sweep_s = 0.0
        self._end_s = math.inf
        self._began_s_by_seed: dict[int, float] = {}
        """When each unfinished run of the planner began."""
        self._planner_s = 0.0
        """How long its finished runs took."""

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the next plan. One on an image has the seed of its recording instead."""
        self._end_s = math.inf if left_s is None else self._clock() + left_s
        if not self._is_due(math.inf if left_s is None else left_s):
            self._began_s_by_seed[seed] = self._clock()
            return self._planner.choose_plan(seed, left_s)
        if self._queues:
            queue = max(self._queues, key=lambda it: it.is_urgent)
            self._queues.remove(queue)
            run = _SweepRun(queue.plan_next_run(), self._clock(), queue)
        else:
            run = _SweepRun(plan_default_test(self._planner, seed), self._clock(), None)
            self._knowledge.experience.recordings += 1
        self._running.append(run)
        return run.plan

    def _is_due(self, left_s: float) -> bool:
        # An earlier verdict shows that the system works, and where it keeps its data.
        has_files = self._has_verdict and self._knowledge.experience.observed.has_files
        can_record = len(self._running) < MOST_RECORDINGS and left_s >= LEAST_LEFT_S
        if not (self._effects and has_files and (self._queues or can_record)):
            return False
        if any(queue.is_urgent for queue in self._queues):
            return True
        now_s = self._clock()
        planner_s = self._planner_s + sum(now_s - it for it in self._began_s_by_seed.values())
        sweep_s = self._sweep_s + sum(now_s - run.began_s for run in self._running)
        return sweep_s < self._planner.hunt.weights.sweep_share * (sweep_s + planner_s)

    def admit_result(self, result: TrialResult) -> bool:
        """Note that a run has ended, and return whether it counts. A screening never does."""
        if not result.plan.is_of_file_sweep:
            began_s = self._began_s_by_seed.pop(result.plan.seed, None)
            self._planner_s += 0.0 if began_s is None else self._clock() - began_s
            self._has_verdict |= result.status is not Status.UNKNOWN
            return self._planner.admit_result(result)
        run = next((run for run in self._running if run.plan == result.plan), None)
        if run is None:  # the hunt has repeated an earlier run
            return True

        took_s = self._clock() - run.began_s
        self._sweep_s += took_s
        self._running.remove(run)
        if run.queue is None:
            counts = self._take_recording(result)
        else:
            counts = self._take_images(run.queue, result, took_s)
        self._knowledge.save()
        return counts

    def _take_recording(self, result: TrialResult) -> bool:
        is_reduced = self._planner.hunt.is_reduced_to_one_node(result.plan)
        if is_reduced and not self._planner.single_node.record_run(result):
            return False
        # Images would only repeat a failure of the recording itself.
        if result.path and result.has_served and not (result.failures or result.interrupted):
            self._begin_queue(survey_files(result.path), result)
        return True

    def _take_images(self, queue: ImageQueue, result: TrialResult, took_s: float) -> bool:
        counts = False
        if queue.suspects:
            has_time = self._clock() + REAL_KILL_S + 2 * took_s < self._end_s
            counts = queue.add_trial(result, has_time=has_time)
        else:
            queue.add_screening(result.recoveries, took_s)
        if not queue.is_finished:
            self._queues.append(queue)
        return counts

    def _begin_queue(self, survey: FileSurvey, result: TrialResult) -> None:
        plan, experience = result.plan, self._knowledge.experience
        left_out = [*survey.gaps.values(), *survey.not_swept]
        if lacking := next(filter(None, (it.lacks for it in survey.crashes)), None):
            left_out.append(f"all file operations after the sync of {lacking}")
        if left_out:
            self._untested["what the sweep leaves out"] = "; ".join(left_out)
        if not survey.points or survey.crashes[0].lacks:  # another recording would be the same
            self._effects = frozenset()
            return
        if periods := _guess_snapshot_periods(survey, result.played.writes):
            experience.snapshot_periods = periods

        set_up = _describe_set_up(plan)
        crashes = [it for it in survey.crashes if _get_effect(it) in self._effects and not it.lacks]
        judged = set(experience.swept.get(set_up, ()))
        if all(crash.name in judged for crash in crashes):  # begin the next round
            judged = set()
        experience.swept[set_up] = sorted(judged)
        alike = [it for it in self._list_queues() if _describe_set_up(it.survey.plan) == set_up]
        taken = judged.union(crash.name for queue in alike for crash in queue.waiting)
        waiting = Keyed.of(plan.seed, "images").shuffled(
            [it for it in crashes if it.name not in taken]
        )
        queue = ImageQueue(
            survey=survey,
            waiting=_put_likeliest_first(waiting),
            suspicions=self._suspicions,
            note_judged=partial(
                self._note_judged, set_up, ALL if plan.node_count > 1 else ONLY_NODE
            ),
        )
        if not queue.is_finished:
            self._queues.append(queue)

    def _list_queues(self) -> list[ImageQueue]:
        return [*self._queues, *(run.queue for run in self._running if run.queue)]

    def _note_judged(self, set_up: str, who: str, crash: CrashAtPoint) -> None:
        experience = self._knowledge.experience
        experience.swept[set_up].append(crash.name)
        experience.cover(
            [Situation(_get_effect(crash), who, State.AT_FILE, other=crash.point.text)]
        )

    def learn(self, result: TrialResult, new: int) -> None:
        if not result.plan.is_of_file_sweep:
            self._planner.learn(result, new)

    def list_doubts(self) -> Sequence[str]:
        return [*self._suspicions.doubts.values()]

    def summarize_tested(self) -> Tested:
        """Return the planner's account, with what the sweep has left out."""
        tested = self._planner.summarize_tested()
        untested = {**tested.untested, **self._untested}
        if left := sum(len(it.waiting) + len(it.suspects) for it in self._list_queues()):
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


def _describe_set_up(plan: Plan) -> str:
    """Return a text that is equal for recordings whose images are alike."""
    return canonical([plan.workload, plan.node_count, {**plan.options}])


def _put_likeliest_first(crashes: Sequence[CrashAtPoint]) -> deque[CrashAtPoint]:
    """Return crashes in the order in which each defect shows soonest.

    A few after an early reply come first; a system that never syncs has only such. Then the sorts
    of crash take turns, and each begins with calls that differ, since alike ones fail together.
    """
    early = [crash for crash in crashes if crash.follows_early_reply]
    first = sorted(early, key=lambda it: it.crash not in POWER_CUTS)[:EARLY_REPLIES_FIRST]
    names = {crash.name for crash in first}
    others = [crash for crash in crashes if crash.name not in names]
    by_call = _take_turns(others, lambda it: (it.crash, it.point.text))
    return deque([*first, *_take_turns(by_call, lambda it: it.crash)])


def _take_turns(
    crashes: Sequence[CrashAtPoint], find_group: Callable[[CrashAtPoint], Hashable]
) -> list[CrashAtPoint]:
    """Return the first crash of each group, then the second of each, and so on."""
    counts: Counter[Hashable] = Counter()
    turns = {}
    for crash in crashes:
        turns[crash.name] = counts[find_group(crash)]
        counts[find_group(crash)] += 1
    return sorted(crashes, key=lambda crash: turns[crash.name])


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
