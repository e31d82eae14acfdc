"""A schedule that the user wrote must happen as written; a stored one repeats as it ran."""

import json

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, Condition, Schedule, When
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.verdict import Status
from splitbrain.engine.store.run_directory import plan_from_value, plan_to_value
from splitbrain.formats.checking.check import show_path
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.shrinking.plan_edits import with_faults
from splitbrain.system_under_test.schedules import fault, schedule

FIRST = fault("first", "stop", 0.5, 1.0, ["n1"])
ROLLING = schedule(FIRST, fault("second", "stop", After("first", healed=True), 0.2, ["n2"]))


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "schedule.json"
    path.write_text(json.dumps(ROLLING.to_value()))
    return path


def test_healed_waits_for_the_daemons_and_so_does_a_replay(file):
    for source in (ROLLING, file):
        plan = make_plan(PlanOptions(cluster="sim", schedule=source))
        assert plan.schedule.faults[1].start == After("first", healed=True, ready=True)
        assert plan.schedule_is_written
        assert plan_from_value(json.loads(json.dumps(plan_to_value(plan)))) == plan


def test_the_schedule_of_a_stored_run_is_taken_as_it_is(file):
    (file.parent / "journal").touch()
    for source in (file.parent, file):
        plan = make_plan(PlanOptions(cluster="sim", schedule=source))
        assert plan.schedule == ROLLING
        assert not plan.schedule_is_written


def test_a_schedule_can_hit_a_system_that_is_starting():
    hasty = schedule(FIRST, fault("second", "kill", After("first", healed=True, ready=False)))
    assert make_plan(PlanOptions(cluster="sim", schedule=hasty)).schedule == hasty


def test_a_shrunk_schedule_is_no_longer_the_written_one():
    plan = make_plan(PlanOptions(cluster="sim", schedule=ROLLING))
    assert not with_faults(plan, [FIRST]).schedule_is_written


@pytest.mark.parametrize(
    ("ready", "message"), [(True, 'needs "healed": true'), ("yes", "must be true or false, not")]
)
def test_a_wrong_use_of_ready_is_refused(ready, message):
    faults = [{"id": "b", "kind": "kill", "start": {"after": "a", "ready": ready}}]
    with pytest.raises(UsageError, match=message):
        Schedule.from_value({"version": 1, "faults": faults})


@pytest.mark.thorough
@pytest.mark.parametrize(("within_s", "rule"), [(1, "missed-schedule"), (9, "unfinished-schedule")])
def test_a_third_of_a_rolling_restart_is_unknown(tmp_path, within_s, rule):
    faults = schedule(
        FIRST,
        fault("second", "stop", When(Condition("log", "never logged"), within_s), 0.2, ["n2"]),
        fault("third", "stop", After("second", healed=True), 0.2, ["n3"]),
    )
    runner = Runner(cluster="sim", store=tmp_path, seed=1)
    run = runner.run(schedule=faults, nodes=3, time_limit=2, rate=100)
    assert run.status is Status.UNKNOWN
    assert [record.rule for record in run.verdicts["faults"].rules] == [rule]
    assert show_path(run.result.path).status is Status.UNKNOWN
    assert runner.run(schedule=run.result.path, nodes=3, time_limit=2, rate=100).valid


@pytest.mark.thorough
def test_healed_waits_for_a_simulated_daemon_to_start(tmp_path):
    faults = schedule(FIRST, fault("again", "kill", After("first", healed=True), 0.2, ["n1"]))
    runner = Runner(cluster="sim", store=tmp_path, seed=1)
    run = runner.run(schedule=faults, nodes=3, time_limit=3, rate=50)
    first, again = fault_lives(run.result.evidence.faults)
    assert again.took_hold
    assert again.begun_ns - first.healed_ns > 1_000_000
