"""Plans of earlier releases keep their faults and operations, and run by today's rules."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.analysis.recovery.legacy import keeps_stored_verdict
from splitbrain.cli.main import run_command
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Schedule
from splitbrain.core.run import Plan
from splitbrain.engine.store.run_directory import load_run, plan_from_value, plan_to_value
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.replay import load_replay

HERE = Path(__file__).parent
OLDEST = HERE / "e8085e7" / "runs" / "valid"
LAST_WITH_SWITCHES = HERE / "02da5367" / "runs" / "valid"
PLAN = Plan(system="raft", workload="register", cluster="sim")


def test_a_plan_in_python_gets_the_load_of_the_command():
    made = make_plan(PlanOptions(cluster="sim", nemeses=(), seed=0))
    assert replace(PLAN, rate_hz=made.rate_hz) == made


@pytest.mark.parametrize(
    "switches",
    [
        {"load_edition": 6, "contended": True},
        {"load_edition": 3, "package_edition": 1, "awaits_recovery": False, "retries": False},
        {"doubts_small_samples": True},
    ],
)
def test_the_switches_of_a_written_test_are_dropped(switches):
    written = Plan(system="raft", workload="register", cluster="sim", **switches)
    assert plan_to_value(written) == plan_to_value(PLAN)
    assert plan_to_value(written).keys() & switches.keys() <= {"contended"}


@pytest.mark.parametrize(("run", "has_first_load"), [(OLDEST, True), (LAST_WITH_SWITCHES, False)])
def test_a_stored_plan_keeps_its_sort_of_operations_and_gets_retries(run, has_first_load):
    plan = load_run(run).plan
    assert (plan.integer_values, plan.contended) == (has_first_load, not has_first_load)
    assert plan_from_value(plan_to_value(plan)) == plan
    assert Facts(prepare(plan).experiment.facts).samples_load


@pytest.mark.thorough
def test_a_replay_has_the_stored_faults_and_says_whose_rules_apply(tmp_path, capsys):
    run = Path(shutil.copytree(OLDEST, tmp_path / "old"))
    # As if that release had drawn only this fault from the seed.
    schedule = Schedule(load_run(run).schedule.faults[:1])
    (run / "schedule.json").write_text(json.dumps(schedule.to_value()))
    store = ["--store", str(tmp_path / "store")]

    assert run_command(["run", "--replay", str(run), *store]) == 0
    assert "today's load and rules; to repeat it exactly, install 0.1.0" in capsys.readouterr().err
    again = (tmp_path / "store" / "latest").resolve()
    assert load_run(again).schedule == schedule
    assert load_replay(again).other_version is None


def test_another_seed_or_a_drawing_of_today_gives_faults_from_the_seed():
    old, recent = load_replay(OLDEST), load_replay(LAST_WITH_SWITCHES)
    assert old.keep_faults(old.plan).schedule == load_run(OLDEST).schedule
    assert old.keep_faults(replace(old.plan, seed=99)).schedule is None
    assert recent.keep_faults(recent.plan).schedule is None
    assert prepare(recent.plan).experiment.schedule == load_run(LAST_WITH_SWITCHES).schedule


@pytest.mark.parametrize(("run", "is_kept"), [(OLDEST, True), (LAST_WITH_SWITCHES, False)])
def test_only_a_run_without_retries_keeps_its_verdict_of_stats(run, is_kept):
    stored = load_run(run)
    assert keeps_stored_verdict(stored.switches, stored.evidence, "stats") is is_kept
