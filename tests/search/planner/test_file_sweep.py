"""Test how a hunt shares its time with the sweep of its default test; no hosts are started."""

import json
from dataclasses import replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.analysis.coverage.summary import Group
from splitbrain.core.crash_states import Layout, Recovery, RestoreImage, Trouble
from splitbrain.core.evidence import Evidence
from splitbrain.core.observed import Observed
from splitbrain.core.scenario import Played
from splitbrain.core.script import Call, Script, SourceLine
from splitbrain.core.verdict import Failure, Status
from splitbrain.engine.store.sweep_file import Point
from splitbrain.engine.verdicts.undecided import UndecidedOutage
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.doubts import OpenOutages
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner import file_sweep, image_queue
from splitbrain.search.planner.experience import locate_experience_file
from splitbrain.search.planner.file_sweep import FileSweep
from splitbrain.search.planner.planner import Planner
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.image_plans import REAL_KILL, is_screening

POINTS = [Point(kind="files", name=f"p{n}", text="rename log", source="n1") for n in range(10)]
CRASHES = [
    SimpleNamespace(
        crash=crash,
        point=point,
        name=f"{crash}@{point.name}",
        follows_early_reply=point is POINTS[7],
        lacks=None,
    )
    for crash in (Crash.KILL, Crash.DATA_LOST)
    for point in POINTS
]
LOST = Failure("set", "lost-element")
LOSS = Trouble(symptom="lost-element", text="", signature="lost-element")


@cache
def planned(nemeses=("kill", "admin", "file-crash", "file-power"), **given):
    options = PlanOptions(cluster="embedded", system="redis", seed=0, nemeses=nemeses, **given)
    return make_base_plans(options, ("register", "set"))


def plan_images(survey, crashes, patience_s):
    steps = [
        RestoreImage(
            crash=it.name, is_power_cut=False, images={}, layout=Layout(), patience_s=patience_s
        )
        for it in crashes
    ]
    calls = tuple(Call(step, SourceLine("sweep", 1, "")) for step in steps)
    return replace(survey.plan, records_files=False, script=Script(test="", calls=calls))


class Hunting:
    """A hunt with one cluster. A run takes 10 s, and an image of a screening 1 s."""

    def __init__(self, store, monkeypatch, plans=None, points=POINTS):
        self.now_s = self.sweep_s = 0.0
        self.recordings, self.screened, self.trials, self.counted = [], [], [], []
        self.suspected, self.failing = (), ()
        self.recording_failures = ()
        self.left_s, self.real_kills, self.real_result = None, 0, {}
        self.planner = Planner(plans or planned(node_count=1), store)
        self.sweep = FileSweep(self.planner, lambda: self.now_s)
        moment = SimpleNamespace(point=SimpleNamespace(call="rename"), at_ns=1)

        def survey(_path):
            return SimpleNamespace(
                plan=self.recordings[-1],
                points=points,
                moments={point.name: moment for point in points},
                crashes=CRASHES,
                evidence=Evidence(),
                gaps={},
                not_swept=["writes through mmap"],
            )

        monkeypatch.setattr(file_sweep, "survey_files", survey)
        monkeypatch.setattr(image_queue, "plan_screening", plan_images)
        monkeypatch.setattr(image_queue, "plan_trial", lambda it, one: plan_images(it, [one], None))
        monkeypatch.setattr(
            image_queue, "plan_real_kill", lambda it, _: replace(it.plan, test=REAL_KILL)
        )

    def run(self, count):
        for seed in range(count):
            result, took_s = self.perform(self.sweep.choose_plan(seed, self.left_s))
            self.now_s += took_s
            self.sweep_s += took_s * bool(result.plan.script or result.plan.records_files)
            if self.sweep.admit_result(result):
                self.counted.append(result)
                self.sweep.learn(result, 0)
        return self

    def perform(self, plan):
        result = TrialResult(
            plan=plan,
            status=Status.VALID,
            has_served=True,
            path=Path("run"),
            played=Played(writes=1000),
            observed=Observed(declared=("redis",)),
        )
        if plan.test == REAL_KILL:
            self.real_kills += 1
            return replace(result, **self.real_result), 10
        if plan.records_files:
            self.recordings.append(plan)
            return replace(result, failures=self.recording_failures), 10
        if plan.script is None:
            return result, 10
        names = [call.step.crash for call in plan.script.calls]
        if not is_screening(plan):
            self.trials += names
            failed = replace(result, status=Status.INVALID, failures=(LOST,))
            return failed if names[0] in self.failing else result, 10
        self.screened += names
        recoveries = [Recovery(trouble=LOSS if it in self.suspected else None) for it in names]
        return TrialResult(plan=plan, status=Status.UNKNOWN, recoveries=recoveries), len(names)


@pytest.fixture
def hunt(tmp_path, monkeypatch):
    return lambda *given, **named: Hunting(tmp_path, monkeypatch, *given, **named)


@pytest.mark.thorough
def test_the_sweep_gets_its_share_and_screenings_are_no_runs(hunt):
    done = hunt().run(24)
    assert done.sweep_s / done.now_s == pytest.approx(0.3, abs=0.05)
    assert sorted(done.screened[:20]) == sorted(crash.name for crash in CRASHES)
    assert done.screened[:2] == ["data-lost@p7", "kill@p7"]
    assert {result.status for result in done.counted} == {Status.VALID}
    assert done.planner.experience.snapshot_periods == [100]


def test_a_later_hunt_goes_on_where_the_first_has_stopped(hunt, tmp_path):
    first = hunt().run(3)
    assert "14 crash images" in first.sweep.summarize_tested().untested
    later = hunt().run(10)
    assert sorted(first.screened + later.screened[:14]) == sorted(it.name for it in CRASHES)
    cells = [
        it for it in later.sweep.summarize_tested().situations if it.group is Group.CRASH_POINT
    ]
    assert {(it.effect, it.state, it.count) for it in cells} == {
        ("crash", "at rename log", 10),
        ("power cut", "at rename log", 10),
    }


def test_one_trial_confirms_all_suspects_alike_but_a_power_cut_hides_no_kill(hunt):
    hunting = hunt()
    hunting.suspected = hunting.failing = [it.name for it in CRASHES]
    hunting.run(20)
    assert sorted(it.partition("@")[0] for it in {*hunting.trials}) == ["data-lost", "kill"]
    assert [result.status for result in hunting.counted].count(Status.INVALID) == 2


STRUCK = {"reaches": [SimpleNamespace(id=REAL_KILL)]}


@pytest.mark.parametrize(
    ("real_result", "left_s", "real_kills", "is_finding"),
    [
        (STRUCK, None, 2, False),
        ({}, None, 1, True),
        ({**STRUCK, "status": Status.UNKNOWN}, None, 1, True),
        ({**STRUCK, "status": Status.INVALID, "failures": (LOST,)}, None, 1, True),
        (STRUCK, 30, 0, True),
    ],
    ids=["passes", "misses", "is unknown", "fails", "has no time"],
)
def test_a_failed_kill_is_no_finding_and_no_pass_if_the_real_one_passes(
    hunt, real_result, left_s, real_kills, is_finding
):
    hunting = hunt(planned(("kill", "file-crash"), node_count=1))
    hunting.suspected = hunting.failing = [it.name for it in CRASHES]
    hunting.real_result, hunting.left_s = real_result, left_s
    hunting.run(10)
    assert hunting.real_kills == real_kills
    assert sum(bool(result.failures) for result in hunting.counted) == is_finding
    doubts = ["a real kill there did not" in it for it in hunting.sweep.list_doubts()]
    assert doubts == ([] if is_finding else [True])


def test_other_crashes_that_fail_like_a_refuted_kill_accuse_nobody(hunt):
    hunting = hunt()
    hunting.suspected = hunting.failing = [it.name for it in CRASHES]
    hunting.real_result = STRUCK
    hunting.run(12)
    assert [name.partition("@")[0] for name in hunting.trials] == ["kill"]
    assert not any(result.failures for result in hunting.counted)


def test_a_hunt_that_ends_before_the_real_kill_does_not_pass(hunt):
    hunting = hunt(planned(("kill", "file-crash"), node_count=1))
    hunting.suspected = hunting.failing = [it.name for it in CRASHES]
    hunting.run(4)
    assert (len(hunting.trials), hunting.real_kills) == (1, 0)
    assert "no time was left" in hunting.sweep.list_doubts()[0]


def test_a_suspicion_that_trials_refute_is_dropped_and_covers_nothing_else(hunt):
    hunting = hunt(planned(("kill", "file-crash"), node_count=1))
    hunting.suspected = [it.name for it in CRASHES]
    hunting.run(20)
    assert len(hunting.trials) == image_queue.MOST_TRIALS
    assert {name.partition("@")[0] for name in hunting.screened} == {"kill"}
    assert sum(count for _, count in hunting.planner.experience.covered) == len(hunting.trials)


@pytest.mark.thorough
def test_recordings_vary_and_have_every_event_of_the_default_test(hunt):
    hunting = hunt(planned())
    hunting.recording_failures = (Failure("set", "lost-element"),)
    plans = hunting.run(18).recordings[:4]
    assert not hunting.screened
    assert [(plan.node_count, dict(plan.options)) for plan in plans] == [
        *((nodes, {"waitaof": True}) for nodes in (1, 3)),
        *((nodes, {}) for nodes in (1, 3)),
    ]
    events = [it.situation.removeprefix("default test: ") for it in plans[1].scenarios]
    assert events == ["rewrite-log", "snapshot", "a follower catches up", "failover", "restart"]
    assert plans[1].observes, "or a system that reports no leader has no follower"


def test_one_node_and_the_usual_nodes_are_recorded_side_by_side_but_no_more(hunt):
    sweep = hunt(planned()).run(1).sweep
    plans = [sweep.choose_plan(seed) for seed in range(1, 5)]
    assert [plan.node_count for plan in plans if plan.records_files] == [1, 3]


def test_two_recordings_alike_do_not_queue_the_same_images(hunt):
    hunting = hunt().run(1)
    plans = [hunting.sweep.choose_plan(seed) for seed in (1, 2)]
    for plan in plans:
        hunting.sweep.admit_result(hunting.perform(plan)[0])
    assert len(hunting.recordings) == 2
    assert "20 crash images" in hunting.sweep.summarize_tested().untested


def test_the_first_screening_has_each_sort_of_crash_and_of_call(hunt, monkeypatch):
    rare_call = Point(kind="files", name="rare", text="delete log", source="n1")
    crashes = [
        SimpleNamespace(
            crash=crash,
            point=point,
            name=f"{crash}@{point.name}",
            follows_early_reply=False,
            lacks=None,
        )
        for crash, point in (
            *((Crash.KILL, point) for point in (*POINTS, rare_call)),
            *((Crash.DATA_LOST, point) for point in POINTS),
            (Crash.TORN_WRITE, POINTS[0]),
        )
    ]
    monkeypatch.setitem(globals(), "CRASHES", crashes)
    assert {"kill@rare", "torn-write@p0"} <= {*hunt().run(3).screened}


def test_no_sweep_without_a_fault_at_file_operations(hunt):
    assert not hunt(planned(("kill",), node_count=1)).run(4).recordings


def test_a_system_without_points_is_recorded_once_and_the_report_says_why(hunt):
    done = hunt(points=[]).run(10)
    assert len(done.recordings) == 1
    assert "writes through mmap" in done.sweep.summarize_tested().untested.values()


def test_a_table_with_the_crash_points_of_release_0_10_opens(hunt, tmp_path):
    point = {"effect": "crash", "who": "any", "state": "at-file", "other": "write log"}
    operation = {"daemon": "redis", "call": "write", "files": "log", "count": 9}
    observed = {"file_operations": [operation], "untrappable": {}, "declared": ["redis"]}
    file = locate_experience_file(tmp_path, planned(node_count=1)[0])
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"covered": [[point, 4]], "observed": observed, "writes": 99}))
    cells = hunt().sweep.summarize_tested().situations
    assert [(it.state, it.count) for it in cells if it.count] == [("at write log", 4)]


def test_another_image_of_the_same_seed_does_not_close_an_open_outage():
    survey = SimpleNamespace(plan=planned(node_count=1)[0])
    first, other = (plan_images(survey, [crash], None) for crash in CRASHES[:2])
    outages = OpenOutages()
    late = UndecidedOutage("it was late", is_over=True)
    outages.record_run(TrialResult(plan=first, status=Status.UNKNOWN, undecided_outage=late))
    outages.record_run(TrialResult(plan=other, status=Status.VALID))
    assert len([*outages.describe(())]) == 1
    outages.record_run(TrialResult(plan=first, status=Status.VALID))
    assert not [*outages.describe(())]
