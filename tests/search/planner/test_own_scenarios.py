"""Hunts play the scenarios of a user's system, and keep the rate of a user's workload."""

from pathlib import Path

import pytest

import splitbrain
from splitbrain.core.errors import UsageError
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.planner import Planner

TEMPLATE = Path(splitbrain.__file__).parent / "cli/templates/system.py"
PLUGINS = """
import splitbrain
from splitbrain.core.scenario import *

class Mine(Example):
    def hunt_scenarios(self, rng, context):
        return [Scenario("mine", ({steps},))]

class Slow(splitbrain.Workload):
    rate_hz = 30
    vocabulary = splitbrain.core.operation.REGISTER

    async def process(self, process):
        await process.invoke("read", 1)

    def checkers(self, load):
        return [splitbrain.Linearizable()]
"""
STEPS = 'Inject("kill-1", "kill", "one"), Inject("b", "pause", {"others": "kill-1"}), Heal("b")'


def planner_with(tmp_path, steps=STEPS, nemeses=("kill", "pause"), workload=None, **given):
    file = tmp_path / "mine.py"
    file.write_text(TEMPLATE.read_text() + PLUGINS.format(steps=steps))
    options = PlanOptions(
        cluster="embedded", system=f"{file}:Mine", seed=0, nemeses=nemeses, **given
    )
    plans = make_base_plans(options, (f"{file}:{workload}" if workload else "register",))
    return Planner(plans, tmp_path, given)


def test_the_first_run_begins_with_the_users_scenario(tmp_path):
    planner = planner_with(tmp_path)
    scenarios = planner.choose_plan(0).scenarios
    kill, pause, heal = scenarios[0].steps
    assert (pause.target, heal.fault) == ({"others": kill.id}, pause.id)
    ids = [step.id for scenario in scenarios for step in scenario.injects]
    assert len({*ids}) == len(ids)
    assert "scenario mine" in {row.state for row in planner.summarize_tested().situations}


def test_a_scenario_whose_faults_the_hunt_lacks_is_listed_as_not_tested(tmp_path):
    planner = planner_with(tmp_path, nemeses=("kill",))
    assert planner.choose_plan(0).nemeses == ("kill",)
    assert planner.summarize_tested().untested["scenario mine"] == "add pause to --nemesis"


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ('Inject("a", "kil", "one")', "kil"),
        ('Inject("a", "kill", "leder")', "leder"),
        ('Inject("a", "kill", "one"), Heal("b")', "names the fault 'b'"),
        ('Inject("a", "kill", "one"), CheckService', "is not a step"),
        ("Sleep(1)", "has no fault"),
    ],
)
def test_a_mistake_is_refused_before_the_first_run(tmp_path, steps, message):
    with pytest.raises(UsageError, match=f"the scenario 'mine': .*{message}"):
        planner_with(tmp_path, steps)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("given", "rate_hz"), [({}, 30), ({"rate_hz": 500.0}, 500)])
def test_a_hunt_keeps_the_rate_of_a_workload_unless_it_is_given_one(tmp_path, given, rate_hz):
    planner = planner_with(tmp_path, workload="Slow", **given)
    assert {planner.choose_plan(seed).rate_hz for seed in range(6)} == {rate_hz}


def test_the_example_of_the_manual_is_planned(tmp_path):
    page = Path(__file__).parents[3] / "docs/extend/scenario.md"
    example = page.read_text().split("```python")[1].split("```")[0]
    (file := tmp_path / "mydb.py").write_text(f"{TEMPLATE.read_text()}\nMyDb = Example{example}")
    options = PlanOptions(cluster="embedded", system=f"{file}:LaggingDb", seed=0)
    plan = Planner(make_base_plans(options, ("register",)), tmp_path).choose_plan(0)
    assert plan.scenarios[0].situation.endswith("scenario lagging voter")
